/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CHANGES_PLAN_ORDER_H
#define CMD_CHANGES_PLAN_ORDER_H

#include "cmd/changes/plan.h"

/* The server refuses an entry that is similar to another: same SPIFFE ID, parent and selectors. So a step can depend on
 * the step that deletes or changes the similar entry. This module finds such steps, and splits a plan into parts. */

/* A sorted list of entries by what makes them similar. */
struct similar_index {
	struct similar_row *rows;
	size_t n;
};
void similar_add(struct similar_index *index, const Pb__Entry *entry, const void *item, struct arena *arena);
void similar_sort(struct similar_index *index);
/* The item of the n-th similar entry, from 0; NULL: there is none. */
void *similar_find(const struct similar_index *index, const Pb__Entry *entry, size_t n);
bool entries_are_similar(const Pb__Entry *a, const Pb__Entry *b);

/* The pending steps of a sorted plan, in the order of writing. */
struct plan_order {
	struct ordered_step {
		struct plan_step *step;
		bool joins_previous; /* it takes the place of a similar entry that an earlier step of its group frees */
	} *steps;
	size_t n;
};
struct plan_order plan_order(const struct plan *plan, struct arena *arena);

/* The end of the part that begins at `from`. A part has at most `max_size`, or is one step. It splits a group only if
 * the group is larger than that. */
size_t plan_part_end(const struct plan_order *order, size_t from, size_t (*size)(const struct plan_step *step),
		     size_t max_size);

#endif
