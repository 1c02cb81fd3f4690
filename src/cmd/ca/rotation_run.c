/* SPDX-License-Identifier: Apache-2.0 */
/* The loop of `ca rotate`. Each round reads the authorities, derives the next step for each kind, and takes it if that
 * is safe. A failed call needs no recovery, because the next round shows whether it took effect. */
#include "cmd/ca/rotation_run.h"

#include "base/clock.h"
#include "base/duration_text.h"
#include "base/fault.h"
#include "base/string_list.h"
#include "cli/client.h"
#include "cli/interrupt.h"
#include "cli/terminal.h"
#include "cmd/ca/authorities.h"

#include "localauthority.pb-c.h"

#include <string.h>
#include <sys/param.h>

enum {
	PAUSE_MS = 1000,
	PAUSE_MAX_MS = 10 * 1000,
	REPEAT_MS = 30 * 1000, /* of the line about a wait */
	RETIRE_MAX = 50,       /* in one call; each authority rewrites the trust bundle, and delays other writes */
	FAILURES_MAX = 3,      /* of the same step in a row */
};

struct announcement { /* the last line about a wait */
	enum rotation_reason reason;
	int64_t at_ms;
	bool advised;
	size_t n_agents;
};

struct run {
	struct cli *cli;
	const struct rotation_plan *plan;
	int64_t began_ms;
	struct rotation_progress progress[2];
	struct announcement waits[2], retry;
	const char *stranded;
	struct strings given_up; /* the sorted IDs of offline agents that an emergency has waited for once */
	bool is_held_up;        /* this round has announced a wait that an unhealthy member can cause */
	struct buf failed_step; /* the step that `failures` counts */
	unsigned failures, restarts;
	struct strings postponed; /* members that wait until the others have finished */
	bool may_postpone;
};

struct round {
	Pb__Authorities *all;
	struct rotation_agents agents;
	bool has_agents, acted, finished;
	const char *failed_step; /* identifies the first step that failed; "": none did */
	struct buf status;       /* for the terminal's progress line */
};

/* --- progress --- */

static void say(const struct run *run, const char *label, const char *text)
{
	int seconds = (int)((clock_mono_ms() - run->began_ms) / 1000);

	terminal_say("[%2d:%02d] %-6s %s", seconds / 60, seconds % 60, label, text);
}

/* The member at which a step fails may only be waiting for another one, so the status decides who is at fault. */
static void say_member_problems(struct run *run)
{
	const char **lines;

	for (size_t i = 0, n = interrupted() ? 0 : authorities_member_problems(run->cli, &lines); i < n; i++)
		say(run, "", lines[i]);
	run->is_held_up = false;
}

static void announce(struct run *run, struct announcement *last, const char *label, const struct rotation_wait *wait)
{
	struct arena *arena = run->cli->replies;
	bool repeated = last->reason == wait->reason;
	bool advised = repeated && last->advised;
	bool agents_stuck = wait->reason == WAIT_AGENTS && repeated && wait->n_agents >= last->n_agents;
	const char *left = "";

	if (repeated && clock_mono_ms() - last->at_ms < fault_number("rotation.repeat_ms", REPEAT_MS))
		return;
	/* Running agents sync within seconds, so their upper bound of an hour would mislead at first. */
	if (wait->left_s > 0 && (wait->reason != WAIT_AGENTS || repeated))
		left = arena_printf(arena, " %s%s", wait->reason == WAIT_AGENTS ? "up to " : "",
				    duration_rounded(wait->left_s, arena));
	say(run, label,
	    arena_printf(arena, "Waiting%s for %s%s%s", left, wait->what, wait->names != NULL ? ": " : "",
			 wait->names != NULL ? wait->names : ""));
	if (agents_stuck && !advised)
		say(run, label,
		    "Start these agents, evict them with `" NAME " agent evict`, or run again with -agentWait. "
		    "`" NAME " agent list -output table` shows their IDs and addresses");
	run->is_held_up |= agents_stuck || wait->reason == WAIT_MEMBERS || wait->reason == WAIT_RETRY;
	*last = (struct announcement){ wait->reason, clock_mono_ms(), advised || agents_stuck, wait->n_agents };
}

static void add_status(struct round *round, bool jwt, const struct rotation_wait *wait, struct arena *arena)
{
	buf_printf(&round->status, "%s%s: ", round->status.len > 0 ? "; " : "", rotation_kind_label(jwt));
	if (wait->left_s > 0 && wait->reason != WAIT_AGENTS)
		buf_printf(&round->status, "%s left", duration_rounded(wait->left_s, arena));
	else
		buf_printf(&round->status, "waiting for %s", wait->reason == WAIT_AGENTS ? "agents" : wait->names);
}

/* --- calls --- */

enum code rotation_list(struct cli *cli, bool find_downstream, Pb__Authorities **out, struct err *err)
{
	Pb__ListAuthoritiesRequest request = PB__LIST_AUTHORITIES_REQUEST__INIT;

	request.linearizable = true;
	request.find_downstream = find_downstream;
	return cli_call(cli, RPC(ListAuthorities, &request, out), err);
}

static enum code call_begin(struct cli *cli, const Pb__BeginRotationRequest *request, struct err *err)
{
	Pb__RotationBegun *reply;

	return cli_call(cli, RPC(BeginRotation, request, &reply), err);
}

static enum code call_prepare(struct cli *cli, bool jwt, const Pb__AuthorityState **out, struct err *err)
{
	const Pb__PrepareX509AuthorityRequest x509_request = PB__PREPARE_X509_AUTHORITY_REQUEST__INIT;
	const Pb__PrepareJWTAuthorityRequest jwt_request = PB__PREPARE_JWTAUTHORITY_REQUEST__INIT;
	Pb__PrepareX509AuthorityResponse *ca;
	Pb__PrepareJWTAuthorityResponse *key;

	TRY(jwt ? cli_call(cli, RPC(PrepareJWTAuthority, &jwt_request, &key), err)
		: cli_call(cli, RPC(PrepareX509Authority, &x509_request, &ca), err));
	*out = jwt ? key->prepared_authority : ca->prepared_authority;
	return *out != NULL ? CODE_OK : err_set(err, CODE_INTERNAL, "server response missing the authority");
}

static enum code call_activate(struct cli *cli, const Pb__Authority *a, struct err *err)
{
	Pb__ActivateX509AuthorityRequest x509_request = PB__ACTIVATE_X509_AUTHORITY_REQUEST__INIT;
	Pb__ActivateJWTAuthorityRequest jwt_request = PB__ACTIVATE_JWTAUTHORITY_REQUEST__INIT;

	x509_request.authority_id = jwt_request.authority_id = a->id;
	return a->jwt ? cli_call(cli, RPC(ActivateJWTAuthority, &jwt_request, NULL), err)
		      : cli_call(cli, RPC(ActivateX509Authority, &x509_request, NULL), err);
}

/* --- steps --- */

static enum code act_on_node(struct run *run, enum rotation_action action, const Pb__Authority *a, struct err *err)
{
	const char *where = a->node[0] != '\0' ? arena_printf(run->cli->replies, " on %s", printable(a->node)) : "";
	const char *noun = a->jwt ? "JWT key" : "CA";
	const Pb__AuthorityState *prepared = NULL;
	enum code rc;

	run->cli->node = a->node[0] != '\0' ? a->node : NULL;
	rc = action == ACTION_PREPARE ? call_prepare(run->cli, a->jwt, &prepared, err)
				      : call_activate(run->cli, a, err);
	run->cli->node = NULL;
	if (rc != CODE_OK)
		return err_set(err, rc, "cannot %s the %s%s: %s", action == ACTION_PREPARE ? "prepare" : "activate",
			       noun, where, arena_strdup(run->cli->replies, cli_reason(err)));
	say(run, rotation_kind_label(a->jwt),
	    arena_printf(run->cli->replies, "%s %s%s %s%s", prepared != NULL ? "Prepared" : "Activated",
			 action == ACTION_ACTIVATE_FIRST ? "the first " : "", noun,
			 printable(prepared != NULL ? prepared->authority_id : a->id), where));
	return CODE_OK;
}

static enum code retire(struct run *run, const struct rotation_step *step, struct err *err)
{
	Pb__RetireAuthoritiesRequest request = PB__RETIRE_AUTHORITIES_REQUEST__INIT;
	struct arena *arena = run->cli->replies;
	bool jwt = step->targets[0]->jwt;
	size_t n = MIN(step->n, RETIRE_MAX);
	Pb__AuthoritiesRetired *reply;
	enum code rc;

	request.revoke = step->action == ACTION_REVOKE;
	request.ids = arena_alloc(arena, n * sizeof *request.ids);
	for (size_t i = 0; i < n; i++)
		request.ids[request.n_ids++] = step->targets[i]->id;
	rc = cli_call(run->cli, RPC(RetireAuthorities, &request, &reply), err);
	if (rc != CODE_OK)
		return err_set(err, rc, "cannot %s %s: %s", request.revoke ? "revoke" : "taint",
			       rotation_count(n, jwt, arena), arena_strdup(arena, cli_reason(err)));
	say(run, rotation_kind_label(jwt),
	    arena_printf(arena, "%s %s", request.revoke ? "Revoked" : "Tainted", rotation_count(n, jwt, arena)));
	return CODE_OK;
}

/* In an emergency, a member that hangs or fails must not keep the others' keys trusted. So it comes last. */
static void postpone(struct run *run, const char *node)
{
	struct arena *arena = run->cli->arena;

	if (run->may_postpone)
		ARENA_PUSH(arena, run->postponed.items, run->postponed.n, arena_strdup(arena, node));
}

/* Another failure can end the command, so the other members must have finished both kinds. */
static void resume_postponed(struct run *run, const Pb__Authorities *all)
{
	for (int jwt = 0; jwt <= 1; jwt++)
		if (run->plan->kinds[jwt] &&
		    rotation_next_step(all, jwt, &run->postponed, run->cli->replies).action < ACTION_AWAIT_MEMBERS)
			return;
	run->may_postpone &= run->postponed.n == 0;
	run->postponed = (struct strings){ 0 };
}

/* Stops at the first member that fails. The members take each step together, so that the waits apply only once. */
static enum code take_step(struct run *run, struct round *round, const struct rotation_step *step, struct err *err)
{
	bool retires = step->action == ACTION_TAINT || step->action == ACTION_REVOKE;

	for (size_t i = 0; i < (retires ? 1 : step->n) && !interrupted(); i++) {
		const Pb__Authority *a = step->targets[i];
		enum code rc = retires ? retire(run, step, err) : act_on_node(run, step->action, a, err);

		if (rc != CODE_OK && round->failed_step[0] == '\0')
			round->failed_step = arena_printf(run->cli->replies, "%d %s", (int)step->action, a->id);
		if (rc != CODE_OK && !retires)
			postpone(run, a->node);
		TRY(rc);
	}
	return CODE_OK;
}

static void give_up_offline_agents(struct run *run, const struct rotation_agents *agents)
{
	struct arena *arena = run->cli->arena;

	run->given_up = (struct strings){ 0 };
	for (size_t i = 0; run->plan->policy->emergency && i < agents->n; i++)
		if (!agents->items[i].connected)
			ARENA_PUSH(arena, run->given_up.items, run->given_up.n,
				   arena_strdup(arena, agents->items[i].id));
}

static enum code advance(struct run *run, struct round *round, bool jwt, struct err *err)
{
	const struct rotation_policy *policy = run->plan->policy;
	struct rotation_progress *progress = &run->progress[jwt];
	struct arena *arena = run->cli->replies;
	struct rotation_step step = rotation_next_step(round->all, jwt, &run->postponed, arena);
	struct rotation_wait wait;

	if (step.action == ACTION_NONE)
		return CODE_OK;
	round->finished = false;
	rotation_progress_update(progress, &step, round->all, run->cli->arena);
	if (!round->has_agents && rotation_needs_agents(policy, progress, &step, round->all)) {
		TRY(rotation_agents_fetch(run->cli, round->all->now, &run->plan->agents, &round->agents, err));
		for (struct rotation_agent *agent = round->agents.items; agent < round->agents.items + round->agents.n;
		     agent++)
			agent->is_given_up = strings_sorted_have(run->given_up.items, run->given_up.n, agent->id);
		round->has_agents = true;
	}
	wait = rotation_check(policy, progress, &step, round->all, &round->agents, arena);
	if (wait.skipped != NULL) {
		say(run, rotation_kind_label(jwt), arena_printf(arena, "No longer waiting for %s", wait.skipped));
		give_up_offline_agents(run, &round->agents);
		if (wait.stranded != NULL)
			run->stranded = arena_strdup(run->cli->arena, wait.stranded);
	}
	if (wait.reason != WAIT_NOTHING) {
		announce(run, &run->waits[jwt], rotation_kind_label(jwt), &wait);
		add_status(round, jwt, &wait, arena);
		return CODE_OK;
	}
	run->waits[jwt].reason = WAIT_NOTHING;
	round->acted = true;
	return take_step(run, round, &step, err);
}

/* Of two clients that begin rotations at the same moment, the second can overwrite the record of the first. */
static bool record_lacks_a_target(const struct rotation_plan *plan, const Pb__Authorities *all)
{
	for (size_t i = 0; i < all->n_authorities; i++) {
		const Pb__Authority *a = all->authorities[i];

		if (a->replace || !plan->kinds[a->jwt] || !(authority_is_in_use(a) || a->revocable))
			continue;
		for (size_t k = 0; k < plan->all->n_authorities; k++)
			if (plan->all->authorities[k]->replace && strcmp(plan->all->authorities[k]->id, a->id) == 0)
				return true;
	}
	return false;
}

static enum code begin_again(struct run *run, struct round *round, const Pb__BeginRotationRequest *first,
			     struct err *err)
{
	Pb__BeginRotationRequest request = *first;

	request.x509 = run->plan->kinds[false];
	request.jwt = run->plan->kinds[true];
	round->finished = false;
	if (run->restarts == FAILURES_MAX)
		return err_set(err, CODE_ABORTED, "another client keeps replacing the record of this rotation");
	TRY(call_begin(run->cli, &request, err));
	run->restarts++;
	return CODE_OK;
}

static enum code run_round(struct run *run, struct round *round, const Pb__BeginRotationRequest *begin, struct err *err)
{
	enum code rc = CODE_OK;

	TRY(rotation_list(run->cli, false, &round->all, err));
	rotation_policy_update(run->plan->policy, round->all, run->cli->arena);
	round->finished = true;
	if (record_lacks_a_target(run->plan, round->all))
		return begin_again(run, round, begin, err);
	resume_postponed(run, round->all);
	for (int jwt = 0; jwt <= 1 && !interrupted(); jwt++) {
		struct err ignored; /* one kind continues while the other fails */
		enum code kind_rc =
			run->plan->kinds[jwt] ? advance(run, round, jwt, rc == CODE_OK ? err : &ignored) : CODE_OK;

		rc = rc == CODE_OK ? kind_rc : rc;
	}
	return rc;
}

static bool is_transient(enum code rc)
{
	return rc == CODE_UNAVAILABLE || rc == CODE_DEADLINE_EXCEEDED || rc == CODE_CANCELLED || rc == CODE_UNKNOWN ||
	       rc == CODE_RESOURCE_EXHAUSTED;
}

/* A step also fails if another client has just taken it. That can happen to many steps in a row, but only once to each
 * step. */
static unsigned count_failure(struct run *run, const char *step)
{
	if (strcmp(buf_text(&run->failed_step), step) != 0) {
		buf_done(&run->failed_step);
		buf_printf(&run->failed_step, "%s", step);
		run->failures = 0;
	}
	return ++run->failures;
}

/* Returns the error if another round would not help. */
static enum code handle_failure(struct run *run, const struct round *round, enum code rc, struct err *err)
{
	const struct rotation_wait wait = { WAIT_RETRY, "the cluster", .names = cli_reason(err) };

	if (!is_transient(rc))
		return count_failure(run, round->failed_step) < FAILURES_MAX ? CODE_OK : rc;
	client_close(TAKE(run->cli->client));
	announce(run, &run->retry, "", &wait);
	terminal_progress("Waiting for the cluster");
	return CODE_OK;
}

static enum code run_rounds(struct run *run, const Pb__BeginRotationRequest *begin, Pb__Authorities **after,
			    struct err *err)
{
	struct cli *cli = run->cli;

	while (!interrupted()) {
		int64_t began_ms = clock_mono_ms();
		struct round round = { .failed_step = "" };
		enum code rc;

		arena_free(cli->replies);
		cli->replies = arena_new();
		rc = run_round(run, &round, begin, err);
		if (round.status.len > 0)
			terminal_progress("%s", buf_text(&round.status));
		buf_done(&round.status);
		if (rc == CODE_OK && round.finished && !interrupted()) {
			*after = round.all;
			return CODE_OK;
		}
		if (rc == CODE_OK) {
			run->failures = 0;
			run->retry.reason = WAIT_NOTHING;
		} else {
			TRY(handle_failure(run, &round, rc, err));
		}
		if (run->is_held_up)
			say_member_problems(run);
		/* With many agents a round is expensive, so the pause grows with it. */
		if (rc != CODE_OK || !round.acted)
			interrupt_sleep(MAX(fault_number("rotation.pause_ms", PAUSE_MS),
					    rc == CODE_OK ? MIN(2 * (clock_mono_ms() - began_ms), PAUSE_MAX_MS) : 0));
	}
	return err_set(err, CODE_CANCELLED, "interrupted");
}

/* Adds to the plan the upstream roots that the rotation has revoked, and the CAs below them. */
static void note_revoked_roots(const struct rotation_plan *plan, const Pb__Authorities *after)
{
	for (size_t i = 0; i < plan->all->n_authorities; i++) {
		Pb__Authority *a = plan->all->authorities[i];
		bool remains = false;

		for (size_t k = 0; k < after->n_authorities; k++)
			remains |= strcmp(after->authorities[k]->id, a->id) == 0;
		if (!a->jwt && !remains && a->expires_at > after->now &&
		    (a->state == PB__AUTHORITY__STATE__UPSTREAM || a->root_id[0] != '\0'))
			a->replace = a->revocable = true;
	}
}

/* Adoptions are read last, because the old CAs can cause one until they are tainted. */
static void print_result(const struct run *run, const Pb__Authorities *after)
{
	const struct rotation_plan *plan = run->plan;
	struct rotation_result result = { after, (clock_mono_ms() - run->began_ms) / 1000, run->stranded };

	if (plan->policy->emergency && plan->kinds[false])
		result.adopted = rotation_adopted_agents(run->cli, after->now);
	if (!rotation_exposes_absent(plan) ||
	    rotation_agents_fetch(run->cli, after->now, NULL, &result.agents, &(struct err){ 0 }) != CODE_OK)
		result.agents = plan->agents;
	note_revoked_roots(plan, after);
	rotation_print_result(plan, &result, cli_json(run->cli), run->cli->arena);
}

enum code rotation_carry_out(struct cli *cli, const struct rotation_plan *plan, const Pb__BeginRotationRequest *begin,
			     struct err *err)
{
	struct run run = {
		.cli = cli, .plan = plan, .began_ms = clock_mono_ms(), .may_postpone = plan->policy->emergency
	};
	struct arena *former = cli->replies;
	Pb__Authorities *after = NULL;
	enum code rc;

	interrupt_defer();
	if ((begin->x509 || begin->jwt) && (rc = call_begin(cli, begin, err)) != CODE_OK)
		return err_set(err, rc, "cannot begin the rotation: %s\nNo key was changed%s",
			       arena_strdup(cli->arena, cli_reason(err)),
			       is_transient(rc) ? ". Check `" NAME " status`, and run the command again" : "");
	cli->replies = NULL;
	rc = BUSY("Rotating", run_rounds(&run, begin, &after, err));
	if (rc == CODE_OK)
		print_result(&run, after);
	else
		say_member_problems(&run);
	arena_free(cli->replies);
	buf_done(&run.failed_step);
	cli->replies = former;
	if (rc == CODE_OK)
		return rc;
	return err_set(err, rc, "%s\nThe rotation is not finished. To continue it, run the command again",
		       arena_strdup(cli->arena, err->text));
}
