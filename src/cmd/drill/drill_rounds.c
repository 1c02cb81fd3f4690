/* SPDX-License-Identifier: Apache-2.0 */
/* The rounds of a failover drill. A round has one measured failure:
 *
 *   prepare -> fail -> new leader -> writes resume -> restore the cluster
 *              |<---- the measured write stall ---->|
 *
 * Every voter leads in turn. With `transfer`, the failure itself moves leadership to the next voter. An election picks
 * its own winner, so the other kinds add transfers outside the measurement: `step-down` prepares by making the next
 * voter the leader, and the kinds that signal the local server end with a transfer to a voter that has not led. */
#include "cmd/drill/drill_inside.h"

#include "base/clock.h"
#include "base/fault.h"
#include "cli/interrupt.h"
#include "cli/terminal.h"

#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <string.h>
#include <sys/param.h>

enum { SETTLE_MS = 300, ROUND_MS = 30 * 1000, VOTER_MS = 15 * 1000 };
enum { OVERDUE_MS = 1000 }; /* after so long, a wait looks for outages, and Ctrl-C need not let the round finish */

int64_t drill_now_ms(const struct drill *drill)
{
	return drill_load_age_ms(drill->load);
}

/* --- the leader --- */

void drill_see_leader(struct drill *drill, const char *name)
{
	if (name[0] == '\0')
		return;
	drill->leader = name;
	drill_period_begin(&drill->report, name, DRILL_LEADER, drill_now_ms(drill));
}

/* The local server is left out, because the drill records the outages that it causes itself. */
static void note_outages(struct drill *drill, const Pb__ClusterStatus *status)
{
	struct drill_report *report = &drill->report;
	int64_t now_ms = drill_now_ms(drill);

	for (const struct drill_node *node = report->nodes; node < report->nodes + report->n_nodes; node++) {
		const Pb__ClusterMember *member = drill_find_member(status, node->name);

		if (member == NULL || (drill->local != NULL && strcmp(node->name, drill->local) == 0))
			continue;
		if (member_state_of(member) != STATE_UNREACHABLE)
			drill_period_end(report, node->name, DRILL_UNREACHABLE, now_ms);
		else if (member->last_contact_ms >= 0)
			drill_period_begin(report, node->name, DRILL_UNREACHABLE, now_ms - member->last_contact_ms);
		else if (node->absent) /* otherwise the target has just restarted, and is still connecting */
			drill_period_begin(report, node->name, DRILL_UNREACHABLE, 0);
	}
}

/* Returns the status of a target that knows a leader of `term` or later, or NULL. */
static const Pb__ClusterStatus *survey(struct drill *drill, uint64_t term)
{
	const Pb__ClusterStatus *leaderless = NULL;
	size_t first = drill->preferred;
	bool any_has_leader = false;

	for (size_t i = 0; i < drill->n; i++) {
		size_t at = (first + i) % drill->n;
		Pb__ClusterStatus *status;
		struct err ignored;

		if (drill_status_of(drill, at, &status, &ignored) != CODE_OK)
			continue;
		drill->preferred = at;
		if (status->leader[0] == '\0') {
			leaderless = status;
			continue;
		}
		any_has_leader = true;
		if (status->term < term)
			continue;
		drill->term = status->term;
		drill_see_leader(drill, status->leader);
		note_outages(drill, status);
		return status;
	}
	if (leaderless != NULL && !any_has_leader) {
		drill_period_end(&drill->report, NULL, DRILL_LEADER, drill_now_ms(drill));
		note_outages(drill, leaderless);
	}
	return NULL;
}

const Pb__ClusterStatus *drill_survey(struct drill *drill)
{
	return survey(drill, drill->term);
}

static int64_t round_ms(void)
{
	return fault_number("drill.round_ms", ROUND_MS);
}

/* Waits until a target reports a leader of `term` or later. */
static enum code await_leader(struct drill *drill, uint64_t term, const Pb__ClusterStatus **out, struct err *err)
{
	const int64_t begin_ms = clock_mono_ms();

	while ((*out = survey(drill, term)) == NULL) {
		int64_t waited_ms = clock_mono_ms() - begin_ms;

		if (waited_ms > OVERDUE_MS && interrupted())
			return err_set(err, CODE_CANCELLED, "interrupted");
		if (waited_ms > round_ms())
			return err_set(err, CODE_UNAVAILABLE, "no new leader was elected within %" PRId64 " s",
				       round_ms() / 1000);
		drill_sleep_ms(POLL_MS);
	}
	return CODE_OK;
}

/* The cluster can also hold an election that the drill did not cause. */
static enum code refresh_leader(struct drill *drill, struct err *err)
{
	const Pb__ClusterStatus *status;

	return await_leader(drill, drill->term, &status, err);
}

/* Waits until the writes that are pending now have finished, and one more for each target has been acknowledged. */
static enum code await_writes(struct drill *drill, int64_t *slowest_ms, struct err *err)
{
	const int64_t begin_ms = clock_mono_ms();
	struct drill_load_progress now;
	struct drill_node *leader;
	uint64_t enough;

	drill_load_progress(drill->load, &now);
	enough = now.acknowledged + drill->n;
	drill_sleep_ms(SETTLE_MS);
	for (;; drill_sleep_ms(POLL_MS)) {
		int64_t waited_ms = clock_mono_ms() - begin_ms;

		drill_load_progress(drill->load, &now);
		if (now.acknowledged >= enough && now.pending_ms < waited_ms)
			break;
		if (now.acknowledged == 0 && now.rejection.code != CODE_OK)
			return err_set(err, now.rejection.code, "the cluster rejects the test entries: %s",
				       now.rejection.text);
		if (waited_ms > round_ms())
			return err_set(err, CODE_UNAVAILABLE, "writes did not resume within %" PRId64 " s",
				       round_ms() / 1000);
		if (waited_ms <= OVERDUE_MS)
			continue;
		if (interrupted())
			return err_set(err, CODE_CANCELLED, "interrupted");
		if (drill->leader != NULL) /* the timeline begins after the warm-up */
			drill_survey(drill);
		drill_sleep_ms(POLL_MS * 5);
	}
	if (slowest_ms != NULL)
		*slowest_ms = now.slowest_ms;
	leader = drill->leader == NULL ? NULL : drill_node_named(&drill->report, drill->leader);
	if (leader != NULL)
		leader->led = true;
	return CODE_OK;
}

enum code drill_warm_up(struct drill *drill, struct err *err)
{
	TRY(await_writes(drill, NULL, err));
	drill_load_end_warm_up(drill->load);
	drill_load_measure(drill->load);
	TRY(refresh_leader(drill, err));
	for (size_t i = 0; i < drill->report.n_periods; i++)
		drill->report.periods[i].begin_ms = 0;
	return await_writes(drill, NULL, err); /* shows the normal latency before the first round */
}

/* --- transfers --- */

/* Writes stall during a transfer, so the drill does not attempt one to a voter that is known to be down. */
static enum code await_voter(struct drill *drill, const char *name, struct err *err)
{
	int64_t end_ms = clock_mono_ms() + fault_number("drill.voter_ms", VOTER_MS);

	for (;; drill_sleep_ms(POLL_MS * 5)) {
		const Pb__ClusterMember *member;
		const Pb__ClusterStatus *status;

		TRY(await_leader(drill, drill->term, &status, err));
		member = drill_find_member(status, name);
		if (member == NULL || !member->voter)
			return err_set(err, CODE_FAILED_PRECONDITION, "it is no longer a voter");
		if (member_state_of(member) == STATE_UP)
			return CODE_OK;
		if (interrupted())
			return err_set(err, CODE_CANCELLED, "interrupted");
		if (clock_mono_ms() > end_ms)
			return err_set(err, CODE_UNAVAILABLE, "its state is %s; see `" NAME " status`", member->state);
	}
}

/* Attributes a failure to the voter, unless the drill was interrupted or denied, or no voter could have led. */
static enum code blame(struct drill *drill, const char *name, enum code rc, struct err *err)
{
	if (rc == CODE_OK || rc == CODE_CANCELLED || rc == CODE_PERMISSION_DENIED || rc == CODE_UNAUTHENTICATED)
		return rc;
	drill_survey(drill);
	if (drill_lost_voters(&drill->report) != NULL)
		return rc;
	drill->report.failed_voter = name;
	return err_wrap(err, rc, "voter %s cannot take over leadership", name);
}

/* `to` is NULL for a step-down. */
static enum code transfer(struct drill *drill, const char *to, uint64_t *term, struct err *err)
{
	Pb__ClusterTransferRequest request = PB__CLUSTER_TRANSFER_REQUEST__INIT;
	const Pb__ClusterTransferred *done;

	request.name = to != NULL ? to : "";
	request.step_down = to == NULL;
	drill_period_end(&drill->report, NULL, DRILL_LEADER, drill_now_ms(drill));
	TRY(drill_call_any(drill, RPC(Transfer, &request, &done), err));
	drill_see_leader(drill, done->leader);
	*term = drill->term = done->term;
	return CODE_OK;
}

/* Makes the voter the leader, outside the measurement. */
static enum code make_leader(struct drill *drill, const char *name, struct err *err)
{
	uint64_t term;

	if (strcmp(drill->leader, name) == 0)
		return CODE_OK;
	TRY(blame(drill, name, await_voter(drill, name, err), err));
	TRY(blame(drill, name, transfer(drill, name, &term, err), err));
	return blame(drill, name, await_writes(drill, NULL, err), err);
}

/* Gives the turn to the voter whose last turn was longest ago. The search begins at the leader, or with `skip_leader`
 * after it. An absent voter gets a turn only if there is no other. */
static const char *take_turn(struct drill *drill, bool skip_leader)
{
	struct drill_report *report = &drill->report;
	const struct drill_node *leader = drill_node_named(report, drill->leader);
	size_t first = leader != NULL ? (size_t)(leader - report->nodes) : 0, best = SIZE_MAX;

	for (size_t step = 0; step < report->n_nodes; step++) {
		size_t i = (first + step) % report->n_nodes;

		if (!report->nodes[i].voter || (skip_leader && &report->nodes[i] == leader))
			continue;
		if (best == SIZE_MAX || report->nodes[best].absent ||
		    (!report->nodes[i].absent && drill->turns[i] < drill->turns[best]))
			best = i;
	}
	drill->turns[best] = report->n + 1;
	return report->nodes[best].name;
}

static enum code promote_one_that_has_not_led(struct drill *drill, struct err *err)
{
	const struct drill_node *node = drill_next_to_lead(&drill->report);

	TRY(refresh_leader(drill, err));
	if (node == NULL)
		return CODE_OK;
	if (strcmp(node->name, drill->leader) == 0)
		return await_writes(drill, NULL, err);
	return make_leader(drill, node->name, err);
}

/* --- failures --- */

void drill_begin_round(struct drill *drill, struct drill_round *round)
{
	drill_load_measure(drill->load);
	round->from = drill->leader;
	round->begun = true;
	round->begin_ms = drill_now_ms(drill);
}

void drill_note_pauses(struct drill *drill, const struct drill_load_result *load, const char *excused)
{
	for (size_t i = 0; i < drill->n; i++) {
		struct drill_node *node = drill_node_named(&drill->report, drill->targets[i].name);

		if (node == NULL || (excused != NULL && strcmp(node->name, excused) == 0))
			continue;
		node->is_measured = true;
		node->signing_pause_ms = MAX(node->signing_pause_ms, load->signing_pause_ms[i]);
		node->agent_pause_ms = MAX(node->agent_pause_ms, load->agent_pause_ms[i]);
	}
}

static void end_election(struct drill *drill, struct drill_round *round)
{
	round->to = drill->leader;
	round->elected_ms = drill_now_ms(drill);
}

static enum code fail_by_transfer(struct drill *drill, struct drill_round *round, struct err *err)
{
	const char *next = take_turn(drill, true);

	TRY(blame(drill, next, await_voter(drill, next, err), err));
	drill_begin_round(drill, round);
	TRY(blame(drill, next, transfer(drill, next, &round->term, err), err));
	end_election(drill, round);
	return CODE_OK;
}

static enum code fail_by_step_down(struct drill *drill, struct drill_round *round, struct err *err)
{
	TRY(make_leader(drill, take_turn(drill, false), err));
	drill_begin_round(drill, round);
	TRY(transfer(drill, NULL, &round->term, err));
	end_election(drill, round);
	return CODE_OK;
}

static enum code fail_by_signal(struct drill *drill, struct drill_round *round, struct err *err)
{
	bool kills = drill->report.kind == DRILL_KILL;
	const Pb__ClusterStatus *after;
	Pb__ClusterStatus *status;

	TRY(make_leader(drill, drill->local, err));
	TRY(drill_await_permission(drill, err));
	TRY(drill_find_local_server(drill, &drill->signaled, &status, err));
	drill_see_leader(drill, status->leader);
	terminal_say("Sending %s to process %d (member %s at %s)", kills ? "SIGKILL" : "SIGTERM", (int)drill->signaled,
		     status->node, drill->socket);
	drill_begin_round(drill, round);
	round->from = status->node;
	if (kill(drill->signaled, kills ? SIGKILL : SIGTERM) != 0)
		return err_set(err, CODE_FAILED_PRECONDITION, "cannot signal process %d: %s", (int)drill->signaled,
			       strerror(errno));
	drill_period_end(&drill->report, NULL, DRILL_LEADER, round->begin_ms);
	drill_period_begin(&drill->report, status->node, DRILL_DOWN, round->begin_ms);
	/* If the server lost leadership just before the signal, there is no election. */
	TRY(await_leader(drill, strcmp(status->leader, status->node) == 0 ? status->term + 1 : drill->term, &after,
			 err));
	round->term = after->term;
	end_election(drill, round);
	return CODE_OK;
}

/* A drill through one socket needs that member to stay in service. */
static enum code fail_by_isolation(struct drill *drill, struct drill_round *round, struct err *err)
{
	if (drill->report.kind == DRILL_ISOLATE && drill->n == 1 && strcmp(drill->leader, drill->targets[0].name) == 0)
		TRY(make_leader(drill, take_turn(drill, true), err));
	return drill_isolate(drill, round, err);
}

typedef enum code failure_fn(struct drill *drill, struct drill_round *round, struct err *err);

enum code drill_run_round(struct drill *drill, struct err *err)
{
	static failure_fn *const failures[DRILL_KINDS] = {
		[DRILL_TRANSFER] = fail_by_transfer,   [DRILL_STEP_DOWN] = fail_by_step_down,
		[DRILL_STOP] = fail_by_signal,         [DRILL_KILL] = fail_by_signal,
		[DRILL_REPLACE] = drill_freeze_local,  [DRILL_ISOLATE] = fail_by_isolation,
		[DRILL_NO_QUORUM] = fail_by_isolation,
	};
	struct drill_report *report = &drill->report;
	struct drill_round *round = &report->rounds[report->n];
	enum code rc;

	if (interrupted())
		return err_set(err, CODE_CANCELLED, "interrupted");
	terminal_progress("Round %zu of %" PRId64, report->n + 1, report->wanted);
	TRY(refresh_leader(drill, err));
	TRY(failures[report->kind](drill, round, err));
	rc = blame(drill, round->to, await_writes(drill, &round->stalled_ms, err), err);
	if (rc != CODE_OK && round->successor != NULL)
		terminal_say("Warning: %s has the vote of %s; to restore the roles once `" NAME
			     " status` is healthy, run `" NAME " cluster replace %s %s`",
			     round->successor, round->replaced, round->successor, round->replaced);
	TRY(rc);
	if (report->kind == DRILL_NO_QUORUM && round->stalled_ms < round->healed_ms - round->begin_ms)
		round->stalled_ms = round->healed_ms + round->recovered_ms - round->begin_ms; /* the writes gave up */
	if (!drill_kind_isolates(report->kind)) {
		drill_load_result(drill->load, &report->load);
		drill_note_pauses(drill, &report->load, drill->local);
	}
	report->n++;
	if (drill_needs_local_server(drill)) {
		TRY(report->kind == DRILL_REPLACE ? drill_give_vote_back(drill, round, err)
						  : drill_await_restart(drill, err));
		TRY(promote_one_that_has_not_led(drill, err));
	}
	report->completed++;
	return CODE_OK;
}
