/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/admin/entry_notes.h"

#include "base/gotext.h"
#include "cli/cli.h"
#include "cli/print.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

enum { NAMED = 5, KEY_MAX = 32 };

/* What SPIRE's other tongues call a field: `entry show`, older versions, the Kubernetes controller. Letters alone
 * count. */
static const char *const also[][2] = {
	{ "expiresat", "entryExpiry" }, { "expiry", "entryExpiry" }, { "ttl", "x509_svid_ttl" },
	{ "svidttl", "x509_svid_ttl" }, { "id", "entry_id" },        { "parent", "parent_id" },
	{ "dns", "dns_names" },         { "selector", "selectors" }, { "federates", "federates_with" },
};

/* "x509SvidTtl" and "x509_svid_ttl" are the same name to whoever writes them. */
static void letters_of(const char *name, char out[KEY_MAX])
{
	size_t n = 0;

	for (; *name != '\0' && n < KEY_MAX - 1; name++)
		if (*name != '_' && *name != '-')
			out[n++] = (char)(*name >= 'A' && *name <= 'Z' ? *name | 0x20 : *name);
	out[n] = '\0';
}

/* The field that was meant, NULL if that is anybody's guess. */
static const char *meant(const char *name, const struct json_shape *shape)
{
	char letters[KEY_MAX], field_letters[KEY_MAX];
	const char *wanted = NULL;

	letters_of(name, letters);
	for (size_t i = 0; i < sizeof also / sizeof also[0]; i++)
		if (strcmp(letters, also[i][0]) == 0)
			wanted = also[i][1];
	for (const struct json_field *field = shape->fields; field->type != JSON_READ_END; field++) {
		letters_of(field->name, field_letters);
		if (strcmp(letters, field_letters) == 0 || (wanted != NULL && strcmp(wanted, field->name) == 0))
			return field->name;
	}
	return NULL;
}

static void add(struct entry_notes *notes, const char *text, size_t number, const char *name)
{
	struct entry_note *note = notes->items;

	while (note < notes->items + notes->n && strcmp(note->text, text) != 0)
		note++;
	if (note == notes->items + ENTRY_NOTES_MAX)
		return;
	if (note == notes->items + notes->n) {
		*note = (struct entry_note){ arena_strdup(notes->arena, text), "", 0 };
		notes->n++;
	}
	if (note->n++ < NAMED)
		note->entries = arena_printf(notes->arena, "%s%s%zu (%s)", note->entries, note->n > 1 ? ", " : "",
					     number, printable(name));
}

/* The parser has put U+FFFD where the bytes were no UTF-8. */
static bool was_mended(const struct json *value)
{
	return value->kind == JSON_STRING && strstr(value->text, "\xef\xbf\xbd") != NULL;
}

static const char *judge_member(const struct json *member, const struct json_shape *shape, struct arena *arena)
{
	const char *key = member->name, *wanted;

	if (json_field_of(shape, member) != NULL && !was_mended(member))
		return NULL;
	if (json_field_of(shape, member) != NULL)
		return arena_printf(arena, "%s contains invalid UTF-8, which was replaced (save the file as UTF-8)",
				    go_quoted(arena, key));
	wanted = meant(key, shape);
	if (wanted != NULL)
		return arena_printf(arena, "unknown key %s is ignored (did you mean \"%s\"?)", go_quoted(arena, key),
				    wanted);
	if (flags_are_spires()) /* its commands are silent, and what reads their standard error may count on that */
		return NULL;
	return arena_printf(arena, "unknown key %s is ignored", go_quoted(arena, key));
}

static const char *text_of(const struct json *object, const char *name)
{
	const struct json *member = json_find(object, name);

	return member != NULL && member->kind == JSON_STRING ? member->text : "";
}

void entry_note(struct entry_notes *notes, const struct json *item, const struct json_shape *shape, size_t number,
		const char *name, struct arena *arena)
{
	for (const struct json *member = item->first; member != NULL; member = member->next) {
		const struct json_field *field = json_field_of(shape, member);
		const char *text = judge_member(member, shape, arena);

		if (text != NULL)
			add(notes, text, number, name);
		if (field == NULL || field->type != JSON_READ_OBJECTS)
			continue;
		for (const struct json *below = member->first; below != NULL; below = below->next) {
			entry_note(notes, below, field->shape, number, name, arena);
			text = entry_odd_selector(text_of(below, "type"), text_of(below, "value"), arena);
			if (text != NULL)
				add(notes, text, number, name);
		}
	}
}

void entry_note_no_list(struct entry_notes *notes, const char *wanted)
{
	notes->items[0] = (struct entry_note){
		arena_printf(notes->arena, "nothing to do: the file must have the form {\"%s\": [ ... ]}", wanted),
		NULL, 0
	};
	notes->n = 1;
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
}

static bool has_edge_blank(const char *text)
{
	size_t len = strlen(text);

	return len > 0 && (strchr(" \t\r\n", text[0]) != NULL || strchr(" \t\r\n", text[len - 1]) != NULL);
}

/* A type that the stock attestors have, but in other letters: "Unix" or "K8S". */
static const char *type_in_capitals(const char *type)
{
	static const char *const types[] = { "unix", "k8s", "docker", "systemd" };

	for (size_t i = 0; i < sizeof types / sizeof types[0]; i++)
		if (strcasecmp(type, types[i]) == 0 && strcmp(type, types[i]) != 0)
			return types[i];
	return NULL;
}

const char *entry_odd_selector(const char *type, const char *value, struct arena *arena)
{
	const char *stock = type_in_capitals(type);

	if (stock != NULL)
		return arena_printf(arena, "selector type %s does not match \"%s\" (selectors are case-sensitive)",
				    go_quoted(arena, type), stock);
	if (!has_edge_blank(type) && !has_edge_blank(value))
		return NULL;
	return arena_printf(arena, "selector %s has leading or trailing whitespace, which must match exactly",
			    go_quoted(arena, arena_printf(arena, "%s:%s", type, value)));
}
