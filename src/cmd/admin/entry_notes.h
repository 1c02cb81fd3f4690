/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_ADMIN_ENTRY_NOTES_H
#define CMD_ADMIN_ENTRY_NOTES_H

#include "base/arena.h"
#include "cmd/admin/json_read.h"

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
};

/* `item`: what the file says of its entry number `number`, whose SPIFFE ID is `name`. `arena` may go at once. */
void entry_note(struct entry_notes *notes, const struct json *item, const struct json_shape *shape, size_t number,
		const char *name, struct arena *arena);
void entry_note_no_list(struct entry_notes *notes, const char *wanted);
void entry_notes_print(const struct entry_notes *notes); /* on standard error */

/* "unix: uid:1" and "Unix:uid:1" are selectors of nobody. NULL: nothing is odd with it; else what to tell. */
const char *entry_odd_selector(const char *type, const char *value, struct arena *arena);

#endif
