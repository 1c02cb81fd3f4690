/* SPDX-License-Identifier: Apache-2.0 */
/* Checks entries and relationships as the server will, so that a mistake has a file and a line, and adds them to the
 * result in the server's normal form. */
#include "cmd/input/convert.h"
#include "cmd/input/reader.h"

#include "api/handlers/convert.h"
#include "base/gotext.h"
#include "base/id.h"
#include "base/string_list.h"
#include "base/text_hint.h"
#include "base/url.h"
#include "bundle/bundle_conv.h"
#include "ca/crypto.h"
#include "cli/suspect.h"
#include "store/codec.h"
#include "store/entry_set.h"
#include "store/store.h"

#include <string.h>

enum { ENTRY_ID_MAX = 255, HASH_NAME_LEN = 16 };

#define NAME_CHARACTERS "-._0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"

/* An invisible character is a better explanation than the parser's. */
static const char *best_cause(struct reader *r, const char *value, const char *cause)
{
	OWN_BUF character = { 0 };

	return text_explain_first(value, &character) ? arena_strdup(r->scratch, buf_text(&character)) : cause;
}

#define report_invalid(r, at, what, value, cause)                                                                      \
	reader_mistake(r, at, "invalid %s %s: %s", what, go_quoted((r)->scratch, value), best_cause(r, value, cause))

/* --- entries --- */

static Pb__SPIFFEID *read_id(struct reader *r, const struct entry_draft *draft, const char *key, const char *text)
{
	const char *td = r->input->trust_domain;
	struct spiffe_id id;
	struct err err;

	if (text[0] == '\0') {
		reader_mistake(r, reader_member(draft->fields, key), "the entry has no %s", key);
		return NULL;
	}
	if (id_parse(convert_short_id(text, key == draft->keys->parent_id, td, r->scratch), r->scratch, &id, &err) !=
	    CODE_OK) {
		report_invalid(r, reader_member(draft->fields, key), key, text, err.text);
		return NULL;
	}
	if (td != NULL && strcmp(id.td, td) != 0)
		report_invalid(r, reader_member(draft->fields, key), key, text,
			       arena_printf(r->scratch, "the server's trust domain is \"%s\"", td));
	else if (id.path[0] == '\0')
		report_invalid(r, reader_member(draft->fields, key), key, text, "the path is empty");
	return id_to_proto(r->scratch, id.text);
}

static void read_ids(struct reader *r, const struct entry_draft *draft)
{
	const struct entry_keys *keys = draft->keys;
	Pb__Entry *entry = draft->entry;

	entry->spiffe_id = read_id(r, draft, keys->spiffe_id, draft->spiffe_id);
	entry->parent_id = read_id(r, draft, keys->parent_id, draft->parent_id);
	if (entry->spiffe_id == NULL || entry->parent_id == NULL)
		return;
	if (id_path_is_reserved(entry->spiffe_id->path))
		report_invalid(r, reader_member(draft->fields, keys->spiffe_id), keys->spiffe_id, draft->spiffe_id,
			       "the path /spire is reserved");
	if (r->input->trust_domain == NULL &&
	    strcmp(entry->spiffe_id->trust_domain, entry->parent_id->trust_domain) != 0)
		reader_mistake(r, reader_member(draft->fields, keys->parent_id),
			       "%s and %s have different trust domains, \"%s\" and \"%s\"", keys->spiffe_id,
			       keys->parent_id, entry->spiffe_id->trust_domain, entry->parent_id->trust_domain);
}

static void read_selectors(struct reader *r, const struct entry_draft *draft)
{
	Pb__Entry *entry = draft->entry;
	struct err err;

	if (entry->n_selectors == 0)
		reader_mistake(r, reader_member(draft->fields, "selectors"), "the entry has no selectors");
	for (size_t i = 0; i < entry->n_selectors; i++) {
		const Pb__Selector *selector = entry->selectors[i];
		const char *warning = suspect_selector(selector->type, selector->value, r->scratch);

		if (warning == NULL)
			warning = suspect_text("selector value", selector->value, r->scratch);
		if (selectors_check(&entry->selectors[i], 1, &err) != CODE_OK)
			reader_mistake(
				r, reader_item(draft->fields, "selectors", i),
				"invalid selector: %s; a selector needs a type and a value, such as unix and uid:1000",
				err.text);
		else if (warning != NULL)
			reader_warn(r, reader_item(draft->fields, "selectors", i), "%s", warning);
	}
	entry->n_selectors = selectors_set(entry->selectors, entry->n_selectors, r->scratch, &entry->selectors);
}

static void read_lists(struct reader *r, const struct entry_draft *draft)
{
	const struct entry_keys *keys = draft->keys;
	Pb__Entry *entry = draft->entry;
	const char **sorted = arena_memdup(r->scratch, entry->dns_names, entry->n_dns_names * sizeof *sorted);
	struct err err;

	for (size_t i = 0; i < entry->n_federates_with; i++)
		if (id_parse_td(entry->federates_with[i], r->scratch, &entry->federates_with[i], &err) != CODE_OK)
			report_invalid(r, reader_item(draft->fields, keys->federates_with, i), "trust domain",
				       entry->federates_with[i], err.text);
	for (size_t i = 0; i < entry->n_dns_names; i++)
		if (dns_check(entry->dns_names[i], &err) != CODE_OK)
			report_invalid(r, reader_item(draft->fields, keys->dns_names, i), "DNS name",
				       entry->dns_names[i], err.text);
		else if (strpbrk(entry->dns_names[i], " ,;") != NULL) /* SPIRE accepts these */
			reader_warn(r, reader_item(draft->fields, keys->dns_names, i),
				    "the DNS name %s has a space or a separator; give each name separately",
				    go_quoted(r->scratch, entry->dns_names[i]));
	strings_sort(sorted, entry->n_dns_names);
	for (size_t i = 1; i < entry->n_dns_names; i++)
		if (strcmp(sorted[i - 1], sorted[i]) == 0)
			reader_mistake(r, reader_member(draft->fields, keys->dns_names), "the DNS name %s is repeated",
				       go_quoted(r->scratch, sorted[i]));
}

/* Entry IDs depend on this name, so the function never changes. */
static const char *hash_name(const struct entry_draft *draft, struct arena *arena)
{
	const Pb__Entry *entry = draft->entry;
	OWN_BUF text = { 0 };

	buf_printf(&text, "%s%c%s%c", spiffe_id_text(entry->spiffe_id, arena), 0,
		   spiffe_id_text(entry->parent_id, arena), 0);
	for (size_t i = 0; i < entry->n_selectors; i++)
		buf_printf(&text, "%s:%s%c", entry->selectors[i]->type, entry->selectors[i]->value, 0);
	return arena_strndup(arena, digest_hex(DIGEST_SHA256, text.data, text.len, arena), HASH_NAME_LEN);
}

static void read_name(struct reader *r, const struct entry_draft *draft)
{
	const char *set = r->input->set, *name = draft->name, *owner = set_of_id(name, r->scratch);

	if (name[0] == '\0')
		name = hash_name(draft, r->scratch);
	else if (owner != NULL && strcmp(owner, set) == 0)
		name = set_entry_name(set, name);
	else if (owner != NULL)
		reader_mistake(r, draft->name_value,
			       "the entry %s belongs to the set \"%s\", not to \"%s\"; remove the entry from this "
			       "file, or remove the prefix \"set.%s.\"",
			       go_quoted(r->scratch, name), owner, set, owner);
	draft->entry->id = set_entry_id(set, name, r->scratch);
	if (name[strspn(name, NAME_CHARACTERS)] != '\0')
		report_invalid(r, draft->name_value, "name", name,
			       "use only letters, digits, hyphens, underscores and dots");
	else if (strlen(draft->entry->id) > ENTRY_ID_MAX)
		reader_mistake(r, draft->name_value,
			       "the name has %zu characters, but a name in the set \"%s\" can have at most %zu",
			       strlen(name), set, ENTRY_ID_MAX - (strlen(draft->entry->id) - strlen(name)));
}

static bool is_foreign(struct reader *r, const struct entry_draft *draft)
{
	draft->entry->id = draft->name;
	if (set_entry_name(r->input->set, draft->name) != NULL)
		return false;
	return set_of_id(draft->name, r->scratch) != NULL || entry_is_generated(draft->entry);
}

static void check_other_fields(struct reader *r, const struct entry_draft *draft)
{
	const char *fault = entry_check_create(draft->entry);
	struct err err;

	ENTRY_FIELDS_FOR (field)
		if (entry_fields[field->id].check != NULL &&
		    entry_fields[field->id].check(draft->entry, &err) != CODE_OK)
			reader_mistake(r, reader_member(draft->fields, field->name), "%s", err.text);
	if (fault != NULL)
		reader_mistake(r, draft->start, "%s", strrchr(fault, ':') + 2); /* without SPIRE's prefixes */
}

void reader_add_entry(struct reader *r, const struct entry_draft *draft)
{
	struct desired *out = r->out;
	size_t mistakes = out->mistakes.total;
	Pb__Entry *entry;

	read_ids(r, draft);
	if (draft->skip_foreign && is_foreign(r, draft)) {
		if (r->skipped++ == 0)
			r->first_skipped = reader_place(r, draft->start);
		return;
	}
	read_selectors(r, draft);
	read_lists(r, draft);
	read_name(r, draft);
	if (out->mistakes.total == mistakes)
		check_other_fields(r, draft);
	if (out->mistakes.total != mistakes)
		return;
	draft->entry->revision_number = draft->entry->created_at = 0;
	entry = message_copy(entry_normalized(draft->entry, r->scratch), r->arena);
	out->entries = arena_grow(r->arena, out->entries, out->n_entries, sizeof *out->entries);
	out->entries[out->n_entries++] = (struct desired_entry){ entry, set_entry_name(r->input->set, entry->id),
								 reader_place(r, draft->start) };
}

/* --- relationships --- */

static void read_url(struct reader *r, const struct json *at, const char **text)
{
	struct url url;
	struct err err;

	if (url_parse(*text, r->scratch, &url, &err) != CODE_OK)
		reader_mistake(r, at, "invalid bundle endpoint URL: %s", err.text);
	else if (url.has_user)
		reader_mistake(r, at, "the bundle endpoint URL must not contain a user name or a password");
	else if (strcmp(url.scheme, "https") != 0 || url.host[0] == '\0')
		report_invalid(r, at, "bundle endpoint URL", *text, "it must begin with https:// and a host name");
	else
		*text = url_text(&url, r->scratch);
}

static Pb__Bundle *read_first_bundle(struct reader *r, const Pb__Bundle *given, const char *td, const struct json *at)
{
	Pb__Bundle *bundle = NULL;
	struct err err;

	if (given != NULL && bundle_from_proto(r->scratch, given, &bundle, &err) != CODE_OK)
		reader_mistake(r, at, "invalid bundle: %s", err.text);
	else if (given != NULL && strcmp(bundle->trust_domain, td) != 0)
		reader_mistake(r, at, "the bundle is for the trust domain \"%s\", but the relationship is with \"%s\"",
			       bundle->trust_domain, td);
	return bundle;
}

void reader_add_relationship(struct reader *r, Pb__FederationRelationship *relationship, const struct json *start,
			     const struct json *fields, const char *td_key, const char *url_key)
{
	const char **td = &relationship->trust_domain;
	struct desired *out = r->out;
	size_t mistakes = out->mistakes.total;
	Pb__Bundle *bundle = TAKE(relationship->trust_domain_bundle);
	struct err *err = arena_alloc(r->scratch, sizeof *err);

	if (id_parse_td(*td, r->scratch, td, err) != CODE_OK)
		report_invalid(r, reader_member(fields, td_key), "trust domain", *td, err->text);
	else
		bundle = read_first_bundle(r, bundle, *td, start);
	read_url(r, reader_member(fields, url_key), &relationship->bundle_endpoint_url);
	if (out->mistakes.total != mistakes)
		return;
	if (r->input->trust_domain != NULL && strcmp(*td, r->input->trust_domain) == 0) { /* a mesh shares its files */
		reader_warn(r, reader_member(fields, td_key), "skipping the server's own trust domain, %s", *td);
		return;
	}
	out->relationships = arena_grow(r->arena, out->relationships, out->n_relationships, sizeof *out->relationships);
	out->relationships[out->n_relationships++] = (struct desired_relationship){
		message_copy(relationship, r->arena),
		bundle != NULL ? message_copy(bundle, r->arena) : NULL,
		reader_place(r, start),
	};
}
