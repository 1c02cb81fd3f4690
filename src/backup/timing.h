/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BACKUP_TIMING_H
#define BACKUP_TIMING_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Decides when a backup is due. These functions read no clock and no state.
 *
 * Time is divided into periods of `interval_s`, and a node takes one backup in each. Therefore the schedule does not
 * drift, a backup that was missed while the node was down is made up at once, and a jump of the clock in either
 * direction causes one backup. */

struct timing_facts {
	int64_t mono_ms, now_s;
	size_t rank, members; /* this node's position among the members, which shifts its periods */
	uint64_t authorities; /* changes whenever older backups become less useful */

	/* The newest verified backup. */
	int64_t taken_at_s; /* 0: none */
	uint64_t taken_authorities;
};

/* Set the first three members, and leave the rest zero. */
struct timing {
	int64_t interval_s;
	int64_t retry_ms; /* the delay after a first failure; it doubles up to the interval */
	int64_t gap_ms;   /* the least time between two backups that changed authorities cause */

	unsigned failures; /* in a row */
	bool has_attempted, has_noticed;
	int64_t attempted_ms, noticed_ms;
	uint64_t attempted_authorities;
};

/* Returns why a backup is due, as a constant for the log, or NULL. */
const char *timing_due(struct timing *timing, const struct timing_facts *facts);

/* Notes the end of an attempt that began with these authorities. */
void timing_attempted(struct timing *timing, uint64_t authorities, bool succeeded, int64_t mono_ms);

int64_t timing_retry_ms(const struct timing *timing); /* the present delay after a failure */

#endif
