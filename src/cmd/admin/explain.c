/* SPDX-License-Identifier: Apache-2.0 */
/* explain: why an identity is or is not issued (peers.md "Commands"). Asks what any admin may ask, and goes
 * the way that an agent's entries come: from the entry up, parent by parent, to an agent that is there; then down to
 * what else has to be so. Each entry of the SPIFFE ID is a chain of its own; the first link that is broken ends it. */
#include "base/clock.h"
#include "base/gotime.h"
#include "cli/cli.h"
#include "cli/print.h"
#include "cli/terminal.h"
#include "cmd/admin/convert.h"
#include "cmd/admin/explain_selectors.h"
#include "cmd/commands.h"

#include "agent.pb-c.h"
#include "bundle.pb-c.h"
#include "cluster.pb-c.h"
#include "entry.pb-c.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { STEPS_MAX = 64, PARENTS_MAX = 16, PAGE = 200, NAMED_MAX = 3 };

#define SPIRE "/spire.api.server."
static const struct rpc entries_rpc = { SPIRE "entry.v1.Entry/ListEntries", &pb__list_entries_response__descriptor },
			agents_rpc = { SPIRE "agent.v1.Agent/ListAgents", &pb__list_agents_response__descriptor },
			agent_rpc = { SPIRE "agent.v1.Agent/GetAgent", &pb__agent__descriptor },
			bundle_rpc = { SPIRE "bundle.v1.Bundle/GetFederatedBundle", &pb__bundle__descriptor },
			own_bundle_rpc = { SPIRE "bundle.v1.Bundle/GetBundle", &pb__bundle__descriptor },
			federation_rpc = { "/" NAME ".cluster.v1.Cluster/Federation",
					   &pb__cluster_federation__descriptor },
			status_rpc = { "/" NAME ".cluster.v1.Cluster/Status", &pb__cluster_status__descriptor },
			pods_rpc = { "/" NAME ".cluster.v1.Cluster/Pods", &pb__cluster_pods__descriptor },
			tasks_rpc = { "/" NAME ".cluster.v1.Cluster/Tasks", &pb__cluster_tasks__descriptor };

struct explain_options {
	struct cli_flags cli;
	const char *spiffe_id, *agent;
	struct strings selectors;
};

enum link { LINK_OK, LINK_NOTE, LINK_BROKEN };

struct step {
	enum link link;
	const char *text;
	const Pb__ClusterFederation *looks; /* NULL: the step is about something else than... */
	const char *td;                     /* ...looks for the bundle of this trust domain */
};

struct chain {
	struct cli *cli;
	const struct explain_options *options;
	const char *td;            /* the server's */
	const Pb__SPIFFEID *agent; /* the one that is asked about; NULL: any will do */
	Pb__Selector **selectors;  /* of the workload */
	size_t n_selectors;
	struct step steps[STEPS_MAX];
	size_t n;
};

static void add(struct chain *chain, enum link link, const char *text)
{
	if (chain->n < STEPS_MAX)
		chain->steps[chain->n++] = (struct step){ .link = link, .text = text };
}

#define SAY(chain, link, ...) add((chain), (link), arena_printf((chain)->cli->arena, __VA_ARGS__))

static bool is_broken(const struct chain *chain)
{
	return chain->n > 0 && chain->steps[chain->n - 1].link == LINK_BROKEN;
}

/* --- texts and comparisons --- */

static const char *id_text(const struct chain *chain, const Pb__SPIFFEID *id)
{
	return arena_printf(chain->cli->arena, "spiffe://%s%s", id->trust_domain, id->path);
}

static bool same_id(const Pb__SPIFFEID *a, const Pb__SPIFFEID *b)
{
	return strcmp(a->trust_domain, b->trust_domain) == 0 && strcmp(a->path, b->path) == 0;
}

static bool is_agent(const Pb__SPIFFEID *id)
{
	return strncmp(id->path, "/spire/agent/", 13) == 0;
}

static bool may_have_entries(const struct chain *chain, const Pb__SPIFFEID *id)
{
	return strcmp(id->trust_domain, chain->td) == 0 && id->path[0] != '\0' && strcmp(id->path, "/spire") != 0 &&
	       strncmp(id->path, "/spire/", 7) != 0;
}

static const char *selectors_text(const struct chain *chain, Pb__Selector *const *selectors, size_t n)
{
	OWN_BUF text = { 0 };

	for (size_t i = 0; i < n; i++)
		buf_printf(&text, "%s%s:%s", i > 0 ? ", " : "", selectors[i]->type, selectors[i]->value);
	return arena_strdup(chain->cli->arena, buf_text(&text));
}

/* Those of `wanted` that `have` lacks; NULL: none. */
static const char *lacking(const struct chain *chain, Pb__Selector *const *wanted, size_t n_wanted,
			   Pb__Selector *const *have, size_t n_have)
{
	Pb__Selector **missing = arena_alloc(chain->cli->arena, (n_wanted + 1) * sizeof(Pb__Selector *));
	size_t n = 0;

	for (size_t i = 0; i < n_wanted; i++) {
		bool found = false;

		for (size_t k = 0; k < n_have && !found; k++)
			found = strcmp(wanted[i]->type, have[k]->type) == 0 &&
				strcmp(wanted[i]->value, have[k]->value) == 0;
		if (!found)
			missing[n++] = wanted[i];
	}
	return n == 0 ? NULL : selectors_text(chain, missing, n);
}

/* --- what the server says --- */

static enum code find_entries(const struct chain *chain, const Pb__SPIFFEID *id, Pb__ListEntriesResponse **out,
			      struct err *err)
{
	Pb__ListEntriesRequest request = PB__LIST_ENTRIES_REQUEST__INIT;
	Pb__ListEntriesRequest__Filter filter = PB__LIST_ENTRIES_REQUEST__FILTER__INIT;
	static Pb__ListEntriesResponse none = PB__LIST_ENTRIES_RESPONSE__INIT;
	Pb__SPIFFEID by = *id;

	*out = &none;
	if (!may_have_entries(chain, id)) /* the server refuses to look */
		return CODE_OK;
	filter.by_spiffe_id = &by;
	request.filter = &filter;
	request.page_size = PAGE;
	return cli_call(chain->cli, &entries_rpc, &request, out, err);
}

/* NULL: there is none. */
static enum code find_agent(const struct chain *chain, const Pb__SPIFFEID *id, Pb__Agent **out, struct err *err)
{
	Pb__GetAgentRequest request = PB__GET_AGENT_REQUEST__INIT;
	Pb__SPIFFEID asked = *id;
	enum code rc;

	*out = NULL;
	if (!is_agent(id))
		return CODE_OK;
	request.id = &asked;
	rc = cli_call(chain->cli, &agent_rpc, &request, out, err);
	return rc == CODE_NOT_FOUND ? CODE_OK : rc;
}

static enum code find_matching(const struct chain *chain, const Pb__Entry *alias, Pb__ListAgentsResponse **out,
			       struct err *err)
{
	Pb__ListAgentsRequest request = PB__LIST_AGENTS_REQUEST__INIT;
	Pb__ListAgentsRequest__Filter filter = PB__LIST_AGENTS_REQUEST__FILTER__INIT;
	Pb__SelectorMatch match = PB__SELECTOR_MATCH__INIT;

	match.match = PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_SUPERSET;
	match.selectors = alias->selectors;
	match.n_selectors = alias->n_selectors;
	filter.by_selector_match = &match;
	request.filter = &filter;
	request.page_size = PAGE;
	return cli_call(chain->cli, &agents_rpc, &request, out, err);
}

/* --- links --- */

static void check_agent(struct chain *chain, const Pb__Agent *agent)
{
	const char *id = id_text(chain, agent->id);
	char time[GO_TIME_MAX];

	if (chain->agent != NULL && !same_id(agent->id, chain->agent))
		SAY(chain, LINK_BROKEN, "the entry is delivered to agent %s, not to %s", id,
		    id_text(chain, chain->agent));
	else if (agent->banned)
		SAY(chain, LINK_BROKEN,
		    "agent %s is banned; run `%s agent evict -spiffeID %s` so that it can attest again%s", id, NAME, id,
		    strcmp(agent->attestation_type, "join_token") == 0
			    ? " with a new join token, generated with the same -spiffeID as before"
			    : "");
	else if (agent->x509svid_expires_at <= clock_wall_s())
		SAY(chain, LINK_BROKEN, "agent %s must attest again: its SVID expired at %s", id,
		    go_time_utc(agent->x509svid_expires_at, time));
	else
		SAY(chain, LINK_OK, "agent %s is attested by %s, and its SVID is valid until %s", id,
		    agent->attestation_type, go_time_utc(agent->x509svid_expires_at, time));
}

static void miss_agent(struct chain *chain, const Pb__SPIFFEID *agent)
{
	static const char by_token[] = "/spire/agent/join_token/";

	if (strncmp(agent->path, by_token, strlen(by_token)) == 0)
		SAY(chain, LINK_BROKEN,
		    "agent %s is not attested: start it with `spire-agent run -joinToken %s`. If that token is used, "
		    "expired or from another server, create a new one with `" NAME
		    " token generate -spiffeID ID` and use ID as the parent ID of the agent's workloads",
		    id_text(chain, agent), agent->path + strlen(by_token));
	else
		SAY(chain, LINK_BROKEN,
		    "agent %s is not attested: check the agent's log for the reason; `" NAME
		    " agent list` shows the attested agents",
		    id_text(chain, agent));
}

/* Banned agents and those that are gone count only where there is no other. */
static void drop_absent(Pb__ListAgentsResponse *matching)
{
	size_t n = 0;

	for (size_t i = 0; i < matching->n_agents; i++)
		if (!matching->agents[i]->banned && matching->agents[i]->x509svid_expires_at > clock_wall_s())
			matching->agents[n++] = matching->agents[i];
	if (matching->n_agents > 0 && (n > 0 || matching->next_page_token[0] == '\0'))
		matching->n_agents = n > 0 ? n : 1;
}

/* An entry below the server itself stands for all nodes with its selectors. */
static enum code climb_to_nodes(struct chain *chain, const Pb__Entry *alias, struct err *err)
{
	const char *wanted = selectors_text(chain, alias->selectors, alias->n_selectors);
	Pb__ListAgentsResponse *matching;
	OWN_BUF names = { 0 };
	Pb__Agent *agent;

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
		if (missing != NULL)
			SAY(chain, LINK_BROKEN, "agent %s lacks the selectors %s", id_text(chain, chain->agent),
			    missing);
		else
			check_agent(chain, agent);
		return CODE_OK;
	}
	TRY(find_matching(chain, alias, &matching, err));
	drop_absent(matching);
	if (matching->n_agents == 0)
		SAY(chain, LINK_BROKEN,
		    "no agent has the selectors %s; `" NAME " agent show -spiffeID ID` shows an agent's selectors",
		    wanted);
	else if (matching->n_agents == 1)
		check_agent(chain, matching->agents[0]);
	else {
		for (size_t i = 0; i < matching->n_agents && i < NAMED_MAX; i++)
			buf_printf(&names, "%s%s", i > 0 ? ", " : "", id_text(chain, matching->agents[i]->id));
		SAY(chain, LINK_OK, "%zu%s agents have these selectors: %s%s", matching->n_agents,
		    matching->next_page_token[0] != '\0' ? " or more" : "", buf_text(&names),
		    matching->n_agents > NAMED_MAX ? ", ..." : "");
	}
	return CODE_OK;
}

/* One parent up; several entries may have its id: the first whose chain holds counts, else the last one is shown. */
static enum code climb(struct chain *chain, const Pb__SPIFFEID *parent, int depth, struct err *err)
{
	const char *id = id_text(chain, parent);
	size_t from = chain->n;
	Pb__ListEntriesResponse *above;
	Pb__Agent *agent;

	TRY(find_agent(chain, parent, &agent, err));
	if (agent != NULL) {
		check_agent(chain, agent);
		return CODE_OK;
	}
	if (is_agent(parent)) {
		miss_agent(chain, parent);
		return CODE_OK;
	}
	TRY(find_entries(chain, parent, &above, err));
	if (above->n_entries == 0 || depth == PARENTS_MAX) {
		SAY(chain, LINK_BROKEN,
		    depth == PARENTS_MAX
			    ? "the parent chain at %s is circular or has more than 16 levels"
			    : "the parent ID %s is not the SPIFFE ID of any agent or entry. If it is spelled "
			      "correctly, assign it to a group of agents with `" NAME
			      " entry create -node -spiffeID ID -selector ...` or to one agent with `" NAME
			      " token generate -spiffeID ID`, or use an agent's own SPIFFE ID as the parent ID",
		    id);
		return CODE_OK;
	}
	for (size_t i = 0; i < above->n_entries; i++) {
		const Pb__Entry *entry = above->entries[i];

		chain->n = from;
		if (strcmp(entry->parent_id->path, "/spire/server") == 0) {
			TRY(climb_to_nodes(chain, entry, err));
		} else {
			SAY(chain, LINK_OK, "entry %s has the SPIFFE ID %s and the parent ID %s", entry->id, id,
			    id_text(chain, entry->parent_id));
			TRY(climb(chain, entry->parent_id, depth + 1, err));
		}
		if (!is_broken(chain))
			return CODE_OK;
	}
	return CODE_OK;
}

/* --- bundles of other trust domains --- */

/* ", 3 h 20 min ago": in two units at most. */
static void put_age(struct buf *out, int64_t s)
{
	if (s < 60)
		buf_printf(out, ", %" PRId64 " s ago", s < 0 ? 0 : s);
	else if (s < 3600)
		buf_printf(out, ", %" PRId64 " min ago", s / 60);
	else if (s < 86400)
		buf_printf(out, ", %" PRId64 " h %" PRId64 " min ago", s / 3600, s % 3600 / 60);
	else
		buf_printf(out, ", %" PRId64 " d %" PRId64 " h ago", s / 86400, s % 86400 / 3600);
}

static void put_current(struct buf *out, const Pb__ClusterFederation *looks)
{
	char time[GO_TIME_MAX];

	if (looks->current_at != 0) {
		buf_printf(out, "was last refreshed at %s", go_time_utc(looks->current_at / 1000, time));
		put_age(out, (clock_wall_ms() - looks->current_at) / 1000);
		return;
	}
	buf_puts(out, "has not been refreshed since the servers started");
	for (size_t i = 0; i < looks->n_silent; i++)
		buf_printf(out, "%s%s",
			   i == 0 ? "; these members did not respond and may have newer information: " : ", ",
			   looks->silent[i]);
}

static void put_next(struct buf *out, const Pb__ClusterFederation *looks)
{
	const char *who = looks->looks[0] == '\0' ? "the server" : looks->looks;
	char time[GO_TIME_MAX];

	if (looks->next_at == 0)
		buf_puts(out, "no refresh is scheduled, because only the leader schedules refreshes and no leader is "
			      "reachable");
	else if (looks->next_at <= clock_wall_ms())
		buf_printf(out, "%s is refreshing it now", who);
	else
		buf_printf(out, "%s refreshes it next at %s", who, go_time_utc(looks->next_at / 1000, time));
}

/* How old what is here may be, and why. Servers that are not ours do not say. */
static enum code look_at_refresh(struct chain *chain, const char *td, struct err *err)
{
	Pb__ClusterFederationRequest request = PB__CLUSTER_FEDERATION_REQUEST__INIT;
	Pb__ClusterFederation *looks;
	size_t at = chain->n;
	char time[GO_TIME_MAX];
	OWN_BUF text = { 0 };
	enum code rc;

	request.trust_domain = td;
	rc = cli_call(chain->cli, &federation_rpc, &request, &looks, err);
	if (rc == CODE_UNIMPLEMENTED || (rc == CODE_OK && !looks->related))
		return CODE_OK;
	TRY(rc);
	buf_printf(&text, "the bundle of %s ", td);
	put_current(&text, looks);
	buf_puts(&text, "; ");
	put_next(&text, looks);
	if (looks->failed_at != 0)
		buf_printf(&text,
			   ". Every refresh since %s has failed: %s. After you fix the cause, run `" NAME
			   " federation refresh -id %s` to refresh immediately",
			   go_time_utc(looks->failing_since / 1000, time), looks->error, td);
	add(chain, looks->failed_at != 0 || looks->current_at == 0 ? LINK_NOTE : LINK_OK,
	    arena_strdup(chain->cli->arena, buf_text(&text)));
	if (at < STEPS_MAX) {
		chain->steps[at].looks = looks;
		chain->steps[at].td = td;
	}
	return CODE_OK;
}

/* What is issued, and does not hold up the identity itself. */
static enum code look_at_federation(struct chain *chain, const Pb__Entry *entry, struct err *err)
{
	for (size_t i = 0; i < entry->n_federates_with; i++) {
		Pb__GetFederatedBundleRequest request = PB__GET_FEDERATED_BUNDLE_REQUEST__INIT;
		const char *td = entry->federates_with[i];
		Pb__Bundle *bundle;
		enum code rc;

		request.trust_domain = td;
		rc = cli_call(chain->cli, &bundle_rpc, &request, &bundle, err);
		if (rc == CODE_NOT_FOUND)
			SAY(chain, LINK_NOTE,
			    "the bundle of %s is missing, so the workload cannot verify that trust domain. Add the "
			    "bundle with `" NAME " bundle set` or `" NAME " federation create`",
			    td);
		else if (rc != CODE_OK)
			return rc;
		else if (bundle->n_x509_authorities == 0)
			SAY(chain, LINK_NOTE, "the bundle of %s has no X.509 authority", td);
		else
			SAY(chain, LINK_OK, "the bundle of %s is present, with %zu X.509 and %zu JWT authorities", td,
			    bundle->n_x509_authorities, bundle->n_jwt_authorities);
		TRY(look_at_refresh(chain, td, err));
	}
	return CODE_OK;
}

/* Whether this server signs; one without other members has no reason not to, one that is not ours does not say. */
static enum code look_at_signer(struct chain *chain, const Pb__Entry *entry, struct err *err)
{
	Pb__ClusterStatusRequest request = PB__CLUSTER_STATUS_REQUEST__INIT;
	Pb__ClusterStatus *status;
	enum code rc;

	request.path = entry->spiffe_id->path;
	rc = cli_call(chain->cli, &status_rpc, &request, &status, err);
	if (rc == CODE_UNIMPLEMENTED || rc == CODE_FAILED_PRECONDITION)
		return CODE_OK;
	if (rc != CODE_OK)
		return rc;
	if (status->path_closed)
		SAY(chain, LINK_BROKEN,
		    "this server (%s) has no contact with a leader, and fail_closed covers this path; `" NAME
		    " status` shows which members are unreachable",
		    status->node);
	else if (status->quorum)
		SAY(chain, LINK_OK, "this server (%s) has contact with the leader and can sign", status->node);
	else if (status->signing_budget_s > 0)
		SAY(chain, LINK_NOTE,
		    "this server (%s) has no contact with a leader; it can sign for another %" PRId64 " s",
		    status->node, (int64_t)status->signing_budget_s);
	else
		SAY(chain, LINK_BROKEN,
		    "this server (%s) has no contact with a leader, and its signing budget (max_staleness) is used up",
		    status->node);
	return CODE_OK;
}

/* External plugins that do not run. Servers that are not ours have none to tell of, and not everybody may ask. */
static void look_at_plugins(struct chain *chain)
{
	Pb__ClusterTasksRequest request = PB__CLUSTER_TASKS_REQUEST__INIT;
	Pb__ClusterTasks *tasks;
	struct err ignored;

	if (cli_call(chain->cli, &tasks_rpc, &request, &tasks, &ignored) != CODE_OK)
		return;
	for (size_t i = 0; i < tasks->n_plugins; i++)
		if (!tasks->plugins[i]->runs)
			SAY(chain, LINK_NOTE,
			    "%s \"%s\" is not running on this server, so requests that need the plugin must wait: %s",
			    tasks->plugins[i]->type, tasks->plugins[i]->name, tasks->plugins[i]->why);
}

/* The limit leaves room for the steps that decide the outcome. */
static void look_at_selectors(struct chain *chain, const Pb__Entry *entry)
{
	for (size_t i = 0; i < entry->n_selectors && chain->n < STEPS_MAX / 4; i++) {
		const char *note = explain_selector(entry->selectors[i], chain->cli->arena);

		if (note != NULL)
			add(chain, LINK_NOTE, note);
	}
}

static enum code follow(struct chain *chain, const Pb__Entry *entry, struct err *err)
{
	const char *wanted = selectors_text(chain, entry->selectors, entry->n_selectors), *missing;
	char time[GO_TIME_MAX];

	chain->n = 0;
	SAY(chain, LINK_OK, "entry %s matches workloads with the selectors %s and has the parent ID %s", entry->id,
	    wanted, id_text(chain, entry->parent_id));
	if (!entry->store_svid && strcmp(entry->parent_id->path, "/spire/server") != 0)
		look_at_selectors(chain, entry);
	if (entry->expires_at != 0 && entry->expires_at <= clock_wall_s()) {
		SAY(chain, LINK_BROKEN,
		    "the entry expired at %s and will be pruned within minutes; agents get SVIDs for it only until "
		    "then. To keep it, run `" NAME
		    " entry update -entryID %s -entryExpiry 0` with all of the entry's other flags",
		    go_time_utc(entry->expires_at, time), entry->id);
		return CODE_OK;
	}
	if (strcmp(entry->parent_id->path, "/spire/server") == 0)
		TRY(climb_to_nodes(chain, entry, err));
	else
		TRY(climb(chain, entry->parent_id, 0, err));
	if (is_broken(chain))
		return CODE_OK;
	missing = lacking(chain, entry->selectors, entry->n_selectors, chain->selectors, chain->n_selectors);
	if (chain->n_selectors > 0 && missing != NULL) {
		SAY(chain, LINK_BROKEN,
		    "the agent receives the entry, but the workload lacks the selectors %s (it has %s). To change the "
		    "entry's selectors, run `" NAME " entry update -entryID %s` with all of the entry's flags",
		    missing, selectors_text(chain, chain->selectors, chain->n_selectors), entry->id);
		return CODE_OK;
	}
	if (chain->n_selectors > 0)
		SAY(chain, LINK_OK, "the workload has all of the entry's selectors");
	if (entry->store_svid)
		SAY(chain, LINK_NOTE,
		    "the entry has -storeSVID: the agent passes the SVID to an SVIDStore plugin, not to workloads");
	TRY(look_at_federation(chain, entry, err));
	look_at_plugins(chain);
	return look_at_signer(chain, entry, err);
}

/* --- printing --- */

static void print_pretty(const struct chain *chain)
{
	static const char *const words[] = { "ok", "note", "BROKEN" };

	for (size_t i = 0; i < chain->n; i++)
		printf("%3zu. %-6s  %s\n", i + 1, words[chain->steps[i].link], printable(chain->steps[i].text));
	printf("\n");
}

static void put_time(struct buf *out, const char *name, int64_t unix_ms)
{
	char time[GO_TIME_MAX];

	if (unix_ms != 0)
		json_write(out, J_STR(name, go_time_rfc3339(unix_ms / 1000, time)));
}

/* A time that nobody knows is left out. */
static void put_looks(struct buf *out, const struct step *step)
{
	json_write(out, J_BEGIN_OBJECT("refresh"), J_STR("trust_domain", step->td));
	put_time(out, "current_at", step->looks->current_at);
	put_time(out, "next_at", step->looks->next_at);
	if (step->looks->failed_at != 0) {
		put_time(out, "failing_since", step->looks->failing_since);
		json_write(out, J_STR("error", step->looks->error));
	}
	json_write(out, J_END_OBJECT);
}

static void print_json(const struct chain *chain, const Pb__Entry *entry, struct buf *out)
{
	static const char *const words[] = { "ok", "note", "broken" };
	OWN_BUF steps = { 0 };

	for (const struct step *step = chain->steps; step < chain->steps + chain->n; step++) {
		json_write(&steps, J_BEGIN_OBJECT(NULL), J_STR("link", words[step->link]), J_STR("text", step->text));
		if (step->looks != NULL)
			put_looks(&steps, step);
		json_write(&steps, J_END_OBJECT);
	}
	json_write_object(out, J_STR("entry_id", entry->id), J_BOOL("issued", !is_broken(chain)),
			  J_ARRAY("steps", J_FROM(&steps)));
}

/* --- pods that ask for it by their annotation, and do not get it --- */

/* NULL: nobody knows of any. Not every server knows pods. */
static const Pb__ClusterPods *find_pods(struct cli *cli, const Pb__SPIFFEID *id)
{
	Pb__ClusterPodsRequest request = PB__CLUSTER_PODS_REQUEST__INIT;
	Pb__ClusterPods *pods;
	struct err ignored;

	request.path = id->path;
	return cli_call(cli, &pods_rpc, &request, &pods, &ignored) == CODE_OK && pods->n_pods > 0 ? pods : NULL;
}

static const char *pod_text(struct cli *cli, const Pb__ClusterPod *pod)
{
	return arena_printf(
		cli->arena, "pod %s/%s in cluster %s requests this SPIFFE ID in its annotation but is refused: %s%s%s",
		pod->namespace_, pod->name, pod->cluster, pod->reason, pod->remedy[0] == '\0' ? "" : "; ", pod->remedy);
}

static void print_pods(struct cli *cli, const Pb__ClusterPods *pods)
{
	for (size_t i = 0; pods != NULL && i < pods->n_pods; i++)
		printf("%s\n", printable(pod_text(cli, pods->pods[i])));
	if (pods != NULL && pods->count > pods->n_pods)
		printf("and %zu more pods\n", pods->count - pods->n_pods);
}

static void put_pods(const Pb__ClusterPods *pods, struct buf *out)
{
	OWN_BUF some = { 0 };

	if (pods == NULL)
		return;
	for (size_t i = 0; i < pods->n_pods; i++) {
		const Pb__ClusterPod *pod = pods->pods[i];

		json_write_object(&some, J_STR("cluster", pod->cluster), J_STR("namespace", pod->namespace_),
				  J_STR("pod", pod->name), J_STR("reason", pod->reason), J_STR("remedy", pod->remedy));
	}
	json_write(out, J_OBJECT("pods", J_NUM("refused", pods->count), J_ARRAY("some", J_FROM(&some))));
}

static enum code read_options(struct chain *chain, Pb__SPIFFEID **id, struct err *err)
{
	const struct explain_options *o = chain->options;
	struct arena *arena = chain->cli->arena;
	Pb__SPIFFEID *agent;

	if (o->spiffe_id[0] == '\0')
		return err_set(err, CODE_INVALID_ARGUMENT, "a SPIFFE ID is required: -spiffeID");
	TRY(convert_id(o->spiffe_id, arena, id, err));
	if (o->agent[0] != '\0') {
		TRY(convert_id(o->agent, arena, &agent, err));
		chain->agent = agent;
	}
	return convert_selectors(&o->selectors, arena, &chain->selectors, &chain->n_selectors, err);
}

static enum code learn_td(struct chain *chain, struct err *err)
{
	Pb__GetBundleRequest request = PB__GET_BUNDLE_REQUEST__INIT;
	Pb__Bundle *bundle;

	TRY(cli_call(chain->cli, &own_bundle_rpc, &request, &bundle, err));
	chain->td = bundle->trust_domain;
	return CODE_OK;
}

/* People know an agent by the name that its token gave it. */
static enum code resolve_agent(struct chain *chain, struct err *err)
{
	Pb__ListEntriesResponse *named;
	Pb__Agent *agent = NULL;

	if (chain->agent == NULL)
		return CODE_OK;
	TRY(find_entries(chain, chain->agent, &named, err));
	for (size_t i = named->n_entries; i > 0 && agent == NULL; i--) /* the latest one */
		TRY(find_agent(chain, named->entries[i - 1]->parent_id, &agent, err));
	if (agent != NULL)
		chain->agent = agent->id;
	return CODE_OK;
}

/* A chain of one link: an agent has its own id by attestation; any other needs an entry. */
static enum code follow_without_entry(struct chain *chain, const Pb__SPIFFEID *id, struct err *err)
{
	if (strcmp(id->trust_domain, chain->td) != 0)
		SAY(chain, LINK_BROKEN, "this server's trust domain is %s; run the command against a server of %s",
		    chain->td, id->trust_domain);
	else if (is_agent(id))
		return climb(chain, id, 0, err);
	else if (!may_have_entries(chain, id))
		SAY(chain, LINK_BROKEN,
		    "a workload's SPIFFE ID must have a path, and the path must not be under /spire");
	else
		SAY(chain, LINK_BROKEN,
		    "no entry has this SPIFFE ID; create one with `" NAME
		    " entry create -spiffeID %s -parentID ID -selector TYPE:VALUE`",
		    id_text(chain, id));
	return CODE_OK;
}

static enum code run_explain(struct cli *cli, const void *options, struct err *err)
{
	struct chain chain = { .cli = cli, .options = options };
	Pb__ListEntriesResponse *found;
	const Pb__ClusterPods *pods;
	OWN_BUF json = { 0 }, asking = { 0 };
	Pb__SPIFFEID *id;
	bool issued = false;

	TRY(read_options(&chain, &id, err));
	TRY(learn_td(&chain, err));
	TRY(resolve_agent(&chain, err));
	TRY(find_entries(&chain, id, &found, err));
	if (found->n_entries == 0) {
		TRY(follow_without_entry(&chain, id, err));
		issued = !is_broken(&chain);
		if (issued && !cli_json(cli))
			print_pretty(&chain);
	}
	for (size_t i = 0; i < found->n_entries; i++) {
		TRY(follow(&chain, found->entries[i], err));
		issued = issued || !is_broken(&chain);
		if (cli_json(cli))
			print_json(&chain, found->entries[i], &json);
		else
			print_pretty(&chain);
	}
	pods = find_pods(cli, id);
	put_pods(pods, &asking);
	if (cli_json(cli))
		print_object(stdout, J_STR("spiffe_id", id_text(&chain, id)), J_BOOL("issued", issued),
			     J_ARRAY("entries", J_FROM(&json)), J_FROM(&asking));
	else if (issued)
		printf("%s is issued\n", id_text(&chain, id));
	if (!cli_json(cli))
		print_pods(cli, pods);
	if (issued && found->n_entries > 0 && chain.n_selectors == 0 && !cli_json(cli))
		terminal_say("Only workloads with all of the entry's selectors get this SPIFFE ID. To check a "
			     "workload, pass each of its\nselectors with -selector. The agent logs them in the "
			     "`selectors` field of its `No identity issued` error.");
	if (issued)
		return CODE_OK;
	return err_set(err, CODE_NOT_FOUND, "%s is not issued: %s", id_text(&chain, id), printable(chain.steps[chain.n - 1].text));
}

static const struct flag explain_flags[] = {
	CLI_FLAGS(struct explain_options),
	FLAG_STRING(struct explain_options, spiffe_id, "spiffeID", "", "SPIFFE ID to explain"),
	FLAG_STRING(struct explain_options, agent, "agent", "",
		    "SPIFFE ID of the agent that should issue the identity; any agent if omitted"),
	FLAG_STRINGS(struct explain_options, selectors, "selector",
		     "Selector of the workload, as type:value (repeatable)"),
	FLAG_END,
};
const struct cli_command cmd_explain = { { "explain", explain_flags }, sizeof(struct explain_options), run_explain };
