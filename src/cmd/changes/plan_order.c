/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/changes/plan_order.h"

#include "store/object.h"

#include <stdlib.h>
#include <string.h>

struct similar_row {
	uint8_t key[OBJECT_DIGEST_LEN];
	size_t number; /* keeps equal keys in their order */
	const void *item;
};

static void similar_key(const Pb__Entry *entry, uint8_t key[OBJECT_DIGEST_LEN])
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Entry bare = PB__ENTRY__INIT;

	bare.spiffe_id = entry->spiffe_id;
	bare.parent_id = entry->parent_id;
	bare.selectors = entry->selectors;
	bare.n_selectors = entry->n_selectors;
	memcpy(key, object_digest(object_value(PB__OBJECT_KIND__ENTRY, &bare, arena), arena).data, OBJECT_DIGEST_LEN);
}

bool entries_are_similar(const Pb__Entry *a, const Pb__Entry *b)
{
	uint8_t one[OBJECT_DIGEST_LEN], two[OBJECT_DIGEST_LEN];

	similar_key(a, one);
	similar_key(b, two);
	return memcmp(one, two, sizeof one) == 0;
}

void similar_add(struct similar_index *index, const Pb__Entry *entry, const void *item, struct arena *arena)
{
	index->rows = arena_grow(arena, index->rows, index->n, sizeof *index->rows);
	index->rows[index->n] = (struct similar_row){ .number = index->n, .item = item };
	similar_key(entry, index->rows[index->n++].key);
}

static int by_key(const void *left, const void *right)
{
	const struct similar_row *a = left, *b = right;
	int c = memcmp(a->key, b->key, sizeof a->key);

	return c != 0 ? c : (a->number > b->number) - (a->number < b->number);
}

void similar_sort(struct similar_index *index)
{
	if (index->n > 0)
		qsort(index->rows, index->n, sizeof *index->rows, by_key);
}

void *similar_find(const struct similar_index *index, const Pb__Entry *entry, size_t n)
{
	uint8_t key[OBJECT_DIGEST_LEN];
	size_t low = 0, high = index->n;

	if (index->n == 0)
		return NULL;
	similar_key(entry, key);
	while (low < high) {
		size_t middle = low + (high - low) / 2;

		if (memcmp(index->rows[middle].key, key, sizeof key) < 0)
			low = middle + 1;
		else
			high = middle;
	}
	if (low + n >= index->n || memcmp(index->rows[low + n].key, key, sizeof key) != 0)
		return NULL;
	return (void *)index->rows[low + n].item;
}

/* --- the order --- */

struct node {
	struct plan_step *step;
	struct node *successor; /* the step that takes the place that this one frees */
	struct node *first_awaited, *next_awaited;
	bool visited, placed;
};

static bool moves(const struct plan_step *step)
{
	return step->kind == PB__OBJECT_KIND__ENTRY && (step->before == NULL || step->after == NULL ||
							!entries_are_similar(step->before->entry, step->after->entry));
}

/* Each step gets one successor at most, so the steps form trees and cycles. */
static void link_nodes(struct node *nodes, size_t n, struct arena *arena)
{
	struct similar_index freed = { 0 };
	struct node *awaited;

	for (size_t i = 0; i < n; i++)
		if (nodes[i].step->before != NULL && moves(nodes[i].step))
			similar_add(&freed, nodes[i].step->before->entry, &nodes[i], arena);
	similar_sort(&freed);
	for (struct node *node = nodes; node < nodes + n && freed.n > 0; node++) {
		if (node->step->after == NULL || !moves(node->step))
			continue;
		for (size_t i = 0; (awaited = similar_find(&freed, node->step->after->entry, i)) != NULL; i++) {
			if (awaited->successor != NULL)
				break;
			awaited->successor = node;
			awaited->next_awaited = node->first_awaited;
			node->first_awaited = awaited;
		}
	}
}

/* Appends `last` and all steps that it waits for, directly or not, with those steps first. */
static void place_group(struct plan_order *order, struct node *last, struct node **queue)
{
	size_t n = 0;

	queue[n++] = last;
	last->placed = true;
	for (size_t i = 0; i < n; i++)
		for (struct node *node = queue[i]->first_awaited; node != NULL; node = node->next_awaited)
			if (!node->placed) {
				node->placed = true;
				queue[n++] = node;
			}
	for (size_t i = n; i > 0; i--)
		order->steps[order->n++] = (struct ordered_step){ queue[i - 1]->step, i < n };
}

/* The end of the chain of successors, or in a cycle one of its steps. */
static struct node *last_of_group(struct node *node)
{
	for (; node->successor != NULL && !node->visited; node = node->successor)
		node->visited = true;
	return node;
}

struct plan_order plan_order(const struct plan *plan, struct arena *arena)
{
	OWN_STRUCT(arena) scratch = arena_new();
	struct node *nodes = arena_zalloc(scratch, plan->n * sizeof *nodes);
	struct node **queue = arena_alloc(scratch, plan->n * sizeof *queue);
	struct plan_order order = { arena_alloc(arena, plan->n * sizeof *order.steps) };
	size_t n = 0;

	for (size_t i = 0; i < plan->n; i++)
		if (plan->steps[i].state == STEP_PENDING)
			nodes[n++].step = &plan->steps[i];
	link_nodes(nodes, n, scratch);
	for (size_t i = 0; i < n; i++)
		if (!nodes[i].placed)
			place_group(&order, last_of_group(&nodes[i]), queue);
	return order;
}

size_t plan_part_end(const struct plan_order *order, size_t from, size_t (*size)(const struct plan_step *step),
		     size_t max_size)
{
	size_t end = from + 1, used = size(order->steps[from].step), group = from;

	for (; end < order->n; end++) {
		if (!order->steps[end].joins_previous)
			group = end;
		used += size(order->steps[end].step);
		if (used > max_size)
			return group > from ? group : end;
	}
	return end;
}
