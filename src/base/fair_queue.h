/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_FAIR_QUEUE_H
#define BASE_FAIR_QUEUE_H

#include "base/list.h"
#include "base/owner.h"

/* Hierarchical fair queuing for a fixed number of slots. It is the one queue behind everything that callers share.
 *
 * - A free slot goes to the waiting group that holds the fewest slots, and round-robin among equals. The same rule
 *   then applies inside that group, level by level. The tickets of one owner are served in order.
 * - A group holds at most `group_max` slots, and each lower level a quarter of that less. So work that hangs leaves
 *   slots for other groups, and for the other members of its own group. The program's own work has no such limit.
 *
 * The queue neither locks nor waits. Tasks use it through turns.h and offload.h. */

struct fair_node { /* private */
	uint64_t key;
	struct fair_node *parent;
	void *children;      /* a tsearch tree */
	struct link waiting; /* the children that have tickets, or the tickets themselves at the last level */
	struct link link;    /* in the parent's `waiting` */
	size_t held;
};

struct fair_queue {
	struct fair_node root;
	size_t slots, group_max;
};

struct fair_ticket { /* embedded in what waits */
	struct link link;
	struct fair_node *node; /* NULL: the ticket does not wait */
};

/* A `group_max` of 0 stands for three quarters of the slots. A queue without tickets and held slots owns no memory. */
void fair_init(struct fair_queue *queue, size_t slots, size_t group_max);

/* Takes a slot if the owner may have one. If not, fair_push queues a ticket for the owner. */
bool fair_try(struct fair_queue *queue, const struct owner *owner);
void fair_push(struct fair_queue *queue, struct fair_ticket *ticket, const struct owner *owner);
void fair_cancel(struct fair_ticket *ticket); /* does nothing unless the ticket waits */

/* Frees a slot of the owner. Call fair_pop next, until it returns NULL. */
void fair_release(struct fair_queue *queue, const struct owner *owner);

/* Removes the next ticket from the queue, and takes a slot for its owner. NULL: no ticket may have a slot. */
struct fair_ticket *fair_pop(struct fair_queue *queue);

static inline bool fair_has_tickets(const struct fair_queue *queue)
{
	return !list_empty(&queue->root.waiting);
}

#endif
