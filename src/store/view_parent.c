/* SPDX-License-Identifier: Apache-2.0 */
/* Walks from a parent ID up to its agents, breadth first. */
#include "config/config.h"
#include "proto/pb.h"
#include "store/reader.h"
#include "store/state.h"

enum { VISITED_MAX = 1000 };

struct climb {
	struct view *view;
	int64_t now_s;
	size_t max;
	struct arena *arena;
	struct strings *agents, parents;
	struct agent_validity validity;
};

/* OUT_OF_RANGE stops the walk. */
static enum code add_agent(const struct agent_record *agent, void *ctx, struct err *err __attribute__((unused)))
{
	struct climb *c = ctx;

	if (!agent_is_banned(agent) && agent_valid_until(agent, &c->validity) > c->now_s)
		ARENA_PUSH(c->arena, c->agents->items, c->agents->n, arena_strdup(c->arena, agent->id));
	return c->agents->n < c->max ? CODE_OK : CODE_OUT_OF_RANGE;
}

static enum code climb_entry(const struct entry_row *row, void *ctx, struct err *err)
{
	Pb__SelectorMatch match = PB__SELECTOR_MATCH__INIT;
	struct agent_filter filter = AGENT_FILTER_ALL;
	struct climb *c = ctx;
	Pb__Entry *alias;

	if (!parent_is_server(row->parent_id)) {
		if (c->parents.n < VISITED_MAX && !strings_have(&c->parents, row->parent_id))
			ARENA_PUSH(c->arena, c->parents.items, c->parents.n, arena_strdup(c->arena, row->parent_id));
		return CODE_OK;
	}
	TRY(pb_parse(&pb__entry__descriptor, row->blob, c->arena, (void **)&alias, err));
	match.match = PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_SUPERSET;
	match.selectors = alias->selectors;
	match.n_selectors = alias->n_selectors;
	filter.selectors = &match;
	return view_agents(c->view, &filter, 0, 0, add_agent, c, err);
}

enum code view_agents_of_parent(struct view *view, const char *parent_id, int64_t now_s, int64_t ttl_s, size_t max,
				struct arena *arena, struct strings *out, struct err *err)
{
	struct climb c = { view, now_s, max, arena, out };
	struct agent_record agent;
	enum code rc = CODE_OK;

	*out = (struct strings){ 0 };
	TRY(view_agent_validity(view, ttl_s, &c.validity, err));
	ARENA_PUSH(arena, c.parents.items, c.parents.n, parent_id);
	for (size_t i = 0; i < c.parents.n && rc == CODE_OK; i++) {
		const struct entry_filter filter = { .spiffe_id = c.parents.items[i] };

		rc = view_agent(view, filter.spiffe_id, arena, &agent, err);
		if (rc == CODE_OK)
			rc = add_agent(&agent, &c, err);
		else if (rc == CODE_NOT_FOUND)
			rc = view_entries(view, &filter, 0, 0, climb_entry, &c, err);
	}
	return rc == CODE_OUT_OF_RANGE ? CODE_OK : rc;
}
