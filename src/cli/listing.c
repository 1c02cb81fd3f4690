/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the repeated names by sorting, because a list can have a million items. */
#include "cli/listing.h"

#include "base/arena.h"

#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

struct occurrence {
	const char *name;
	size_t index;
};

static int by_name_and_index(const void *left, const void *right)
{
	const struct occurrence *a = left, *b = right;
	int order = strcmp(a->name, b->name);

	return order != 0 ? order : (a->index > b->index) - (a->index < b->index);
}

size_t listing_drop_repeats(void *items, size_t n, size_t size, const char *(*name_of)(const void *item))
{
	OWN_STRUCT(arena) arena = NULL;
	struct occurrence *sorted;
	char *bytes = items;
	size_t kept = 0;
	bool *outdated;

	if (n < 2)
		return n;
	arena = arena_new();
	sorted = arena_alloc(arena, n * sizeof *sorted);
	outdated = arena_zalloc(arena, n * sizeof *outdated);
	for (size_t i = 0; i < n; i++)
		sorted[i] = (struct occurrence){ name_of(bytes + i * size), i };
	qsort(sorted, n, sizeof *sorted, by_name_and_index);
	for (size_t i = 0; i + 1 < n; i++)
		outdated[sorted[i].index] = strcmp(sorted[i].name, sorted[i + 1].name) == 0;
	for (size_t i = 0; i < n; i++)
		if (!outdated[i])
			memmove(bytes + kept++ * size, bytes + i * size, size);
	return kept;
}
