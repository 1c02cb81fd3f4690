/* SPDX-License-Identifier: Apache-2.0 */
/* Any number of entries can have one ID. So the walk reads them in small pages, in the order of the index, and returns
 * each agent as soon as it is found. */
#include "store/ascent.h"

#include "base/id.h"
#include "base/string_list.h"
#include "proto/pb.h"
#include "store/agent_name.h"
#include "store/entry_set.h"
#include "store/reader.h"
#include "store/role.h"
#include "store/state.h"

#include <search.h>
#include <stdlib.h>
#include <string.h>

enum { PAGE = 20 };

struct found_entry {
	uint64_t seq;
	Pb__Entry *entry;
};

struct ascent {
	struct arena *arena;
	const struct entry_plan *plan;
	const struct roles *roles;
	void *seen; /* the IDs of the ancestors, for tsearch */
	struct ancestor **queue;
	size_t n_queued, n_begun;
	bool is_started;

	/* The entries of the last ancestor that was begun. */
	struct arena *page_arena;
	struct found_entry page[PAGE];
	size_t n_page, next;
	int64_t last_similar, last_key;
	bool has_more_stored;
	size_t next_planned;
};

static int by_path(const void *a, const void *b)
{
	return strcmp((*(Pb__Entry *const *)a)->spiffe_id->path, (*(Pb__Entry *const *)b)->spiffe_id->path);
}

void entry_plan_sort(struct entry_plan *plan)
{
	if (plan->n > 1)
		qsort(plan->entries, plan->n, sizeof *plan->entries, by_path);
	plan->replaced.n = strings_sort_unique(plan->replaced.items, plan->replaced.n);
}

static size_t first_planned(const struct entry_plan *plan, const char *path)
{
	size_t low = 0;

	for (size_t high = plan->n; low < high;) {
		size_t middle = (low + high) / 2;

		if (strcmp(plan->entries[middle]->spiffe_id->path, path) < 0)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

static int compare_ids(const void *a, const void *b)
{
	return strcmp(a, b);
}

static void keep_id(void *)
{
}

/* Returns NULL if the walk has met the ID before. */
static struct ancestor *enqueue(struct ascent *a, const char *id)
{
	struct ancestor *ancestor;

	if (tfind(id, &a->seen, compare_ids) != NULL)
		return NULL;
	ancestor = arena_zalloc(a->arena, sizeof *ancestor);
	ancestor->id = arena_strdup(a->arena, id);
	if (tsearch(ancestor->id, &a->seen, compare_ids) == NULL)
		out_of_memory(0);
	ARENA_PUSH(a->arena, a->queue, a->n_queued, ancestor);
	return ancestor;
}

struct ascent *ascent_new(const char *parent_id, const struct entry_plan *plan, const struct roles *roles)
{
	static const struct entry_plan no_plan;
	struct arena *arena = arena_new();
	struct ascent *a = arena_zalloc(arena, sizeof *a);

	a->arena = arena;
	a->page_arena = arena_new();
	a->plan = plan ?: &no_plan;
	a->roles = roles;
	enqueue(a, parent_id);
	return a;
}

void ascent_free(struct ascent *a)
{
	if (a == NULL)
		return;
	tdestroy(a->seen, keep_id);
	arena_free(a->page_arena);
	arena_free(a->arena);
}

static enum code find_agent(struct ascent *a, struct view *view, struct ancestor *at, struct ascent_end *out,
			    struct err *err)
{
	OWN_QUERY q = { 0 };

	if (!roles_see(a->roles, PERMIT_AGENTS_READ, at->id))
		return CODE_OK;
	TRY(query_first(view->db, SQL_AGENT_GET, CELLS(TEXT(at->id)), &q, &at->is_agent, err));
	if (at->is_agent) {
		*out = (struct ascent_end){ ASCENT_AGENT, at };
		agent_read(&q, a->page_arena, &out->agent);
	}
	return CODE_OK;
}

static int by_seq(const void *a, const void *b)
{
	uint64_t left = ((const struct found_entry *)a)->seq, right = ((const struct found_entry *)b)->seq;

	return (left > right) - (left < right);
}

static enum code read_stored(struct ascent *a, struct view *view, const char *id, struct err *err)
{
	const struct strings replaced = a->plan->replaced;
	OWN_QUERY q = { 0 };

	TRY(query_first(view->db, SQL_ENTRY_BY_SPIFFE_ID_AFTER, CELLS(TEXT(id), INT(a->last_similar), INT(a->last_key)),
			&q, &a->has_more_stored, err));
	for (size_t n = 0; a->has_more_stored && n < PAGE; n++) {
		Pb__Entry *entry;

		a->last_key = column_int(&q, 1);
		a->last_similar = column_int(&q, 3);
		TRY(pb_parse(&pb__entry__descriptor, column_blob(&q, 2), a->page_arena, (void **)&entry, err));
		TRY(view_entry_for_roles(view, a->roles, entry, a->page_arena, &entry, err));
		if (entry != NULL && !strings_sorted_have(replaced.items, replaced.n, entry->id))
			a->page[a->n_page++] = (struct found_entry){ (uint64_t)column_int(&q, 0), entry };
		TRY(query_step(&q, &a->has_more_stored, err));
	}
	qsort(a->page, a->n_page, sizeof *a->page, by_seq);
	return CODE_OK;
}

static bool has_planned(const struct ascent *a, const struct ancestor *at)
{
	return a->next_planned < a->plan->n &&
	       strcmp(a->plan->entries[a->next_planned]->spiffe_id->path, id_path_of(at->id)) == 0;
}

static enum code read_page(struct ascent *a, struct view *view, struct ancestor *at, struct err *err)
{
	arena_free(a->page_arena);
	a->page_arena = arena_new();
	a->n_page = a->next = 0;
	if (a->has_more_stored)
		TRY(read_stored(a, view, at->id, err));
	while (!a->has_more_stored && a->n_page < PAGE && has_planned(a, at))
		a->page[a->n_page++].entry = a->plan->entries[a->next_planned++];
	at->n_entries += a->n_page;
	at->has_more = a->has_more_stored || has_planned(a, at);
	return CODE_OK;
}

static enum code follow_entry(struct ascent *a, struct view *view, const struct ancestor *at, const Pb__Entry *entry,
			      struct ascent_end *out, struct err *err)
{
	struct ancestor *parent;

	if (view_has_expired(view, entry->expires_at)) {
		*out = (struct ascent_end){ ASCENT_EXPIRED, at, entry };
		return CODE_OK;
	}
	if (entry_is_for_nodes(entry)) {
		*out = (struct ascent_end){ ASCENT_NODES, at, entry };
		return CODE_OK;
	}
	parent = enqueue(a, spiffe_id_text(entry->parent_id, a->page_arena));
	if (parent == NULL)
		return CODE_OK;
	*parent = (struct ancestor){ parent->id, at, arena_strdup(a->arena, entry->id), entry_is_token_alias(entry),
				     at->depth + 1 };
	return find_agent(a, view, parent, out, err);
}

enum code ascent_step(struct ascent *a, struct view *view, struct ascent_end *out, struct err *err)
{
	struct ancestor *at = a->n_begun > 0 ? a->queue[a->n_begun - 1] : NULL;

	*out = (struct ascent_end){ ASCENT_PAUSE };
	if (!a->is_started) {
		a->is_started = true;
		return find_agent(a, view, a->queue[0], out, err);
	}
	if (at != NULL && a->next < a->n_page)
		return follow_entry(a, view, at, a->page[a->next++].entry, out, err);
	if (at == NULL || !at->has_more) {
		if (a->n_begun == a->n_queued) {
			out->kind = ASCENT_DONE;
			return CODE_OK;
		}
		at = a->queue[a->n_begun++];
		a->last_similar = INT64_MIN;
		a->last_key = 0;
		a->has_more_stored = roles_see(a->roles, PERMIT_ENTRIES_READ, at->id);
		a->next_planned = first_planned(a->plan, id_path_of(at->id));
	}
	TRY(read_page(a, view, at, err));
	if (at->n_entries == 0 && !at->has_more && !at->is_agent)
		*out = (struct ascent_end){ ASCENT_NOTHING, at };
	return CODE_OK;
}

struct agent_filter agents_of_node_entry(const Pb__Entry *entry, Pb__SelectorMatch *match)
{
	struct agent_filter filter = AGENT_FILTER_ALL;

	pb__selector_match__init(match);
	match->match = PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_SUPERSET;
	match->selectors = entry->selectors;
	match->n_selectors = entry->n_selectors;
	filter.selectors = match;
	return filter;
}

/* --- the working agents of a parent --- */

struct working_agents {
	int64_t now_s;
	size_t max;
	struct arena *arena;
	struct strings *ids;
	void *seen; /* those IDs, for tsearch */
	struct agent_validity validity;
};

/* OUT_OF_RANGE stops the walk. */
static enum code add_agent(const struct agent_record *agent, void *ctx, struct err *)
{
	struct working_agents *found = ctx;

	if (agent_is_banned(agent) || agent_valid_until(agent, &found->validity) <= found->now_s ||
	    tfind(agent->id, &found->seen, compare_ids) != NULL)
		return CODE_OK;
	ARENA_PUSH(found->arena, found->ids->items, found->ids->n, arena_strdup(found->arena, agent->id));
	if (tsearch(found->ids->items[found->ids->n - 1], &found->seen, compare_ids) == NULL)
		out_of_memory(0);
	return found->ids->n < found->max ? CODE_OK : CODE_OUT_OF_RANGE;
}

static enum code add_agents(struct view *view, const char *parent_id, struct working_agents *found, struct err *err)
{
	OWN_STRUCT(ascent) ascent = ascent_new(parent_id, NULL, NULL);
	struct ascent_end end;

	do {
		TRY(ascent_step(ascent, view, &end, err));
		if (end.kind == ASCENT_AGENT)
			TRY(add_agent(&end.agent, found, err));
		if (end.kind == ASCENT_NODES) {
			Pb__SelectorMatch match;
			const struct agent_filter filter = agents_of_node_entry(end.entry, &match);

			TRY(view_agents(view, &filter, 0, 0, add_agent, found, err));
		}
	} while (end.kind != ASCENT_DONE);
	return CODE_OK;
}

enum code view_agents_of_parent(struct view *view, const char *parent_id, int64_t now_s, int64_t ttl_s, size_t max,
				struct arena *arena, struct strings *out, struct err *err)
{
	struct working_agents found = { now_s, max, arena, out };
	enum code rc;

	*out = (struct strings){ 0 };
	TRY(view_agent_validity(view, ttl_s, &found.validity, err));
	rc = add_agents(view, parent_id, &found, err);
	tdestroy(found.seen, keep_id);
	return rc == CODE_OUT_OF_RANGE ? CODE_OK : rc;
}
