/* SPDX-License-Identifier: Apache-2.0 */
/* Walks from a parent ID up to its agents, breadth first. Any number of entries can have one ID, so each agent is
 * taken as soon as it is found, and the walk ends with the last one that the caller wants. */
#include "config/config.h"
#include "proto/pb.h"
#include "store/reader.h"
#include "store/state.h"

#include <search.h>
#include <string.h>

struct climb {
	struct view *view;
	int64_t now_s;
	size_t max;
	struct arena *arena;
	struct strings *agents, parents; /* `parents` are no agents, and wait for their turn */
	void *seen;                      /* the IDs of both, for tsearch */
	struct agent_validity validity;
};

static int compare_ids(const void *a, const void *b)
{
	return strcmp(a, b);
}

static void keep_id(void *)
{
}

/* Returns a copy of the ID, or NULL if the walk has met it before. */
static const char *first_visit(struct climb *c, const char *id)
{
	if (tfind(id, &c->seen, compare_ids) != NULL)
		return NULL;
	id = arena_strdup(c->arena, id);
	if (tsearch(id, &c->seen, compare_ids) == NULL)
		out_of_memory(0);
	return id;
}

/* OUT_OF_RANGE stops the walk. */
static enum code add_agent(const struct agent_record *agent, void *ctx, struct err *)
{
	struct climb *c = ctx;
	const char *id = first_visit(c, agent->id);

	if (id != NULL && !agent_is_banned(agent) && agent_valid_until(agent, &c->validity) > c->now_s)
		ARENA_PUSH(c->arena, c->agents->items, c->agents->n, id);
	return c->agents->n < c->max ? CODE_OK : CODE_OUT_OF_RANGE;
}

static enum code add_parent(struct climb *c, const char *id, struct err *err)
{
	struct agent_record agent;
	OWN_QUERY q = { 0 };
	bool is_agent;

	TRY(query_first(c->view->db, SQL_AGENT_GET, CELLS(TEXT(id)), &q, &is_agent, err));
	if (is_agent) {
		agent_read(&q, NULL, &agent);
		return add_agent(&agent, c, err);
	}
	if ((id = first_visit(c, id)) != NULL)
		ARENA_PUSH(c->arena, c->parents.items, c->parents.n, id);
	return CODE_OK;
}

static enum code climb_entry(struct climb *c, struct span blob, struct err *err)
{
	Pb__SelectorMatch match = PB__SELECTOR_MATCH__INIT;
	struct agent_filter filter = AGENT_FILTER_ALL;
	OWN_STRUCT(arena) arena = arena_new();
	const char *parent_id;
	Pb__Entry *entry;

	TRY(pb_parse(&pb__entry__descriptor, blob, arena, (void **)&entry, err));
	parent_id = spiffe_id_text(entry->parent_id, arena);
	if (!parent_is_server(parent_id))
		return add_parent(c, parent_id, err);
	match.match = PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_SUPERSET;
	match.selectors = entry->selectors;
	match.n_selectors = entry->n_selectors;
	filter.selectors = &match;
	return view_agents(c->view, &filter, 0, 0, add_agent, c, err);
}

static enum code climb_from(struct climb *c, const char *parent_id, struct err *err)
{
	TRY(add_parent(c, parent_id, err));
	for (size_t i = 0; i < c->parents.n; i++) {
		OWN_QUERY q = { 0 };
		bool row;

		TRY(query_first(c->view->db, SQL_ENTRY_BY_SPIFFE_ID, CELLS(TEXT(c->parents.items[i])), &q, &row, err));
		while (row) {
			TRY(climb_entry(c, column_blob(&q, 2), err));
			TRY(query_step(&q, &row, err));
		}
	}
	return CODE_OK;
}

enum code view_agents_of_parent(struct view *view, const char *parent_id, int64_t now_s, int64_t ttl_s, size_t max,
				struct arena *arena, struct strings *out, struct err *err)
{
	struct climb c = { view, now_s, max, arena, out };
	enum code rc;

	*out = (struct strings){ 0 };
	TRY(view_agent_validity(view, ttl_s, &c.validity, err));
	rc = climb_from(&c, parent_id, err);
	tdestroy(c.seen, keep_id);
	return rc == CODE_OUT_OF_RANGE ? CODE_OK : rc;
}
