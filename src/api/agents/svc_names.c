/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster.ResolveName. It returns only the IDs of attested agents, like Cluster.AgentContacts, and is not audited. */
#include "api/auth/auth_role.h"
#include "api/handlers/svc.h"
#include "base/id.h"
#include "base/string_list.h"
#include "find.pb-c.h"
#include "server/server.h"
#include "store/agent_name.h"
#include "store/ascent.h"

enum { AGENTS_MAX = 1000, ALIASES_MAX = 10000 };

struct name_search {
	struct call *call;
	struct view *view;
	struct agent_validity validity;
	Pb__Entry **aliases;
	size_t n_aliases;
	Pb__NamedAgents *out;
};

static enum code add_alias(const struct entry_row *row, void *ctx, struct err *err)
{
	struct name_search *s = ctx;
	Pb__Entry *entry;

	TRY(pb_parse(&pb__entry__descriptor, row->blob, s->call->arena, (void **)&entry, err));
	ARENA_PUSH(s->call->arena, s->aliases, s->n_aliases, entry);
	return CODE_OK;
}

static enum code read_aliases(struct name_search *s, const char *id, size_t max)
{
	const struct entry_filter filter = { .spiffe_id = id, .roles = s->call->caller->roles, .may_yield = true };

	s->aliases = NULL;
	s->n_aliases = 0;
	return view_entries(s->view, &filter, 0, max, add_alias, s, s->call->err);
}

/* OUT_OF_RANGE stops the search. */
static enum code add_agent(const struct agent_record *record, void *ctx, struct err *)
{
	struct name_search *s = ctx;
	Pb__NamedAgent *agent;

	for (size_t i = 0; i < s->out->n_agents; i++)
		if (strcmp(s->out->agents[i]->id, record->id) == 0)
			return CODE_OK;
	if (s->out->n_agents == AGENTS_MAX)
		return CODE_OUT_OF_RANGE;
	agent = pb_new(&pb__named_agent__descriptor, s->call->arena);
	agent->id = arena_strdup(s->call->arena, record->id);
	agent->banned = agent_is_banned(record);
	agent->valid_until = agent_valid_until(record, &s->validity);
	ARENA_PUSH(s->call->arena, s->out->agents, s->out->n_agents, agent);
	return CODE_OK;
}

static enum code add_matching(struct name_search *s, struct agent_filter filter)
{
	filter.roles = s->call->caller->roles;
	filter.may_yield = true;
	return view_agents(s->view, &filter, 0, 0, add_agent, s, s->call->err);
}

static enum code add_agents_of(struct name_search *s, const Pb__Entry *alias)
{
	struct call *call = s->call;
	struct agent_record record;
	Pb__SelectorMatch match;

	TRY(view_yield(s->view, call->err));
	if (agent_name_in_alias(alias) == NULL)
		return entry_is_for_nodes(alias) ? add_matching(s, agents_of_node_entry(alias, &match)) : CODE_OK;
	if (!roles_see(call->caller->roles, PERMIT_AGENTS_READ, alias->selectors[0]->value))
		s->out->is_incomplete = true;
	else if (view_agent(s->view, alias->selectors[0]->value, call->arena, &record, NULL) == CODE_OK)
		return add_agent(&record, s, call->err);
	return CODE_OK;
}

static enum code mark_aliased(struct name_search *s, Pb__NamedAgent *named)
{
	Pb__Agent agent = PB__AGENT__INIT;

	TRY(view_yield(s->view, s->call->err));
	TRY(view_agent_selectors(s->view, named->id, s->call->arena, &agent.selectors, &agent.n_selectors,
				 s->call->err));
	for (size_t i = 0; i < s->n_aliases && !named->has_alias; i++)
		named->has_alias = entry_is_alias_of(s->aliases[i], &agent, named->id);
	return CODE_OK;
}

static enum code note_token_agent(const struct agent_record *, void *out, struct err *)
{
	((Pb__NamedAgents *)out)->is_incomplete = true;
	return CODE_OK;
}

static enum code search(struct name_search *s, const Pb__ResolveNameRequest *in)
{
	struct call *call = s->call;
	struct agent_filter named = AGENT_FILTER_ALL, with_token = AGENT_FILTER_ALL;
	const char *id = agent_alias_id(call->server->td, in->name, call->arena);
	const struct roles *roles = call->caller->roles;
	size_t n_named;

	named.name = in->name;
	if (agent_is_attestor_name(in->name))
		TRY(add_matching(s, named));
	n_named = s->out->n_agents;
	if (id == NULL)
		return CODE_OK;
	if (!roles_see(roles, PERMIT_ENTRIES_READ, id)) { /* any agent with a join token may have the alias */
		with_token.attestation_type = "join_token";
		with_token.roles = roles;
		return view_agents(s->view, &with_token, 0, 1, note_token_agent, s->out, call->err);
	}
	TRY(read_aliases(s, id, in->as_parent && n_named == 0 ? 1 : ALIASES_MAX));
	s->out->has_alias = s->n_aliases > 0;
	s->out->is_incomplete |= s->n_aliases == ALIASES_MAX;
	for (size_t i = 0; i < n_named; i++)
		TRY(mark_aliased(s, s->out->agents[i]));
	for (size_t i = 0; i < s->n_aliases && !in->as_parent; i++)
		TRY(add_agents_of(s, s->aliases[i]));
	for (size_t i = n_named; i < s->out->n_agents; i++)
		s->out->agents[i]->has_alias = true;
	return CODE_OK;
}

enum code cluster_resolve_name(struct call *call, const void *request, void *reply)
{
	const Pb__ResolveNameRequest *in = request;
	struct name_search s = { call, .out = reply };
	OWN_STRUCT(view) view = NULL;
	enum code rc;

	if (!in->as_parent && !caller_may(call->caller->roles, PERMIT_AGENTS_READ))
		TRY(auth_role_require(call, &(struct role_request){ PERMIT_AGENTS_READ, .name = "" }));
	s.out->trust_domain = call->server->td;
	TRY(call_view(call, &view));
	s.view = view;
	TRY(view_agent_validity(view, call->server->config->agent_ttl_s, &s.validity, call->err));
	rc = search(&s, in);
	s.out->has_more = rc == CODE_OUT_OF_RANGE;
	return s.out->has_more ? CODE_OK : rc;
}
