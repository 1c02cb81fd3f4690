/* SPDX-License-Identifier: Apache-2.0 */
/* The steps from an entry through its parents to an agent that can issue the identity. The store's ascent finds the
 * paths. The first one that works counts, and otherwise the most hopeful one. */
#include "api/checks/chain_steps.h"
#include "api/checks/explain_selectors.h"
#include "base/duration_text.h"
#include "base/gotime.h"
#include "base/string_list.h"
#include "proto/agent_contacts.h"
#include "server/server.h"
#include "store/agent_name.h"
#include "store/entry_set.h"
#include "store/object.h"

enum { ENDS_MAX = 20000, PARENTS_SHOWN = 16, NAMED_MAX = 3 };
enum { VALID_ENDS_MAX = 20 }; /* paths to agents that have a valid SVID, but cannot issue the identity now */
enum { POLL_GAP_S = 60 };     /* SPIRE's agent may have no connection between two syncs */

/* --- agents --- */

static void check_connection(struct chain *chain, const char *name, const Pb__AgentContacts *all,
			     const Pb__AgentContact *contact)
{
	int64_t age_s = contact != NULL && all->now_ms > contact->last_call_ms
				? (all->now_ms - contact->last_call_ms) / 1000
				: 0;

	if (all->n_silent > 0)
		SAY(chain, LINK_NOTE, "agent %s is not connected, unless to %s, which did not answer", name,
		    strings_join(chain->arena, all->silent, all->n_silent, " or "));
	else if (contact == NULL)
		SAY(chain, LINK_NOTE, "agent %s is not connected, and has not called since the servers started", name);
	else
		SAY(chain, contact->facts != NULL || age_s > POLL_GAP_S ? LINK_BROKEN : LINK_NOTE,
		    "agent %s is not connected; it last called %s ago, from %s", name,
		    duration_rounded(age_s, chain->arena), contact->address);
	LABEL(chain, "agent not connected");
	ADVISE(chain, "Check that the agent is running, and can reach the servers");
}

/* Adds a step only for a problem. */
static enum code check_contact(struct chain *chain, const char *id)
{
	const char *name = chain->alias ?: id;
	const Pb__AgentContact *contact;
	const Pb__AgentContacts *all;

	TRY(checker_contacts(chain->checker, id, &all));
	contact = agent_contacts_find(all, id);
	if (contact == NULL || !contact->connected) {
		check_connection(chain, name, all, contact);
		return CODE_OK;
	}
	for (size_t i = 0; contact->facts != NULL && i < chain->needs.n; i++) {
		struct selector_verdict verdict =
			explain_selector_at(chain->needs.items[i], name, contact->facts, chain->arena);

		if (verdict.state == SELECTOR_FINE)
			continue;
		add(chain, LINK_BROKEN, verdict.finding);
		LAST_STEP(chain)->remedy = verdict.remedy;
		LAST_STEP(chain)->is_about_selectors = true;
		LABEL(chain, "missing attestor");
		break;
	}
	return CODE_OK;
}

static enum code check_agent(struct chain *chain, const struct known_agent *agent)
{
	const char *id = agent->id, *name = chain->is_brief ? chain->alias ?: id : id;
	char time[GO_TIME_MAX];

	check_part(chain, EXPLAIN_AGENT, id, NULL);
	chain->next.is_attested = true;
	if (chain->agent != NULL && strcmp(id, chain->agent) != 0) {
		SAY(chain, LINK_BROKEN, "the entry is delivered to agent %s, not to %s", id, chain->agent);
	} else if (agent->is_banned) {
		SAY(chain, LINK_BROKEN, "agent %s is banned", name);
		LABEL(chain, "agent banned");
		MARK(chain, ABSENCE_BANNED);
		ADVISE(chain,
		       "Only if you trust the machine again, run `" NAME
		       " agent evict -spiffeID %s` so that it can attest again%s",
		       id,
		       strcmp(agent->attestation_type, "join_token") == 0
			       ? " with a new join token, generated with the same -spiffeID as before"
			       : "");
	} else if (agent->valid_until_s <= call_now_s(chain->checker->call)) {
		SAY(chain, LINK_BROKEN, "agent %s has no valid SVID: it expired at %s", name,
		    go_time_utc(agent->valid_until_s, time));
		LABEL(chain, "agent expired");
		ADVISE(chain, "check that the agent is running, and read its log");
	} else {
		SAY(chain, LINK_OK, "agent %s is attested by %s, and its SVID is valid until %s", id,
		    agent->attestation_type, go_time_utc(agent->valid_until_s, time));
		return check_contact(chain, id);
	}
	return CODE_OK;
}

static void miss_agent(struct chain *chain, const char *id)
{
	const char *path = id_path_of(id);
	bool has_token = strncmp(path, JOIN_TOKEN_PATH, strlen(JOIN_TOKEN_PATH)) == 0;

	check_part(chain, EXPLAIN_AGENT, id, NULL);
	if (!roles_see(chain->checker->roles, PERMIT_AGENTS_READ, id)) {
		say_hidden(chain, arena_printf(chain->arena, "whether agent %s is attested", id));
		return;
	}
	/* A warning may end up in the log of a CI job, so it does not show an unused token. */
	SAY(chain, LINK_BROKEN, "agent %s is not attested", chain->is_brief ? chain->alias ?: id : id);
	LABEL(chain, "agent not attested");
	MARK(chain, ABSENCE_MISSING);
	if (has_token && chain->is_brief)
		ADVISE(chain, "Enroll the agent with its token, or with a new one from `" NAME " agent token`");
	else if (has_token)
		ADVISE(chain,
		       "Run the enroll command that was printed with its token, or start the agent with `" NAME
		       "-agent run -joinToken %s`. If that token is used, expired or from another server, create a new "
		       "one with `" NAME " agent token -name NAME`",
		       path + strlen(JOIN_TOKEN_PATH));
	else
		ADVISE(chain, "Check the agent's log for the reason; `" NAME " agent list` shows the attested agents");
}

/* One working agent is enough. Otherwise the least certain problem stands for all. */
static enum code check_group(struct chain *chain, const struct agent_group *group)
{
	struct explain_step problem = { LINK_BROKEN };
	OWN_BUF names = { 0 };
	size_t from;

	for (size_t i = 0; i < group->n && i < NAMED_MAX; i++)
		buf_printf(&names, "%s%s", i > 0 ? ", " : "", group->items[i].id);
	chain->next.is_attested = true;
	SAY(chain, LINK_OK, "%zu%s agents have these selectors: %s%s", group->n, group->has_more ? " or more" : "",
	    buf_text(&names), group->n > NAMED_MAX ? ", ..." : "");
	from = chain->n;
	for (size_t i = 0; i < group->n; i++) {
		TRY(check_contact(chain, group->items[i].id));
		if (chain->n == from)
			return CODE_OK;
		if (problem.link == LINK_BROKEN)
			problem = chain->steps[from];
		chain->n = from;
	}
	chain->next = problem;
	SAY(chain, group->has_more ? LINK_NOTE : problem.link,
	    "none of %zu agents can issue the identity; for example, %s", group->n, problem.finding);
	return CODE_OK;
}

/* --- node entries --- */

static enum code check_chosen_agent(struct chain *chain, const Pb__Entry *node_entry)
{
	const struct known_agent *agent;
	const char *missing;

	TRY(checker_agent(chain->checker, chain->agent, &agent));
	if (agent == NULL) {
		miss_agent(chain, chain->agent);
		return CODE_OK;
	}
	missing = chain_lacking(chain, selectors_of(node_entry), agent->selectors);
	if (missing == NULL)
		return check_agent(chain, agent);
	check_part(chain, EXPLAIN_AGENT, chain->agent, NULL);
	chain->next.is_attested = true;
	SAY(chain, LINK_BROKEN, "agent %s lacks the selectors %s", chain->agent, missing);
	return CODE_OK;
}

static enum code check_node_entry(struct chain *chain, const Pb__Entry *entry)
{
	const char *wanted = selectors_text(selectors_of(entry), chain->arena), *id = id_text(chain, entry->spiffe_id);
	const struct checker *checker = chain->checker;
	struct agent_group matching;

	chain->alias = NULL;
	check_part(chain, EXPLAIN_ALIAS, id, arena_strdup(chain->arena, entry->id));
	SAY(chain, LINK_OK, "node entry %s assigns %s to agents with the selectors %s", entry->id, id, wanted);
	if (chain->agent != NULL)
		return check_chosen_agent(chain, entry);
	TRY(checker_matching_agents(chain->checker, entry, &matching));
	check_part(chain, EXPLAIN_AGENT, "", NULL);
	if (matching.n > 0)
		return matching.n == 1 ? check_agent(chain, matching.items) : check_group(chain, &matching);
	if (!roles_see(checker->roles, PERMIT_AGENTS_READ, id_join(checker->td, "/spire/agent/", chain->arena))) {
		say_hidden(chain, arena_printf(chain->arena, "any agent with the selectors %s", wanted));
		return CODE_OK;
	}
	SAY(chain, LINK_BROKEN, "no agent has the selectors %s", wanted);
	LABEL(chain, "no matching agent");
	MARK(chain, ABSENCE_UNMATCHED);
	ADVISE(chain, "`" NAME " agent show -spiffeID ID` shows an agent's selectors");
	return CODE_OK;
}

/* --- paths that lead to no agent --- */

/* `name` is how the finding refers to the entry. */
static void say_expired(struct chain *chain, const Pb__Entry *entry, const char *name)
{
	char time[GO_TIME_MAX];

	SAY(chain, LINK_BROKEN, "%s expired at %s and will be pruned within minutes", name,
	    go_time_utc(entry->expires_at, time));
	LABEL(chain, "expired");
	ADVISE(chain, "To keep it, run `" NAME " entry edit -entryID %s -entryExpiry 0`", entry->id);
}

static void miss_parent(struct chain *chain, const char *id)
{
	const char *similar = checker_similar_parent(chain->checker, id_path_of(id));

	SAY(chain, LINK_BROKEN, "the parent ID %s is not the SPIFFE ID of any agent or entry", id);
	LABEL(chain, "unknown parent");
	MARK(chain, ABSENCE_MISSING);
	if (similar != NULL)
		ADVISE(chain, "Did you mean %s?", similar);
	else if (chain->is_brief)
		ADVISE(chain, "`" NAME " agent list -output table` shows the agents' names");
	else
		ADVISE(chain, "If it is spelled correctly, assign it to a group of agents with `" NAME
			      " entry create -node -spiffeID ID -selector ...` or to one agent with `" NAME
			      " agent token -spiffeID ID`, or use an agent's own SPIFFE ID as the parent ID");
}

/* A role may use parents whose entries and agents it cannot read. It learns only whether such a parent works, which a
 * workload would show too. */
static enum code check_hidden_parent(struct chain *chain, const char *id)
{
	OWN_STRUCT(ascent) ascent = ascent_new(id, NULL, NULL);
	struct call *call = chain->checker->call;
	struct ascent_end end = { ASCENT_PAUSE };
	OWN_STRUCT(view) view = NULL;
	struct strings agents;
	bool exists;

	TRY(call_view(call, &view));
	TRY(view_agents_of_parent(view, id, call_now_s(call), call->server->config->agent_ttl_s, 1, chain->arena,
				  &agents, call->err));
	if (agents.n > 0) {
		SAY(chain, LINK_OK, "an attested agent receives the entries of %s", id_path_of(id));
		return CODE_OK;
	}
	while (end.kind == ASCENT_PAUSE)
		TRY(ascent_step(ascent, view, &end, call->err));
	exists = end.kind != ASCENT_NOTHING || end.at->depth > 0;
	SAY(chain, LINK_BROKEN, "the parent ID %s %s", id,
	    exists ? "leads to no agent with a valid SVID" : "is not the SPIFFE ID of any agent or entry");
	LABEL(chain, exists ? "agent not attested" : "unknown parent");
	ADVISE(chain, "An enrolled agent has the ID " AGENT_NAME_PREFIX "NAME; an administrator can list the agents");
	return CODE_OK;
}

static enum code check_absent(struct chain *chain, const char *id)
{
	const struct roles *roles = chain->checker->roles;
	bool is_visible = roles_see(roles, is_agent_id(id) ? PERMIT_AGENTS_READ : PERMIT_ENTRIES_READ, id);

	if (!is_visible && chain->agent == NULL && roles_cover_parent(roles, id_path_of(id)))
		return check_hidden_parent(chain, id);
	if (is_agent_id(id))
		miss_agent(chain, id);
	else if (!is_visible && may_have_entries(chain, id))
		say_hidden(chain, arena_printf(chain->arena, "the entries of the parent ID %s", id));
	else
		miss_parent(chain, id);
	return CODE_OK;
}

/* --- the walk --- */

static enum code check_end(struct chain *chain, const struct ascent_end *end)
{
	const char *id = arena_strdup(chain->arena, end->at->id);
	const struct known_agent *agent = NULL;

	if (end->at->child != NULL)
		chain->alias = end->at->is_token_alias ? id_path_of(end->at->child->id) : NULL;
	check_part(chain, EXPLAIN_PARENT, id, NULL);
	if (end->kind == ASCENT_NODES)
		return check_node_entry(chain, end->entry);
	if (end->kind == ASCENT_EXPIRED) {
		say_expired(chain, end->entry, arena_printf(chain->arena, "the entry of the parent ID %s", id));
		return CODE_OK;
	}
	if (end->kind == ASCENT_AGENT)
		TRY(checker_agent(chain->checker, id, &agent));
	return agent != NULL ? check_agent(chain, agent) : check_absent(chain, id);
}

static void add_steps(struct chain *chain, const struct explain_chain *steps)
{
	for (size_t i = 0; i < steps->n_steps; i++)
		add_step(chain, &steps->steps[i]);
}

/* The step is about one of the entries of `ancestor`. */
static void mention_others(struct chain *chain, struct explain_step *step, const struct ancestor *ancestor)
{
	if (ancestor->n_entries > 1 && chain->agent == NULL)
		step->finding = arena_printf(chain->arena, "%s (one of %zu%s entries with this SPIFFE ID)",
					     step->finding, ancestor->n_entries, ancestor->has_more ? " or more" : "");
}

/* Adds the entries on the path to `last`. */
static void add_path(struct chain *chain, const struct ancestor *last, bool may_work)
{
	const struct ancestor *shown[PARENTS_SHOWN] = { 0 };

	for (const struct ancestor *at = last; at->child != NULL; at = at->child)
		if (at->depth <= PARENTS_SHOWN)
			shown[at->depth - 1] = at;
	for (size_t i = 0; i < PARENTS_SHOWN && shown[i] != NULL; i++) {
		const struct ancestor *at = shown[i];

		check_part(chain, EXPLAIN_PARENT, arena_strdup(chain->arena, at->child->id),
			   arena_strdup(chain->arena, at->entry_id));
		SAY(chain, LINK_OK, "entry %s has the SPIFFE ID %s and the parent ID %s", at->entry_id, at->child->id,
		    at->id);
		if (may_work)
			mention_others(chain, LAST_STEP(chain), at->child);
	}
	check_part(chain, EXPLAIN_PARENT, arena_strdup(chain->arena, last->id), NULL);
	if (last->depth > PARENTS_SHOWN)
		SAY(chain, LINK_OK, "the chain continues through %zu more %s to %s", last->depth - PARENTS_SHOWN,
		    last->depth == PARENTS_SHOWN + 1 ? "entry" : "entries", last->id);
}

/* In rising order: broken, broken at an attested agent, doubtful, unknown, and working. */
static int hope_of(const struct explain_step *last)
{
	static const int hopes[] = { [LINK_NOTE] = 2, [LINK_UNKNOWN] = 3, [LINK_OK] = 4 };

	return last->link == LINK_BROKEN ? last->is_attested : hopes[last->link];
}

static enum code next_end(struct call *call, struct ascent *ascent, struct ascent_end *end)
{
	OWN_STRUCT(view) view = NULL;

	TRY(pause_if_due(call));
	TRY(call_view(call, &view));
	do
		TRY(view_yield(view, call->err) ?: ascent_step(ascent, view, end, call->err));
	while (end->kind == ASCENT_PAUSE);
	return CODE_OK;
}

static bool has_valid_agent(const struct chain *chain, size_t from)
{
	for (size_t i = from; i < chain->n; i++)
		if (chain->steps[i].link == LINK_OK && chain->steps[i].is_attested)
			return true;
	return false;
}

enum code chain_climb(struct chain *chain, const char *parent_id)
{
	OWN_STRUCT(ascent) ascent = ascent_new(parent_id, &chain->checker->plan, chain->checker->roles);
	struct explain_step *last = NULL;
	struct ascent_end end, best_end = { ASCENT_DONE };
	struct explain_chain best = { 0 };
	size_t from = chain->n, n_valid = 0;

	for (size_t n_ends = 0; last == NULL || last->link != LINK_OK; n_ends++) {
		TRY(next_end(chain->checker->call, ascent, &end));
		if (end.kind == ASCENT_DONE || n_ends == ENDS_MAX || n_valid == VALID_ENDS_MAX)
			break;
		TRY(check_end(chain, &end));
		n_valid += has_valid_agent(chain, from);
		if (last == NULL || hope_of(LAST_STEP(chain)) >= hope_of(last)) {
			best = chain_copy_steps(chain, from);
			last = &best.steps[best.n_steps - 1];
			best_end = end;
		}
		chain->n = from;
	}
	chain->alias = NULL;
	if (last == NULL) {
		check_part(chain, EXPLAIN_PARENT, arena_strdup(chain->arena, parent_id), NULL);
		SAY(chain, LINK_BROKEN, "the parent chain at %s is circular", parent_id);
		LABEL(chain, "circular parents");
		return CODE_OK;
	}
	if (end.kind != ASCENT_DONE && last->link == LINK_BROKEN) /* another path may work */
		last->link = LINK_NOTE;
	if (!chain->is_brief)
		add_path(chain, best_end.at, last->link <= LINK_NOTE);
	if (best_end.kind == ASCENT_NODES && last->link <= LINK_NOTE)
		mention_others(chain, best.steps, best_end.at);
	add_steps(chain, &best);
	return CODE_OK;
}

/* Entries with the same parent and the same kinds of selectors have the same steps above them. */
enum code chain_climb_from(struct chain *chain, const Pb__Entry *entry)
{
	const Pb__SPIFFEID *parent = entry->parent_id;
	struct explain_chain steps;
	size_t from = chain->n;
	OWN_BUF kinds = { 0 };
	void **known;

	if (entry_has_expired(entry, call_now_s(chain->checker->call))) {
		say_expired(chain, entry, "the entry");
		return CODE_OK;
	}
	if (entry_is_for_nodes(entry))
		return check_node_entry(chain, entry);
	if (chain_issuer_of(entry) != NULL) {
		chain_check_issuer(chain, entry);
		return CODE_OK;
	}
	chain->alias = entry_is_token_alias(entry) ? entry->spiffe_id->path : NULL;
	for (size_t i = 0; i < chain->needs.n; i++)
		buf_printf(&kinds, " %s:%.*s", chain->needs.items[i]->type,
			   (int)selector_kind_len(chain->needs.items[i]), chain->needs.items[i]->value);
	known = checker_slot(chain->checker, "steps %s %s %d %s%s", parent->path, parent->trust_domain, chain->is_brief,
			     chain->alias ?: "", buf_text(&kinds));
	if (*known != NULL) {
		add_steps(chain, *known);
		return CODE_OK;
	}
	TRY(chain_climb(chain, id_text(chain, parent)));
	steps = chain_copy_steps(chain, from);
	*known = arena_memdup(chain->arena, &steps, sizeof steps);
	return CODE_OK;
}
