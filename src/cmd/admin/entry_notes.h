/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_ADMIN_ENTRY_NOTES_H
#define CMD_ADMIN_ENTRY_NOTES_H

#include "base/arena.h"
#include "cmd/input/json_read.h"

/* The content of a -data or -file file that has no effect, or is probably wrong. Each note is one line, and names the
 * entries that it concerns. If a command would lose a value that the file gives, the note is a mistake, and the file is
 * refused. Under SPIRE's names, all notes are warnings. */
struct entry_note {
	const char *text, *entries; /* entries: the first few */
	size_t n;
	bool is_mistake;
};
enum { ENTRY_NOTES_MAX = 32 };

struct entry_notes { /* { .arena = ... } */
	struct arena *arena;
	const char *one, *many; /* what the file has; NULL: entries */
	struct entry_note items[ENTRY_NOTES_MAX];
	size_t n;
	bool more; /* there are further kinds of warnings */
	bool has_mistake;
};

/* `item`: what the file says of its entry number `number`, whose SPIFFE ID is `name`. `arena` may go at once. */
void entry_note(struct entry_notes *notes, const struct json *item, const struct json_shape *shape, size_t number,
		const char *name, struct arena *arena);
/* Notes the keys of the outermost object, whose list is the first field of `shape`. */
void entry_note_document(struct entry_notes *notes, const struct json *doc, const struct json_shape *shape);
/* Prints the notes on standard error. INVALID_ARGUMENT: the file `name` has a mistake. */
enum code entry_notes_report(const struct entry_notes *notes, const char *name, struct err *err);

#endif
