/* SPDX-License-Identifier: Apache-2.0 */
/* The result of `drill failover` as an HTML page that needs no other file and no script. */
#include "cli/print.h"
#include "cmd/drill/drill.h"

#include <inttypes.h>
#include <string.h>
#include <time.h>

static const char style[] =
#include "report.css.h"
	;

/* A plot is WIDTH units wide and 100 units high. Bars stand on FLOOR, and the top of the scale is at ROOF. */
enum { WIDTH = 1000, FLOOR = 99, ROOF = 4, TICKS_MAX = 8, LAST_TICK = 970 };
enum { ROUND_LABELS_MAX = 20, ROUND_LABEL_WIDTH = 30, LETTER_WIDTH = 10 };

/* For text between tags, not for attributes. */
static void put_escaped(FILE *out, const char *text)
{
	for (; *text != '\0'; text++) {
		const char *entity = *text == '<' ? "&lt;" : *text == '&' ? "&amp;" : NULL;

		if (entity != NULL)
			fputs(entity, out);
		else
			fputc(*text, out);
	}
}

static void put_text(FILE *out, const char *before, const char *text, const char *after)
{
	fputs(before, out);
	put_escaped(out, text);
	fputs(after, out);
}

/* The next of 1, 2, 5, 10, 20, ... */
static int64_t round_up(int64_t value)
{
	int64_t unit = 1;

	while (unit * 10 < value)
		unit *= 10;
	return value <= unit ? unit : value <= 2 * unit ? 2 * unit : value <= 5 * unit ? 5 * unit : 10 * unit;
}

static double seconds(int64_t ms)
{
	return (double)ms / 1000;
}

/* The labels of a chart have no space for five digits. */
static const char *short_time(const struct drill_report *report, int64_t ms)
{
	return ms < 10000 ? arena_printf(report->arena, "%" PRId64 " ms", ms)
			  : arena_printf(report->arena, "%.0f s", seconds(ms));
}

static bool has_state(const struct drill_report *report, enum drill_state state)
{
	for (size_t i = 0; i < report->n_periods; i++)
		if (report->periods[i].state == state)
			return true;
	return false;
}

static bool signals(const struct drill_report *report)
{
	return report->kind == DRILL_STOP || report->kind == DRILL_KILL;
}

/* --- the verdict --- */

static void put_problem(FILE *out, const char *label, const char *text)
{
	if (text[0] == '\0')
		return;
	fprintf(out, "<p><strong>%s:</strong> ", label);
	put_text(out, "", text, "</p>\n");
}

static void put_verdict(FILE *out, const struct drill_report *report)
{
	static const char *const failures[DRILL_KINDS] = {
		[DRILL_TRANSFER] = "the leader transferred leadership to the next voter",
		[DRILL_STEP_DOWN] = "the leader stepped down and forced an election",
		[DRILL_STOP] = "the leader was stopped with SIGTERM",
		[DRILL_KILL] = "the leader was killed with SIGKILL",
		[DRILL_REPLACE] = "a voter was frozen until a spare replaced it",
		[DRILL_ISOLATE] = "the leader was cut off from the other members",
		[DRILL_NO_QUORUM] = "all members were cut off from each other",
	};
	struct drill_answer answers[DRILL_ANSWERS_MAX];
	size_t n_answers = drill_answers(report, answers);
	bool passed = drill_passed(report);
	time_t now = time(NULL);
	struct tm tm;
	char date[32];

	fprintf(out, "<header class=\"verdict %s\"><h1>Failover drill: %s</h1>\n", passed ? "passed" : "failed",
		passed ? "passed" : "failed");
	if (passed)
		fputs("<p>No acknowledged write was lost, and no SVID request was refused.</p>\n", out);
	put_problem(out, "Ended early", plain_error(report->ended));
	put_problem(out, "Last refusal", report->load.refusal);
	put_problem(out, "Not checked", report->unchecked);
	for (size_t i = 0; i < n_answers; i++)
		put_problem(out, answers[i].label, answers[i].text);
	if (report->missing > 0)
		fprintf(out, "<p><strong>Acknowledged writes lost:</strong> %" PRIu64 "</p>\n", report->missing);
	if (report->stall_limit_ms > 0 && report->max_ms > report->stall_limit_ms)
		fprintf(out, "<p>Writes stalled for %" PRId64 " ms, which exceeds the limit of %" PRId64 " ms.</p>\n",
			report->max_ms, report->stall_limit_ms);
	strftime(date, sizeof date, "%Y-%m-%d %H:%M UTC", gmtime_r(&now, &tm));
	put_text(out, "</header>\n<p class=\"soft\">Trust domain ", report->td, ", ");
	fprintf(out,
		"%s, " NAME " " VERSION "</p>\n<p>The drill ran %zu of %" PRId64 " rounds (%s). In each round, %s "
		"while test clients created entries and minted X509-SVIDs, and simulated agents asked for SVIDs.</p>\n",
		date, report->n, report->wanted, drill_kind_name(report->kind), failures[report->kind]);
}

static void put_figures(FILE *out, const struct drill_report *report)
{
	int64_t outage_ms = drill_longest_outage(report).ms;
	size_t voters = 0, led = 0;

	for (size_t i = 0; i < report->n_nodes; i++) {
		voters += report->nodes[i].voter;
		led += report->nodes[i].voter && report->nodes[i].led;
	}
	fprintf(out,
		"<dl class=\"facts\">\n<div><dt>Longest outage</dt><dd>%s</dd></div>\n"
		"<div><dt>Voters that led</dt><dd>%zu of %zu</dd></div>\n"
		"<div><dt>Writes acknowledged</dt><dd>%" PRIu64 "</dd></div>\n"
		"<div><dt>X509-SVIDs issued</dt><dd>%" PRIu64 "</dd></div>\n"
		"<div><dt>SVIDs for simulated agents</dt><dd>%" PRIu64 "</dd></div>\n</dl>\n",
		outage_ms >= 0 ? short_time(report, outage_ms) : "not tested", led, voters, report->load.writes,
		report->load.svids, report->load.renewals + report->load.workload_svids);
}

static void put_criteria(FILE *out, const struct drill_report *report)
{
	struct drill_criterion criteria[DRILL_CRITERIA_MAX];
	size_t n = drill_criteria(report, criteria);

	fputs("<h2>Pass criteria</h2>\n<div class=\"wide\"><table><tr><th>Criterion</th><th class=\"number\">Limit</th>"
	      "<th class=\"number\">Measured</th><th>Result</th></tr>\n",
	      out);
	for (const struct drill_criterion *c = criteria; c < criteria + n; c++) {
		const char *result = !c->is_tested  ? "<span class=\"soft\">not tested</span>"
				     : c->limit < 0 ? "<span class=\"soft\">set a limit with -maxStall</span>"
				     : c->met       ? "<span class=\"good\">passed</span>"
						    : "<strong class=\"bad\">failed</strong>";

		fprintf(out,
			"<tr><td>%s</td><td class=\"number\">%s</td><td class=\"number\">%" PRId64
			"%s</td><td>%s</td></tr>\n",
			c->label, drill_limit_text(report, c), c->measured, c->unit, result);
	}
	fputs("</table></div>\n", out);
	if (report->endpoint != NULL)
		put_text(out, "<p>Bundle endpoint: ", report->endpoint, ".</p>\n");
	if (report->n_notes > 0)
		fputs("<h3>What this drill did not cover</h3>\n", out);
	for (size_t i = 0; i < report->n_notes; i++)
		put_text(out, "<p>", report->notes[i], "</p>\n");
}

/* --- the charts --- */

static double x_of(const struct drill_report *report, int64_t ms)
{
	return ms >= report->length_ms ? WIDTH : (double)WIDTH * (double)ms / (double)report->length_ms;
}

static const char *class_of(enum drill_state state)
{
	return state == DRILL_LEADER ? "leads" : state == DRILL_FROZEN || state == DRILL_ISOLATED ? "frozen" : "down";
}

static void put_band(FILE *out, const struct drill_report *report, const char *class, int64_t begin_ms, int64_t end_ms)
{
	double x = x_of(report, begin_ms);

	if (end_ms > begin_ms)
		fprintf(out, "<rect class=\"%s\" x=\"%.1f\" width=\"%.1f\" height=\"100\"/>", class, x,
			x_of(report, end_ms) - x);
}

static bool has_begun(const struct drill_report *report, int64_t round)
{
	return round < report->wanted && report->rounds[round].begun;
}

/* A failover that found no new leader lasts to the end. */
static void put_failovers(FILE *out, const struct drill_report *report)
{
	for (int64_t i = 0; has_begun(report, i); i++) {
		const struct drill_round *round = &report->rounds[i];

		put_band(out, report, "fault", round->begin_ms,
			 round->to != NULL ? round->elected_ms : report->length_ms);
	}
}

static void begin_plot(FILE *out, const char *class)
{
	fprintf(out, "<div class=\"%s\"><svg viewBox=\"0 0 %d 100\" preserveAspectRatio=\"none\" aria-hidden=\"true\">",
		class, WIDTH);
}

static void put_round_labels(FILE *out, const struct drill_report *report)
{
	int64_t step = round_up(((int64_t)report->n + ROUND_LABELS_MAX - 1) / ROUND_LABELS_MAX);
	double free_from = 0; /* after a long outage, the earlier rounds are close together */

	fputs("<div class=\"lane\"><small>Round</small><div class=\"time marks\">", out);
	for (int64_t i = step - 1; has_begun(report, i); i += step) {
		double x = x_of(report, report->rounds[i].begin_ms);

		if (x < free_from)
			continue;
		fprintf(out, "<span style=\"left:%.1f%%\">%" PRId64 "</span>", x * 100 / WIDTH, i + 1);
		free_from = x + ROUND_LABEL_WIDTH;
	}
	fputs("</div></div>\n", out);
}

static void put_time_axis(FILE *out, const struct drill_report *report)
{
	int64_t step_ms = round_up(report->length_ms / TICKS_MAX);

	fputs("<div class=\"lane\"><small>Time</small><div class=\"time\">", out);
	for (int64_t at_ms = 0; at_ms == 0 || x_of(report, at_ms) < LAST_TICK; at_ms += step_ms)
		fprintf(out, "<span style=\"left:%.1f%%\">%g s</span>", x_of(report, at_ms) * 100 / WIDTH,
			seconds(at_ms));
	fputs("</div></div>\n", out);
}

static void put_key(FILE *out, const char *class, const char *text)
{
	fprintf(out,
		"<svg class=\"key\" aria-hidden=\"true\"><rect class=\"%s\" width=\"100%%\" height=\"100%%\"/></svg>%s",
		class, text);
}

/* The periods are labeled where there is space, so that the chart does not depend on color. */
static void put_states(FILE *out, const struct drill_report *report, const struct drill_node *node)
{
	put_text(out, "<div class=\"lane\"><strong>", node->name, "</strong>");
	begin_plot(out, "plot states");
	put_failovers(out, report);
	for (size_t i = 0; i < report->n_periods; i++) {
		const struct drill_period *period = &report->periods[i];

		if (strcmp(period->node, node->name) == 0)
			put_band(out, report, class_of(period->state), period->begin_ms, period->end_ms);
	}
	fputs("</svg>", out);
	for (size_t i = 0; i < report->n_periods; i++) {
		const struct drill_period *period = &report->periods[i];
		double x = x_of(report, period->begin_ms), width = x_of(report, period->end_ms) - x;
		const char *label = drill_state_name(period->state);

		if (strcmp(period->node, node->name) == 0 && width >= LETTER_WIDTH * (double)strlen(label))
			fprintf(out, "<span style=\"left:%.1f%%;width:%.1f%%\">%s</span>", x * 100 / WIDTH,
				width * 100 / WIDTH, label);
	}
	fputs("</div></div>\n", out);
}

static void put_timeline(FILE *out, const struct drill_report *report)
{
	fputs("<h2>Timeline</h2>\n<figure>\n", out);
	put_round_labels(out, report);
	for (size_t i = 0; i < report->n_nodes; i++)
		put_states(out, report, &report->nodes[i]);
	put_time_axis(out, report);
	fputs("<figcaption>", out);
	put_key(out, "leads", "Leader");
	if (signals(report))
		put_key(out, "down", "Down, from the signal until the node has rejoined");
	if (report->kind == DRILL_REPLACE)
		put_key(out, "frozen", "Frozen");
	if (drill_kind_isolates(report->kind))
		put_key(out, "frozen", "Cut off by the drill");
	if (has_state(report, DRILL_UNREACHABLE))
		put_key(out, "down", "Unreachable, for a reason other than the drill");
	put_key(out, "fault", "Failover in progress");
	if (report->kind != DRILL_TRANSFER && !drill_kind_isolates(report->kind))
		fputs("<br>Between the rounds, the drill transfers leadership so that every voter leads.", out);
	fputs("</figcaption>\n</figure>\n", out);
}

static void put_bars(FILE *out, const struct drill_report *report, const struct drill_waits *waits, int64_t top_ms)
{
	fprintf(out, "<path class=\"late bars\" d=\"M0 %d", FLOOR);
	for (size_t i = 0; i < waits->n; i++)
		if (i == 0 || i + 1 == waits->n || waits->slowest_ms[i] != waits->slowest_ms[i - 1])
			fprintf(out, "H%.1fV%.1f", x_of(report, (int64_t)i * waits->step_ms),
				FLOOR - (double)(FLOOR - ROOF) * waits->slowest_ms[i] / (double)top_ms);
	fprintf(out, "H%.1fV%dZ\"/>", x_of(report, (int64_t)waits->n * waits->step_ms), FLOOR);
}

static void put_latency(FILE *out, const struct drill_report *report, const struct drill_node *node, int64_t top_ms)
{
	put_text(out, "<div class=\"lane\"><div><strong>", node->name, "</strong>");
	fprintf(out, "<small>slowest write %s</small></div>", short_time(report, node->waits->worst_ms));
	begin_plot(out, "plot");
	put_failovers(out, report);
	for (size_t i = 0; i < report->n_periods; i++) {
		const struct drill_period *period = &report->periods[i];

		if (period->state != DRILL_LEADER && strcmp(period->node, node->name) == 0)
			put_band(out, report, "down faint", period->begin_ms, period->end_ms);
	}
	fprintf(out, "<line class=\"rule\" x1=\"0\" x2=\"%d\" y1=\"%d\" y2=\"%d\"/>", WIDTH, ROOF, ROOF);
	put_bars(out, report, node->waits, top_ms);
	fprintf(out, "</svg><span class=\"scale\">%s</span></div></div>\n", short_time(report, top_ms));
}

static void put_latencies(FILE *out, const struct drill_report *report)
{
	int64_t slowest_ms = 0;

	for (size_t i = 0; i < report->n_nodes; i++)
		if (report->nodes[i].waits != NULL && report->nodes[i].waits->worst_ms > slowest_ms)
			slowest_ms = report->nodes[i].waits->worst_ms;
	fputs("<h2>Write latency by node</h2>\n<figure>\n", out);
	put_round_labels(out, report);
	for (size_t i = 0; i < report->n_nodes; i++)
		if (report->nodes[i].waits != NULL)
			put_latency(out, report, &report->nodes[i], round_up(slowest_ms));
	put_time_axis(out, report);
	fputs("<figcaption>", out);
	put_key(out, "late", "Latency of a write with its retries, shown at the node where it waited longest");
	if (signals(report) || has_state(report, DRILL_UNREACHABLE))
		put_key(out, "down faint", "Down");
	put_key(out, "fault", "Failover in progress");
	fputs("</figcaption>\n</figure>\n<p>The <em>write stall</em> of a round is the latency of the slowest write "
	      "between the failure and the return to normal. A node's <em>slowest write</em> also includes the time "
	      "between the rounds, so it can be longer.",
	      out);
	if (report->kind == DRILL_ISOLATE)
		fputs(" The stall leaves out the time that a write waited at the node that was cut off.", out);
	else if (slowest_ms > report->max_ms)
		fprintf(out, " The slowest write of this drill (%" PRId64 " ms) was outside the measured rounds.",
			slowest_ms);
	fputs("</p>\n", out);
}

/* --- the tables --- */

static void put_change(FILE *out, const char *from, const char *to)
{
	bool is_same = strcmp(from, to) == 0;

	put_text(out, "<td class=\"text\">", from, is_same ? " (no change)" : " → ");
	put_text(out, "", is_same ? "" : to, "</td>");
}

/* The cell for the time for which the round's signal took the server down. */
static void put_downtime(FILE *out, const struct drill_report *report, const struct drill_round *round)
{
	int64_t down_ms = 0;

	for (size_t i = 0; i < report->n_periods; i++)
		if (report->periods[i].state == DRILL_DOWN && report->periods[i].begin_ms == round->begin_ms)
			down_ms = report->periods[i].end_ms - round->begin_ms;
	fprintf(out, "<td class=\"number\">%.1f s</td>", seconds(down_ms));
}

static void put_round_start(FILE *out, size_t number, int64_t begin_ms, int64_t stalled_ms)
{
	fprintf(out,
		"<tr><td class=\"number\">%zu</td><td class=\"number\">%.1f s</td><td class=\"number\">%" PRId64
		" ms</td>",
		number, seconds(begin_ms), stalled_ms);
}

static void put_round_table(FILE *out, const struct drill_report *report)
{
	const struct drill_round *unfinished = drill_unfinished_round(report);

	fputs("<h2>Rounds</h2>\n<div class=\"wide\"><table><tr><th class=\"number\">Round</th>"
	      "<th class=\"number\">Time</th><th class=\"number\">Write stall</th><th>Leader change</th>"
	      "<th class=\"number\">Raft term</th>",
	      out);
	if (signals(report))
		fputs("<th class=\"number\">Node down for</th>", out);
	if (report->kind == DRILL_REPLACE)
		fputs("<th>Voter change</th><th class=\"number\">Redundancy restored after</th>", out);
	fputs("</tr>\n", out);
	for (size_t i = 0; i < report->n; i++) {
		const struct drill_round *round = &report->rounds[i];

		put_round_start(out, i + 1, round->begin_ms, round->stalled_ms);
		put_change(out, round->from, round->to);
		fprintf(out, "<td class=\"number\">%" PRIu64 "</td>", round->term);
		if (signals(report))
			put_downtime(out, report, round);
		if (report->kind == DRILL_REPLACE) {
			put_change(out, round->replaced, round->successor);
			fprintf(out, "<td class=\"number\">%" PRId64 " ms</td>", round->repaired_ms);
		}
		fputs("</tr>\n", out);
	}
	if (unfinished != NULL) {
		put_round_start(out, report->n + 1, unfinished->begin_ms, report->final_stall_ms);
		fputs("<td colspan=\"2\"><strong class=\"bad\">did not finish</strong></td></tr>\n", out);
	}
	fputs("</table></div>\n", out);
}

static void put_time_cell(FILE *out, int64_t ms)
{
	if (ms > 0)
		fprintf(out, "<td class=\"number\">%.1f s</td>", seconds(ms));
	else
		fputs("<td class=\"number\">never</td>", out);
}

static void put_node_table(FILE *out, const struct drill_report *report)
{
	fprintf(out,
		"<h2>Nodes</h2>\n<div class=\"wide\"><table><tr><th>Node</th><th>Voter</th>"
		"<th class=\"number\">Leader for</th><th class=\"number\">%s for</th><th>Address</th></tr>\n",
		report->kind == DRILL_REPLACE       ? "Frozen or down"
		: drill_kind_isolates(report->kind) ? "Cut off or down"
						    : "Down");
	for (const struct drill_node *node = report->nodes; node < report->nodes + report->n_nodes; node++) {
		int64_t down_ms = 0;

		for (enum drill_state state = DRILL_DOWN; state < DRILL_STATES; state++)
			down_ms += drill_time_in(report, node->name, state);
		put_text(out, "<tr><td>", node->name, node->voter ? "</td><td>yes</td>" : "</td><td>no</td>");
		put_time_cell(out, drill_time_in(report, node->name, DRILL_LEADER));
		put_time_cell(out, down_ms);
		put_text(out, "<td class=\"text\">", node->address != NULL ? node->address : "no test load",
			 "</td></tr>\n");
	}
	fprintf(out, "</table></div>\n<p>Writes that timed out: %" PRIu64 ". Failed calls that were retried: %s.</p>\n",
		report->load.given_up, drill_failed_calls_text(report));
}

void drill_print_html(FILE *out, const struct drill_report *report)
{
	fprintf(out,
		"<!DOCTYPE html>\n<html lang=\"en\"><head><meta charset=\"utf-8\">"
		"<meta name=\"viewport\" content=\"width=device-width\">"
		"<title>Failover drill: %s</title>\n<style>\n%s</style></head>\n<body><main class=\"drill\">\n",
		drill_passed(report) ? "passed" : "failed", style);
	put_verdict(out, report);
	put_figures(out, report);
	put_criteria(out, report);
	put_timeline(out, report);
	put_latencies(out, report);
	if (report->n > 0 || drill_unfinished_round(report) != NULL)
		put_round_table(out, report);
	put_node_table(out, report);
	fputs("</main></body></html>\n", out);
}
