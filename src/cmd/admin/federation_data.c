/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/admin/federation_data.h"

#include "base/io_source.h"
#include "base/json_file.h"
#include "base/memory.h"
#include "cli/cli.h"
#include "cli/input.h"
#include "cmd/admin/entry_notes.h"
#include "cmd/input/convert.h"
#include "cmd/input/relationship_json.h"

#include <string.h>

const char federation_pem_format[] = "pem";

/* Any word but "pem" is read as spiffe; without one the form is found from the content. */
static enum code bundle_from_path(const struct relationship_flags *flags, const char *td, struct arena *arena,
				  Pb__Bundle **out, struct err *err)
{
	enum bundle_format format = strcmp(flags->bundle_format, "pem") == 0 ? BUNDLE_PEM : BUNDLE_SPIFFE;
	struct span text;

	if (flags->bundle_format == federation_pem_format)
		format = BUNDLE_ANY;
	if (cli_read_file(flags->bundle_path, arena, &text, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "cannot read bundle file");
	if (convert_bundle(text, input_name(flags->bundle_path), format, td, arena, out, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "cannot parse bundle file");
	return CODE_OK;
}

static enum code from_flags(const struct relationship_flags *flags, struct arena *arena,
			    Pb__FederationRelationship **out, struct err *err)
{
	const char *td;

	TRY(relationship_from_texts(flags->trust_domain, flags->url, flags->profile, flags->endpoint_id, arena, out,
				    &td, err));
	if (flags->bundle_path[0] != '\0')
		TRY(bundle_from_path(flags, td, arena, &(*out)->trust_domain_bundle, err));
	return CODE_OK;
}

static enum code check_keys(const char *path, const struct json *doc, const struct json_list *read, struct arena *arena,
			    struct err *err)
{
	struct entry_notes notes = { .arena = arena, .one = "relationship", .many = "relationships" };
	const struct json *list = json_find(doc, relationships_json_shape.fields->name);
	size_t i = 0;

	entry_note_document(&notes, doc, &relationships_json_shape);
	for (const struct json *item = list != NULL && list->kind == JSON_ARRAY ? list->first : NULL;
	     item != NULL && i < read->n; item = item->next, i++)
		if (read->items[i] != NULL)
			entry_note(&notes, item, &relationship_json_shape, i + 1,
				   ((const struct relationship_data *)read->items[i])->trust_domain, arena);
	return entry_notes_report(&notes, input_name(path), err);
}

static enum code value_error(struct span text, const char *path, size_t offset, struct err *err)
{
	return flags_are_spires() ? err->code
				  : json_file_value_error(io_from_span(&text), input_name(path), offset, err);
}

static enum code from_file(const char *path, struct arena *arena, Pb__FederationRelationship ***out, size_t *n,
			   struct err *err)
{
	Pb__FederationRelationship **all;
	struct json_list list = { 0 };
	const struct json *doc;
	const struct json *item;
	struct span text;
	size_t offset;

	TRY(cli_read_file(path, arena, &text, err));
	if (json_file_parse(text, input_name(path), arena, &doc, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "failed to parse JSON");
	memory_for_input(input_name(path));
	if (json_read_value(doc, &relationships_json_shape, &list, arena, &offset, err) != CODE_OK) {
		err_wrap(err, CODE_INVALID_ARGUMENT, "failed to parse JSON");
		return value_error(text, path, offset, err);
	}
	TRY(check_keys(path, doc, &list, arena, err));
	all = arena_alloc(arena, list.n * sizeof *all);
	item = list.n > 0 ? json_find(doc, relationships_json_shape.fields->name)->first : NULL;
	for (size_t i = 0; i < list.n; i++, item = item != NULL ? item->next : NULL)
		if (relationship_from_json(list.items[i], arena, &all[i], err) != CODE_OK) {
			err_wrap(err, CODE_INVALID_ARGUMENT, "could not parse item %zu", i);
			return value_error(text, path, item != NULL ? item->offset : 0, err);
		}
	memory_for_input(NULL);
	*out = all;
	*n = list.n;
	return CODE_OK;
}

static bool no_flags(const struct relationship_flags *flags)
{
	return flags->trust_domain[0] == '\0' && flags->url[0] == '\0' && flags->profile[0] == '\0' &&
	       flags->endpoint_id[0] == '\0' && flags->bundle_path[0] == '\0' &&
	       strcmp(flags->bundle_format, "pem") == 0;
}

enum code relationships_read(const struct relationship_flags *flags, const char *data, struct arena *arena,
			     Pb__FederationRelationship ***out, size_t *n, struct err *err)
{
	if (data[0] != '\0') {
		if (!no_flags(flags))
			return err_set(err, CODE_INVALID_ARGUMENT,
				       "cannot use other flags to specify relationship fields when 'data' flag is set");
		return from_file(data, arena, out, n, err);
	}
	*out = arena_alloc(arena, sizeof **out);
	*n = 1;
	return from_flags(flags, arena, *out, err);
}
