/* SPDX-License-Identifier: Apache-2.0 */
/* `ca rotate`: the flags, the decision to begin or to continue, and the confirmation.
 *
 *   rotation_steps.c   which step is next
 *   rotation_waits.c   whether that step is safe yet
 *   rotation_agents.c  the evidence about agents
 *   rotation_run.c     the loop that takes the steps
 *   rotation_plan.c    the plan and the result */
#include "base/gotext.h"
#include "cli/reach.h"
#include "cli/terminal.h"
#include "cmd/ca/authorities.h"
#include "cmd/ca/rotation_run.h"
#include "cmd/commands.h"

#include <string.h>
#include <sys/param.h>

enum { EMERGENCY_AGENT_WAIT_S = 30, EMERGENCY_SVID_WAIT_S = 10 };

struct rotate_options {
	struct cli_flags cli;
	const char *kind;
	int64_t agent_wait_ns, bundle_wait_ns, svid_wait_ns;
	bool dry_run, yes, emergency, restart, foreign;
};

static int64_t whole_seconds(int64_t ns)
{
	return ns / GO_SECOND + (ns % GO_SECOND != 0);
}

static enum code read_options(const struct rotate_options *o, struct rotation_plan *plan,
			      struct rotation_policy *policy, struct arena *arena, struct err *err)
{
	plan->kinds[false] = strcmp(o->kind, "all") == 0 || strcmp(o->kind, "x509") == 0;
	plan->kinds[true] = strcmp(o->kind, "all") == 0 || strcmp(o->kind, "jwt") == 0;
	if (!plan->kinds[false] && !plan->kinds[true])
		return err_set(err, CODE_INVALID_ARGUMENT, "-kind must be x509, jwt or all, not %s",
			       go_quoted(arena, o->kind));
	*policy = (struct rotation_policy){ whole_seconds(o->agent_wait_ns), whole_seconds(o->bundle_wait_ns),
					    whole_seconds(o->svid_wait_ns), o->emergency };
	if (!o->emergency)
		return CODE_OK;
	if (policy->agent_wait_s == 0)
		policy->agent_wait_s = EMERGENCY_AGENT_WAIT_S;
	policy->bundle_wait_s = 0;
	policy->svid_wait_s = MIN(policy->svid_wait_s, EMERGENCY_SVID_WAIT_S);
	return CODE_OK;
}

static enum code leave_out_disabled_jwt(struct rotation_plan *plan, struct err *err)
{
	for (size_t i = 0; i < plan->all->n_nodes && plan->kinds[true]; i++) {
		plan->jwt_disabled = plan->all->nodes[i]->jwt_disabled;
		plan->kinds[true] = !plan->jwt_disabled;
	}
	if (!plan->kinds[false] && !plan->kinds[true])
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "there is nothing to rotate, because JWT-SVIDs are disabled");
	return CODE_OK;
}

static bool has_work_left(const Pb__Authorities *all, bool jwt)
{
	for (size_t i = 0; i < all->n_authorities && all->rotation_began_at != 0; i++)
		if (all->authorities[i]->replace && all->authorities[i]->jwt == jwt)
			return true;
	return false;
}

/* Decides which kinds start over, and marks their authorities as Cluster.BeginRotation will. */
static Pb__BeginRotationRequest plan_beginning(const struct rotate_options *o, struct rotation_plan *plan,
					       Pb__Authorities *all)
{
	Pb__BeginRotationRequest begin = PB__BEGIN_ROTATION_REQUEST__INIT;
	bool anew = o->restart || o->emergency || o->foreign;

	for (int jwt = 0; jwt <= 1 && !anew; jwt++)
		plan->resumes |= plan->kinds[jwt] && has_work_left(all, jwt);
	begin.x509 = plan->kinds[false] && !(plan->resumes && all->rotation_has_x509);
	begin.jwt = plan->kinds[true] && !(plan->resumes && all->rotation_has_jwt);
	begin.foreign = o->foreign;
	begin.emergency = o->emergency;
	for (size_t i = 0; i < all->n_authorities; i++) {
		Pb__Authority *a = all->authorities[i];

		if (a->jwt ? begin.jwt : begin.x509)
			a->replace = (authority_is_in_use(a) || a->revocable) &&
				     (a->state != PB__AUTHORITY__STATE__FOREIGN || o->foreign ||
				      (a->replace && all->rotation_began_at != 0));
	}
	return begin;
}

/* The taint takes the admin rights from the caller's SVID, and the command has no way to get another one. */
static enum code check_credentials(struct cli *cli, const struct rotation_plan *plan, struct err *err)
{
	if (!reach_by_tcp(cli->reach) || reach_context(cli->reach) != NULL || !plan->kinds[false])
		return CODE_OK;
	for (size_t i = 0; i < plan->all->n_authorities; i++) {
		const Pb__Authority *a = plan->all->authorities[i];

		if (!a->jwt && a->replace && (a->revocable || rotation_may_revoke_roots(plan)))
			return err_set(err, CODE_FAILED_PRECONDITION,
				       "the rotation would invalidate your admin SVID halfway; nothing was changed\n"
				       "Run the command on a node, or with a login: run `" NAME
				       " login token` on a node, and `" NAME " login` here");
	}
	return CODE_OK;
}

static enum code confirm(struct cli *cli, const struct rotate_options *o, struct err *err)
{
	if (o->yes || (!o->emergency && !terminal_can_ask())) /* a plain rotation waits for agents */
		return CODE_OK;
	return cli_confirm(cli,
			   o->emergency ? "-emergency can interrupt workloads. A rotation cannot be undone."
					: "A rotation cannot be undone.",
			   err);
}

static enum code run(struct cli *cli, const void *options, struct err *err)
{
	const struct rotate_options *o = options;
	struct rotation_policy policy;
	struct rotation_plan plan = { .policy = &policy };
	Pb__BeginRotationRequest begin;
	Pb__Authorities *all;

	TRY(read_options(o, &plan, &policy, cli->arena, err));
	cli->replies = cli->arena;
	TRY(rotation_list(cli, true, &all, err));
	plan.all = all;
	policy.has_downstream = all->has_downstream;
	TRY(leave_out_disabled_jwt(&plan, err));
	begin = plan_beginning(o, &plan, all);
	TRY(check_credentials(cli, &plan, err));
	plan.n_problems = authorities_member_problems(cli, &plan.problems);
	TRY(rotation_agents_fetch(cli, all->now, NULL, &plan.agents, err));
	policy.has_handovers = rotation_has_handovers(cli, &plan.agents, all->now);
	rotation_policy_update(&policy, all, cli->arena);
	if ((plan.kinds[true] || policy.exchange_ttl_s != 0) && !o->emergency)
		TRY(rotation_longest_ttls(cli, &policy.jwt_ttl_s, &policy.exchange_ttl_s, err));
	if (o->dry_run && cli_json(cli))
		rotation_print_plan_json(&plan, cli->arena);
	else
		rotation_print_plan(&plan, cli_json(cli) ? stderr : stdout, cli->arena);
	if (o->dry_run)
		return CODE_OK;
	TRY(confirm(cli, o, err));
	return rotation_carry_out(cli, &plan, &begin, err);
}

static const struct flag flags[] = {
	CLI_CHANGE_FLAGS(struct rotate_options),
	FLAG_STRING(struct rotate_options, kind, "kind", "all", "What to rotate: x509, jwt or all"),
	FLAG_BOOL(struct rotate_options, dry_run, "dry-run",
		  "Print the plan and its estimated time, and change nothing"),
	FLAG_BOOL(struct rotate_options, yes, "yes", "Do not ask for confirmation"),
	FLAG_BOOL(struct rotate_options, restart, "restart",
		  "Do not continue an unfinished rotation, but also replace the keys that it has created"),
	FLAG_BOOL(struct rotate_options, emergency, "emergency",
		  "After a compromise: wait only briefly, and only for agents, and also revoke upstream roots that no "
		  "member uses. JWT-SVIDs in use, federated trust domains and SPIRE's offline agents can fail. "
		  "Implies -restart"),
	FLAG_BOOL(struct rotate_options, foreign, "foreign",
		  "Also revoke authorities that no node is known to have created, such as the JWT keys of nested "
		  "servers. Implies -restart"),
	FLAG_DURATION(struct rotate_options, agent_wait_ns, "agentWait", 0,
		      "Longest wait for agents at each step. By default, the command waits for an agent until its SVID "
		      "expires"),
	FLAG_DURATION(struct rotate_options, bundle_wait_ns, "bundleWait", 10 * GO_SECOND,
		      "Time that workloads get to load the new trust bundle before the activation"),
	FLAG_DURATION(struct rotate_options, svid_wait_ns, "svidWait", 60 * GO_SECOND,
		      "Time that workloads get to load their new X509-SVIDs before the revocation"),
	FLAG_END,
};

const struct cli_command cmd_ca_rotate = { { "ca rotate", flags, "[KIND]", .argument = "kind" },
					   sizeof(struct rotate_options),
					   run };
