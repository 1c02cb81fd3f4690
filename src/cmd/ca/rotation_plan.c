/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/ca/rotation_plan.h"

#include "authority/inventory.h"
#include "base/duration_text.h"
#include "base/gotime.h"
#include "cli/terminal.h"
#include "cmd/ca/authorities.h"
#include "store/author.h"

#include <sys/param.h>

enum {
	AGENT_SYNC_S = 10, /* an agent syncs every 5 s, and its next call confirms what it has received */
	NO_AGENTS_S = 3,
	SYNCS_PER_S = 2000,   /* of agents; the servers pace a large fleet (api/handlers/news_pace.h) */
	RENEWALS_PER_S = 200, /* of agents, each with its workloads */
	PROBLEMS_MAX = 20,
	LINES_MAX = 20 + PROBLEMS_MAX,
};

const char *rotation_kind_label(bool jwt)
{
	return jwt ? "JWT" : "X.509";
}

const char *rotation_count(size_t n, bool jwt, struct arena *arena)
{
	return arena_printf(arena, "%zu %s%s", n, jwt ? "JWT key" : "CA", n == 1 ? "" : "s");
}

struct lines {
	const char *items[LINES_MAX];
	size_t n;
	int64_t seconds; /* of steps: their estimated duration */
	struct arena *arena;
};

#define ADD_LINE(lines, ...) ((lines)->items[(lines)->n++] = arena_printf((lines)->arena, __VA_ARGS__))

/* --- steps --- */

bool rotation_may_revoke_roots(const struct rotation_plan *plan)
{
	bool has_root = false;

	for (size_t i = 0; i < plan->all->n_authorities; i++)
		has_root |= plan->all->authorities[i]->root_id[0] != '\0';
	return has_root && plan->policy->emergency && plan->kinds[false] && !inventory_has_upstream_keys(plan->all);
}

struct work {
	size_t first, prepare, activate, taint, revoke;
	int64_t first_issued_s, prepared_issued_s; /* the newest of those that wait for their activation */
	int64_t tokens_left_s;
	bool same_root; /* all active CAs are below an upstream root */
};

/* The estimate covers the JWT-SVIDs that exist now. An active key can sign more before it is replaced. */
static void count_tokens(const struct rotation_plan *plan, const Pb__Authority *key, struct work *work)
{
	int64_t left_s = rotation_tokens_expire_at(plan->policy, plan->all, key) - plan->all->now;

	work->tokens_left_s = MAX(work->tokens_left_s, left_s);
}

static struct work count_work(const struct rotation_plan *plan, bool jwt)
{
	struct work work = { .same_root = !jwt };

	for (size_t i = 0; i < plan->all->n_authorities; i++) {
		const Pb__Authority *a = plan->all->authorities[i], *prepared;

		if (a->jwt != jwt || !a->replace)
			continue;
		prepared = authorities_find(plan->all, a->node, jwt, PB__AUTHORITY__STATE__PREPARED);
		if (a->state == PB__AUTHORITY__STATE__ACTIVE) {
			work.activate++;
			work.same_root &= a->root_id[0] != '\0';
			if (prepared == NULL || prepared->replace)
				work.prepare++;
			else
				work.prepared_issued_s = MAX(work.prepared_issued_s, prepared->issued_at);
		} else if (a == prepared &&
			   authorities_find(plan->all, a->node, jwt, PB__AUTHORITY__STATE__ACTIVE) == NULL) {
			work.first++, work.prepare++, work.activate++;
			work.first_issued_s = MAX(work.first_issued_s, a->issued_at);
		}
		work.taint += a->revocable && !a->tainted;
		work.revoke += a->revocable;
		if (jwt && a->revocable)
			count_tokens(plan, a, &work);
	}
	return work;
}

static const char *agents_text(const struct rotation_plan *plan, struct arena *arena)
{
	return arena_printf(arena, "%zu %s", plan->agents.n, cli_plural(plan->agents.n, "agent", "agents"));
}

static void add_wait(struct lines *steps, int64_t seconds, const char *what)
{
	if (seconds <= 0)
		return;
	ADD_LINE(steps, "Wait about %s for %s", duration_rounded(seconds, steps->arena), what);
	steps->seconds += seconds;
}

static int64_t fleet_seconds(const struct rotation_plan *plan, size_t agents_per_s)
{
	return AGENT_SYNC_S + (int64_t)(plan->agents.n / agents_per_s);
}

static void add_bundle_wait(struct lines *steps, const struct rotation_plan *plan, int64_t issued_s)
{
	struct rotation_timer timer = rotation_bundle_timer(plan->policy, steps->arena);
	int64_t agents_s = plan->agents.n > 0 ? fleet_seconds(plan, SYNCS_PER_S) + plan->policy->bundle_wait_s : 0;
	int64_t timer_s = timer.seconds == 0 ? 0 : issued_s + timer.seconds - plan->all->now;

	add_wait(steps, MAX(agents_s, timer_s),
		 arena_printf(steps->arena, "%s to receive the trust bundle",
			      timer_s > agents_s ? timer.who : agents_text(plan, steps->arena)));
}

static void add_svid_wait(struct lines *steps, const struct rotation_plan *plan)
{
	struct rotation_timer timer = rotation_certificate_timer(plan->policy);
	int64_t agents_s =
		plan->agents.n > 0 ? fleet_seconds(plan, RENEWALS_PER_S) + plan->policy->svid_wait_s : NO_AGENTS_S;
	const char *who = plan->agents.n > 0 ? "agents and workloads" : "the servers";

	add_wait(steps, MAX(agents_s, timer.seconds),
		 arena_printf(steps->arena, "%s to get new SVIDs", timer.seconds > agents_s ? timer.who : who));
}

static struct lines list_steps(const struct rotation_plan *plan, bool jwt, struct arena *arena)
{
	struct work work = count_work(plan, jwt);
	struct lines steps = { .arena = arena };

	if (work.first > 0 && !work.same_root)
		add_bundle_wait(&steps, plan, work.first_issued_s);
	if (work.first > 0)
		ADD_LINE(&steps, "Activate the first %s of %zu new %s", jwt ? "JWT key" : "CA", work.first,
			 cli_plural(work.first, "node", "nodes"));
	if (work.prepare > 0)
		ADD_LINE(&steps, "Prepare %s", rotation_count(work.prepare, jwt, arena));
	if (work.activate > 0 && !work.same_root)
		add_bundle_wait(&steps, plan, work.prepare > 0 ? plan->all->now : work.prepared_issued_s);
	if (work.activate > 0)
		ADD_LINE(&steps, "Activate %s", rotation_count(work.activate, jwt, arena));
	if (work.taint > 0)
		ADD_LINE(&steps, "Taint %s", rotation_count(work.taint, jwt, arena));
	if (work.revoke > 0 && !jwt)
		add_svid_wait(&steps, plan);
	if (work.revoke > 0 && jwt && !plan->policy->emergency)
		add_wait(&steps, work.tokens_left_s, "the JWT-SVIDs of the old keys to expire");
	if (work.revoke > 0)
		ADD_LINE(&steps, "Revoke %s", rotation_count(work.revoke, jwt, arena));
	if (!jwt && rotation_may_revoke_roots(plan))
		ADD_LINE(&steps, "Taint and revoke each upstream root that no member uses any more");
	return steps;
}

/* --- warnings --- */

/* What stays trusted although the rotation covers its kind. */
static void warn_of_remainder(struct lines *warnings, const struct rotation_plan *plan)
{
	const Pb__Authorities *all = plan->all;
	int64_t valid_until_s[2] = { 0 };
	struct name_list foreign = { 0 };
	bool lacks_id = false;
	char when[GO_TIME_MAX];

	for (size_t i = 0; i < all->n_authorities; i++) {
		const Pb__Authority *a = all->authorities[i];

		if (!plan->kinds[a->jwt] || (a->expires_at != 0 && a->expires_at <= all->now))
			continue;
		if (a->state == PB__AUTHORITY__STATE__FOREIGN && !a->revocable)
			lacks_id = true;
		else if (a->state == PB__AUTHORITY__STATE__FOREIGN && !a->replace)
			name_list_add(&foreign, a->id, warnings->arena);
		else if ((!a->revocable || (a->jwt && inventory_has_upstream_keys(all))) &&
			 a->state != PB__AUTHORITY__STATE__UPSTREAM && (a->replace || !authority_is_in_use(a)))
			valid_until_s[a->jwt] = MAX(valid_until_s[a->jwt], a->expires_at);
	}
	if (valid_until_s[false] != 0 && rotation_may_revoke_roots(plan))
		ADD_LINE(warnings,
			 "the old CAs stay valid until %s if a member still uses their upstream root. To revoke them, "
			 "give every node an upstream CA with a new root, and then run `" NAME " ca rotate -emergency`",
			 go_time_rfc3339(valid_until_s[false], when));
	else if (valid_until_s[false] != 0)
		ADD_LINE(warnings,
			 "CAs below an upstream CA cannot be revoked, so the old CAs stay valid until %s. After a "
			 "compromise, also rotate the upstream CA",
			 go_time_rfc3339(valid_until_s[false], when));
	if (valid_until_s[true] != 0)
		ADD_LINE(warnings,
			 "outside this nested server, the old JWT keys stay valid until %s. After a compromise, taint "
			 "and revoke them on the upstream server too; Trefoil can do that, but SPIRE cannot",
			 go_time_rfc3339(valid_until_s[true], when));
	if (foreign.n > 0)
		ADD_LINE(warnings,
			 "the trust bundle keeps %zu %s that no node is known to have created: %s. To revoke such "
			 "authorities too, pass -foreign",
			 foreign.n, cli_plural(foreign.n, "authority", "authorities"),
			 name_list_text(&foreign, warnings->arena));
	if (lacks_id)
		ADD_LINE(warnings,
			 "the trust bundle keeps an authority without an ID, such as a CA without a subject key "
			 "identifier. It cannot be revoked, and stays until it expires");
	if (all->truncated)
		ADD_LINE(warnings,
			 "the trust bundle has more foreign authorities than one rotation can cover. To revoke "
			 "the rest, run another rotation with -foreign");
	if (plan->jwt_disabled)
		ADD_LINE(warnings, "JWT-SVIDs are disabled, so the JWT keys are not rotated");
}

static void warn_of_delays(struct lines *warnings, const struct rotation_plan *plan)
{
	struct name_list down = { 0 }, offline = { 0 };
	int64_t until_s = 0;

	for (size_t i = 0; i < plan->all->n_nodes; i++)
		if (plan->all->nodes[i]->error[0] != '\0')
			name_list_add(&down, plan->all->nodes[i]->name, warnings->arena);
	for (size_t i = 0; i < plan->agents.n; i++) {
		if (plan->agents.items[i].connected)
			continue;
		name_list_add(&offline, plan->agents.items[i].name ?: plan->agents.items[i].id, warnings->arena);
		until_s = MAX(until_s, plan->agents.items[i].expires_at_s);
	}
	if (down.n > 0)
		ADD_LINE(warnings, "the rotation cannot finish without an answer from %s",
			 name_list_text(&down, warnings->arena));
	for (size_t i = 0; i < MIN(plan->n_problems, PROBLEMS_MAX); i++)
		ADD_LINE(warnings, "%s", plan->problems[i]);
	if (offline.n > 0 && plan->policy->agent_wait_s == 0)
		ADD_LINE(warnings, "the rotation waits up to %s longer for %zu %s not connected: %s",
			 duration_rounded(until_s - plan->all->now, warnings->arena), offline.n,
			 cli_plural(offline.n, "agent that is", "agents that are"),
			 name_list_text(&offline, warnings->arena));
}

/* A link expires with the revoked CA that has signed it. */
static void warn_of_partners(struct lines *warnings, const struct rotation_plan *plan)
{
	const Pb__Authorities *all = plan->all;
	bool has_links = false, has_upstream = false;
	int64_t until_s = INT64_MAX;
	char when[GO_TIME_MAX];

	for (size_t i = 0; i < all->n_nodes; i++)
		has_links |= all->nodes[i]->links_revoked_cas;
	for (size_t i = 0; i < all->n_authorities; i++) {
		const Pb__Authority *a = all->authorities[i];

		has_upstream |= a->upstream_id[0] != '\0';
		if (!a->jwt && a->replace && a->state == PB__AUTHORITY__STATE__ACTIVE)
			until_s = MIN(until_s, a->expires_at);
	}
	if (has_links && !has_upstream && until_s != INT64_MAX)
		ADD_LINE(warnings,
			 "a federated partner that does not refresh by %s will need a new file from `federation "
			 "export`, unless it follows CA handovers, as Trefoil does by default",
			 go_time_rfc3339(until_s, when));
	if (has_links && plan->policy->emergency)
		ADD_LINE(warnings, "a thief of the old keys can give a partner a forged bundle. Afterward, compare "
				   "`bundle show` with each partner's `bundle list`");
}

bool rotation_exposes_absent(const struct rotation_plan *plan)
{
	return plan->policy->emergency && plan->kinds[false] && plan->policy->has_handovers;
}

static void warn_of_absent(struct lines *warnings, const struct rotation_plan *plan,
			   const struct rotation_agents *agents)
{
	struct name_list names = { 0 };

	for (size_t i = 0; i < agents->n_away && rotation_exposes_absent(plan); i++)
		name_list_add(&names, agents->away[i].name ?: agents->away[i].id, warnings->arena);
	if (names.n > 0)
		ADD_LINE(warnings,
			 "these agents are offline, and can return: %s. Until such an agent has reached the cluster, "
			 "a thief of the old CA keys can pose as the cluster on its network path. Start these agents "
			 "on a network that you trust, and evict those that are retired",
			 name_list_text(&names, warnings->arena));
}

static void warn_of_agent_wait(struct lines *warnings, const struct rotation_plan *plan)
{
	bool all_return = plan->policy->has_handovers;

	for (size_t i = 0; i < plan->agents.n; i++)
		all_return &= plan->agents.items[i].can_return;
	if (plan->policy->agent_wait_s != 0 && !all_return)
		ADD_LINE(warnings, "an agent that does not sync within %s will need a new trust bundle and token%s",
			 duration_rounded(plan->policy->agent_wait_s, warnings->arena),
			 plan->policy->has_handovers ? ", unless it runs this release of " NAME "-agent" : "");
}

static struct lines list_warnings(const struct rotation_plan *plan, struct arena *arena)
{
	struct lines warnings = { .arena = arena };

	warn_of_remainder(&warnings, plan);
	warn_of_delays(&warnings, plan);
	warn_of_partners(&warnings, plan);
	warn_of_agent_wait(&warnings, plan);
	warn_of_absent(&warnings, plan, &plan->agents);
	if (plan->policy->emergency)
		ADD_LINE(&warnings,
			 "with -emergency, JWT-SVIDs that are in use become invalid. Federated trust domains, "
			 "nested servers and Istio proxies fail until they have the new trust bundle");
	if (plan->policy->has_downstream && plan->kinds[true])
		ADD_LINE(&warnings, "a nested SPIRE server keeps revoked JWT keys until it prunes them. After a "
				    "compromise, its workloads must not accept JWT-SVIDs until then");
	if (plan->policy->has_downstream && plan->kinds[false])
		ADD_LINE(&warnings, "if a nested server is down or cut off during the rotation, its agents can "
				    "need a new trust bundle and new tokens");
	if (plan->policy->emergency && plan->policy->pod_renewal_s != 0)
		ADD_LINE(&warnings,
			 "kubelets do not renew Pod Certificates early: delete the pods that have one afterwards");
	return warnings;
}

static void print_warnings(const struct lines *warnings)
{
	for (size_t i = 0; i < warnings->n; i++)
		terminal_say("Warning: %s", warnings->items[i]);
}

/* --- output --- */

static const char *subject(const struct rotation_plan *plan, struct arena *arena)
{
	const char *kinds = !plan->kinds[true] ? "CAs" : !plan->kinds[false] ? "JWT keys" : "CAs and JWT keys";
	struct name_list nodes = { 0 };

	for (size_t i = 0; i < plan->all->n_nodes; i++)
		name_list_add(&nodes, plan->all->nodes[i]->name[0] != '\0' ? plan->all->nodes[i]->name : "the server",
			      arena);
	return arena_printf(arena, "the %s of %s", kinds, nodes.n > 0 ? name_list_text(&nodes, arena) : "no node");
}

void rotation_print_plan(const struct rotation_plan *plan, FILE *out, struct arena *arena)
{
	struct lines warnings = list_warnings(plan, arena);
	int64_t estimate_s = 1;
	char when[GO_TIME_MAX];

	if (plan->resumes)
		fprintf(out,
			"Continuing the rotation that began at %s.\n"
			"Keys that were created since then stay. To replace them too, pass -restart.\n",
			go_time_rfc3339(plan->all->rotation_began_at, when));
	fprintf(out, "Plan for %s:\n", subject(plan, arena));
	for (int jwt = 0; jwt <= 1; jwt++) {
		struct lines steps = plan->kinds[jwt] ? list_steps(plan, jwt, arena) : (struct lines){ 0 };

		for (size_t i = 0; i < steps.n; i++)
			fprintf(out, "  %-6s %zu. %s\n", i == 0 ? rotation_kind_label(jwt) : "", i + 1, steps.items[i]);
		estimate_s = MAX(estimate_s, steps.seconds);
	}
	fprintf(out, "Estimated time: %s\n", duration_rounded(estimate_s, arena));
	fflush(out);
	print_warnings(&warnings);
}

static void put_replaced(struct buf *json, const struct rotation_plan *plan)
{
	for (size_t i = 0; i < plan->all->n_authorities; i++)
		if (plan->all->authorities[i]->replace && plan->kinds[plan->all->authorities[i]->jwt])
			authority_put_json(json, plan->all->authorities[i]);
}

void rotation_print_plan_json(const struct rotation_plan *plan, struct arena *arena)
{
	struct lines warnings = list_warnings(plan, arena);
	OWN_BUF all_steps = { 0 }, replaced = { 0 };
	int64_t estimate_s = 1;

	for (int jwt = 0; jwt <= 1; jwt++) {
		struct lines steps = plan->kinds[jwt] ? list_steps(plan, jwt, arena) : (struct lines){ 0 };

		json_write(&all_steps, J_STRINGS(jwt ? "jwt" : "x509", steps.items, steps.n));
		estimate_s = MAX(estimate_s, steps.seconds);
	}
	put_replaced(&replaced, plan);
	print_object(stdout, J_BOOL("dry_run", true), J_BOOL("resumed", plan->resumes), J_NUM("estimate_s", estimate_s),
		     J_IF(plan->resumes, J_NUM("rotation_began_at", plan->all->rotation_began_at)),
		     J_OBJECT("steps", J_FROM(&all_steps)), J_ARRAY("replaced", J_FROM(&replaced)),
		     J_STRINGS("warnings", warnings.items, warnings.n));
}

static bool revokes_cas(const struct rotation_plan *plan)
{
	return plan->kinds[false] && count_work(plan, false).revoke > 0;
}

static void warn_of_adoptions(struct lines *warnings, const struct adopted_agents *adopted)
{
	struct name_list ids = { 0 };

	for (size_t i = 0; i < adopted->n; i++)
		name_list_add(&ids, adopted->ids[i], warnings->arena);
	if (adopted->n > 0)
		ADD_LINE(warnings,
			 "these agents were adopted with a new key, which a stolen CA key can also cause: %s. The "
			 "rotation does not undo that. `" NAME " history -caller " AUTHOR_ADOPTION
			 "` has the times. Run `" NAME
			 "-agent status` on their machines, and ban each agent that the servers deny there",
			 name_list_text(&ids, warnings->arena));
	if (adopted->unknown != NULL)
		ADD_LINE(warnings,
			 "cannot tell whether a stolen CA key has taken over agents: %s. Search the logs of all "
			 "nodes for \"newer than its record\"",
			 adopted->unknown);
}

void rotation_print_result(const struct rotation_plan *plan, const struct rotation_result *result, bool json,
			   struct arena *arena)
{
	const Pb__Authorities *after = result->after;
	struct lines warnings = { .arena = arena };
	OWN_BUF replaced = { 0 }, authorities = { 0 }, away = { 0 };

	warn_of_remainder(&warnings, plan);
	warn_of_adoptions(&warnings, &result->adopted);
	warn_of_absent(&warnings, plan, &result->agents);
	if (result->stranded != NULL)
		ADD_LINE(&warnings, "these agents did not sync in time, and may need a new trust bundle and token: %s",
			 result->stranded);
	if (json) {
		put_replaced(&replaced, plan);
		for (size_t i = 0; i < after->n_authorities; i++)
			authority_put_json(&authorities, after->authorities[i]);
		for (size_t i = 0; i < result->agents.n_away && rotation_exposes_absent(plan); i++)
			json_write(&away, J_STR(NULL, result->agents.away[i].id));
		print_object(
			stdout, J_BOOL("dry_run", false), J_BOOL("resumed", plan->resumes),
			J_IF(plan->resumes, J_NUM("rotation_began_at", plan->all->rotation_began_at)),
			J_BOOL("has_handovers", plan->policy->has_handovers), J_NUM("elapsed_s", result->elapsed_s),
			J_ARRAY("replaced", J_FROM(&replaced)), J_ARRAY("authorities", J_FROM(&authorities)),
			J_STRINGS("adopted_agents", result->adopted.ids, result->adopted.n),
			J_ARRAY("offline_agents", J_FROM(&away)), J_STRINGS("warnings", warnings.items, warnings.n));
		return;
	}
	printf("Rotated %s in %s.\n", subject(plan, arena), duration_rounded(result->elapsed_s, arena));
	printf("Earlier backups have the old keys. Nodes with a backup block take a new backup now.\n"
	       "Without that block, run `" NAME " snapshot save`.\n");
	if (revokes_cas(plan))
		printf("Replace bootstrap bundles, unused tokens that pin the old CAs, and SVIDs from `" NAME
		       " x509 mint`.\n%s whose SVID had already expired need a new trust bundle.\n",
		       plan->policy->has_handovers ? "SPIRE's agents" : "Agents");
	print_warnings(&warnings);
}
