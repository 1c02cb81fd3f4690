/* SPDX-License-Identifier: Apache-2.0 */
#include "backup/summary.h"

#include <stdlib.h>
#include <string.h>

enum { CLOCK_SKEW_MAX_S = 5 * 60 };

bool backup_counts(const Pb__BackupOverview *overview, const Pb__BackupState *block)
{
	return block->taken_at > 0 && block->taken_at - CLOCK_SKEW_MAX_S <= overview->now;
}

int64_t backup_age_s(const Pb__BackupOverview *overview, const Pb__BackupState *block)
{
	return overview->now > block->taken_at ? overview->now - block->taken_at : 0;
}

static bool is_newer(const Pb__BackupState *a, const Pb__BackupState *b)
{
	return a->taken_at != b->taken_at ? a->taken_at > b->taken_at : a->usable_until > b->usable_until;
}

const Pb__BackupState *backup_newest(const Pb__BackupOverview *overview, const char *name)
{
	const Pb__BackupState *newest = NULL;

	for (size_t i = 0; i < overview->n_blocks; i++) {
		const Pb__BackupState *block = overview->blocks[i];

		if ((name == NULL || strcmp(block->name, name) == 0) && backup_counts(overview, block) &&
		    (newest == NULL || is_newer(block, newest)))
			newest = block;
	}
	return newest;
}

static int compare_groups(const void *a, const void *b)
{
	return strcmp(((const struct backup_group *)a)->name, ((const struct backup_group *)b)->name);
}

size_t backup_groups(const Pb__BackupOverview *overview, struct arena *arena, struct backup_group **out)
{
	struct backup_group *groups = arena_alloc(arena, (overview->n_blocks + 1) * sizeof *groups);
	size_t n = 0;

	for (size_t i = 0; i < overview->n_blocks; i++) {
		const Pb__BackupState *block = overview->blocks[i];
		size_t k = 0;

		while (k < n && strcmp(groups[k].name, block->name) != 0)
			k++;
		if (k == n)
			groups[n++] = (struct backup_group){ block->name, block->interval_s, block->started_at,
							     backup_newest(overview, block->name) };
		if (block->interval_s < groups[k].interval_s)
			groups[k].interval_s = block->interval_s;
		if (block->started_at < groups[k].started_at)
			groups[k].started_at = block->started_at;
	}
	qsort(groups, n, sizeof *groups, compare_groups);
	*out = groups;
	return n;
}
