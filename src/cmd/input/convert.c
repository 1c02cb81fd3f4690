/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/input/convert.h"

#include "base/id.h"
#include "base/json_file.h"
#include "bundle/consul.h"
#include "bundle/jwks.h"
#include "bundle/pem.h"
#include "cli/flags.h"
#include "cmd/agent_names.h"
#include "proto/pb.h"

#include <stdio.h>
#include <string.h>

#define JWKS_ERROR "unable to parse to spiffe bundle: spiffebundle"

enum code convert_id(const char *text, struct arena *arena, Pb__SPIFFEID **out, struct err *err)
{
	struct spiffe_id id;

	TRY(id_parse(text, arena, &id, err));
	*out = pb_new(&pb__spiffeid__descriptor, arena);
	(*out)->trust_domain = id.td;
	(*out)->path = id.path;
	return CODE_OK;
}

const char *convert_short_id(const char *text, bool is_parent, const char *td, struct arena *arena)
{
	if (td != NULL && is_parent && agent_is_name(text))
		text = arena_printf(arena, AGENT_NAME_PREFIX "%s", text);
	return td != NULL && text[0] == '/' ? id_join(td, text, arena) : text;
}

enum code convert_selector(const char *text, struct arena *arena, Pb__Selector **out, struct err *err)
{
	const char *colon = strchr(text, ':');

	if (colon == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "selector \"%s\" must be formatted as type:value", text);
	*out = pb_new(&pb__selector__descriptor, arena);
	(*out)->type = arena_strndup(arena, text, (size_t)(colon - text));
	(*out)->value = colon + 1;
	return CODE_OK;
}

enum code convert_selectors(const struct strings *texts, struct arena *arena, Pb__Selector ***out, size_t *n,
			    struct err *err)
{
	Pb__Selector **selectors = arena_alloc(arena, texts->n * sizeof *selectors);

	for (size_t i = 0; i < texts->n; i++)
		TRY(convert_selector(texts->items[i], arena, &selectors[i], err));
	*out = selectors;
	*n = texts->n;
	return CODE_OK;
}

bool convert_match(const char *text, int *out)
{
	static const struct {
		const char *word;
		int number;
	} words[] = {
		{ "exact", PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_EXACT },
		{ "subset", PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_SUBSET },
		{ "superset", PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_SUPERSET },
		{ "any", PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_ANY },
	};

	for (size_t i = 0; i < sizeof words / sizeof words[0]; i++)
		if (strcmp(text, words[i].word) == 0) {
			*out = words[i].number;
			return true;
		}
	return false;
}

Pb__BoolValue *convert_bool(bool value, struct arena *arena)
{
	Pb__BoolValue *out = pb_new(&pb__bool_value__descriptor, arena);

	out->value = value;
	return out;
}

/* The trust domain goes to the server as it was typed: the server reads names and SPIFFE IDs. */
static enum code from_pem(struct span text, const char *name, const char *id, struct arena *arena, Pb__Bundle **out,
			  struct err *err)
{
	struct pem_input in = { .bytes = text, .name = name, .spire_texts = flags_are_spires() };

	if (pem_read_bundle(&in, id, arena, out, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "unable to parse bundle data");
	if (in.skipped.damaged && !flags_are_spires())
		return err_set(err, CODE_INVALID_ARGUMENT, "unable to parse bundle data: %s",
			       pem_skipped_text(&in, arena));
	if (in.skipped.n > 0)
		fprintf(stderr, "Warning: skipped a PEM block: %s\n", pem_skipped_text(&in, arena));
	return CODE_OK;
}

static enum code report_jwks(enum code rc, const struct jwks_passed *passed, const char *name, struct err *err)
{
	if (rc != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, JWKS_ERROR);
	if (passed->is_oidc && !flags_are_spires())
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "%s has OIDC keys, and no key for SVIDs; ask the partner for the output of "
			       "`bundle show -format spiffe`",
			       name);
	if (passed->warnings[0] != '\0')
		fprintf(stderr, "Warning: skipped keys in %s: %s\n", name, passed->warnings);
	return CODE_OK;
}

enum code convert_jwks(const struct json *doc, const char *name, const char *td, struct arena *arena, Pb__Bundle **out,
		       struct err *err)
{
	struct jwks_passed passed;

	return report_jwks(jwks_read_json(doc, JWKS_GO_SPIFFE, td, arena, out, &passed, err), &passed, name, err);
}

static enum code from_jwks(struct span text, const char *name, const char *id, struct arena *arena, Pb__Bundle **out,
			   struct err *err)
{
	struct jwks_passed passed;
	const struct json *doc;
	const char *td;
	enum code rc;

	TRY(id_parse_td(id, arena, &td, err));
	if (json_file_parse(text, name, arena, &doc, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, JWKS_ERROR ": unable to parse JWKS");
	if (consul_is_roots(doc))
		return consul_read(doc, td, arena, out, err);
	rc = jwks_read(text, flags_are_spires() ? NULL : name, JWKS_GO_SPIFFE, td, arena, out, &passed, err);
	return report_jwks(rc, &passed, name, err);
}

static bool is_object(struct span text)
{
	size_t i = 0;

	while (i < text.len && strchr(" \t\r\n", text.data[i]) != NULL && text.data[i] != '\0')
		i++;
	if (i < text.len && (text.data[i] == '/' || text.data[i] == '#')) /* a comment, before JSON or before PEM */
		return memmem(text.data, text.len, "\"keys\"", strlen("\"keys\"")) != NULL &&
		       memmem(text.data, text.len, "BEGIN", strlen("BEGIN")) == NULL;
	return i < text.len && text.data[i] == '{';
}

enum code convert_bundle(struct span text, const char *name, enum bundle_format format, const char *id,
			 struct arena *arena, Pb__Bundle **out, struct err *err)
{
	if (format == BUNDLE_ANY)
		format = is_object(text) ? BUNDLE_SPIFFE : BUNDLE_PEM;
	if (format == BUNDLE_PEM)
		return from_pem(text, name, id, arena, out, err);
	return from_jwks(text, name, id, arena, out, err);
}
