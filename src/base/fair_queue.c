/* SPDX-License-Identifier: Apache-2.0 */
/* A tree with one node for each prefix of an owner. A node exists while it holds a slot or has a ticket below it.
 *
 * The search for the next ticket stops at the first child that holds nothing, and at most `slots` children hold
 * something. So its cost does not depend on the number of waiting owners. */
#include "base/fair_queue.h"

#include "base/arena.h"

#include <assert.h>
#include <search.h>
#include <stdlib.h>

void fair_init(struct fair_queue *queue, size_t slots, size_t group_max)
{
	*queue = (struct fair_queue){ .slots = slots, .group_max = group_max > 0 ? group_max : slots - slots / 4 };
	list_init(&queue->root.waiting);
}

/* --- the tree --- */

static int by_key(const void *a, const void *b)
{
	uint64_t left = ((const struct fair_node *)a)->key, right = ((const struct fair_node *)b)->key;

	return (left > right) - (left < right);
}

static struct fair_node *find_or_add(struct fair_node *parent, uint64_t key)
{
	struct fair_node **found = tfind(&(struct fair_node){ .key = key }, &parent->children, by_key), *child;

	if (found != NULL)
		return *found;
	child = xmalloc(sizeof *child);
	*child = (struct fair_node){ .key = key, .parent = parent };
	list_init(&child->waiting);
	list_init(&child->link);
	if (tsearch(child, &parent->children, by_key) == NULL)
		out_of_memory(0);
	return child;
}

static struct fair_node *leaf_of(struct fair_queue *queue, const struct owner *owner)
{
	struct fair_node *node = &queue->root;

	for (size_t level = 0; level < OWNER_LEVELS; level++)
		node = find_or_add(node, owner->keys[level]);
	return node;
}

/* Takes the nodes without tickets out of the rotation, from `node` up, and frees those that hold nothing either. */
static void prune(struct fair_node *node)
{
	while (node->parent != NULL && list_empty(&node->waiting)) {
		struct fair_node *parent = node->parent;

		list_remove(&node->link);
		if (node->held == 0) {
			tdelete(node, &parent->children, by_key);
			free(node);
		}
		node = parent;
	}
}

/* --- slots --- */

static bool is_below_limit(const struct fair_queue *queue, const struct fair_node *node, size_t level)
{
	size_t step = queue->group_max >= 4 ? queue->group_max / 4 : 1;

	return node->key == 0 || node->held == 0 || node->held + level * step < queue->group_max;
}

static void hold(struct fair_node *leaf)
{
	for (struct fair_node *node = leaf; node != NULL; node = node->parent)
		node->held++;
}

bool fair_try(struct fair_queue *queue, const struct owner *owner)
{
	struct fair_node *leaf, *node;
	size_t level = OWNER_LEVELS;

	if (queue->root.held == queue->slots)
		return false;
	leaf = node = leaf_of(queue, owner);
	while (level > 0 && is_below_limit(queue, node, level - 1)) {
		node = node->parent;
		level--;
	}
	if (level == 0)
		hold(leaf);
	else
		prune(leaf);
	return level == 0;
}

void fair_release(struct fair_queue *queue, const struct owner *owner)
{
	struct fair_node *leaf = leaf_of(queue, owner);

	assert(leaf->held > 0);
	for (struct fair_node *node = leaf; node != NULL; node = node->parent)
		node->held--;
	prune(leaf);
}

/* --- tickets --- */

void fair_push(struct fair_queue *queue, struct fair_ticket *ticket, const struct owner *owner)
{
	ticket->node = leaf_of(queue, owner);
	list_push(&ticket->node->waiting, &ticket->link);
	for (struct fair_node *node = ticket->node; node->parent != NULL; node = node->parent)
		if (list_empty(&node->link))
			list_push(&node->parent->waiting, &node->link);
}

void fair_cancel(struct fair_ticket *ticket)
{
	if (ticket->node == NULL)
		return;
	list_remove(&ticket->link);
	prune(ticket->node);
	ticket->node = NULL;
}

/* Returns the leaf below `parent` that is next, or NULL. The recursion is OWNER_LEVELS deep. */
static struct fair_node *next_leaf(const struct fair_queue *queue, struct fair_node *parent, size_t level)
{
	struct fair_node *best = NULL;
	size_t fewest = SIZE_MAX;

	if (level == OWNER_LEVELS)
		return parent;
	for (struct link *item = parent->waiting.next; item != &parent->waiting && fewest > 0; item = item->next) {
		struct fair_node *child = LIST_ITEM(item, struct fair_node, link), *leaf;

		if (child->held >= fewest || !is_below_limit(queue, child, level))
			continue;
		leaf = next_leaf(queue, child, level + 1);
		if (leaf != NULL) {
			best = leaf;
			fewest = child->held;
		}
	}
	return best;
}

struct fair_ticket *fair_pop(struct fair_queue *queue)
{
	struct fair_node *leaf = queue->root.held < queue->slots ? next_leaf(queue, &queue->root, 0) : NULL;
	struct fair_ticket *ticket;

	if (leaf == NULL)
		return NULL;
	hold(leaf);
	for (struct fair_node *node = leaf; node->parent != NULL; node = node->parent) {
		list_remove(&node->link);
		list_push(&node->parent->waiting, &node->link);
	}
	ticket = LIST_ITEM(leaf->waiting.next, struct fair_ticket, link);
	fair_cancel(ticket);
	return ticket;
}
