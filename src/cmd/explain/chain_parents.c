/* SPDX-License-Identifier: Apache-2.0 */
/* Goes up from an entry through its parents, to an agent that can issue the identity. */
#include "base/clock.h"
#include "base/duration_text.h"
#include "base/gotime.h"
#include "base/string_list.h"
#include "cmd/agent_contacts.h"
#include "cmd/agent_names.h"
#include "cmd/explain/chain_steps.h"
#include "cmd/explain/explain_selectors.h"
#include "cmd/input/entry_set.h"
#include "entry_checks.pb-c.h"
#include "store/object.h"

enum { CLIMBS_MAX = 2000, NAMED_MAX = 3 };
enum { POLL_GAP_S = 60 }; /* SPIRE's agent may have no connection between two syncs */

static void check_connection(struct chain *chain, const char *name, const Pb__AgentContacts *all,
			     const Pb__AgentContact *contact)
{
	int64_t age_s = contact != NULL && all->now_ms > contact->last_call_ms
				? (all->now_ms - contact->last_call_ms) / 1000
				: 0;

	if (all->n_silent > 0)
		SAY(chain, LINK_NOTE, "agent %s is not connected, unless to %s, which did not answer", name,
		    strings_join(chain->cli->arena, all->silent, all->n_silent, " or "));
	else if (contact == NULL)
		SAY(chain, LINK_NOTE, "agent %s is not connected, and has not called since the servers started", name);
	else
		SAY(chain, contact->facts != NULL || age_s > POLL_GAP_S ? LINK_BROKEN : LINK_NOTE,
		    "agent %s is not connected; it last called %s ago, from %s", name,
		    duration_rounded(age_s, chain->cli->arena), contact->address);
	LABEL(chain, "agent not connected");
	ADVISE(chain, "Check that the agent is running, and can reach the servers");
}

/* Adds a step only for a problem. */
static void check_contact(struct chain *chain, const char *id)
{
	const Pb__AgentContacts *all = lookup_contacts(chain->lookups, id);
	const Pb__AgentContact *contact = agent_contacts_find(all, id);
	const char *name = chain->alias ?: id;

	if (all == NULL)
		return;
	if (contact == NULL || !contact->connected) {
		check_connection(chain, name, all, contact);
		return;
	}
	for (size_t i = 0; contact->facts != NULL && i < chain->n_needs; i++) {
		struct selector_verdict verdict =
			explain_selector_at(chain->needs[i], name, contact->facts, chain->cli->arena);

		if (verdict.state == SELECTOR_FINE)
			continue;
		add(chain, LINK_BROKEN, verdict.finding);
		chain->steps[chain->n - 1].remedy = verdict.remedy;
		LABEL(chain, "missing attestor");
		return;
	}
}

static void check_agent(struct chain *chain, const Pb__Agent *agent)
{
	const char *id = id_text(chain, agent->id), *name = chain->is_brief ? chain->alias ?: id : id;
	char time[GO_TIME_MAX];

	check_part(chain, EXPLAIN_AGENT, id, NULL);
	chain->next.is_attested = true;
	if (chain->agent != NULL && !same_id(agent->id, chain->agent)) {
		SAY(chain, LINK_BROKEN, "the entry is delivered to agent %s, not to %s", id,
		    id_text(chain, chain->agent));
	} else if (agent->banned) {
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
	} else if (agent->x509svid_expires_at <= clock_wall_s()) {
		SAY(chain, LINK_BROKEN, "agent %s has no valid SVID: it expired at %s", name,
		    go_time_utc(agent->x509svid_expires_at, time));
		LABEL(chain, "agent expired");
		ADVISE(chain, "check that the agent is running, and read its log");
	} else {
		SAY(chain, LINK_OK, "agent %s is attested by %s, and its SVID is valid until %s", id,
		    agent->attestation_type, go_time_utc(agent->x509svid_expires_at, time));
		check_contact(chain, id);
	}
}

static void miss_agent(struct chain *chain, const Pb__SPIFFEID *agent)
{
	bool has_token = strncmp(agent->path, JOIN_TOKEN_PATH, strlen(JOIN_TOKEN_PATH)) == 0;

	check_part(chain, EXPLAIN_AGENT, id_text(chain, agent), NULL);
	if (!sees(chain, PERMIT_AGENTS_READ, agent)) {
		say_hidden(chain,
			   arena_printf(chain->cli->arena, "whether agent %s is attested", id_text(chain, agent)));
		return;
	}
	/* A warning may end up in the log of a CI job, so it does not show an unused token. */
	SAY(chain, LINK_BROKEN, "agent %s is not attested",
	    chain->is_brief && chain->alias != NULL ? chain->alias : id_text(chain, agent));
	LABEL(chain, "agent not attested");
	MARK(chain, ABSENCE_MISSING);
	if (has_token && chain->is_brief)
		ADVISE(chain, "Enroll the agent with its token, or with a new one from `" NAME " agent token`");
	else if (has_token)
		ADVISE(chain,
		       "Run the enroll command that was printed with its token, or start the agent with `" NAME
		       "-agent run -joinToken %s`. If that token is used, expired or from another server, create a new "
		       "one with `" NAME " agent token -name NAME`",
		       agent->path + strlen(JOIN_TOKEN_PATH));
	else
		ADVISE(chain, "Check the agent's log for the reason; `" NAME " agent list` shows the attested agents");
}

/* One working agent is enough. Otherwise the least certain problem stands for all. */
static void check_group(struct chain *chain, const Pb__ListAgentsResponse *group)
{
	struct explain_step problem = { LINK_BROKEN };
	size_t from = chain->n;

	for (size_t i = 0; i < group->n_agents; i++) {
		check_contact(chain, id_text(chain, group->agents[i]->id));
		if (chain->n == from)
			return;
		if (problem.link == LINK_BROKEN)
			problem = chain->steps[from];
		chain->n = from;
	}
	chain->next = problem;
	SAY(chain, group->next_page_token[0] != '\0' ? LINK_NOTE : problem.link,
	    "none of %zu agents can issue the identity; for example, %s", group->n_agents, problem.finding);
}

/* An entry whose parent is the server applies to all agents that have its selectors. */
static enum code climb_to_nodes(struct chain *chain, const Pb__Entry *alias, struct err *err)
{
	const char *wanted = selectors_text(chain, alias->selectors, alias->n_selectors);
	Pb__ListAgentsResponse matching = PB__LIST_AGENTS_RESPONSE__INIT;
	const Pb__Agent *agent;
	OWN_BUF names = { 0 };

	check_part(chain, EXPLAIN_ALIAS, id_text(chain, alias->spiffe_id), alias);
	SAY(chain, LINK_OK, "node entry %s assigns %s to agents with the selectors %s", alias->id,
	    id_text(chain, alias->spiffe_id), wanted);
	if (chain->agent != NULL) {
		const char *missing;

		TRY(find_agent(chain, chain->agent, &agent, err));
		if (agent == NULL) {
			miss_agent(chain, chain->agent);
			return CODE_OK;
		}
		missing = lacking(chain, alias->selectors, alias->n_selectors, agent->selectors, agent->n_selectors);
		check_part(chain, EXPLAIN_AGENT, id_text(chain, chain->agent), NULL);
		chain->next.is_attested = true;
		if (missing != NULL)
			SAY(chain, LINK_BROKEN, "agent %s lacks the selectors %s", id_text(chain, chain->agent),
			    missing);
		else
			check_agent(chain, agent);
		return CODE_OK;
	}
	if (caller_may(chain->roles, PERMIT_AGENTS_READ))
		TRY(lookup_matching_agents(chain->lookups, alias, &matching, err));
	check_part(chain, EXPLAIN_AGENT, "", NULL);
	if (matching.n_agents == 0 && !sees_all_agents(chain)) {
		say_hidden(chain, arena_printf(chain->cli->arena, "any agent with the selectors %s", wanted));
	} else if (matching.n_agents == 0) {
		SAY(chain, LINK_BROKEN, "no agent has the selectors %s", wanted);
		LABEL(chain, "no matching agent");
		MARK(chain, ABSENCE_UNMATCHED);
		ADVISE(chain, "`" NAME " agent show -spiffeID ID` shows an agent's selectors");
	} else if (matching.n_agents == 1) {
		check_agent(chain, matching.agents[0]);
	} else {
		for (size_t i = 0; i < matching.n_agents && i < NAMED_MAX; i++)
			buf_printf(&names, "%s%s", i > 0 ? ", " : "", id_text(chain, matching.agents[i]->id));
		chain->next.is_attested = true;
		SAY(chain, LINK_OK, "%zu%s agents have these selectors: %s%s", matching.n_agents,
		    matching.next_page_token[0] != '\0' ? " or more" : "", buf_text(&names),
		    matching.n_agents > NAMED_MAX ? ", ..." : "");
		check_group(chain, &matching);
	}
	return CODE_OK;
}

static bool is_circular(const struct chain *chain, const Pb__SPIFFEID *parent, int depth)
{
	for (int i = 0; i < depth; i++)
		if (same_id(chain->parents[i], parent))
			return true;
	return false;
}

/* An expired entry also breaks the chain as a node alias or a parent. `name` is how the finding refers to it. */
static bool say_if_expired(struct chain *chain, const Pb__Entry *entry, const char *name)
{
	char time[GO_TIME_MAX];

	if (!entry_has_expired(entry, clock_wall_s()))
		return false;
	SAY(chain, LINK_BROKEN, "%s expired at %s and will be pruned within minutes", name,
	    go_time_utc(entry->expires_at, time));
	LABEL(chain, "expired");
	ADVISE(chain, "To keep it, run `" NAME " entry edit -entryID %s -entryExpiry 0`", entry->id);
	return true;
}

static enum code climb_by(struct chain *chain, const Pb__Entry *entry, int depth, struct err *err)
{
	const char *id = id_text(chain, entry->spiffe_id);

	if (say_if_expired(chain, entry, arena_printf(chain->cli->arena, "the entry of the parent ID %s", id)))
		return CODE_OK;
	chain->alias = entry_is_token_alias(entry) ? entry->spiffe_id->path : NULL;
	if (entry_is_for_nodes(entry))
		return climb_to_nodes(chain, entry, err);
	check_part(chain, EXPLAIN_PARENT, id, entry);
	SAY(chain, LINK_OK, "entry %s has the SPIFFE ID %s and the parent ID %s", entry->id, id,
	    id_text(chain, entry->parent_id));
	return chain_climb(chain, entry->parent_id, depth + 1, err);
}

struct explain_chain *chain_copy_steps(const struct chain *chain, size_t from)
{
	struct explain_chain copy = { .n_steps = chain->n - from };

	copy.steps = arena_memdup(chain->cli->arena, chain->steps + from, copy.n_steps * sizeof *copy.steps);
	return arena_memdup(chain->cli->arena, &copy, sizeof copy);
}

static void replace_steps(struct chain *chain, size_t from, const struct explain_chain *copy)
{
	chain->n = from;
	for (size_t i = 0; i < copy->n_steps; i++) {
		chain->next = copy->steps[i];
		add(chain, copy->steps[i].link, copy->steps[i].finding);
	}
}

static void miss_parent(struct chain *chain, const Pb__SPIFFEID *parent)
{
	const char *similar = lookup_similar_parent(chain->lookups, parent->path);

	SAY(chain, LINK_BROKEN, "the parent ID %s is not the SPIFFE ID of any agent or entry", id_text(chain, parent));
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

/* Adds the server's verdict on a parent that the caller's roles may use, but not read. False: there is none. */
static bool ask_about_parent(struct chain *chain, const Pb__SPIFFEID *parent)
{
	Pb__CheckParentRequest request = PB__CHECK_PARENT_REQUEST__INIT;
	const Pb__ParentCheck *check;
	bool may_use = false;

	for (size_t i = 0; chain->roles != NULL && i < chain->roles->n; i++)
		may_use |= role_covers_parent(chain->roles->items[i], parent->path);
	request.path = parent->path;
	if (!may_use || chain->agent != NULL ||
	    sees(chain, is_agent(parent) ? PERMIT_AGENTS_READ : PERMIT_ENTRIES_READ, parent) ||
	    lookup_call(chain->lookups, RPC(CheckParent, &request, &check), &(struct err){ 0 }) != CODE_OK)
		return false;
	check_part(chain, EXPLAIN_PARENT, id_text(chain, parent), NULL);
	if (check->has_agent) {
		SAY(chain, LINK_OK, "an attested agent receives the entries of %s", parent->path);
		return true;
	}
	SAY(chain, LINK_BROKEN, "the parent ID %s %s", id_text(chain, parent),
	    check->exists ? "leads to no agent with a valid SVID" : "is not the SPIFFE ID of any agent or entry");
	LABEL(chain, check->exists ? "agent not attested" : "unknown parent");
	ADVISE(chain, "An enrolled agent has the ID " AGENT_NAME_PREFIX "NAME; an administrator can list the agents");
	return true;
}

/* Of chains that may not work, the most hopeful one is shown: unknown, doubtful, or broken at an attested agent. */
static int hope(const struct chain *chain)
{
	return last_link(chain) == LINK_UNKNOWN ? 3
	       : last_link(chain) == LINK_NOTE  ? 2
						: chain->steps[chain->n - 1].is_attested;
}

/* Goes up to one parent. Several entries may have its ID, and the first working chain counts. */
enum code chain_climb(struct chain *chain, const Pb__SPIFFEID *parent, int depth, struct err *err)
{
	const struct explain_chain *best = NULL;
	int best_hope = 0;
	const char *id = id_text(chain, parent);
	const Pb__ListEntriesResponse *above;
	size_t from = chain->n;
	const Pb__Agent *agent;

	/* The alternatives multiply with each level. One visit of each entry is always allowed. */
	if (++chain->n_climbs > CLIMBS_MAX + chain->lookups->n_entries)
		return err_set(err, CODE_RESOURCE_EXHAUSTED,
			       "the entry has more than %d chains of parents; explain one of its parent IDs instead",
			       CLIMBS_MAX);
	if (ask_about_parent(chain, parent))
		return CODE_OK;
	TRY(find_agent(chain, parent, &agent, err));
	if (agent != NULL) {
		check_agent(chain, agent);
		return CODE_OK;
	}
	if (is_agent(parent)) {
		miss_agent(chain, parent);
		return CODE_OK;
	}
	TRY(find_entries(chain, parent, false, &above, err));
	check_part(chain, EXPLAIN_PARENT, id, NULL);
	if (depth == PARENTS_MAX || is_circular(chain, parent, depth)) {
		SAY(chain, LINK_BROKEN, "the parent chain at %s is circular or has more than 16 levels", id);
		LABEL(chain, "circular parents");
		return CODE_OK;
	}
	if (may_have_entries(chain, parent) && !sees(chain, PERMIT_ENTRIES_READ, parent)) {
		say_hidden(chain, arena_printf(chain->cli->arena, "the entries of the parent ID %s", id));
		return CODE_OK;
	}
	if (above->n_entries == 0) {
		miss_parent(chain, parent);
		return CODE_OK;
	}
	chain->parents[depth] = parent;
	for (size_t i = 0; i < above->n_entries; i++) {
		if (i == LOOKUP_MANY)
			lookups_prefetch_agents(chain->lookups, above->entries + i, above->n_entries - i);
		chain->n = from;
		TRY(climb_by(chain, above->entries[i], depth, err));
		if (last_link(chain) <= LINK_NOTE && above->n_entries > 1 && chain->agent == NULL)
			chain->steps[from].finding =
				arena_printf(chain->cli->arena, "%s (one of %zu%s entries with this SPIFFE ID)",
					     chain->steps[from].finding, above->n_entries,
					     above->next_page_token[0] != '\0' ? " or more" : "");
		if (last_link(chain) == LINK_OK)
			return CODE_OK;
		if (hope(chain) >= best_hope) {
			best_hope = hope(chain);
			best = chain_copy_steps(chain, from);
		}
		if (i + 1 == above->n_entries && above->next_page_token[0] != '\0') { /* none of the first few works */
			TRY(find_entries(chain, parent, true, &above, err));
			lookups_prefetch_agents(chain->lookups, above->entries, above->n_entries);
		}
	}
	if (best != NULL)
		replace_steps(chain, from, best);
	return CODE_OK;
}

/* Entries with the same parent and the same kinds of selectors have the same steps above them. */
enum code chain_climb_from(struct chain *chain, const Pb__Entry *entry, struct err *err)
{
	const Pb__SPIFFEID *parent = entry->parent_id;
	size_t from = chain->n;
	OWN_BUF key = { 0 };
	void **known;

	if (say_if_expired(chain, entry, "the entry"))
		return CODE_OK;
	chain->alias = entry_is_token_alias(entry) ? entry->spiffe_id->path : NULL;
	if (entry_is_for_nodes(entry))
		return climb_to_nodes(chain, entry, err);
	if (chain_issuer_of(entry) != NULL)
		return chain_check_issuer(chain, entry, err);
	buf_printf(&key, "steps %s %s %d", parent->path, parent->trust_domain, chain->is_brief);
	for (size_t i = 0; i < chain->n_needs; i++)
		buf_printf(&key, " %s:%.*s", chain->needs[i]->type, (int)selector_kind_len(chain->needs[i]),
			   chain->needs[i]->value);
	known = lookup_slot(chain->lookups, buf_text(&key));
	if (*known != NULL) {
		replace_steps(chain, from, *known);
		return CODE_OK;
	}
	TRY(chain_climb(chain, parent, 0, err));
	*known = chain_copy_steps(chain, from);
	return CODE_OK;
}
