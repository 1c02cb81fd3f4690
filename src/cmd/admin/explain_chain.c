/* SPDX-License-Identifier: Apache-2.0 */
/* Each entry with the SPIFFE ID has a chain of its own, which goes up parent by parent to an attested agent, and then
 * checks the other conditions. A chain stops at its first broken link. A role filters the server's answers, so a
 * missing entry or agent breaks a chain only if the caller's roles would show it. */
#include "cmd/admin/explain_chain.h"

#include "base/clock.h"
#include "base/gotext.h"
#include "base/gotime.h"
#include "cli/terminal.h"
#include "cmd/admin/explain_certificates.h"
#include "cmd/admin/explain_history.h"
#include "cmd/admin/explain_lookup.h"
#include "cmd/admin/explain_selectors.h"
#include "cmd/caller_roles.h"
#include "cmd/input/convert.h"
#include "cmd/input/entry_set.h"
#include "registrar/registrar.h"
#include "store/codec.h"

#include "bundle.pb-c.h"

#include <ctype.h>
#include <inttypes.h>
#include <string.h>

enum { STEPS_MAX = 64, PARENTS_MAX = 16, CLIMBS_MAX = 2000, NAMED_MAX = 3, PROGRESS_STEP = 200 };

struct chain {
	struct cli *cli;
	struct lookups *lookups;
	const struct roles *roles; /* the caller's; NULL: an administrator */
	const char *td;            /* the server's */
	const Pb__SPIFFEID *agent; /* the agent in question; NULL: any agent */
	Pb__Selector **selectors;  /* of the workload */
	size_t n_selectors;
	struct explain_step next; /* the part, subject and entry of the steps that are added now */
	struct explain_step *steps;
	size_t n;
	const Pb__SPIFFEID *parents[PARENTS_MAX]; /* from the entry up to the present step */
	size_t n_climbs;                          /* for the present entry */
};

static void check_part(struct chain *chain, enum explain_part part, const char *subject, const Pb__Entry *entry)
{
	chain->next = (struct explain_step){ .part = part, .subject = subject };
	chain->next.entry_id = entry != NULL ? entry->id : NULL;
}

/* In a full chain a step replaces the last one, so that a broken link is never dropped. */
static void add(struct chain *chain, enum explain_link link, const char *finding)
{
	chain->n -= chain->n == STEPS_MAX;
	chain->next.link = link;
	chain->next.finding = finding;
	chain->steps[chain->n++] = chain->next;
}

#define SAY(chain, link, ...) add((chain), (link), arena_printf((chain)->cli->arena, __VA_ARGS__))
/* Sets the remedy of the last step. */
#define ADVISE(chain, ...) ((chain)->steps[(chain)->n - 1].remedy = arena_printf((chain)->cli->arena, __VA_ARGS__))

static enum explain_link last_link(const struct chain *chain)
{
	return chain->n > 0 ? chain->steps[chain->n - 1].link : LINK_OK;
}

static bool is_broken(const struct chain *chain)
{
	return last_link(chain) == LINK_BROKEN;
}

/* Marks the last step for explain_history.h. */
#define MARK(chain, kind) ((chain)->steps[(chain)->n - 1].absence = (kind))

static void say_hidden(struct chain *chain, const char *what)
{
	SAY(chain, LINK_UNKNOWN, "%s cannot see %s", caller_roles_text(chain->roles, chain->cli->arena), what);
}

/* --- texts and comparisons --- */

static const char *id_text(const struct chain *chain, const Pb__SPIFFEID *id)
{
	return spiffe_id_text(id, chain->cli->arena);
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

/* The selectors of `wanted` that `have` lacks; NULL: none. */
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

/* --- lookups --- */

static bool sees(const struct chain *chain, enum permission permission, const Pb__SPIFFEID *id)
{
	return chain->roles == NULL || roles_see(chain->roles, permission, id_text(chain, id));
}

static bool sees_all_agents(const struct chain *chain)
{
	return sees(chain, PERMIT_AGENTS_READ, &(Pb__SPIFFEID){ .trust_domain = chain->td, .path = "/spire/agent/" });
}

static enum code find_entries(const struct chain *chain, const Pb__SPIFFEID *id, const Pb__ListEntriesResponse **out,
			      struct err *err)
{
	static const Pb__ListEntriesResponse none = PB__LIST_ENTRIES_RESPONSE__INIT;

	*out = &none;
	/* The server would reject the filter, or the call. */
	if (!may_have_entries(chain, id) || !sees(chain, PERMIT_ENTRIES_READ, id))
		return CODE_OK;
	return lookup_entries(chain->lookups, id, out, err);
}

/* NULL: there is none, or the caller cannot see it. */
static enum code find_agent(const struct chain *chain, const Pb__SPIFFEID *id, const Pb__Agent **out, struct err *err)
{
	*out = NULL;
	if (!is_agent(id) || !sees(chain, PERMIT_AGENTS_READ, id))
		return CODE_OK;
	return lookup_agent(chain->lookups, id, out, err);
}

/* SPIRE and earlier releases lack some calls, and a role can lack the permission. */
static bool is_unavailable(enum code rc)
{
	return rc == CODE_UNIMPLEMENTED || rc == CODE_PERMISSION_DENIED;
}

/* --- links --- */

static void check_agent(struct chain *chain, const Pb__Agent *agent)
{
	const char *id = id_text(chain, agent->id);
	char time[GO_TIME_MAX];

	check_part(chain, EXPLAIN_AGENT, id, NULL);
	chain->next.is_attested = true;
	if (chain->agent != NULL && !same_id(agent->id, chain->agent)) {
		SAY(chain, LINK_BROKEN, "the entry is delivered to agent %s, not to %s", id,
		    id_text(chain, chain->agent));
	} else if (agent->banned) {
		SAY(chain, LINK_BROKEN, "agent %s is banned", id);
		MARK(chain, ABSENCE_BANNED);
		ADVISE(chain, "run `" NAME " agent evict -spiffeID %s` so that it can attest again%s", id,
		       strcmp(agent->attestation_type, "join_token") == 0
			       ? " with a new join token, generated with the same -spiffeID as before"
			       : "");
	} else if (agent->x509svid_expires_at <= clock_wall_s()) {
		SAY(chain, LINK_BROKEN, "agent %s must attest again: its SVID expired at %s", id,
		    go_time_utc(agent->x509svid_expires_at, time));
		ADVISE(chain, "check that the agent is running, and read its log");
	} else {
		SAY(chain, LINK_OK, "agent %s is attested by %s, and its SVID is valid until %s", id,
		    agent->attestation_type, go_time_utc(agent->x509svid_expires_at, time));
	}
}

static void miss_agent(struct chain *chain, const Pb__SPIFFEID *agent)
{
	check_part(chain, EXPLAIN_AGENT, id_text(chain, agent), NULL);
	if (!sees(chain, PERMIT_AGENTS_READ, agent)) {
		say_hidden(chain,
			   arena_printf(chain->cli->arena, "whether agent %s is attested", id_text(chain, agent)));
		return;
	}
	SAY(chain, LINK_BROKEN, "agent %s is not attested", id_text(chain, agent));
	MARK(chain, ABSENCE_MISSING);
	if (strncmp(agent->path, JOIN_TOKEN_PATH, strlen(JOIN_TOKEN_PATH)) == 0)
		ADVISE(chain,
		       "Run the enroll command that was printed with its token, or start the agent with `" NAME
		       "-agent run -joinToken %s`. If that token is used, expired or from another server, create a new "
		       "one with `" NAME " agent token -name NAME`",
		       agent->path + strlen(JOIN_TOKEN_PATH));
	else
		ADVISE(chain, "Check the agent's log for the reason; `" NAME " agent list` shows the attested agents");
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

static enum code climb(struct chain *chain, const Pb__SPIFFEID *parent, int depth, struct err *err);

static enum code climb_by(struct chain *chain, const Pb__Entry *entry, int depth, struct err *err)
{
	const char *id = id_text(chain, entry->spiffe_id);

	if (strcmp(entry->parent_id->path, "/spire/server") == 0)
		return climb_to_nodes(chain, entry, err);
	check_part(chain, EXPLAIN_PARENT, id, entry);
	SAY(chain, LINK_OK, "entry %s has the SPIFFE ID %s and the parent ID %s", entry->id, id,
	    id_text(chain, entry->parent_id));
	return climb(chain, entry->parent_id, depth + 1, err);
}

static struct explain_chain *copy_steps(const struct chain *chain, size_t from)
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

/* Goes up to one parent. Several entries may have its ID. The first unbroken chain counts, or else an unknown one, or
 * else the last chain. */
static enum code climb(struct chain *chain, const Pb__SPIFFEID *parent, int depth, struct err *err)
{
	const struct explain_chain *unknown = NULL;
	const char *id = id_text(chain, parent);
	const Pb__ListEntriesResponse *above;
	size_t from = chain->n;
	const Pb__Agent *agent;

	/* The alternatives multiply with each level. One visit of each entry is always allowed. */
	if (++chain->n_climbs > CLIMBS_MAX + chain->lookups->n_entries)
		return err_set(err, CODE_RESOURCE_EXHAUSTED,
			       "the entry has more than %d chains of parents; explain one of its parent IDs instead",
			       CLIMBS_MAX);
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
	check_part(chain, EXPLAIN_PARENT, id, NULL);
	if (depth == PARENTS_MAX || is_circular(chain, parent, depth)) {
		SAY(chain, LINK_BROKEN, "the parent chain at %s is circular or has more than 16 levels", id);
		return CODE_OK;
	}
	if (may_have_entries(chain, parent) && !sees(chain, PERMIT_ENTRIES_READ, parent)) {
		say_hidden(chain, arena_printf(chain->cli->arena, "the entries of the parent ID %s", id));
		return CODE_OK;
	}
	if (above->n_entries == 0) {
		SAY(chain, LINK_BROKEN, "the parent ID %s is not the SPIFFE ID of any agent or entry", id);
		MARK(chain, ABSENCE_MISSING);
		ADVISE(chain, "If it is spelled correctly, assign it to a group of agents with `" NAME
			      " entry create -node -spiffeID ID -selector ...` or to one agent with `" NAME
			      " agent token -spiffeID ID`, or use an agent's own SPIFFE ID as the parent ID");
		return CODE_OK;
	}
	chain->parents[depth] = parent;
	for (size_t i = 0; i < above->n_entries; i++) {
		chain->n = from;
		TRY(climb_by(chain, above->entries[i], depth, err));
		if (last_link(chain) == LINK_OK && above->n_entries > 1 && chain->agent == NULL)
			chain->steps[from].finding =
				arena_printf(chain->cli->arena, "%s (one of %zu entries with this SPIFFE ID)",
					     chain->steps[from].finding, above->n_entries);
		if (last_link(chain) == LINK_OK)
			return CODE_OK;
		if (last_link(chain) == LINK_UNKNOWN && unknown == NULL)
			unknown = copy_steps(chain, from);
	}
	if (unknown != NULL)
		replace_steps(chain, from, unknown);
	return CODE_OK;
}

/* Entries with the same parent have the same steps above them. */
static enum code climb_once(struct chain *chain, const Pb__SPIFFEID *parent, struct err *err)
{
	void **known = lookup_slot(chain->lookups, id_text(chain, parent));
	size_t from = chain->n;

	if (*known != NULL) {
		replace_steps(chain, from, *known);
		return CODE_OK;
	}
	TRY(climb(chain, parent, 0, err));
	*known = copy_steps(chain, from);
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

/* Reports when the bundle was last refreshed, and any failure since. SPIRE lacks the call. */
static enum code look_at_refresh(struct chain *chain, const char *td, struct err *err)
{
	Pb__ClusterFederationRequest request = PB__CLUSTER_FEDERATION_REQUEST__INIT;
	Pb__ClusterFederation *looks;
	char time[GO_TIME_MAX];
	OWN_BUF text = { 0 };
	enum code rc;

	request.trust_domain = td;
	rc = lookup_call(chain->lookups, RPC(Federation, &request, &looks), err);
	if (is_unavailable(rc) || (rc == CODE_OK && !looks->related))
		return CODE_OK;
	TRY(rc);
	buf_printf(&text, "the bundle of %s ", td);
	put_current(&text, looks);
	buf_puts(&text, "; ");
	put_next(&text, looks);
	if (looks->failed_at != 0)
		buf_printf(&text, ". Every refresh since %s has failed: %s",
			   go_time_utc(looks->failing_since / 1000, time), looks->error);
	SAY(chain, looks->failed_at != 0 || looks->current_at == 0 ? LINK_NOTE : LINK_OK, "%s", buf_text(&text));
	chain->steps[chain->n - 1].refresh = looks;
	if (looks->failed_at != 0)
		ADVISE(chain,
		       "After you fix the cause, run `" NAME " federation refresh -id %s` to refresh immediately", td);
	return CODE_OK;
}

/* A missing bundle does not prevent the SVID, so the steps are at most notes. */
static enum code look_at_federation(struct chain *chain, const Pb__Entry *entry, struct err *err)
{
	for (size_t i = 0; i < entry->n_federates_with; i++) {
		Pb__GetFederatedBundleRequest request = PB__GET_FEDERATED_BUNDLE_REQUEST__INIT;
		const char *td = entry->federates_with[i];
		Pb__Bundle *bundle;
		enum code rc;

		request.trust_domain = td;
		check_part(chain, EXPLAIN_BUNDLE, td, NULL);
		if (!roles_see(chain->roles, PERMIT_FEDERATION_READ, td)) {
			SAY(chain, LINK_NOTE, "%s cannot see the bundle of %s",
			    caller_roles_text(chain->roles, chain->cli->arena), td);
			continue;
		}
		rc = lookup_call(chain->lookups, RPC(GetFederatedBundle, &request, &bundle), err);
		if (rc == CODE_NOT_FOUND) {
			SAY(chain, LINK_NOTE,
			    "the bundle of %s is missing, so the workload cannot verify that trust domain", td);
			ADVISE(chain, "Add the bundle with `" NAME " bundle set` or `" NAME " federation create`");
		} else if (rc != CODE_OK) {
			return rc;
		} else if (bundle->n_x509_authorities == 0) {
			SAY(chain, LINK_NOTE, "the bundle of %s has no X.509 authority", td);
		} else {
			SAY(chain, LINK_OK, "the bundle of %s is present, with %zu X.509 and %zu JWT authorities", td,
			    bundle->n_x509_authorities, bundle->n_jwt_authorities);
		}
		TRY(look_at_refresh(chain, td, err));
	}
	return CODE_OK;
}

/* Checks whether this server can sign. A single server needs no leader, and SPIRE lacks the call. */
static enum code look_at_signer(struct chain *chain, const Pb__Entry *entry, struct err *err)
{
	Pb__ClusterStatusRequest request = PB__CLUSTER_STATUS_REQUEST__INIT;
	Pb__ClusterStatus *status;
	enum code rc;

	request.path = entry->spiffe_id->path;
	rc = lookup_call(chain->lookups, RPC(Status, &request, &status), err);
	if (is_unavailable(rc) || rc == CODE_FAILED_PRECONDITION)
		return CODE_OK;
	if (rc != CODE_OK)
		return rc;
	check_part(chain, EXPLAIN_SERVER, status->node, NULL);
	if (status->path_closed)
		SAY(chain, LINK_BROKEN,
		    "this server (%s) has no contact with a leader, and fail_closed covers this path", status->node);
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
	if (is_broken(chain))
		ADVISE(chain, "`" NAME " status` shows which members are unreachable");
	return CODE_OK;
}

/* Notes the external plugins that do not run. SPIRE lacks the call, and a caller can lack the right to it. */
static void look_at_plugins(struct chain *chain)
{
	Pb__ClusterTasksRequest request = PB__CLUSTER_TASKS_REQUEST__INIT;
	Pb__ClusterTasks *tasks;
	struct err ignored;

	if (lookup_call(chain->lookups, RPC(Tasks, &request, &tasks), &ignored) != CODE_OK)
		return;
	check_part(chain, EXPLAIN_SERVER, tasks->node, NULL);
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

	chain->n = chain->n_climbs = 0;
	check_part(chain, EXPLAIN_ENTRY, id_text(chain, entry->spiffe_id), entry);
	if (explain_certificate_cluster(entry) != NULL) { /* explain_add_certificates replaces the second step */
		SAY(chain, LINK_OK, "entry %s has options for Pod Certificates", entry->id);
		if (caller_may(chain->roles, PERMIT_CLUSTER_READ))
			SAY(chain, LINK_BROKEN, "no agent receives the entry");
		else
			say_hidden(chain, "the state of Pod Certificates");
		return CODE_OK;
	}
	SAY(chain, LINK_OK, "entry %s matches workloads with the selectors %s and has the parent ID %s", entry->id,
	    wanted, id_text(chain, entry->parent_id));
	if (!entry->store_svid && strcmp(entry->parent_id->path, "/spire/server") != 0)
		look_at_selectors(chain, entry);
	if (entry->expires_at != 0 && entry->expires_at <= clock_wall_s()) {
		SAY(chain, LINK_BROKEN,
		    "the entry expired at %s and will be pruned within minutes; agents get SVIDs for it only "
		    "until then",
		    go_time_utc(entry->expires_at, time));
		ADVISE(chain,
		       "To keep it, run `" NAME
		       " entry update -entryID %s -entryExpiry 0` with all of the entry's other flags",
		       entry->id);
		return CODE_OK;
	}
	if (strcmp(entry->parent_id->path, "/spire/server") == 0)
		TRY(climb_to_nodes(chain, entry, err));
	else
		TRY(climb_once(chain, entry->parent_id, err));
	if (is_broken(chain))
		return CODE_OK;
	check_part(chain, EXPLAIN_WORKLOAD, "", NULL);
	missing = lacking(chain, entry->selectors, entry->n_selectors, chain->selectors, chain->n_selectors);
	if (chain->n_selectors > 0 && missing != NULL) {
		SAY(chain, LINK_BROKEN,
		    "the agent receives the entry, but the workload lacks the selectors %s (it has %s)", missing,
		    selectors_text(chain, chain->selectors, chain->n_selectors));
		ADVISE(chain,
		       "To change the entry's selectors, run `" NAME
		       " entry update -entryID %s` with all of the entry's flags",
		       entry->id);
		return CODE_OK;
	}
	if (chain->n_selectors > 0)
		SAY(chain, LINK_OK, "the workload has all of the entry's selectors");
	if (entry->store_svid)
		SAY(chain, LINK_NOTE,
		    "the entry has -storeSVID: the agent passes the SVID to an SVIDStore plugin, not to workloads");
	TRY(look_at_federation(chain, entry, err));
	if (chain->roles == NULL)
		look_at_plugins(chain);
	return caller_may(chain->roles, PERMIT_CLUSTER_READ) ? look_at_signer(chain, entry, err) : CODE_OK;
}

/* --- the question --- */

/* SPIRE lacks the call, and earlier releases name no pods of entries. */
static void add_pods(const struct chain *chain, const Pb__SPIFFEID *id, const Pb__ListEntriesResponse *found,
		     struct explanation *result)
{
	struct cli *cli = chain->cli;
	Pb__ClusterPodsRequest request = PB__CLUSTER_PODS_REQUEST__INIT;
	Pb__ClusterPods *pods;
	struct err ignored;

	request.path = id->path;
	request.entry_ids = arena_alloc(cli->arena, result->n_chains * sizeof *request.entry_ids);
	for (size_t i = 0; i < result->n_chains && i < REGISTRAR_NAMES_MAX; i++)
		request.entry_ids[request.n_entry_ids++] = result->chains[i].entry_id ?: "";
	if (cli_call(cli, RPC(Pods, &request, &pods), &ignored) != CODE_OK)
		return;
	result->pods = pods->n_pods > 0 ? pods : NULL;
	for (size_t i = 0; i < pods->n_named && i < result->n_chains; i++)
		result->chains[i].pod = pods->named[i]->name[0] != '\0' ? pods->named[i] : NULL;
	if (chain->agent == NULL && chain->n_selectors == 0 && strcmp(id->trust_domain, chain->td) == 0)
		explain_add_certificates(pods, found->entries, found->n_entries, cli->arena, result);
}

static enum code read_question(struct chain *chain, const struct explain_question *question, Pb__SPIFFEID **id,
			       struct err *err)
{
	struct arena *arena = chain->cli->arena;
	Pb__SPIFFEID *agent;

	TRY(convert_id(question->spiffe_id, arena, id, err));
	if (question->agent[0] != '\0') {
		TRY(convert_id(question->agent, arena, &agent, err));
		chain->agent = agent;
	}
	return convert_selectors(&question->selectors, arena, &chain->selectors, &chain->n_selectors, err);
}

/* Resolves the alias that an agent got from its token. */
static enum code resolve_agent(struct chain *chain, struct err *err)
{
	const Pb__ListEntriesResponse *named;
	const Pb__Agent *agent = NULL;

	if (chain->agent == NULL)
		return CODE_OK;
	TRY(find_entries(chain, chain->agent, &named, err));
	for (size_t i = named->n_entries; i > 0 && agent == NULL; i--) /* the latest one */
		TRY(find_agent(chain, named->entries[i - 1]->parent_id, &agent, err));
	if (agent != NULL)
		chain->agent = agent->id;
	return CODE_OK;
}

/* A chain of one link. An agent gets its own ID by attestation, and any other ID needs an entry. */
static enum code follow_without_entry(struct chain *chain, const Pb__SPIFFEID *id, struct err *err)
{
	check_part(chain, EXPLAIN_ENTRY, id_text(chain, id), NULL);
	if (strcmp(id->trust_domain, chain->td) != 0) {
		SAY(chain, LINK_BROKEN, "this server's trust domain is %s", chain->td);
		ADVISE(chain, "run the command against a server of %s", id->trust_domain);
	} else if (is_agent(id)) {
		return climb(chain, id, 0, err);
	} else if (!may_have_entries(chain, id)) {
		SAY(chain, LINK_BROKEN,
		    "a workload's SPIFFE ID must have a path, and the path must not be under /spire");
	} else if (!sees(chain, PERMIT_ENTRIES_READ, id)) {
		say_hidden(chain, "the entries of this SPIFFE ID");
	} else {
		SAY(chain, LINK_BROKEN, "no entry has this SPIFFE ID");
		MARK(chain, ABSENCE_MISSING);
		ADVISE(chain, "create one with `" NAME " entry create -spiffeID %s -parentID ID -selector TYPE:VALUE`",
		       id_text(chain, id));
	}
	return CODE_OK;
}

static void keep_chain(const struct chain *chain, const char *entry_id, struct explanation *out)
{
	struct explain_chain *kept = &out->chains[out->n_chains++];

	*kept = *copy_steps(chain, 0);
	kept->entry_id = entry_id;
	out->issued = out->issued || explain_verdict(kept) == LINK_OK;
	out->unknown = !out->issued && (out->unknown || explain_verdict(kept) == LINK_UNKNOWN);
}

enum code explain(struct cli *cli, const struct explain_question *question, struct explanation *out, struct err *err)
{
	__attribute__((cleanup(lookups_done))) struct lookups lookups = { cli };
	struct chain chain = { cli, &lookups, .steps = arena_alloc(cli->arena, STEPS_MAX * sizeof *chain.steps) };
	const Pb__ListEntriesResponse *found;
	struct explanation result = { 0 };
	Pb__SPIFFEID *id;

	TRY(read_question(&chain, question, &id, err));
	TRY(cli_trust_domain(cli, &chain.td, err));
	TRY(caller_roles_fetch(cli, &chain.roles, err));
	TRY(resolve_agent(&chain, err));
	TRY(find_entries(&chain, id, &found, err));
	result.spiffe_id = id_text(&chain, id);
	result.chains = arena_alloc(cli->arena, (found->n_entries + 1) * sizeof *result.chains);
	if (found->n_entries == 0) {
		TRY(follow_without_entry(&chain, id, err));
		keep_chain(&chain, NULL, &result);
	}
	for (size_t i = 0; i < found->n_entries; i++) {
		if (i % PROGRESS_STEP == PROGRESS_STEP - 1 && cli->call == NULL)
			terminal_progress("Checking entry %zu of %zu", i + 1, found->n_entries);
		TRY(follow(&chain, found->entries[i], err));
		keep_chain(&chain, found->entries[i]->id, &result);
	}
	if (caller_may(chain.roles, PERMIT_CLUSTER_READ))
		add_pods(&chain, id, found, &result);
	explain_add_causes(&lookups, &result);
	*out = result;
	return CODE_OK;
}

enum explain_link explain_verdict(const struct explain_chain *chain)
{
	if (chain->steps[chain->n_steps - 1].link == LINK_BROKEN)
		return LINK_BROKEN;
	for (size_t i = 0; i < chain->n_steps; i++)
		if (chain->steps[i].link == LINK_UNKNOWN)
			return LINK_UNKNOWN;
	return LINK_OK;
}

const char *explain_link_name(enum explain_link link)
{
	static const char *const names[] = {
		[LINK_OK] = "ok", [LINK_NOTE] = "note", [LINK_BROKEN] = "broken", [LINK_UNKNOWN] = "unknown"
	};

	return names[link];
}

static const char *cause_text(const struct explain_cause *cause, struct arena *arena)
{
	const char *note = cause->change->note;
	char time[GO_TIME_MAX];

	return arena_printf(arena, "%s at %s by %s (change %" PRIu64 "%s%s)", cause->event,
			    go_time_utc(cause->record->time_ms / 1000, time), cause->change->by, cause->change->number,
			    note[0] != '\0' ? ", note " : "", note[0] != '\0' ? go_quoted(arena, note) : "");
}

const char *explain_step_text(const struct explain_step *step, struct arena *arena)
{
	const char *text = step->finding;

	if (step->cause != NULL)
		text = arena_printf(arena, "%s: %s", text, cause_text(step->cause, arena));
	if (step->remedy == NULL)
		return text;
	return arena_printf(arena, "%s%s %s", text, isupper((unsigned char)step->remedy[0]) ? "." : ";", step->remedy);
}
