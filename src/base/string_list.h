/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_STRING_LIST_H
#define BASE_STRING_LIST_H

#include "base/arena.h"

#include <stdbool.h>

/* Arrays of strings whose length a caller chooses. One request can hold a million strings, so nothing here is
 * quadratic. */

/* The items with `separator` between them; "" for none. Use this function, or a struct buf, instead of
 * `text = arena_printf(arena, "%s,%s", text, item)` in a loop: the arena would keep every prefix. */
char *strings_join(struct arena *arena, const char *const *items, size_t n, const char *separator);

/* A copy of `text` with `new` for each occurrence of `old`. An empty `old` occurs nowhere. */
char *string_replace(struct arena *arena, const char *text, const char *old, const char *new);

const char *shell_word(struct arena *arena, const char *text); /* quoted for a shell, if necessary */

bool names_have(const char *names, const char *name); /* `names` are separated by spaces, and may be NULL */

void strings_sort(const char **items, size_t n);
/* Sorts the items and removes duplicates. Returns the new count. */
size_t strings_sort_unique(const char **items, size_t n);
bool strings_sorted_have(const char *const *sorted, size_t n, const char *text);

#endif
