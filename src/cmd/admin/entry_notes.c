/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/admin/entry_notes.h"

#include "base/gotext.h"
#include "cli/cli.h"
#include "cli/print.h"
#include "cli/suspect.h"

#include <stdio.h>
#include <string.h>

enum { NAMED = 5 };

/* `name` is NULL for a warning about the whole file. */
static void add(struct entry_notes *notes, const char *text, size_t number, const char *name)
{
	struct entry_note *note = notes->items;

	if (text == NULL)
		return;
	while (note < notes->items + notes->n && strcmp(note->text, text) != 0)
		note++;
	if (note == notes->items + ENTRY_NOTES_MAX) {
		notes->more = true;
		return;
	}
	if (note == notes->items + notes->n) {
		*note = (struct entry_note){ arena_strdup(notes->arena, text), "", 0 };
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

static const char *check_key(const struct json *member, const struct json_shape *shape, uint64_t *seen,
			     struct arena *arena)
{
	const struct json_field *field = json_field_of(shape, member);
	const char *key = member->name, *wanted;

	if (field != NULL) {
		uint64_t bit = UINT64_C(1) << (field - shape->fields);
		bool repeated = (*seen & bit) != 0;

		*seen |= bit;
		return repeated ? arena_printf(arena, "key \"%s\" is repeated, and only its last value counts",
					       field->name)
				: NULL;
	}
	wanted = json_field_meant(key, shape);
	if (wanted != NULL)
		return arena_printf(arena, "unknown key %s is ignored (did you mean \"%s\"?)", go_quoted(arena, key),
				    wanted);
	if (flags_are_spires()) /* its commands are silent, and what reads their standard error may count on that */
		return NULL;
	return arena_printf(arena, "unknown key %s is ignored", go_quoted(arena, key));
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
	uint64_t seen = 0;

	for (const struct json *member = item->first; member != NULL; member = member->next) {
		const struct json_field *field = json_field_of(shape, member);

		add(notes, check_key(member, shape, &seen, arena), number, name);
		if (field == NULL)
			continue;
		if (field->type != JSON_READ_ANY)
			add(notes, check_value(field->name, member, arena), number, name);
		else if (field->shape != NULL && member->kind == JSON_OBJECT)
			entry_note(notes, member, field->shape, number, name, arena);
		for (const struct json *below = member->first; below != NULL; below = below->next) {
			if (field->type == JSON_READ_STRINGS)
				add(notes, check_value(field->name, below, arena), number, name);
			if (field->type != JSON_READ_OBJECTS)
				continue;
			entry_note(notes, below, field->shape, number, name, arena);
			add(notes, suspect_selector(text_of(below, "type"), text_of(below, "value"), arena), number,
			    name);
		}
	}
}

void entry_note_document(struct entry_notes *notes, const struct json *doc, const struct json_shape *shape)
{
	const struct json *list = json_find(doc, shape->fields->name);
	bool has_list = list != NULL && list->kind != JSON_NULL;
	uint64_t seen = 0;

	/* A file without the list is often one bare item, whose keys are not worth a line each. */
	for (const struct json *at = doc->kind == JSON_OBJECT ? doc->first : NULL; at != NULL; at = at->next)
		if (has_list || doc->n == 1 || (at->kind == JSON_ARRAY && json_field_meant(at->name, shape) != NULL))
			add(notes, check_key(at, shape, &seen, notes->arena), 0, NULL);
	if (!has_list)
		add(notes,
		    arena_printf(notes->arena, "nothing to do: the file must have the form {\"%s\": [ ... ]}",
				 shape->fields->name),
		    0, NULL);
}

void entry_notes_print(const struct entry_notes *notes)
{
	for (const struct entry_note *note = notes->items; note < notes->items + notes->n; note++) {
		fprintf(stderr, "Warning: %s", note->text);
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
}
