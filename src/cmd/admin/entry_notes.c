/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/admin/entry_notes.h"

#include "base/gotext.h"
#include "cli/cli.h"
#include "cli/print.h"
#include "cli/suspect.h"

#include <assert.h>
#include <stdio.h>
#include <string.h>

enum { NAMED = 5, FIELDS_MAX = 32, COMPARED_DEPTH = 4 };

/* `name` is NULL for a warning about the whole file. */
static void add(struct entry_notes *notes, const char *text, bool is_mistake, size_t number, const char *name)
{
	struct entry_note *note = notes->items;

	if (text == NULL)
		return;
	notes->has_mistake |= is_mistake;
	while (note < notes->items + notes->n && strcmp(note->text, text) != 0)
		note++;
	if (note == notes->items + ENTRY_NOTES_MAX) {
		notes->more = true;
		return;
	}
	if (note == notes->items + notes->n) {
		*note = (struct entry_note){ arena_strdup(notes->arena, text), "", 0, is_mistake };
		notes->n++;
	}
	if (name != NULL && note->n++ < NAMED)
		note->entries = arena_printf(notes->arena, "%s%s%zu (%s)", note->entries, note->n > 1 ? ", " : "",
					     number, printable(name));
}

/* The parser has put U+FFFD where the bytes were no UTF-8. */
static bool was_mended(const struct json *value)
{
	return value->kind == JSON_STRING && strstr(value->text, "\xef\xbf\xbd") != NULL;
}

/* Whether the value says more than an absent key does. */
static bool is_set(const struct json *value)
{
	switch (value->kind) {
	case JSON_NULL:
		return false;
	case JSON_BOOL:
		return value->truth;
	case JSON_NUMBER:
		return strcmp(value->text, "0") != 0;
	case JSON_STRING:
		return value->len > 0;
	default:
		return value->n > 0;
	}
}

/* A text under a key that resembles no field is a comment. The server assigns the revision and the creation time. */
static bool loses_unknown(const struct json *member, const char *meant)
{
	if (flags_are_spires() || !is_set(member))
		return false;
	if (meant == NULL)
		return member->kind != JSON_STRING;
	return strcmp(meant, "revision_number") != 0 && strcmp(meant, "created_at") != 0;
}

static bool are_equal(const struct json *a, const struct json *b, int depth)
{
	const struct json *x = a->first, *y = b->first;

	if (a->kind != b->kind || a->n != b->n || a->truth != b->truth || depth > COMPARED_DEPTH)
		return false;
	if (a->kind == JSON_STRING || a->kind == JSON_NUMBER)
		return strcmp(a->text, b->text) == 0;
	for (uint32_t i = 0; i < a->n; i++, x = x->next, y = y->next)
		if (x == NULL || y == NULL || /* the items of a streamed list are gone */
		    (a->kind == JSON_OBJECT && strcmp(x->name, y->name) != 0) || !are_equal(x, y, depth + 1))
			return false;
	return true;
}

/* `last` has the latest member for each field of the shape. `name` is as for add. */
static void note_key(struct entry_notes *notes, const struct json *member, const struct json_shape *shape,
		     const struct json *last[FIELDS_MAX], size_t number, const char *name, struct arena *arena)
{
	const struct json_field *field = json_field_of(shape, member);
	const char *meant, *text;
	bool is_mistake;

	if (field != NULL) {
		const struct json *earlier;

		assert(field - shape->fields < FIELDS_MAX);
		earlier = last[field - shape->fields];
		last[field - shape->fields] = member;
		if (earlier == NULL)
			return;
		is_mistake = !flags_are_spires() && earlier->kind != JSON_NULL && !are_equal(earlier, member, 0);
		text = arena_printf(arena, "key \"%s\" is repeated%s", field->name,
				    is_mistake ? " with another value" : ", and only its last value counts");
	} else {
		meant = json_field_meant(member->name, shape);
		/* SPIRE's commands are silent, and a script that reads their standard error may rely on that. */
		if (meant == NULL && flags_are_spires())
			return;
		is_mistake = loses_unknown(member, meant);
		text = arena_printf(arena, "unknown key %s%s%s", go_quoted(arena, member->name),
				    is_mistake ? "" : " is ignored",
				    meant != NULL ? arena_printf(arena, " (did you mean \"%s\"?)", meant) : "");
	}
	add(notes, text, is_mistake, number, name);
}

static const char *check_value(const char *key, const struct json *value, struct arena *arena)
{
	int64_t number;

	if (was_mended(value))
		return arena_printf(arena, "%s contains invalid UTF-8, which was replaced (save the file as UTF-8)",
				    go_quoted(arena, key));
	if (value->kind == JSON_STRING)
		return suspect_text(key, value->text, arena);
	return json_int64(value, &number) ? suspect_number(key, number, arena) : NULL;
}

static const char *text_of(const struct json *object, const char *name)
{
	const struct json *member = json_find(object, name);

	return member != NULL && member->kind == JSON_STRING ? member->text : "";
}

void entry_note(struct entry_notes *notes, const struct json *item, const struct json_shape *shape, size_t number,
		const char *name, struct arena *arena)
{
	const struct json *last[FIELDS_MAX] = { 0 };

	for (const struct json *member = item->first; member != NULL; member = member->next) {
		const struct json_field *field = json_field_of(shape, member);

		note_key(notes, member, shape, last, number, name, arena);
		if (field == NULL)
			continue;
		if (field->type != JSON_READ_ANY)
			add(notes, check_value(field->name, member, arena), false, number, name);
		else if (field->shape != NULL && member->kind == JSON_OBJECT)
			entry_note(notes, member, field->shape, number, name, arena);
		for (const struct json *below = member->first; below != NULL; below = below->next) {
			if (field->type == JSON_READ_STRINGS)
				add(notes, check_value(field->name, below, arena), false, number, name);
			if (field->type != JSON_READ_OBJECTS)
				continue;
			entry_note(notes, below, field->shape, number, name, arena);
			add(notes, suspect_selector(text_of(below, "type"), text_of(below, "value"), arena), false,
			    number, name);
		}
	}
}

void entry_note_document(struct entry_notes *notes, const struct json *doc, const struct json_shape *shape)
{
	const struct json *list = json_find(doc, shape->fields->name);
	bool has_list = list != NULL && list->kind != JSON_NULL, has_other = false;
	const struct json *last[FIELDS_MAX] = { 0 };

	/* A file without the list is often one bare item, whose keys are not worth a line each. */
	for (const struct json *at = doc->kind == JSON_OBJECT ? doc->first : NULL; at != NULL; at = at->next) {
		if (has_list || doc->n == 1 || (at->kind == JSON_ARRAY && json_field_meant(at->name, shape) != NULL))
			note_key(notes, at, shape, last, 0, NULL, notes->arena);
		if (json_field_of(shape, at) == NULL && is_set(at))
			has_other = true;
	}
	if (!has_list)
		add(notes,
		    arena_printf(notes->arena, "nothing to do: the file must have the form {\"%s\": [ ... ]}",
				 shape->fields->name),
		    list == NULL && has_other && !flags_are_spires(), 0, NULL);
}

enum code entry_notes_report(const struct entry_notes *notes, const char *name, struct err *err)
{
	for (const struct entry_note *note = notes->items; note < notes->items + notes->n; note++) {
		fprintf(stderr, "%s: %s", note->is_mistake ? "Mistake" : "Warning", note->text);
		if (note->n > 0)
			fprintf(stderr, ": %s %s",
				notes->one != NULL ? cli_plural(note->n, notes->one, notes->many)
						   : cli_plural(note->n, "entry", "entries"),
				note->entries);
		if (note->n > NAMED)
			fprintf(stderr, " and %zu more", note->n - NAMED);
		fputc('\n', stderr);
	}
	if (notes->more)
		fprintf(stderr, "Warning: the file has further problems; correct the ones above to see them\n");
	if (notes->has_mistake)
		return err_set(err, CODE_INVALID_ARGUMENT, "%s has mistakes; nothing was changed", name);
	return CODE_OK;
}
