/* SPDX-License-Identifier: Apache-2.0 */
/* Which entries an agent receives: those of all parents that it reaches. The walk begins at the agent's own ID and at
 * the IDs of the node aliases whose selectors it has, and follows the edges down (schema.c). It reads no other entry.
 * It visits each parent once, so cycles end. An expired entry counts as deleted, and an alias is never given out. */
#include "config/config.h"
#include "store/reader.h"
#include "store/state.h"

#include <stdlib.h>
#include <string.h>

/* A set that keeps the order of insertion. */
struct numbers {
	int64_t *items;
	size_t n, cap;
	uint32_t *slots; /* hash table of places in `items` + 1 */
	size_t n_slots;
	struct arena *arena;
};

static size_t slot_of(const struct numbers *set, int64_t number)
{
	size_t at = (size_t)((uint64_t)number * UINT64_C(0x9e3779b97f4a7c15) >> 32) & (set->n_slots - 1);

	while (set->slots[at] != 0 && set->items[set->slots[at] - 1] != number)
		at = (at + 1) & (set->n_slots - 1);
	return at;
}

static void grow(struct numbers *set)
{
	size_t cap = set->cap == 0 ? 16 : 2 * set->cap;
	int64_t *items = arena_alloc(set->arena, cap * sizeof *items);

	for (size_t i = 0; i < set->n; i++)
		items[i] = set->items[i];
	set->items = items;
	set->cap = cap;
	set->n_slots = 2 * cap;
	set->slots = arena_zalloc(set->arena, set->n_slots * sizeof *set->slots);
	for (size_t i = 0; i < set->n; i++)
		set->slots[slot_of(set, items[i])] = (uint32_t)(i + 1);
}

/* Returns whether the number is new. 0 is never added. */
static bool numbers_add(struct numbers *set, int64_t number)
{
	size_t at;

	if (number == 0)
		return false;
	if (set->n == set->cap)
		grow(set);
	at = slot_of(set, number);
	if (set->slots[at] != 0)
		return false;
	set->items[set->n] = number;
	set->slots[at] = (uint32_t)++set->n;
	return true;
}

/* The view keeps its last walk, because a batch asks for many entries of one agent. */
struct walk {
	const char *agent_id;
	int64_t now_s;
	struct strings starts; /* the agent's ID, and those of its aliases */
	struct numbers reached, topics;
	struct agent_parents result;
};

static void reach(struct walk *walk, int64_t parent, int64_t above)
{
	if (numbers_add(&walk->reached, parent))
		ARENA_PUSH(walk->reached.arena, walk->result.items, walk->result.n,
			   ((struct agent_parent){ (uint32_t)parent, (uint32_t)above }));
}

static void depends_on(struct walk *walk, const char *text)
{
	if (numbers_add(&walk->topics, (int64_t)topic_of(text)))
		ARENA_PUSH(walk->topics.arena, walk->result.topics, walk->result.n_topics, topic_of(text));
}

static enum code begin_at(struct view *view, const char *id, struct walk *walk, struct err *err)
{
	int64_t parent;

	depends_on(walk, id);
	ARENA_PUSH(view_arena(view), walk->starts.items, walk->starts.n, arena_strdup(view_arena(view), id));
	TRY(parent_number(view->db, id, &parent, err));
	reach(walk, parent, 0);
	return CODE_OK;
}

static enum code add_aliases_of(struct view *view, const char *selector, const struct selector_set *has,
				struct walk *walk, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	depends_on(walk, selector);
	TRY(query_open(view->db, SQL_ALIAS_BY_SELECTOR, &q, err));
	query_text(&q, 1, selector);
	for (;;) {
		TRY(query_step(&q, &row, err));
		if (!row)
			return CODE_OK;
		if (!selectors_match(column_blob(&q, 2), ENTRY_SELECTORS, has,
				     PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_SUBSET) ||
		    view_has_expired(view, column_int(&q, 3)))
			continue;
		TRY(begin_at(view, column_text(&q, 1), walk, err));
	}
}

static enum code add_aliases(struct view *view, struct walk *walk, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_QUERY agent = { 0 }, q = { 0 };
	const Pb__SelectorMatch *list;
	struct selector_set has;
	bool row;

	TRY(query_first(view->db, SQL_AGENT_GET, CELLS(TEXT(walk->agent_id)), &agent, &row, err));
	if (!row || column_int(&agent, 6) <= walk->now_s)
		return CODE_OK;
	TRY(query_first(view->db, SQL_AGENT_SELECTORS_GET, CELLS(INT(column_int(&agent, 1))), &q, &row, err));
	if (!row)
		return CODE_OK;
	list = message_unpack(&pb__selector_match__descriptor, column_blob(&q, 1), arena);
	if (list == NULL)
		return err_set(err, CODE_DATA_LOSS, "selectors of an agent in '%s' are damaged", view->db->path);
	has.n = selectors_set(list->selectors, list->n_selectors, arena, &has.items);
	for (size_t i = 0; i < has.n; i++)
		TRY(add_aliases_of(view, selector_text(has.items[i], arena), &has, walk, err));
	return CODE_OK;
}

static enum code follow_edges(struct view *view, int64_t parent, struct walk *walk, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	TRY(query_first(view->db, SQL_EDGES_FROM, CELLS(INT(parent)), &q, &row, err));
	while (row) {
		if (!view_has_expired(view, column_int(&q, 1)))
			reach(walk, column_int(&q, 0), parent);
		TRY(query_step(&q, &row, err));
	}
	return CODE_OK;
}

static int compare_parents(const void *left, const void *right)
{
	uint32_t a = ((const struct agent_parent *)left)->number, b = ((const struct agent_parent *)right)->number;

	return (a > b) - (a < b);
}

static enum code walk_down(struct view *view, const char *agent_id, int64_t now_s, const struct walk **out,
			   struct err *err)
{
	struct arena *arena = view_arena(view);
	struct walk *walk = view->walk;

	*out = walk;
	if (walk != NULL && walk->now_s == now_s && strcmp(walk->agent_id, agent_id) == 0)
		return CODE_OK;
	walk = arena_zalloc(arena, sizeof *walk);
	walk->agent_id = arena_strdup(arena, agent_id);
	walk->now_s = now_s;
	walk->reached.arena = walk->topics.arena = arena;
	TRY(begin_at(view, agent_id, walk, err));
	TRY(add_aliases(view, walk, err));
	for (size_t i = 0; i < walk->reached.n; i++) /* the set grows meanwhile */
		TRY(follow_edges(view, walk->reached.items[i], walk, err));
	walk->result.order = arena_alloc(arena, walk->result.n * sizeof *walk->result.order);
	for (size_t i = 0; i < walk->result.n; i++)
		walk->result.order[i] = walk->result.items[i].number;
	if (walk->result.n > 1)
		qsort(walk->result.items, walk->result.n, sizeof *walk->result.items, compare_parents);
	*out = view->walk = walk;
	return CODE_OK;
}

enum code view_agent_parents(struct view *view, const char *agent_id, int64_t now_s, const struct agent_parents **out,
			     struct err *err)
{
	const struct walk *walk;

	*out = view->cached_parents;
	if (view->cached_agent != NULL && now_s == 0 && strcmp(view->cached_agent, agent_id) == 0)
		return CODE_OK;
	TRY(walk_down(view, agent_id, now_s, &walk, err));
	*out = &walk->result;
	return CODE_OK;
}

const struct agent_parent *agent_parents_find(const struct agent_parents *parents, uint32_t number)
{
	if (parents->n == 0)
		return NULL;
	return bsearch(&(struct agent_parent){ number }, parents->items, parents->n, sizeof *parents->items,
		       compare_parents);
}

enum code view_authorized_topics(struct view *view, const char *agent_id, int64_t now_s, struct buf *out,
				 struct err *err)
{
	const struct agent_parents *parents;

	TRY(view_agent_parents(view, agent_id, now_s, &parents, err));
	topics_add(out, TOPIC_ALL);
	for (size_t i = 0; i < parents->n_topics; i++)
		topics_add(out, parents->topics[i]);
	for (size_t i = 0; i < parents->n; i++)
		topics_add(out, parents->items[i].number);
	return CODE_OK;
}

enum code view_authorized_parents(struct view *view, const char *agent_id, int64_t now_s, size_t max,
				  struct arena *arena, struct strings *out, struct err *err)
{
	const struct agent_parents *parents;

	*out = (struct strings){ 0 };
	TRY(view_agent_parents(view, agent_id, now_s, &parents, err));
	for (size_t i = 0; i < parents->n && out->n < max; i++) {
		OWN_QUERY q = { 0 };
		bool row;

		TRY(query_first(view->db, SQL_PARENT_GET, CELLS(INT(parents->items[i].number)), &q, &row, err));
		if (row && !parent_is_server(column_text(&q, 1)))
			ARENA_PUSH(arena, out->items, out->n, arena_strdup(arena, column_text(&q, 1)));
	}
	return CODE_OK;
}

enum code view_agent_reaches(struct view *view, const char *agent_id, const char *parent_id, int64_t now_s, bool *out,
			     struct err *err)
{
	const struct walk *walk;
	OWN_QUERY q = { 0 };
	int64_t number;
	bool row = false;

	TRY(walk_down(view, agent_id, now_s, &walk, err));
	TRY(parent_number(view->db, parent_id, &number, err));
	*out = strings_have(&walk->starts, parent_id) || agent_parents_find(&walk->result, (uint32_t)number) != NULL;
	if (!*out && number == 0) /* no edge leads to it yet */
		TRY(query_first(view->db, SQL_ENTRY_BY_SPIFFE_ID, CELLS(TEXT(parent_id)), &q, &row, err));
	while (row && !*out) {
		*out = agent_parents_find(&walk->result, (uint32_t)(column_int(&q, 1) >> 32)) != NULL &&
		       !view_has_expired(view, column_int(&q, 3));
		TRY(query_step(&q, &row, err));
	}
	return CODE_OK;
}

/* --- the entries of those parents --- */

enum code view_children(struct view *view, uint32_t parent, blob_fn *each, void *ctx, struct err *err)
{
	OWN_BUF texts = { 0 };
	OWN_QUERY q = { 0 };
	struct entry_row first;
	bool row;

	TRY(query_first(view->db, SQL_ENTRY_CHILDREN, CELLS(INT(parent)), &q, &row, err));
	if (row)
		TRY(entry_row_fill(view, 0, column_blob(&q, 2), &texts, &first, err));
	if (row && parent_is_server(first.parent_id))
		return CODE_OK;
	while (row) {
		if (!view_has_expired(view, column_int(&q, 3))) {
			if (view->entries_to_cache > 0)
				reader_cache_entry(view, column_int(&q, 1), column_blob(&q, 2));
			TRY(each(column_blob(&q, 2), (uint32_t)column_int(&q, 0), ctx, err));
		}
		TRY(query_step(&q, &row, err));
	}
	return CODE_OK;
}

enum code view_authorized_blobs(struct view *view, const char *agent_id, int64_t now_s, blob_fn *each, void *ctx,
				struct err *err)
{
	const struct agent_parents *parents;

	TRY(view_agent_parents(view, agent_id, now_s, &parents, err));
	for (size_t i = 0; i < parents->n; i++)
		TRY(view_children(view, parents->order[i], each, ctx, err));
	return CODE_OK;
}

static enum code decode_entry(struct view *view, const char *id, const struct entry_at *at, struct arena *arena,
			      Pb__Entry **out, struct err *err)
{
	*out = at->found ? message_unpack(&pb__entry__descriptor, at->blob, arena) : NULL;
	if (at->found && *out == NULL)
		return err_set(err, CODE_DATA_LOSS, "entry '%s' in '%s' is damaged", id, view->db->path);
	return CODE_OK;
}

enum code view_authorize(struct view *view, const char *agent_id, const char *entry_id, const struct entry_at *at,
			 int64_t now_s, struct arena *arena, Pb__Entry **out, struct err *err)
{
	const struct agent_parents *parents;
	Pb__Entry *entry;

	*out = NULL;
	TRY(decode_entry(view, entry_id, at, arena, &entry, err));
	if (entry == NULL || parent_is_server(spiffe_id_text(entry->parent_id, arena)))
		return CODE_OK;
	TRY(view_agent_parents(view, agent_id, now_s, &parents, err));
	if (agent_parents_find(parents, (uint32_t)(at->key >> 32)) != NULL &&
	    !view_has_expired(view, entry->expires_at))
		*out = entry;
	return CODE_OK;
}

enum code entry_not_authorized(struct err *err)
{
	return err_set(err, CODE_NOT_FOUND, "entry not found or not authorized");
}

enum code view_authorized_entry(struct view *view, const char *agent_id, const char *entry_id, int64_t now_s,
				struct arena *arena, Pb__Entry **out, struct err *err)
{
	struct entry_at at;

	TRY(entry_by_id(view->db, entry_id, arena, &at, err));
	TRY(view_authorize(view, agent_id, entry_id, &at, now_s, arena, out, err));
	return *out != NULL ? CODE_OK : entry_not_authorized(err);
}

enum code view_numbered_entry(struct view *view, const char *id, struct arena *arena, Pb__Entry **out, uint32_t *number,
			      struct err *err)
{
	struct entry_at at;

	TRY(entry_by_id(view->db, id, arena, &at, err));
	*number = (uint32_t)at.key;
	return decode_entry(view, id, &at, arena, out, err);
}
