/* SPDX-License-Identifier: Apache-2.0 */
/* The result of `drill failover` as text and as JSON. */
#include "cli/print.h"
#include "cli/table.h"
#include "cmd/drill/drill.h"

#include <inttypes.h>
#include <string.h>

/* --- JSON --- */

static void write_criteria(struct buf *out, const struct drill_report *report)
{
	struct drill_criterion criteria[DRILL_CRITERIA_MAX];
	size_t n = drill_criteria(report, criteria);

	for (const struct drill_criterion *c = criteria; c < criteria + n; c++)
		json_write_object(out, J_STR("name", c->key), J_NUM("measured", c->measured),
				  J_IF(c->limit >= 0, J_NUM(c->is_minimum ? "min" : "max", c->limit)),
				  J_BOOL("passed", c->met), J_BOOL("tested", c->is_tested));
}

static void write_rounds(struct buf *out, const struct drill_report *report)
{
	for (const struct drill_round *r = report->rounds; r < report->rounds + report->n; r++)
		json_write_object(out, J_STR("from", r->from), J_STR("to", r->to), J_NUM("term", r->term),
				  J_NUM("stalled_ms", r->stalled_ms), J_NUM("begin_ms", r->begin_ms),
				  J_IF(r->replaced != NULL, J_STR("replaced", r->replaced),
				       J_STR("successor", r->successor), J_NUM("repaired_ms", r->repaired_ms)),
				  J_IF(drill_kind_isolates(report->kind), J_NUM("recovered_ms", r->recovered_ms)));
}

static void write_nodes(struct buf *out, const struct drill_report *report)
{
	for (const struct drill_node *node = report->nodes; node < report->nodes + report->n_nodes; node++)
		json_write_object(out, J_STR("name", node->name), J_BOOL("voter", node->voter),
				  J_BOOL("led", node->led), J_OPT("address", node->address),
				  J_IF(drill_kind_isolates(report->kind) && node->address != NULL,
				       J_NUM("signing_pause_ms", node->signing_pause_ms),
				       J_NUM("agent_pause_ms", node->agent_pause_ms)));
}

static void write_timeline(struct buf *out, const struct drill_report *report)
{
	for (size_t i = 0; i < report->n_periods; i++) {
		const struct drill_period *period = &report->periods[i];

		json_write_object(out, J_STR("node", period->node), J_STR("state", drill_state_name(period->state)),
				  J_NUM("begin_ms", period->begin_ms), J_NUM("end_ms", period->end_ms));
	}
}

static void write_isolation(struct buf *out, const struct drill_report *report)
{
	const struct drill_isolation *sum = &report->isolation;

	json_write(out, J_NUM("seconds", sum->seconds), J_NUM("svids", sum->svids),
		   J_NUM("workload_svids", sum->workload_svids), J_NUM("renewals", sum->renewals),
		   J_NUM("writes", sum->writes),
		   J_IF(report->kind == DRILL_NO_QUORUM, J_NUM("signing_budget_s", sum->budget_s),
			J_NUM("reattestable_agents", sum->reattesting_agents),
			J_NUM("reattestable_agents_end", sum->reattesting_end_s)));
}

void drill_print_json(FILE *out, const struct drill_report *report)
{
	OWN_BUF criteria = { 0 }, rounds = { 0 }, nodes = { 0 }, timeline = { 0 }, failed = { 0 };
	const struct drill_round *unfinished = drill_unfinished_round(report);
	const struct drill_outage outage = drill_longest_outage(report);
	OWN_BUF isolation = { 0 };

	write_criteria(&criteria, report);
	write_rounds(&rounds, report);
	write_nodes(&nodes, report);
	write_timeline(&timeline, report);
	write_isolation(&isolation, report);
	for (int i = 0; i < DRILL_CODES; i++)
		if (report->load.failed[i] > 0)
			json_write(&failed, J_NUM(code_name(i), report->load.failed[i]));
	if (report->load.lost > 0)
		json_write(&failed, J_NUM("ConnectionLost", report->load.lost));
	print_object(out, J_BOOL("passed", drill_passed(report)), J_ARRAY("criteria", J_FROM(&criteria)),
		     J_STR("kind", drill_kind_name(report->kind)), J_NUM("rounds_wanted", report->wanted),
		     J_IF(outage.ms >= 0, J_OBJECT("longest_outage", J_NUM("ms", outage.ms),
						   J_STR("service", outage.service), J_OPT("node", outage.node))),
		     J_ARRAY("rounds", J_FROM(&rounds)),
		     J_IF(unfinished != NULL,
			  J_OBJECT("unfinished_round", J_STR("from", unfinished != NULL ? unfinished->from : ""),
				   J_NUM("stalled_ms", report->final_stall_ms))),
		     J_OBJECT("stalled_ms", J_NUM("p50", report->p50_ms), J_NUM("p99", report->p99_ms),
			      J_NUM("max", report->max_ms)),
		     J_NUM("writes", report->load.writes), J_NUM("given_up", report->load.given_up),
		     J_OBJECT("failed_calls", J_FROM(&failed)), J_NUM("svids", report->load.svids),
		     J_NUM("svids_refused", report->load.svids_refused), J_NUM("renewals", report->load.renewals),
		     J_NUM("renewals_refused", report->load.renewals_refused), J_NUM("missing", report->missing),
		     J_STR("unchecked", report->unchecked), J_STR("ended", report->ended),
		     J_OPT("last_refusal", report->load.refusal), J_OPT("failed_voter", report->failed_voter),
		     J_ARRAY("nodes", J_FROM(&nodes)), J_ARRAY("timeline", J_FROM(&timeline)),
		     J_STRINGS("notes", report->notes, report->n_notes),
		     J_IF(drill_kind_isolates(report->kind), J_OBJECT("isolation", J_FROM(&isolation))),
		     J_IF(report->endpoint != NULL, J_OBJECT("bundle_endpoint", J_STR("result", report->endpoint),
							     J_NUM("fetched", report->bundles_fetched),
							     J_NUM("failed", report->bundles_failed))));
}

/* --- text --- */

static void print_line(FILE *out, const char *key, const char *text)
{
	if (text[0] != '\0')
		fprintf(out, "%-17s: %s\n", key, printable(text));
}

static void print_verdict(FILE *out, const struct drill_report *report)
{
	bool passed = drill_passed(report);

	fputs("Result           : ", out);
	terminal_print(out, passed ? STYLE_GOOD : STYLE_BAD, passed ? "passed" : "failed");
	fputc('\n', out);
	print_line(out, "Ended early", plain_error(report->ended));
	print_line(out, "Last refusal", report->load.refusal);
	print_line(out, "Not checked", report->unchecked);
}

static void print_criteria(FILE *out, const struct drill_report *report)
{
	OWN_STRUCT(text_table) table = TABLE_NEW("CRITERION", ">LIMIT", ">MEASURED", "RESULT");
	struct drill_criterion criteria[DRILL_CRITERIA_MAX];
	size_t n = drill_criteria(report, criteria);

	for (const struct drill_criterion *c = criteria; c < criteria + n; c++) {
		table_cell(table, c->label);
		table_cell(table, drill_limit_text(report, c));
		table_cellf(table, "%" PRId64 "%s", c->measured, c->unit);
		table_cell(table, !c->is_tested ? "not tested" : c->limit < 0 ? "" : c->met ? "ok" : "FAILED");
		if (c->is_tested && c->limit >= 0)
			table_style(table, c->met ? STYLE_GOOD : STYLE_BAD);
	}
	table_print(table, out);
}

static void print_round(FILE *out, size_t number, const struct drill_round *round)
{
	fprintf(out, "Round %-3zu        : ", number);
	if (round->replaced != NULL)
		fprintf(out, "%s replaced by %s, redundancy restored after %" PRId64 " ms", printable(round->replaced),
			printable(round->successor), round->repaired_ms);
	else
		fprintf(out, "%s -> %s (term %" PRIu64 ")", printable(round->from), printable(round->to), round->term);
	fprintf(out, ", writes stalled for %" PRId64 " ms\n", round->stalled_ms);
}

static void print_leaders(FILE *out, const struct drill_report *report)
{
	const char *others = drill_voter_names(report, false);

	fprintf(out, "Leaders          : %s", printable(drill_voter_names(report, true)));
	if (others[0] == '\0')
		fputs(" (every voter)\n", out);
	else
		fprintf(out, " (%s did not lead)\n", printable(others));
}

static void print_downtime(FILE *out, const struct drill_report *report, const char *node, enum drill_state state)
{
	int64_t longest_ms = 0;
	size_t n = 0;

	for (const struct drill_period *p = report->periods; p < report->periods + report->n_periods; p++) {
		if (p->state != state || strcmp(p->node, node) != 0)
			continue;
		n++;
		if (p->end_ms - p->begin_ms > longest_ms)
			longest_ms = p->end_ms - p->begin_ms;
	}
	if (n == 0)
		return;
	fprintf(out, "Downtime         : %s was %s ", printable(node), drill_state_name(state));
	if (n > 1)
		fprintf(out, "%zu times, for up to ", n);
	else
		fputs("for ", out);
	fprintf(out, "%" PRId64 " ms\n", longest_ms);
}

void drill_print_pretty(FILE *out, const struct drill_report *report)
{
	struct drill_answer answers[DRILL_ANSWERS_MAX];
	size_t n_answers = drill_answers(report, answers);

	print_verdict(out, report);
	for (size_t i = 0; i < n_answers; i++)
		print_line(out, answers[i].label, answers[i].text);
	fputc('\n', out);
	print_criteria(out, report);
	fputc('\n', out);
	for (size_t i = 0; i < report->n; i++)
		print_round(out, i + 1, &report->rounds[i]);
	if (drill_unfinished_round(report) != NULL)
		fprintf(out, "Round %-3zu        : did not finish, writes stalled for %" PRId64 " ms\n", report->n + 1,
			report->final_stall_ms);
	fprintf(out, "Rounds           : %zu of %" PRId64 " (%s)\n", report->n, report->wanted,
		drill_kind_name(report->kind));
	if (!drill_kind_isolates(report->kind))
		print_leaders(out, report);
	for (size_t i = 0; i < report->n_nodes; i++)
		for (enum drill_state state = DRILL_DOWN; state < DRILL_STATES; state++)
			print_downtime(out, report, report->nodes[i].name, state);
	fprintf(out, "Stall of writes  : p50 %" PRId64 " ms, p99 %" PRId64 " ms, max %" PRId64 " ms\n", report->p50_ms,
		report->p99_ms, report->max_ms);
	fprintf(out, "Writes           : %" PRIu64 " acknowledged, %" PRIu64 " timed out\n", report->load.writes,
		report->load.given_up);
	fprintf(out, "X509-SVIDs       : %" PRIu64 " issued, %" PRIu64 " refused\n", report->load.svids,
		report->load.svids_refused);
	fprintf(out, "Renewals         : %" PRIu64 " by simulated agents, %" PRIu64 " refused\n", report->load.renewals,
		report->load.renewals_refused);
	print_line(out, "Failed calls", drill_failed_calls_text(report));
	fprintf(out, "Missing          : %" PRIu64 "\n", report->missing);
	if (report->endpoint != NULL)
		print_line(out, "Bundle endpoint", report->endpoint);
	for (size_t i = 0; i < report->n_notes; i++)
		print_line(out, "Note", report->notes[i]);
}
