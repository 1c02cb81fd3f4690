/* SPDX-License-Identifier: Apache-2.0 */
/* A file is read twice: to judge it as a whole, and to hand out its parts. If it has several lists of that name, the
 * last one counts, as in Go. */
#include "cmd/admin/entry_data.h"

#include "base/json_file.h"
#include "base/reason.h"
#include "cli/flags.h"
#include "cli/input.h"
#include "cmd/admin/entry_notes.h"
#include "cmd/agent_names.h"
#include "cmd/input/convert.h"
#include "cmd/input/entry_json.h"
#include "proto/pb.h"

#include <stdlib.h>
#include <string.h>

enum { PART_ITEMS = 5000, PART_BYTES = 2 << 20, JUDGED_BYTES = 1 << 20 };

static const struct json_field ids_fields[] = { { "ids", JSON_READ_STRINGS, 0, NULL }, { 0 } };
static const struct json_shape ids_shape = { "entryv1", "BatchDeleteEntryRequest", sizeof(struct strings), ids_fields };

static enum code parse_id(const char *text, const char *what, struct arena *arena, Pb__SPIFFEID **out, struct err *err)
{
	enum code rc = convert_id(text, arena, out, err);

	return rc == CODE_OK ? rc : err_wrap(err, rc, "invalid %s", what);
}

static enum code to_proto(const struct entry_data *data, struct arena *arena, Pb__Entry **entry, struct err *err)
{
	Pb__Entry *out = pb_new(&pb__entry__descriptor, arena);

	if (data == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "missing registration entry");
	TRY(parse_id(data->spiffe_id, "SPIFFE ID", arena, &out->spiffe_id, err));
	TRY(parse_id(data->parent_id, "parent ID", arena, &out->parent_id, err));
	TRY(entry_json_copy(data, arena, out, err));
	*entry = out;
	return CODE_OK;
}

/* --- the output of `entry show -output json` --- */

static void set_text(struct json *value, enum json_kind kind, const char *text)
{
	value->kind = kind;
	value->text = text;
	value->len = (uint32_t)strlen(text);
	value->first = NULL;
	value->n = 0;
}

/* The server assigns the revision and the creation time, so they become null. */
static void convert_shown_member(struct json *member, struct arena *arena)
{
	if (strcmp(member->name, "id") == 0) {
		member->name = "entry_id";
	} else if (strcmp(member->name, "expires_at") == 0) {
		member->name = "entryExpiry";
		member->kind = member->kind == JSON_STRING ? JSON_NUMBER : member->kind;
	} else if (strcmp(member->name, "revision_number") == 0 || strcmp(member->name, "created_at") == 0) {
		set_text(member, JSON_NULL, "");
		return;
	} else if (member->kind == JSON_OBJECT &&
		   (strcmp(member->name, "spiffe_id") == 0 || strcmp(member->name, "parent_id") == 0)) {
		set_text(member, JSON_STRING,
			 arena_printf(arena, "spiffe://%s%s", json_text_of(member, "trust_domain"),
				      json_text_of(member, "path")));
		return;
	} else {
		return;
	}
	member->name_len = (uint32_t)strlen(member->name);
}

/* Returns an entry of that output in the form of a -data file, and any other item unchanged. */
static const struct json *convert_shown(const struct json *item, struct arena *arena)
{
	const struct json *id = json_get(item, "spiffe_id");
	struct json *copy;

	if (flags_are_spires() || id == NULL || id->kind != JSON_OBJECT)
		return item;
	copy = arena_memdup(arena, item, sizeof *item);
	for (struct json **member = &copy->first; *member != NULL; member = &(*member)->next) {
		*member = arena_memdup(arena, *member, sizeof **member);
		convert_shown_member(*member, arena);
	}
	return copy;
}

/* --- the file --- */

struct entry_file {
	enum entry_file_kind kind;
	const struct json_shape *shape;
	const char *name;
	struct cli *cli;
	const char *td; /* NULL until a short form needs it */
	struct input *input;
	size_t n;
	size_t list; /* which of its lists of that name counts, from 1; 0: none has anything in it */
};

/* One way through the file. */
struct walk {
	struct entry_file *file;
	struct arena *arena;     /* of the items since it was changed last */
	const struct json *list; /* where the items come from now, */
	size_t lists;            /* the how manieth that is */
	/* judging */
	struct err mistyped, unusable; /* the first of each kind; the former goes before the latter */
	size_t syntax_offset, mistyped_offset, unusable_offset;
	struct entry_notes *notes;
	/* handing out */
	entry_part_fn *run;
	void *ctx;
	const void *items[PART_ITEMS];
	size_t n, bytes, before;
};

static enum code expand_ids(const struct walk *walk, struct entry_data *data, struct err *err)
{
	struct entry_file *file = walk->file;

	if (data == NULL || file->cli == NULL || flags_are_spires())
		return CODE_OK;
	if (file->td == NULL &&
	    (data->spiffe_id[0] == '/' || data->parent_id[0] == '/' || agent_is_name(data->parent_id)))
		TRY(cli_trust_domain(file->cli, &file->td, err));
	data->spiffe_id = convert_short_id(data->spiffe_id, false, file->td, walk->arena);
	data->parent_id = convert_short_id(data->parent_id, true, file->td, walk->arena);
	return CODE_OK;
}

static enum code convert_item(const struct walk *walk, const void **item, struct err *err)
{
	Pb__Entry *entry;

	if (walk->file->kind == ENTRY_FILE_IDS)
		return CODE_OK;
	TRY(expand_ids(walk, (struct entry_data *)*item, err));
	TRY(to_proto(*item, walk->arena, &entry, err));
	*item = entry;
	return CODE_OK;
}

static void note_item(struct walk *walk, const struct json *item, const void *read)
{
	const struct entry_data *data = read;

	if (walk->file->kind == ENTRY_FILE_DATA && data != NULL)
		entry_note(walk->notes, item, &entry_json_shape, walk->file->n, data->spiffe_id, walk->arena);
}

static enum code judge_item(void *ctx, const struct json *item, const struct json *list,
			    struct err *err __attribute__((unused)))
{
	struct walk *walk = ctx;
	const void *read;

	if (list != walk->list) {
		walk->list = list;
		walk->lists++;
		walk->file->n = 0;
		walk->unusable = (struct err){ 0 };
	}
	walk->file->n++;
	item = convert_shown(item, walk->arena);
	if (walk->mistyped.code == CODE_OK && json_read_item(item, walk->file->shape, &read, walk->arena,
							     &walk->mistyped_offset, &walk->mistyped) == CODE_OK) {
		note_item(walk, item, read);
		if (walk->unusable.code == CODE_OK && convert_item(walk, &read, &walk->unusable) != CODE_OK)
			walk->unusable_offset = item->offset;
	}
	if (arena_used(walk->arena) > JUDGED_BYTES) {
		arena_free(walk->arena);
		walk->arena = arena_new();
	}
	return CODE_OK;
}

static const struct json *last_list(const struct entry_file *file, const struct json *doc)
{
	const struct json *found = NULL;

	for (const struct json *at = doc->kind == JSON_OBJECT ? doc->first : NULL; at != NULL; at = at->next)
		if (json_field_of(file->shape, at) == file->shape->fields && at->kind != JSON_NULL)
			found = at;
	return found;
}

static enum code walk_file(struct walk *walk,
			   enum code (*each)(void *, const struct json *, const struct json *, struct err *),
			   struct arena *arena, const struct json **doc, struct err *err)
{
	const struct io_reader source = { input_read, walk->file->input };
	const struct json_items items = { walk->file->shape->fields->name, &walk->arena, each, walk,
					  &walk->syntax_offset };

	return json_walk(&source, &items, arena, doc, err);
}

static struct io_reader read_again(struct entry_file *file)
{
	input_rewind(file->input);
	return (struct io_reader){ input_read, file->input };
}

static enum code syntax_error(struct walk *walk, struct err *err)
{
	bool empty = walk->syntax_offset == 0 && err->reason == REASON_JSON_TRUNCATED;

	if (walk->syntax_offset == SIZE_MAX || (empty && flags_are_spires())) /* a read error, or a recorded text */
		return err->code;
	return json_file_syntax_error(read_again(walk->file), walk->file->name, walk->syntax_offset, err);
}

static enum code value_error(struct entry_file *file, const struct err *found, size_t offset, struct err *err)
{
	*err = *found;
	return flags_are_spires() ? err->code : json_file_value_error(read_again(file), file->name, offset, err);
}

static enum code judge(struct walk *walk, struct arena *arena, struct err *err)
{
	struct entry_file *file = walk->file;
	const struct json *doc, *list;
	void *read = arena_alloc(arena, file->shape->size);

	walk->syntax_offset = SIZE_MAX;
	if (walk_file(walk, judge_item, arena, &doc, err) != CODE_OK)
		return syntax_error(walk, err);
	if (walk->mistyped.code != CODE_OK ||
	    json_read_value(doc, file->shape, read, arena, &walk->mistyped_offset, &walk->mistyped) != CODE_OK)
		return value_error(file, &walk->mistyped, walk->mistyped_offset, err);
	entry_note_document(walk->notes, doc, file->shape);
	list = last_list(file, doc);
	if (list == NULL || list != walk->list) { /* that one is empty */
		file->n = 0;
		return CODE_OK;
	}
	file->list = walk->lists;
	if (walk->unusable.code != CODE_OK)
		return value_error(file, &walk->unusable, walk->unusable_offset, err);
	return CODE_OK;
}

enum code entry_file_open(struct cli *cli, const char *path, enum entry_file_kind kind, struct entry_file **out,
			  struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(entry_file) file = xcalloc(1, sizeof *file);
	struct entry_notes notes = { .arena = arena };
	struct walk *walk = arena_zalloc(arena, sizeof *walk);
	enum code rc;

	file->cli = cli;
	file->kind = kind;
	file->name = input_name(path);
	file->shape = kind == ENTRY_FILE_DATA ? &entries_json_shape : &ids_shape;
	TRY(input_open(path, &file->input, err));
	walk->file = file;
	walk->notes = &notes;
	walk->arena = arena_new();
	rc = judge(walk, arena, err);
	arena_free(walk->arena);
	TRY(rc);
	TRY(entry_notes_report(&notes, file->name, err));
	*out = TAKE(file);
	return CODE_OK;
}

void entry_file_close(struct entry_file *file)
{
	if (file == NULL)
		return;
	input_close(file->input);
	free(file);
}

size_t entry_file_size(const struct entry_file *file)
{
	return file->n;
}

/* --- its parts --- */

static enum code hand_out(struct walk *walk, struct err *err)
{
	struct entry_part part = { .n = walk->n, .before = walk->before, .arena = walk->arena };

	if (walk->file->kind == ENTRY_FILE_DATA)
		part.entries = (Pb__Entry **)walk->items;
	else
		part.ids = (const char **)walk->items;
	TRY(walk->run(walk->ctx, &part, err));
	walk->before += walk->n;
	walk->n = walk->bytes = 0;
	arena_free(walk->arena);
	walk->arena = arena_new();
	return CODE_OK;
}

static enum code gather_item(void *ctx, const struct json *item, const struct json *list, struct err *err)
{
	struct walk *walk = ctx;
	const void *read;

	if (list != walk->list) {
		walk->list = list;
		walk->lists++;
	}
	if (walk->lists != walk->file->list)
		return CODE_OK;
	item = convert_shown(item, walk->arena);
	TRY(json_read_item(item, walk->file->shape, &read, walk->arena, &walk->mistyped_offset, err));
	TRY(convert_item(walk, &read, err));
	walk->items[walk->n++] = read;
	walk->bytes += walk->file->kind == ENTRY_FILE_DATA ? protobuf_c_message_get_packed_size(read) : strlen(read);
	return walk->n == PART_ITEMS || walk->bytes >= PART_BYTES ? hand_out(walk, err) : CODE_OK;
}

enum code entry_file_parts(struct entry_file *file, entry_part_fn *run, void *ctx, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct walk *walk = arena_zalloc(arena, sizeof *walk);
	const struct json *doc;
	enum code rc;

	*walk = (struct walk){ .file = file, .arena = arena_new(), .run = run, .ctx = ctx };
	input_rewind(file->input);
	rc = walk_file(walk, gather_item, arena, &doc, err);
	if (rc == CODE_OK && (walk->n > 0 || walk->before == 0))
		rc = hand_out(walk, err);
	arena_free(walk->arena);
	return rc;
}
