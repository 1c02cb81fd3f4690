/* SPDX-License-Identifier: Apache-2.0 */
/* What an agent may have. Entries form a tree by parent id; the agent begins at its own id and at the SPIFFE ids of the
 * node aliases whose selectors it has all of, and goes down: each entry that it meets may be a parent again. A parent
 * is visited once, so circles end. From below, a single entry is authorized if the way up reaches one of the
 * beginnings. An expired entry counts as deleted. Parents are numbers here (schema.c). */
#include "store/reader.h"
#include "store/state.h"

#include <assert.h>
#include <string.h>

/* Numbers of parents, each once, in the order in which they were met. */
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

static void numbers_add(struct numbers *set, int64_t number)
{
	size_t at;

	if (number == 0)
		return;
	if (set->n == set->cap)
		grow(set);
	at = slot_of(set, number);
	if (set->slots[at] != 0)
		return;
	set->items[set->n] = number;
	set->slots[at] = (uint32_t)++set->n;
}

static bool numbers_have(const struct numbers *set, int64_t number)
{
	return set->n > 0 && set->slots[slot_of(set, number)] != 0;
}

/* Where an agent's walk begins; kept by the view, because a batch asks for many entries of one agent. */
struct start {
	const char *agent_id;
	int64_t now_s;
	struct numbers parents;
	struct numbers topics; /* of the changes after which the parents may be others */
};

static void add_topics(struct buf *out, const struct numbers *topics)
{
	for (size_t i = 0; out != NULL && i < topics->n; i++)
		topics_add(out, (uint64_t)topics->items[i]);
}

static void depends_on(struct start *start, const char *text)
{
	numbers_add(&start->topics, (int64_t)topic_of(text));
}

static enum code add_parent(struct view *view, const char *id, struct start *start, struct err *err)
{
	int64_t parent;

	depends_on(start, id);
	TRY(parent_number(view->db, id, &parent, err));
	numbers_add(&start->parents, parent);
	return CODE_OK;
}

static enum code add_aliases_of(struct view *view, const char *selector, const struct selector_set *has,
				struct start *start, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	depends_on(start, selector);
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
		TRY(add_parent(view, column_text(&q, 1), start, err));
	}
}

static enum code add_aliases(struct view *view, uint64_t agent, struct arena *arena, struct start *start,
			     struct err *err)
{
	OWN_QUERY q = { 0 };
	const Pb__SelectorMatch *list;
	struct selector_set has;
	bool row;

	TRY(query_first(view->db, SQL_AGENT_SELECTORS_GET, CELLS(INT(agent)), &q, &row, err));
	if (!row)
		return CODE_OK;
	list = message_unpack(&pb__selector_match__descriptor, column_blob(&q, 1), arena);
	if (list == NULL)
		return err_set(err, CODE_DATA_LOSS, "selectors of an agent in '%s' are damaged", view->db->path);
	has.n = selectors_set(list->selectors, list->n_selectors, arena, &has.items);
	for (size_t i = 0; i < has.n; i++)
		TRY(add_aliases_of(view, selector_text(has.items[i], arena), &has, start, err));
	return CODE_OK;
}

static enum code start_find(struct view *view, const char *agent_id, int64_t now_s, struct start **out, struct err *err)
{
	struct arena *arena = view_arena(view);
	struct start *start = view->start;
	OWN_QUERY q = { 0 };
	bool known;

	*out = start;
	if (start != NULL && start->now_s == now_s && strcmp(start->agent_id, agent_id) == 0)
		return CODE_OK;
	start = arena_zalloc(arena, sizeof *start);
	start->agent_id = arena_strdup(arena, agent_id);
	start->now_s = now_s;
	start->parents.arena = start->topics.arena = arena;
	TRY(add_parent(view, agent_id, start, err));
	TRY(query_first(view->db, SQL_AGENT_GET, CELLS(TEXT(agent_id)), &q, &known, err));
	if (known && column_int(&q, 6) > now_s)
		TRY(add_aliases(view, (uint64_t)column_int(&q, 1), arena, start, err));
	*out = view->start = start;
	return CODE_OK;
}

static enum code any_named(struct view *view, bool *out, struct err *err)
{
	OWN_QUERY q = { 0 };

	return query_first(view->db, SQL_PARENT_ANY_NAMED, NULL, &q, out, err);
}

/* The entry just met may be a parent itself. */
static enum code add_named(struct view *view, const char *spiffe_id, struct numbers *parents, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	TRY(query_first(view->db, SQL_PARENT_NAMED, CELLS(TEXT(spiffe_id)), &q, &row, err));
	if (row)
		numbers_add(parents, column_int(&q, 0));
	return CODE_OK;
}

/* Receives the encoding of each entry. A walk without a visitor only looks for parents. */
struct visitor {
	blob_fn *blob;
	void *ctx;
};

static enum code walk_children(struct view *view, int64_t parent, bool deeper, struct numbers *parents,
			       const struct visitor *visitor, struct err *err)
{
	OWN_QUERY q = { 0 };
	OWN_BUF texts = { 0 };
	bool row, first = true;

	TRY(query_open(view->db, SQL_ENTRY_CHILDREN, &q, err));
	query_int(&q, 1, parent);
	for (;;) {
		struct entry_row out;

		TRY(query_step(&q, &row, err));
		if (!row)
			return CODE_OK;
		if (view_has_expired(view, column_int(&q, 3)))
			continue;
		if (view->entries_to_cache > 0)
			reader_cache_entry(view, column_int(&q, 1), column_blob(&q, 2));
		if (!deeper && !first) { /* nothing of the row has to be looked at */
			TRY(visitor->blob(column_blob(&q, 2), (uint32_t)column_int(&q, 0), visitor->ctx, err));
			continue;
		}
		TRY(entry_row_fill(view, (uint64_t)column_int(&q, 0), column_blob(&q, 2), &texts, &out, err));
		if (parent_is_server(out.parent_id))
			return CODE_OK; /* aliases are never given out */
		first = false;
		if (deeper)
			TRY(add_named(view, out.spiffe_id, parents, err));
		if (visitor != NULL)
			TRY(visitor->blob(out.blob, (uint32_t)out.seq, visitor->ctx, err));
	}
}

static enum code walk(struct view *view, const char *agent_id, int64_t now_s, const struct visitor *visitor,
		      struct buf *topics, struct err *err)
{
	struct start *start;
	struct numbers parents = { .arena = view_arena(view) };
	bool deeper;

	TRY(start_find(view, agent_id, now_s, &start, err));
	TRY(any_named(view, &deeper, err));
	for (size_t i = 0; i < start->parents.n; i++)
		numbers_add(&parents, start->parents.items[i]);
	for (size_t i = 0; i < parents.n; i++) { /* grows while it runs */
		if (visitor != NULL || deeper)
			TRY(walk_children(view, parents.items[i], deeper, &parents, visitor, err));
	}
	add_topics(topics, &start->topics);
	add_topics(topics, &parents);
	return CODE_OK;
}

enum code view_authorized_blobs(struct view *view, const char *agent_id, int64_t now_s, blob_fn *each, void *ctx,
				struct err *err)
{
	return walk(view, agent_id, now_s, &(struct visitor){ .blob = each, .ctx = ctx }, NULL, err);
}

enum code view_authorized_topics(struct view *view, const char *agent_id, int64_t now_s, struct buf *out, struct err *err)
{
	topics_add(out, TOPIC_ALL);
	return walk(view, agent_id, now_s, NULL, out, err);
}

/* The parents of the entries (no aliases) that have the SPIFFE ID of parent `number`. */
static enum code add_above(struct view *view, int64_t number, struct numbers *seen, struct err *err)
{
	OWN_QUERY parent = { 0 }, q = { 0 };
	OWN_BUF texts = { 0 };
	bool row;

	TRY(query_first(view->db, SQL_PARENT_GET, CELLS(INT(number)), &parent, &row, err));
	if (!row || column_int(&parent, 2) == 0)
		return CODE_OK;
	TRY(query_open(view->db, SQL_ENTRY_BY_SPIFFE_ID, &q, err));
	query_text(&q, 1, column_text(&parent, 1));
	for (;;) {
		struct entry_row out;

		TRY(query_step(&q, &row, err));
		if (!row)
			return CODE_OK;
		TRY(entry_row_fill(view, 0, column_blob(&q, 2), &texts, &out, err));
		if (!parent_is_server(out.parent_id) && !view_has_expired(view, column_int(&q, 3)))
			numbers_add(seen, column_int(&q, 1) >> 32);
	}
}

static enum code reaches(struct view *view, const struct numbers *start, int64_t parent, struct buf *topics, bool *out,
			 struct err *err)
{
	struct numbers seen = { .arena = view_arena(view) };

	*out = numbers_have(start, parent);
	if (*out)
		return CODE_OK;
	numbers_add(&seen, parent);
	for (size_t i = 0; i < seen.n && !*out; i++) { /* grows while it runs */
		*out = numbers_have(start, seen.items[i]);
		if (!*out)
			TRY(add_above(view, seen.items[i], &seen, err));
	}
	add_topics(topics, &seen); /* each entry on the way up is a child of one of these */
	return CODE_OK;
}

static enum code is_below_agent(struct view *view, const char *agent_id, int64_t now_s, int64_t parent,
				struct buf *topics, bool *out, struct err *err)
{
	struct start *start;

	TRY(start_find(view, agent_id, now_s, &start, err));
	add_topics(topics, &start->topics);
	return reaches(view, &start->parents, parent, topics, out, err);
}

enum code view_authorize(struct view *view, const char *agent_id, const char *entry_id, const struct entry_at *at,
			 int64_t now_s, struct buf *topics, struct arena *arena, Pb__Entry **out, struct err *err)
{
	Pb__Entry *entry = at->found ? message_unpack(&pb__entry__descriptor, at->blob, arena) : NULL;
	bool yes = false;

	if (at->found && entry == NULL)
		return err_set(err, CODE_DATA_LOSS, "entry '%s' in '%s' is damaged", entry_id, view->db->path);
	if (at->found && !view_has_expired(view, entry->expires_at) &&
	    !parent_is_server(spiffe_id_text(entry->parent_id, arena)))
		TRY(is_below_agent(view, agent_id, now_s, at->key >> 32, topics, &yes, err));
	if (!yes)
		return err_set(err, CODE_NOT_FOUND, "entry not found or not authorized");
	*out = entry;
	return CODE_OK;
}

enum code view_authorized_entry(struct view *view, const char *agent_id, const char *entry_id, int64_t now_s,
				struct arena *arena, Pb__Entry **out, struct err *err)
{
	struct entry_at at;

	TRY(entry_by_id(view->db, entry_id, arena, &at, err));
	return view_authorize(view, agent_id, entry_id, &at, now_s, NULL, arena, out, err);
}
