/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_DRILL_DRILL_WAITS_H
#define CMD_DRILL_DRILL_WAITS_H

#include <stddef.h>
#include <stdint.h>

/* How long somebody waited, over time, in as much memory for a day as for a second. `{ 0 }` is an empty one. */
enum { DRILL_COLUMNS = 500 };

struct drill_waits {
	int64_t step_ms;                    /* what a column stands for; 0: nothing is there */
	uint32_t slowest_ms[DRILL_COLUMNS]; /* the longest of the waits that were under way then */
	size_t n;                           /* columns so far */
	int64_t worst_ms;                   /* of all */
};

void drill_waits_add(struct drill_waits *waits, int64_t begin_ms, int64_t took_ms);

#endif
