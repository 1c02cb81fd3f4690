/* SPDX-License-Identifier: Apache-2.0 */
/* The kinds `isolate` and `no-quorum`. The members cut their own connections, and restore them by their own clocks:
 *
 *   begin -> watch the members while they are apart -> they reconnect -> all are healthy again
 *
 * The drill cancels an isolation only if it is interrupted, or cannot watch it. */
#include "cmd/drill/drill_inside.h"

#include "base/clock.h"
#include "base/duration_text.h"
#include "base/problem.h"
#include "base/string_list.h"
#include "cli/interrupt.h"
#include "cli/terminal.h"
#include "cmd/ca/rotation_agents.h"
#include "drill.pb-c.h"

#include <string.h>
#include <sys/param.h>

enum {
	WATCH_MS = 250,
	MARGIN_MS = 2000, /* the members cut and restore their connections at slightly different times */
	RECOVERY_MS = 90 * 1000,
};

static enum code call_isolate(struct drill *drill, Pb__IsolateRequest__Action action, const Pb__Isolation **out,
			      struct err *err)
{
	Pb__IsolateRequest request = PB__ISOLATE_REQUEST__INIT;

	request.action = action;
	request.all = drill->report.kind == DRILL_NO_QUORUM;
	request.seconds = (uint32_t)drill->report.isolation.seconds;
	return drill_call_any(drill, RPC(Isolate, &request, out), err);
}

/* --- before the drill --- */

static const char *describe_effects(const struct drill *drill, const Pb__Isolation *plan)
{
	const char *duration = duration_rounded(drill->report.isolation.seconds, drill->arena);
	bool is_total = drill->report.kind == DRILL_NO_QUORUM;
	OWN_BUF text = { 0 };

	if (is_total)
		buf_printf(&text,
			   "-kind no-quorum cuts all members off from each other for %s. Meanwhile, all writes fail, "
			   "no agent can attest, and alerts fire",
			   duration);
	else
		buf_printf(&text,
			   "-kind isolate cuts the leader off from the other members for %s. That node closes its API "
			   "port, and alerts fire",
			   duration);
	if (plan->n_fail_closed > 0)
		buf_printf(&text, ". Because of fail_closed, %s SVIDs below %s",
			   is_total ? "no node signs" : "that node refuses",
			   printable(strings_join(drill->arena, plan->fail_closed, plan->n_fail_closed, ", ")));
	return arena_strdup(drill->arena, buf_text(&text));
}

/* Asks whether the members and the real agents can bear a round now. */
static enum code check_round(struct drill *drill, struct arena *arena, const Pb__Isolation **plan,
			     struct rotation_agents *agents, struct err *err)
{
	TRY(call_isolate(drill, PB__ISOLATE_REQUEST__ACTION__CHECK, plan, err));
	return drill_check_agents(drill, (*plan)->member, arena, agents, err);
}

enum code drill_check_isolation(struct drill *drill, bool is_confirmed, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct rotation_agents agents;
	const Pb__Isolation *plan;

	if (check_round(drill, arena, &plan, &agents, err) != CODE_OK)
		return err_wrap(err, err->code, "cannot start the drill");
	if (!is_confirmed)
		return err_set(err, CODE_INVALID_ARGUMENT, "%s; pass -yes to confirm", describe_effects(drill, plan));
	terminal_say("Warning: %s", describe_effects(drill, plan));
	return CODE_OK;
}

/* --- while the members are apart --- */

static bool shows_drill(const Pb__ClusterStatus *status)
{
	for (size_t i = 0; i < status->n_problems; i++)
		if (problem_kind_of(status->problems[i]->code) == PROBLEM_DRILL)
			return true;
	return false;
}

/* The isolated leader closes its port, and is not asked. NULL: no target has answered. */
static const Pb__ClusterStatus *ask_any_target(struct drill *drill, const char *isolated)
{
	for (size_t i = 0; i < drill->n; i++) {
		size_t at = (drill->preferred + i) % drill->n;
		Pb__ClusterStatus *status;

		if ((drill->n == 1 || strcmp(drill->targets[at].name, isolated) != 0) &&
		    drill_status_of(drill, at, &status, &(struct err){ 0 }) == CODE_OK) {
			drill->preferred = at;
			return status;
		}
	}
	return NULL;
}

static uint64_t unclean_answers(const struct drill_load_result *load)
{
	uint64_t n = load->writes;

	for (int code = 0; code < DRILL_CODES; code++)
		n += code != CODE_UNAVAILABLE ? load->failed[code] : 0;
	return n;
}

/* Adds what has happened between two moments at which the members were certainly apart. */
static void note_window(struct drill *drill, const struct drill_load_result *first,
			const struct drill_load_result *last, const char *isolated)
{
	struct drill_isolation *sum = &drill->report.isolation;

	sum->svids += last->svids - first->svids;
	sum->workload_svids += last->workload_svids - first->workload_svids;
	sum->renewals += last->renewals - first->renewals;
	sum->writes += last->writes - first->writes;
	if (drill->report.kind == DRILL_NO_QUORUM)
		sum->unclean_writes += unclean_answers(last) - unclean_answers(first);
	drill_note_pauses(drill, last, drill->n > 1 ? isolated : NULL);
}

static void note_status(struct drill *drill, struct drill_round *round, const Pb__ClusterStatus *status)
{
	struct drill_isolation *sum = &drill->report.isolation;

	if (drill->report.kind == DRILL_NO_QUORUM) {
		sum->budget_s = status->signing_budget_s;
		if (status->reattestable_agents > 0) { /* the status leaves out those that have expired */
			sum->reattesting_agents = status->reattestable_agents;
			sum->reattesting_end_s = status->reattestable_agents_end;
		}
	} else if (round->to == NULL && status->leader[0] != '\0' && strcmp(status->leader, round->from) != 0) {
		drill_see_leader(drill, status->leader);
		round->term = drill->term = status->term;
		round->to = status->leader;
		round->elected_ms = drill_now_ms(drill);
	}
}

static enum code watch(struct drill *drill, struct drill_round *round, const char *isolated, int64_t end_ms,
		       struct err *err)
{
	struct drill_load_result first = { 0 }, last = { 0 }, now;
	enum code rc = CODE_OK;
	bool has_first = false;

	for (; rc == CODE_OK && drill_now_ms(drill) < end_ms - MARGIN_MS; drill_sleep_ms(WATCH_MS)) {
		bool has_settled = drill_now_ms(drill) > round->begin_ms + MARGIN_MS;
		const Pb__ClusterStatus *status;

		drill_load_result(drill->load, &now);
		status = ask_any_target(drill, isolated);
		if (interrupted())
			rc = err_set(err, CODE_CANCELLED, "interrupted");
		else if (status != NULL && !shows_drill(status) && drill_now_ms(drill) < end_ms - MARGIN_MS)
			rc = err_set(err, CODE_ABORTED, "the members have canceled the isolation; their logs say why");
		if (rc != CODE_OK || status == NULL || !shows_drill(status))
			continue;
		note_status(drill, round, status);
		if (has_settled && !has_first)
			first = now;
		has_first |= has_settled;
		last = has_settled ? now : last;
	}
	if (has_first)
		note_window(drill, &first, &last, isolated);
	if (rc == CODE_OK && !has_first)
		return err_set(err, CODE_UNAVAILABLE, "no member answered during the isolation");
	return rc;
}

/* --- the recovery --- */

static bool has_recovered(const Pb__ClusterStatus *status)
{
	for (size_t i = 0; i < status->n_members; i++)
		if (member_state_of(status->members[i]) != STATE_REMOVED &&
		    member_state_of(status->members[i]) != STATE_UP)
			return false;
	return status->quorum && !shows_drill(status);
}

/* Each member must know that the others are back, or it would refuse the next round. */
static enum code await_recovery(struct drill *drill, struct err *err)
{
	int64_t end_ms = clock_mono_ms() + RECOVERY_MS;

	for (size_t at = 0; at < drill->n;) {
		Pb__ClusterStatus *status;

		if (drill_status_of(drill, at, &status, &(struct err){ 0 }) == CODE_OK && has_recovered(status)) {
			drill->term = status->term;
			drill_see_leader(drill, status->leader);
			at++;
			continue;
		}
		if (clock_mono_ms() > end_ms)
			return err_set(err, CODE_UNAVAILABLE,
				       "the cluster has not recovered from the isolation; see `" NAME " status`");
		if (interrupted() && drill_now_ms(drill) > drill->report.rounds[drill->report.n].healed_ms + CALL_MS)
			return err_set(err, CODE_CANCELLED, "interrupted");
		drill_sleep_ms(POLL_MS * 5);
	}
	return CODE_OK;
}

static void mark_isolated(struct drill *drill, const char *isolated, int64_t begin_ms)
{
	struct drill_report *report = &drill->report;

	drill_period_end(report, NULL, DRILL_LEADER, begin_ms);
	for (const struct drill_node *node = report->nodes; node < report->nodes + report->n_nodes; node++)
		if (isolated[0] == '\0' || strcmp(node->name, isolated) == 0)
			drill_period_begin(report, node->name, DRILL_ISOLATED, begin_ms);
	for (size_t i = 0; drill->n > 1 && i < drill->n; i++)
		if (strcmp(drill->targets[i].name, isolated) == 0)
			drill_load_excuse(drill->load, i);
}

static void end_early(struct drill *drill)
{
	const Pb__Isolation *ended;
	struct err err = { 0 };

	if (call_isolate(drill, PB__ISOLATE_REQUEST__ACTION__END, &ended, &err) != CODE_OK)
		terminal_say("Warning: the isolation lasts until its time is over, because no member has answered: %s",
			     printable(err.text));
}

/* A request without a response may have begun the isolation. After a plain refusal, it may be another drill's. */
static enum code begin(struct drill *drill, const Pb__Isolation **plan, struct err *err)
{
	size_t n_unanswered = drill->n_unanswered;
	enum code rc = call_isolate(drill, PB__ISOLATE_REQUEST__ACTION__BEGIN, plan, err);

	if (rc != CODE_OK && drill->n_unanswered != n_unanswered) {
		end_early(drill);
		await_recovery(drill, &(struct err){ 0 }); /* so that the test entries can be deleted */
	}
	return rc;
}

enum code drill_isolate(struct drill *drill, struct drill_round *round, struct err *err)
{
	struct drill_report *report = &drill->report;
	const Pb__Isolation *plan;
	OWN_STRUCT(arena) arena = arena_new();
	struct rotation_agents agents;
	struct err later = { 0 };
	enum code rc;

	TRY(check_round(drill, arena, &plan, &agents, err));
	TRY(begin(drill, &plan, err));
	drill_sleep_ms(plan->begins_in_ms);
	drill_begin_round(drill, round);
	round->from = plan->member[0] != '\0' ? plan->member : round->from;
	round->healed_ms = round->begin_ms + report->isolation.seconds * 1000;
	mark_isolated(drill, plan->member, round->begin_ms);
	rc = watch(drill, round, plan->member, round->healed_ms, err);
	if (rc == CODE_OK) {
		drill_sleep_ms(MAX(round->healed_ms - drill_now_ms(drill), 0));
	} else {
		round->healed_ms = drill_now_ms(drill);
		end_early(drill);
	}
	for (const struct drill_node *node = report->nodes; node < report->nodes + report->n_nodes; node++)
		drill_period_end(report, node->name, DRILL_ISOLATED, round->healed_ms);
	if (rc != CODE_OK) {
		await_recovery(drill, &later); /* so that the test entries can be deleted */
		return rc;
	}
	TRY(await_recovery(drill, err));
	round->recovered_ms = drill_now_ms(drill) - round->healed_ms;
	if (round->to == NULL) {
		round->to = drill->leader;
		round->term = drill->term;
		round->elected_ms = drill_now_ms(drill);
	}
	return drill_count_expired_agents(drill, plan->member, &agents, err);
}
