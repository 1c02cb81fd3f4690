/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BACKUP_SUMMARY_H
#define BACKUP_SUMMARY_H

#include "base/arena.h"
#include "cluster.pb-c.h"

#include <stdbool.h>

/* Evaluates a BackupOverview, so that the status and the metrics agree. These functions use no clock but the
 * overview's. */

/* All blocks with the same name. The nodes back up the same state, so a backup of any of them is enough. */
struct backup_group {
	const char *name;
	int64_t interval_s;            /* the shortest one */
	int64_t started_at;            /* of the node that has run longest */
	const Pb__BackupState *newest; /* NULL: no node has a backup that counts */
};

/* Returns the number of groups, which are sorted by name. */
size_t backup_groups(const Pb__BackupOverview *overview, struct arena *arena, struct backup_group **out);

/* The block with the newest verified backup, among the blocks called `name`, or among all if `name` is NULL.
 * Returns NULL if none has a backup that counts. */
const Pb__BackupState *backup_newest(const Pb__BackupOverview *overview, const char *name);

/* Whether the block has a verified backup whose age is known. A backup that was taken while a clock was far ahead does
 * not count, because it would look new until that time is reached. */
bool backup_counts(const Pb__BackupOverview *overview, const Pb__BackupState *block);

int64_t backup_age_s(const Pb__BackupOverview *overview, const Pb__BackupState *block); /* never negative */

#endif
