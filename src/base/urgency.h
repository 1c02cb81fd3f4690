/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_URGENCY_H
#define BASE_URGENCY_H

#include "base/list.h"

#include <stdint.h>

/* Which agents an overloaded server serves first. An urgency of 0 is none. 1 means that the agent's SVID expires within
 * 16 minutes, and each higher value halves that time. An agent that renews one-hour SVIDs on time is never urgent. */
enum { URGENCY_MAX = 5 };

unsigned urgency_of_expiry(int64_t not_after_s); /* 0 for an expired SVID, which no haste can save */

/* A queue that gives three turns of four to its most urgent item. The fourth turn ignores urgency, so that urgent
 * callers cannot starve the others, and a false claim of urgency gains little. */
struct urgency_queue {
	struct link all; /* in order of arrival */
	struct link urgent[URGENCY_MAX];
	unsigned turn;
};

struct urgency_item {
	struct link link, urgent;
};

void urgency_queue_init(struct urgency_queue *queue);
void urgency_queue_add(struct urgency_queue *queue, struct urgency_item *item, unsigned urgency);
void urgency_queue_change(struct urgency_queue *queue, struct urgency_item *item, unsigned urgency);
void urgency_queue_remove(struct urgency_item *item);

/* Removes and returns the next item of a queue that is not empty. Among equals, that is the oldest or the newest. */
struct urgency_item *urgency_queue_take(struct urgency_queue *queue, bool newest_first);

#endif
