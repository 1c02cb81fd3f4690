/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_ADMIN_ENTRY_NOTES_H
#define CMD_ADMIN_ENTRY_NOTES_H

#include "base/arena.h"
#include "cmd/input/json_read.h"

/* What a file of entries says in vain: the entries are made without it, as with SPIRE, and whoever wrote the file
 * learns it from here alone. One line for each thing, with the entries that have it. */
struct entry_note {
	const char *text, *entries; /* entries: the first few */
	size_t n;
};
enum { ENTRY_NOTES_MAX = 32 };

struct entry_notes { /* { .arena = ... } */
	struct arena *arena;
	const char *one, *many; /* what the file has; NULL: entries */
	struct entry_note items[ENTRY_NOTES_MAX];
	size_t n;
	bool more; /* there are further kinds of warnings */
};

/* `item`: what the file says of its entry number `number`, whose SPIFFE ID is `name`. `arena` may go at once. */
void entry_note(struct entry_notes *notes, const struct json *item, const struct json_shape *shape, size_t number,
		const char *name, struct arena *arena);
/* Notes the keys of the outermost object, whose list is the first field of `shape`. */
void entry_note_document(struct entry_notes *notes, const struct json *doc, const struct json_shape *shape);
void entry_notes_print(const struct entry_notes *notes); /* on standard error */

#endif
