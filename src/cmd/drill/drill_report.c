/* SPDX-License-Identifier: Apache-2.0 */
/* The timeline and the pass criteria of a failover drill. The text, the JSON and the HTML page all use these. */
#include "cmd/drill/drill.h"

#include "base/duration_text.h"
#include "base/gotime.h"
#include "base/string_list.h"

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

enum { PAUSE_MAX_MS = 12 * 1000 }; /* after the loss of its leader, a node lets a call wait for up to 10 s (V7) */

const char *drill_kind_name(enum drill_kind kind)
{
	static const char *const names[DRILL_KINDS] = { "transfer", "step-down", "stop",     "kill",
							"replace",  "isolate",   "no-quorum" };

	return names[kind];
}

const char *drill_state_name(enum drill_state state)
{
	static const char *const names[DRILL_STATES] = { "leader", "down", "frozen", "unreachable", "isolated" };

	return names[state];
}

struct drill_node *drill_node_named(struct drill_report *report, const char *name)
{
	for (size_t i = 0; i < report->n_nodes; i++)
		if (strcmp(report->nodes[i].name, name) == 0)
			return &report->nodes[i];
	return NULL;
}

const struct drill_node *drill_next_to_lead(const struct drill_report *report)
{
	for (size_t i = 0; i < report->n_nodes; i++)
		if (report->nodes[i].voter && !report->nodes[i].absent && !report->nodes[i].led)
			return &report->nodes[i];
	return NULL;
}

void drill_add_note(struct drill_report *report, const char *text)
{
	assert(report->n_notes < DRILL_NOTES_MAX);
	report->notes[report->n_notes++] = text;
}

/* --- the timeline --- */

/* The latest period of the node, or with NULL of any node. */
static struct drill_period *last_period(const struct drill_report *report, const char *node, enum drill_state state)
{
	for (size_t i = report->n_periods; i-- > 0;)
		if (report->periods[i].state == state && (node == NULL || strcmp(report->periods[i].node, node) == 0))
			return &report->periods[i];
	return NULL;
}

static bool is_open(const struct drill_period *period)
{
	return period != NULL && period->end_ms < 0;
}

void drill_period_end(struct drill_report *report, const char *node, enum drill_state state, int64_t at_ms)
{
	struct drill_period *period = last_period(report, node, state);

	if (is_open(period))
		period->end_ms = at_ms;
}

void drill_period_begin(struct drill_report *report, const char *node, enum drill_state state, int64_t at_ms)
{
	const struct drill_period *last = last_period(report, node, state);
	int64_t earliest_ms = last != NULL ? last->end_ms : 0; /* an outage is dated back to the last contact */

	if (is_open(last))
		return;
	if (state == DRILL_LEADER)
		drill_period_end(report, NULL, state, at_ms);
	report->periods = arena_grow(report->arena, report->periods, report->n_periods, sizeof *report->periods);
	report->periods[report->n_periods++] =
		(struct drill_period){ node, state, at_ms > earliest_ms ? at_ms : earliest_ms, -1 };
}

const char *drill_lost_voters(const struct drill_report *report)
{
	const char *names[DRILL_TARGETS_MAX];
	size_t voters = 0, n = 0;

	for (const struct drill_node *node = report->nodes; node < report->nodes + report->n_nodes; node++) {
		bool is_lost = false;

		for (enum drill_state state = DRILL_DOWN; state < DRILL_STATES; state++)
			is_lost |= is_open(last_period(report, node->name, state));
		voters += node->voter;
		if (node->voter && is_lost)
			names[n++] = node->name;
	}
	return 2 * n >= voters ? strings_join(report->arena, names, n, ", ") : NULL;
}

int64_t drill_time_in(const struct drill_report *report, const char *node, enum drill_state state)
{
	int64_t total_ms = 0;

	for (size_t i = 0; i < report->n_periods; i++) {
		const struct drill_period *period = &report->periods[i];

		if (period->state == state && strcmp(period->node, node) == 0)
			total_ms += period->end_ms - period->begin_ms;
	}
	return total_ms;
}

/* --- the verdict --- */

static int by_size(const void *a, const void *b)
{
	const int64_t *left = a, *right = b;

	return *left < *right ? -1 : *left > *right;
}

/* The nearest rank. */
static int64_t percentile(const int64_t *sorted, size_t n, unsigned p)
{
	return n == 0 ? 0 : sorted[(n * p + 99) / 100 - 1];
}

void drill_sum_up(struct drill_report *report)
{
	int64_t *stalls = xcalloc(report->n + 1, sizeof *stalls);

	for (size_t i = 0; i < report->n; i++)
		stalls[i] = report->rounds[i].stalled_ms;
	qsort(stalls, report->n, sizeof *stalls, by_size);
	report->p50_ms = percentile(stalls, report->n, 50);
	report->p99_ms = percentile(stalls, report->n, 99);
	report->max_ms = percentile(stalls, report->n, 100);
	free(stalls);
	if (report->final_stall_ms > report->max_ms)
		report->max_ms = report->final_stall_ms;
	for (size_t i = 0; i < report->n_periods; i++)
		if (report->periods[i].end_ms < 0)
			report->periods[i].end_ms = report->length_ms;
}

/* The node with the longest pause of that kind. There is at least one node. */
static const struct drill_node *slowest_node(const struct drill_report *report, bool for_agents)
{
	const struct drill_node *slowest = report->nodes;

	for (const struct drill_node *node = report->nodes; node < report->nodes + report->n_nodes; node++)
		if (for_agents ? node->agent_pause_ms > slowest->agent_pause_ms
			       : node->signing_pause_ms > slowest->signing_pause_ms)
			slowest = node;
	return slowest;
}

const struct drill_round *drill_unfinished_round(const struct drill_report *report)
{
	return (int64_t)report->n < report->wanted && report->rounds[report->n].begun ? &report->rounds[report->n]
										      : NULL;
}

static bool has_measured_node(const struct drill_report *report)
{
	for (size_t i = 0; i < report->n_nodes; i++)
		if (report->nodes[i].is_measured)
			return true;
	return false;
}

struct drill_outage drill_longest_outage(const struct drill_report *report)
{
	const struct drill_node *signer = slowest_node(report, false), *renewer = slowest_node(report, true);
	const struct drill_outage all[] = {
		{ report->kind == DRILL_NO_QUORUM ? -1 : report->max_ms, "writes" },
		{ MAX(signer->signing_pause_ms - DRILL_MINT_MS, 0), "signing", signer->name },
		{ MAX(renewer->agent_pause_ms - DRILL_RENEW_MS, 0), "agents", renewer->name },
	};
	struct drill_outage longest = { -1 };

	for (size_t i = 0; has_measured_node(report) && i < sizeof all / sizeof all[0]; i++)
		if (all[i].ms > longest.ms)
			longest = all[i];
	return longest;
}

size_t drill_criteria(const struct drill_report *report, struct drill_criterion out[DRILL_CRITERIA_MAX])
{
	const struct drill_load_result *load = &report->load;
	const struct drill_isolation *sum = &report->isolation;
	bool has_round = report->n > 0 || drill_unfinished_round(report) != NULL, has_node = has_measured_node(report);
	const struct drill_criterion all[] = {
		{ "rounds_completed", "Rounds completed", "", (int64_t)report->completed, report->wanted, true, true },
		{ "failed_takeovers", "Voters that could not take over", "", report->failed_voter != NULL, 0,
		  has_round && report->kind != DRILL_NO_QUORUM },
		{ "missing", "Acknowledged writes lost", "", (int64_t)report->missing, 0, report->n_checked > 0 },
		{ "unchecked_nodes", "Nodes not checked for lost writes", "", (int64_t)report->n_unchecked, 0, true },
		{ "svids_refused", "X509-SVIDs refused", "", (int64_t)load->svids_refused, 0, load->svids > 0 },
		{ "renewals_refused", "Agent renewals refused", "", (int64_t)load->renewals_refused, 0,
		  load->renewals > 0 },
		{ "max_stall_ms", "Longest write stall", " ms", report->max_ms,
		  report->stall_limit_ms > 0 ? report->stall_limit_ms : -1, has_round },
		/* Only for the kinds that isolate: */
		{ "signing_pause_ms", "Longest pause in signing", " ms", slowest_node(report, false)->signing_pause_ms,
		  PAUSE_MAX_MS, has_node },
		{ "agent_pause_ms", "Longest pause for an agent", " ms", slowest_node(report, true)->agent_pause_ms,
		  PAUSE_MAX_MS, has_node },
		{ "expired_agents", "Real agents that expired", "", (int64_t)sum->expired_agents, 0,
		  sum->watched_agents > 0 },
		/* Only without a quorum: */
		{ "unclean_writes", "Writes not refused cleanly", "", (int64_t)sum->unclean_writes, 0, has_node },
	};
	const size_t omitted = report->kind == DRILL_NO_QUORUM ? 0 : report->kind == DRILL_ISOLATE ? 1 : 4;
	const size_t n = sizeof all / sizeof all[0] - omitted;

	static_assert(sizeof all / sizeof all[0] <= DRILL_CRITERIA_MAX, "too many criteria");
	for (size_t i = 0; i < n; i++) {
		out[i] = all[i];
		out[i].met = all[i].limit < 0 ||
			     (all[i].is_minimum ? all[i].measured >= all[i].limit : all[i].measured <= all[i].limit);
		out[i].is_tested |= !out[i].met;
	}
	return n;
}

bool drill_passed(const struct drill_report *report)
{
	struct drill_criterion criteria[DRILL_CRITERIA_MAX];
	size_t n = drill_criteria(report, criteria);

	for (size_t i = 0; i < n; i++)
		if (!criteria[i].met)
			return false;
	return true;
}

/* --- shared texts --- */

const char *drill_voter_names(const struct drill_report *report, bool led)
{
	const char *names[DRILL_TARGETS_MAX];
	size_t n = 0;

	for (size_t i = 0; i < report->n_nodes; i++)
		if (report->nodes[i].voter && report->nodes[i].led == led)
			names[n++] = report->nodes[i].name;
	return strings_join(report->arena, names, n, ", ");
}

const char *drill_limit_text(const struct drill_report *report, const struct drill_criterion *criterion)
{
	const char *bound = criterion->is_minimum ? "at least " : criterion->limit > 0 ? "at most " : "";

	if (criterion->limit < 0)
		return "no limit";
	return arena_printf(report->arena, "%s%" PRId64 "%s", bound, criterion->limit, criterion->unit);
}

const char *drill_failed_calls_text(const struct drill_report *report)
{
	const char *items[DRILL_CODES + 1];
	size_t n = 0;

	for (int i = 0; i < DRILL_CODES; i++)
		if (report->load.failed[i] > 0)
			items[n++] = arena_printf(report->arena, "%s %" PRIu64, code_name(i), report->load.failed[i]);
	if (report->load.lost > 0)
		items[n++] = arena_printf(report->arena, "connection lost %" PRIu64, report->load.lost);
	return n == 0 ? "none" : strings_join(report->arena, items, n, ", ");
}

static const char *describe_pause(const struct drill_report *report, bool for_agents)
{
	const struct drill_node *node = slowest_node(report, for_agents);
	int64_t pause_ms = for_agents ? node->agent_pause_ms : node->signing_pause_ms;

	if (pause_ms > PAUSE_MAX_MS)
		return arena_printf(report->arena, "%s stopped for %" PRId64 " ms", node->name, pause_ms);
	return report->kind == DRILL_NO_QUORUM ? "continued at every tested node" : "continued at the other nodes";
}

static const char *describe_writes(const struct drill_report *report)
{
	const struct drill_isolation *sum = &report->isolation;
	const char *lost = report->missing > 0 ? "acknowledged ones were lost" : "no acknowledged one was lost";

	if (report->kind == DRILL_ISOLATE)
		return arena_printf(report->arena, "the other members took %" PRIu64 "; %s", sum->writes, lost);
	return arena_printf(report->arena, "%s; %s",
			    sum->unclean_writes == 0 ? "all were refused as unavailable" : "some got another answer",
			    lost);
}

static const char *describe_reserve(const struct drill_report *report)
{
	const struct drill_isolation *sum = &report->isolation;
	const char *text = arena_printf(report->arena, "the nodes could have signed for another %s",
					duration_rounded(sum->budget_s, report->arena));
	char time[GO_TIME_MAX];

	if (sum->reattesting_agents == 0)
		return text;
	return arena_printf(report->arena, "%s, but the first of %" PRIu64 " re-attesting agents expires at %s", text,
			    sum->reattesting_agents, go_time_rfc3339(sum->reattesting_end_s, time));
}

static const char *describe_outage(const struct drill_report *report)
{
	const struct drill_outage outage = drill_longest_outage(report);
	const char *text;

	if (outage.ms < 0)
		return "not tested, because no node that should have served was measured";
	text = arena_printf(report->arena, "%" PRId64 " ms (%s%s%s)", outage.ms, outage.service,
			    outage.node != NULL ? " at " : "", outage.node ?: "");
	if (report->kind != DRILL_NO_QUORUM)
		return text;
	return arena_printf(report->arena, "%s; writes need a quorum, and stopped for %" PRId64 " ms", text,
			    report->max_ms);
}

static const char *describe_agents(const struct drill_report *report)
{
	const struct drill_isolation *sum = &report->isolation;
	const char *text = arena_printf(
		report->arena, "%s; simulated agents got %" PRIu64 " SVIDs for workloads%s",
		describe_pause(report, true), sum->workload_svids,
		sum->renewals > 0 ? arena_printf(report->arena, " and %" PRIu64 " for themselves", sum->renewals)
				  : ", and their own renewal was not tested");

	if (sum->expired_agents == 0)
		return text;
	return arena_printf(report->arena, "%" PRIu64 " expired; test agents: %s", sum->expired_agents, text);
}

size_t drill_answers(const struct drill_report *report, struct drill_answer out[DRILL_ANSWERS_MAX])
{
	const struct drill_isolation *sum = &report->isolation;
	int64_t recovered_ms = 0;
	size_t n = 0;

	out[n++] = (struct drill_answer){ "Longest outage", describe_outage(report) };
	if (!drill_kind_isolates(report->kind) || report->n == 0)
		return n;
	for (size_t i = 0; i < report->n; i++)
		recovered_ms = MAX(recovered_ms, report->rounds[i].recovered_ms);
	out[n++] = (struct drill_answer){ "Signing", arena_printf(report->arena, "%s; %" PRIu64 " X509-SVIDs",
								  describe_pause(report, false), sum->svids) };
	out[n++] = (struct drill_answer){ "Agents", describe_agents(report) };
	out[n++] = (struct drill_answer){ "Writes meanwhile", describe_writes(report) };
	out[n++] = (struct drill_answer){
		"Recovery", arena_printf(report->arena, "all members were up after %" PRId64 " ms", recovered_ms)
	};
	if (report->kind == DRILL_NO_QUORUM)
		out[n++] = (struct drill_answer){ "Reserve", describe_reserve(report) };
	return n;
}
