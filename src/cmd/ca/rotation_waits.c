/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/ca/rotation_waits.h"

#include "ca/serial.h"

#include <string.h>
#include <sys/param.h>

enum {
	NAMES_MAX = 5,
	SERVER_SVID_S = 3, /* a node looks for taints twice a second, and then replaces its own SVID */
};

void name_list_add(struct name_list *list, const char *name, struct arena *arena)
{
	if (list->n++ < NAMES_MAX)
		list->text = list->text == NULL ? arena_strdup(arena, printable(name))
						: arena_printf(arena, "%s, %s", list->text, printable(name));
}

const char *name_list_text(const struct name_list *list, struct arena *arena)
{
	return list->n <= NAMES_MAX ? list->text
				    : arena_printf(arena, "%s and %zu more", list->text, list->n - NAMES_MAX);
}

/* --- timers --- */

void rotation_policy_update(struct rotation_policy *policy, const Pb__Authorities *all, struct arena *arena)
{
	struct name_list *readers = &policy->bundle_readers;

	for (size_t i = 0; i < all->n_nodes; i++) {
		const Pb__AuthorityNode *node = all->nodes[i];

		policy->spread_s = MAX(policy->spread_s, node->bundle_delay_s);
		policy->istio_ttl_s = MAX(policy->istio_ttl_s, node->istio_ttl_s);
		policy->pod_renewal_s = MAX(policy->pod_renewal_s, node->pod_renewal_s);
		policy->exchange_ttl_s = MAX(policy->exchange_ttl_s, node->exchange_ttl_s);
		policy->jwt_ttl_s = MAX(policy->jwt_ttl_s, node->default_jwt_ttl_s);
		for (size_t k = 0; k < node->n_bundle_readers && readers->n < NAMES_MAX; k++)
			if (readers->text == NULL || strstr(readers->text, node->bundle_readers[k]) == NULL)
				name_list_add(readers, node->bundle_readers[k], arena);
	}
}

struct rotation_timer rotation_bundle_timer(const struct rotation_policy *policy, struct arena *arena)
{
	struct name_list who = policy->bundle_readers;

	if (policy->has_downstream)
		name_list_add(&who, "nested servers", arena);
	if (who.n == 0 || policy->emergency)
		return (struct rotation_timer){ 0 };
	return (struct rotation_timer){ policy->spread_s, name_list_text(&who, arena) };
}

struct rotation_timer rotation_certificate_timer(const struct rotation_policy *policy)
{
	int64_t others_s = policy->has_downstream ? policy->spread_s : policy->istio_ttl_s;

	if (policy->emergency)
		return (struct rotation_timer){ 0 };
	if (policy->exchange_ttl_s > MAX(policy->pod_renewal_s, others_s))
		return (struct rotation_timer){ policy->exchange_ttl_s, "clients of the token exchange" };
	if (policy->pod_renewal_s > others_s)
		return (struct rotation_timer){ policy->pod_renewal_s, "pods with Pod Certificates" };
	if (policy->has_downstream) /* the spread is at least Istio's TTL */
		return (struct rotation_timer){ policy->spread_s, "nested servers and their agents" };
	return (struct rotation_timer){ policy->istio_ttl_s, "Istio proxies" };
}

/* Clients without an agent ignore taints, so their timer runs from the last activation, across interruptions. */
static int64_t certificates_replaced_at(const struct rotation_policy *policy, const struct rotation_progress *progress,
					const Pb__Authorities *all)
{
	struct rotation_timer timer = rotation_certificate_timer(policy);
	int64_t from_s = 0;

	for (size_t i = 0; i < all->n_nodes; i++)
		from_s = MAX(from_s, all->nodes[i]->reports ? all->nodes[i]->ca_activated_at : progress->began_at_s);
	if (policy->has_downstream || from_s > progress->began_at_s)
		from_s = progress->began_at_s;
	return timer.seconds == 0 ? 0 : from_s + timer.seconds;
}

/* NULL: the key's node has not reported on the key. */
static const Pb__JwtKeyUsage *usage_of(const Pb__Authorities *all, const Pb__Authority *key)
{
	const Pb__AuthorityNode *node = authority_node(all, key);

	for (size_t i = 0; node != NULL && i < node->n_jwt_usage; i++)
		if (strcmp(node->jwt_usage[i]->id, key->id) == 0)
			return node->jwt_usage[i];
	return NULL;
}

int64_t rotation_tokens_expire_at(const struct rotation_policy *policy, const Pb__Authorities *all,
				  const Pb__Authority *key)
{
	const Pb__AuthorityNode *node = authority_node(all, key);
	const Pb__JwtKeyUsage *usage = usage_of(all, key);
	/* A node knows only what it has signed since it started. */
	int64_t at_s = (node != NULL && node->reports ? node->started_at : all->now) + policy->jwt_ttl_s;

	if (usage != NULL)
		at_s = usage->complete ? usage->tokens_expire_at : MAX(at_s, usage->tokens_expire_at);
	return key->expires_at != 0 ? MIN(at_s, key->expires_at) : at_s;
}

/* --- the present step --- */

static struct rotation_target *find_target(const struct rotation_progress *progress, const char *id)
{
	for (size_t i = 0; i < progress->n_targets; i++)
		if (strcmp(progress->targets[i].id, id) == 0)
			return &progress->targets[i];
	return NULL;
}

void rotation_progress_update(struct rotation_progress *progress, const struct rotation_step *step,
			      const Pb__Authorities *all, struct arena *arena)
{
	struct rotation_progress next = { step->action, .began_at_s = all->now,
					  .bundle_sequence = all->bundle_sequence };
	bool same = progress->began_at_s != 0 && progress->action == step->action;

	for (size_t i = 0; same && i < step->n; i++)
		same = find_target(progress, step->targets[i]->id) != NULL;
	if (same)
		return;
	next.targets = arena_alloc(arena, (step->n + 1) * sizeof *next.targets);
	for (size_t i = 0; i < step->n; i++)
		next.targets[next.n_targets++] =
			(struct rotation_target){ arena_strdup(arena, step->targets[i]->id), INT64_MAX };
	*progress = next;
}

static bool activates(const struct rotation_step *step)
{
	return step->action == ACTION_ACTIVATE || step->action == ACTION_ACTIVATE_FIRST;
}

static bool is_root_in_use(const Pb__Authorities *all, const char *root_id)
{
	for (size_t i = 0; root_id[0] != '\0' && i < all->n_authorities; i++)
		if (all->authorities[i]->state == PB__AUTHORITY__STATE__ACTIVE &&
		    strcmp(all->authorities[i]->root_id, root_id) == 0)
			return true;
	return false;
}

/* Everybody already trusts a CA that chains to the present upstream root. */
static bool is_trusted_already(const struct rotation_step *step, const Pb__Authorities *all)
{
	for (size_t i = 0; i < step->n; i++)
		if (!is_root_in_use(all, step->targets[i]->root_id))
			return false;
	return true;
}

bool rotation_needs_agents(const struct rotation_policy *policy, const struct rotation_progress *progress,
			   const struct rotation_step *step, const Pb__Authorities *all)
{
	if (progress->agents_ready_at_s != 0)
		return false;
	if (activates(step))
		return !is_trusted_already(step, all);
	/* Agents have no use for an expired JWT-SVID, so they need not have seen the taint of its key. */
	return step->action == ACTION_REVOKE && (!step->targets[0]->jwt || policy->emergency);
}

/* Only a serial number that names an untainted CA is evidence. Those of SPIRE's servers are random, and name none. */
static bool has_untainted_svid(const struct rotation_agent *agent, const Pb__Authorities *all)
{
	for (size_t i = 0; i < all->n_authorities; i++) {
		const Pb__Authority *ca = all->authorities[i];

		if (!ca->jwt && (authority_is_in_use(ca) || !ca->tainted) && serial_is_by(agent->serial, ca->id))
			return true;
	}
	return false;
}

static int64_t newest_issue_s(const struct rotation_step *step)
{
	int64_t newest_s = 0;

	for (size_t i = 0; i < step->n; i++)
		newest_s = MAX(newest_s, step->targets[i]->issued_at);
	return newest_s;
}

/* Sets progress->agents_ready_at_s once no agent holds the step up any more. */
static struct rotation_wait check_agents(const struct rotation_policy *policy, struct rotation_progress *progress,
					 const struct rotation_step *step, const Pb__Authorities *all,
					 const struct rotation_agents *agents, struct arena *arena)
{
	bool renews = step->action == ACTION_REVOKE && !step->targets[0]->jwt;
	int64_t limit_s = policy->agent_wait_s != 0 ? progress->began_at_s + policy->agent_wait_s : INT64_MAX;
	int64_t until_s = 0;
	struct name_list late = { 0 }, stranded = { 0 };
	bool is_any_awaited = false;

	for (size_t i = 0; i < agents->n; i++) {
		const struct rotation_agent *agent = &agents->items[i];
		const char *name = agent->name ?: agent->id;
		bool lacks_bundle = agent->bundle_sequence < progress->bundle_sequence;
		bool lacks_svid = renews && !has_untainted_svid(agent, all);

		if (!lacks_bundle && !lacks_svid)
			continue;
		name = agent->connected ? name : arena_printf(arena, "%s (not connected)", name);
		name_list_add(&late, name, arena);
		if (!agent->can_return || !policy->has_handovers)
			name_list_add(&stranded, name, arena);
		until_s = MAX(until_s, agent->expires_at_s);
		is_any_awaited |= agent->connected || !agent->is_given_up;
	}
	progress->has_agents = agents->n > 0;
	if (!is_any_awaited || all->now >= limit_s) {
		progress->agents_ready_at_s = all->now;
		return (struct rotation_wait){ .skipped = name_list_text(&late, arena),
					       .stranded = name_list_text(&stranded, arena) };
	}
	return (struct rotation_wait){
		WAIT_AGENTS,
		arena_printf(arena, "%zu of %zu %s to %s", late.n, agents->n, cli_plural(agents->n, "agent", "agents"),
			     renews ? "replace tainted SVIDs" : "receive the new trust bundle"),
		MAX(MIN(until_s, limit_s) - all->now, 0),
		name_list_text(&late, arena),
		.n_agents = late.n,
	};
}

/* Makes the timer that expires last the reason to wait. */
static void add_timer(struct rotation_wait *wait, const Pb__Authorities *all, int64_t until_s,
		      enum rotation_reason reason, const char *what)
{
	if (until_s - all->now <= wait->left_s)
		return;
	wait->reason = reason;
	wait->what = what;
	wait->left_s = until_s - all->now;
}

static const char *why_unknown(const Pb__Authorities *all, const Pb__Authority *key, struct arena *arena)
{
	if (authority_node(all, key) == NULL)
		return "one key belongs to no current member";
	return arena_printf(arena, "%s has restarted or cannot report its tokens",
			    key->node[0] != '\0' ? printable(key->node) : "the server");
}

static void add_token_timers(struct rotation_wait *wait, const struct rotation_policy *policy,
			     struct rotation_progress *progress, const struct rotation_step *step,
			     const Pb__Authorities *all, struct arena *arena)
{
	static const char what[] = "the JWT-SVIDs of the old keys to expire";

	for (size_t i = 0; i < step->n; i++) {
		const Pb__Authority *key = step->targets[i];
		struct rotation_target *target = find_target(progress, key->id);
		const Pb__JwtKeyUsage *usage = usage_of(all, key);

		/* The key signs no more, so an earlier bound still holds after its node has exited. A bound from the
		 * configured TTLs can miss a minted token, so it never overrides a reported expiry. */
		target->tokens_bound_s = MIN(target->tokens_bound_s, rotation_tokens_expire_at(policy, all, key));
		if (usage != NULL)
			target->tokens_signed_s = MAX(target->tokens_signed_s, usage->tokens_expire_at);
		add_timer(wait, all, target->tokens_signed_s, WAIT_TOKENS, what);
		add_timer(wait, all, target->tokens_bound_s, WAIT_TOKENS,
			  arena_printf(arena, "%s (the longest TTL, because %s)", what, why_unknown(all, key, arena)));
	}
}

static void add_timers(struct rotation_wait *wait, const struct rotation_policy *policy,
		       struct rotation_progress *progress, const struct rotation_step *step, const Pb__Authorities *all,
		       struct arena *arena)
{
	int64_t ready_s = progress->has_agents ? progress->agents_ready_at_s : INT64_MIN / 2;
	struct rotation_timer timer;

	if (activates(step) && !is_trusted_already(step, all)) {
		timer = rotation_bundle_timer(policy, arena);
		add_timer(wait, all, ready_s + policy->bundle_wait_s, WAIT_WORKLOADS,
			  "workloads to load the new trust bundle");
		if (timer.seconds != 0)
			add_timer(wait, all, newest_issue_s(step) + timer.seconds, WAIT_BUNDLE_READERS,
				  arena_printf(arena, "%s to receive the new trust bundle", timer.who));
	} else if (step->action == ACTION_REVOKE && !step->targets[0]->jwt) {
		timer = rotation_certificate_timer(policy);
		add_timer(wait, all, progress->began_at_s + SERVER_SVID_S, WAIT_SERVERS,
			  "the servers to replace their own SVIDs");
		add_timer(wait, all, ready_s + policy->svid_wait_s, WAIT_WORKLOADS,
			  "workloads to load their new SVIDs");
		if (timer.seconds != 0)
			add_timer(wait, all, certificates_replaced_at(policy, progress, all), WAIT_BUNDLE_READERS,
				  arena_printf(arena, "%s to replace their certificates", timer.who));
	} else if (step->action == ACTION_REVOKE && !policy->emergency) {
		add_token_timers(wait, policy, progress, step, all, arena);
	}
}

static struct rotation_wait await_members(const struct rotation_step *step, struct arena *arena)
{
	struct name_list down = { 0 };

	for (size_t i = 0; i < step->n; i++)
		name_list_add(&down, step->targets[i]->node, arena);
	return (struct rotation_wait){
		WAIT_MEMBERS, cli_plural(down.n, "a member that does not answer", "members that do not answer"),
		.names = name_list_text(&down, arena)
	};
}

struct rotation_wait rotation_check(const struct rotation_policy *policy, struct rotation_progress *progress,
				    const struct rotation_step *step, const Pb__Authorities *all,
				    const struct rotation_agents *agents, struct arena *arena)
{
	struct rotation_wait wait = { 0 };

	if (step->action == ACTION_AWAIT_MEMBERS)
		return await_members(step, arena);
	if (rotation_needs_agents(policy, progress, step, all))
		wait = check_agents(policy, progress, step, all, agents, arena);
	if (wait.reason == WAIT_NOTHING)
		add_timers(&wait, policy, progress, step, all, arena);
	return wait;
}
