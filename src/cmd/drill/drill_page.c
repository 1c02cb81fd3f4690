/* SPDX-License-Identifier: Apache-2.0 */
/* The report of `drill failover` as a page that needs nothing else: a lane for each node with what its clients waited, and who led. */
#include "cmd/drill/drill.h"

#include <inttypes.h>
#include <string.h>
#include <time.h>

static const char look[] =
#include "report.css.h"
	;

/* In a plot all is a thousandth of the time wide and a hundredth of the height high; waits stand on the line of who leads. */
enum { WIDTH = 1000, FLOOR = 88, ROOF = 6, LINE = 10, TICKS_MAX = 6, EDGE = 970 /* no text begins behind it */ };

/* It stands between tags, never inside of one. */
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

static bool replaces(const struct drill_report *report)
{
	return strcmp(report->kind, "replace") == 0;
}

static const char *describe_round(const struct drill_report *report)
{
	if (replaces(report))
		return "a voter was frozen until a spare replaced it";
	if (strcmp(report->kind, "kill") == 0)
		return "the leader was killed with SIGKILL";
	if (strcmp(report->kind, "stop") == 0)
		return "the leader was stopped with SIGTERM";
	if (strcmp(report->kind, "step-down") == 0)
		return "the leader stepped down and forced an election";
	return "the leader transferred leadership to another voter";
}

/* The next of 1, 2, 5, 10, 20, ... */
static int64_t round_up(int64_t value)
{
	int64_t unit = 1;

	while (unit * 10 < value)
		unit *= 10;
	return value <= unit ? unit : value <= 2 * unit ? 2 * unit : value <= 5 * unit ? 5 * unit : 10 * unit;
}

static void put_duration(FILE *out, int64_t ms)
{
	if (ms < 10000)
		fprintf(out, "%" PRId64 " ms", ms);
	else
		fprintf(out, "%.4g s", (double)ms / 1000);
}

static double across(const struct drill_report *report, int64_t ms)
{
	return ms >= report->length_ms ? WIDTH : (double)WIDTH * (double)ms / (double)report->length_ms;
}

static uint64_t refused(const struct drill_report *report)
{
	return report->load.svids_refused + report->load.renewals_refused;
}

/* --- in words --- */

static void put_fault(FILE *out, const char *what, const char *text)
{
	if (text[0] == '\0')
		return;
	fprintf(out, " %s", what);
	put_escaped(out, text);
	fputc('.', out);
}

static void put_verdict(FILE *out, const struct drill_report *report)
{
	const char *verdict = drill_passed(report) ? "passed" : "failed";
	time_t now = time(NULL);
	struct tm tm;
	char date[32];

	strftime(date, sizeof date, "%Y-%m-%d %H:%M UTC", gmtime_r(&now, &tm));
	fprintf(out, "<h1>Failover drill: %s</h1>\n<p class=\"soft\">Trust domain ", verdict);
	put_escaped(out, report->td);
	fprintf(out,
		", %s, " NAME " " VERSION "</p>\n<p>Completed %zu of %" PRId64 " rounds (%s). In each round, %s "
		"while test clients created entries, minted X509-SVIDs and renewed agent SVIDs.",
		date, report->n, report->wanted, report->kind, describe_round(report));
	if (drill_passed(report))
		fprintf(out, " No acknowledged write was lost, and no SVID request was refused.</p>\n");
	else {
		fputs("</p>\n<p class=\"bad\">Failed:", out);
		if (report->missing > 0)
			fprintf(out, " %" PRIu64 " acknowledged writes were lost.", report->missing);
		if (refused(report) > 0)
			fprintf(out, " %" PRIu64 " SVID requests or agent renewals were refused.", refused(report));
		put_fault(out, "Last refusal: ", report->load.refusal);
		put_fault(out, "Ended early: ", report->ended);
		put_fault(out, "Nodes that could not be checked: ", report->unchecked);
		fputs("</p>\n", out);
	}
}

static void put_figures(FILE *out, const struct drill_report *report)
{
	const struct drill_load_result *load = &report->load;

	fprintf(out,
		"<dl class=\"facts\">\n<div><dt>Median write stall</dt><dd>%" PRId64
		" ms</dd></div>\n<div><dt>Longest write stall</dt><dd>%" PRId64
		" ms</dd></div>\n<div><dt>Acknowledged writes lost</dt><dd>%" PRIu64 " of %" PRIu64
		"</dd></div>\n<div><dt>X509-SVIDs refused</dt><dd>%" PRIu64 " of %" PRIu64
		"</dd></div>\n<div><dt>Agent renewals refused</dt><dd>%" PRIu64 " of %" PRIu64 "</dd></div>\n</dl>\n",
		report->p50_ms, report->max_ms, report->missing, load->writes, load->svids_refused, load->svids + load->svids_refused,
		load->renewals_refused, load->renewals + load->renewals_refused);
	fputs("<p class=\"soft\">The write stall of a round is the latency of its slowest write.</p>\n", out);
}

/* --- the picture --- */

static void put_band(FILE *out, const struct drill_report *report, const char *class, int64_t from_ms, int64_t to_ms, int y, int height)
{
	double x = across(report, from_ms);

	if (to_ms <= from_ms)
		return;
	fprintf(out, "<rect class=\"%s\" x=\"%.1f\" y=\"%d\" width=\"%.1f\" height=\"%d\"/>", class, x, y, across(report, to_ms) - x,
		height);
}

static bool was_begun(const struct drill_report *report, int64_t i)
{
	return i < report->wanted && report->rounds[i].taken_ms > 0;
}

/* One that was not finished lasts to the end. */
static void put_rounds(FILE *out, const struct drill_report *report)
{
	for (int64_t i = 0; was_begun(report, i); i++) {
		const struct drill_round *round = &report->rounds[i];

		put_band(out, report, "fault", round->taken_ms, round->to_ms > 0 ? round->to_ms : report->length_ms, 0, 100);
	}
}

static void put_reigns(FILE *out, const struct drill_report *report, const char *name)
{
	if (was_begun(report, 0) && strcmp(report->first, name) == 0)
		put_band(out, report, "leads", 0, report->rounds[0].from_ms, FLOOR, LINE);
	for (int64_t i = 0; was_begun(report, i); i++) {
		const struct drill_round *round = &report->rounds[i];

		if (strcmp(round->from, name) == 0)
			put_band(out, report, "leads", round->from_ms, round->taken_ms, FLOOR, LINE);
		if (replaces(report) && strcmp(round->from, name) == 0 && strcmp(round->to, name) == 0)
			put_band(out, report, "leads", round->taken_ms, round->to_ms, FLOOR, LINE);
		if (strcmp(round->to, name) == 0)
			put_band(out, report, "leads", round->to_ms, was_begun(report, i + 1) ? round[1].from_ms : report->length_ms, FLOOR,
				 LINE);
	}
}

static void put_waits(FILE *out, const struct drill_report *report, const struct drill_waits *waits, int64_t top_ms)
{
	fprintf(out, "<path class=\"late\" d=\"M0 %d", FLOOR);
	for (size_t i = 0; i < waits->n; i++)
		if (i == 0 || i + 1 == waits->n || waits->slowest_ms[i] != waits->slowest_ms[i - 1])
			fprintf(out, "H%.1fV%.1f", across(report, (int64_t)i * waits->step_ms),
				FLOOR - (double)(FLOOR - ROOF) * waits->slowest_ms[i] / (double)top_ms);
	fprintf(out, "H%.1fV%dZ\"/>", across(report, (int64_t)waits->n * waits->step_ms), FLOOR);
}

static void put_lane(FILE *out, const struct drill_report *report, const struct drill_node *node, int64_t top_ms)
{
	fputs("<div class=\"lane\"><div><strong>", out);
	put_escaped(out, node->name);
	fputs("</strong><small>slowest write ", out);
	put_duration(out, node->waits->worst_ms);
	fprintf(out, "</small></div><div class=\"plot\"><svg viewBox=\"0 0 %d 100\" preserveAspectRatio=\"none\" aria-hidden=\"true\">",
		WIDTH);
	put_rounds(out, report);
	fprintf(out, "<line class=\"rule\" x1=\"0\" x2=\"%d\" y1=\"%d\" y2=\"%d\"/>", WIDTH, ROOF, ROOF);
	put_waits(out, report, node->waits, top_ms);
	put_reigns(out, report, node->name);
	fprintf(out, "</svg><span class=\"tick\" style=\"top:%d%%\">", ROOF);
	put_duration(out, top_ms);
	fputs("</span></div></div>\n", out);
}

static void put_time(FILE *out, const struct drill_report *report)
{
	int64_t step_ms = round_up(report->length_ms / TICKS_MAX);

	fputs("<div class=\"lane\"><div></div><div class=\"time\">", out);
	for (int64_t at_ms = 0; at_ms == 0 || across(report, at_ms) < EDGE; at_ms += step_ms)
		fprintf(out, "<span style=\"left:%.1f%%\">%g s</span>", across(report, at_ms) * 100 / WIDTH, (double)at_ms / 1000);
	fputs("</div></div>\n", out);
}

static void put_picture(FILE *out, const struct drill_report *report)
{
	int64_t top_ms = 1;

	for (size_t i = 0; i < report->n_nodes; i++)
		if (report->nodes[i].waits->worst_ms > top_ms)
			top_ms = report->nodes[i].waits->worst_ms;
	fputs("<h2>Write latency by node</h2>\n<figure>\n", out);
	for (size_t i = 0; i < report->n_nodes; i++)
		put_lane(out, report, &report->nodes[i], round_up(top_ms));
	put_time(out, report);
	fputs("<figcaption><svg class=\"key\" aria-hidden=\"true\"><rect class=\"late\" width=\"100%\" "
	      "height=\"100%\"/></svg>Write latency"
	      "<svg class=\"key\" aria-hidden=\"true\"><rect class=\"leads\" width=\"100%\" "
	      "height=\"100%\"/></svg>Node is the leader"
	      "<svg class=\"key\" aria-hidden=\"true\"><rect class=\"fault\" width=\"100%\" height=\"100%\"/></svg>",
	      out);
	fprintf(out, "%s<br>The height of a bar is the time until a write was acknowledged, including retries on other "
		"nodes. The chart covers the whole drill, not only the rounds.</figcaption>\n</figure>\n",
		replaces(report) ? "Voter is frozen" : "Failover in progress");
}

/* --- the tables --- */

static void put_swap(FILE *out, const struct drill_round *round)
{
	fputs("<td class=\"text\">", out);
	put_escaped(out, round->replaced);
	fputs(" → ", out);
	put_escaped(out, round->successor);
	fprintf(out, "</td><td class=\"number\">%" PRId64 " ms</td>", round->repaired_ms);
}

static void put_round_table(FILE *out, const struct drill_report *report)
{
	fprintf(out,
		"<h2>Rounds</h2>\n<div class=\"wide\"><table><tr><th>Round</th><th class=\"number\">Started at</th>"
		"<th class=\"number\">Write stall</th><th>Leader change</th>"
		"<th class=\"number\">Raft term</th>%s</tr>\n",
		replaces(report) ? "<th>Voter change</th><th class=\"number\">Redundancy restored after</th>" : "");
	for (size_t i = 0; i < report->n; i++) {
		const struct drill_round *round = &report->rounds[i];

		fprintf(out,
			"<tr><td>%zu</td><td class=\"number\">%.1f s</td><td class=\"number\">%" PRId64
			" ms</td><td class=\"text\">",
			i + 1, (double)round->taken_ms / 1000, round->stalled_ms);
		put_escaped(out, round->from);
		fputs(" → ", out);
		put_escaped(out, round->to);
		fprintf(out, "</td><td class=\"number\">%" PRIu64 "</td>", round->term);
		if (replaces(report))
			put_swap(out, round);
		fputs("</tr>\n", out);
	}
	fputs("</table></div>\n", out);
}

static void put_node_table(FILE *out, const struct drill_report *report)
{
	fputs("<h2>Nodes</h2>\n<div class=\"wide\"><table><tr><th>Node</th>"
	      "<th class=\"number\">Slowest write</th><th>Address</th></tr>\n",
	      out);
	for (size_t i = 0; i < report->n_nodes; i++) {
		fputs("<tr><td class=\"text\">", out);
		put_escaped(out, report->nodes[i].name);
		fprintf(out, "</td><td class=\"number\">%" PRId64 " ms</td><td class=\"text\">", report->nodes[i].waits->worst_ms);
		put_escaped(out, report->nodes[i].label);
		fputs("</td></tr>\n", out);
	}
	fprintf(out, "</table></div>\n<p>Writes that timed out: %" PRIu64 ". Failed calls that were retried: ",
		report->load.given_up);
	drill_print_failures(out, report);
	fputs(".</p>\n", out);
}

void drill_print_html(FILE *out, const struct drill_report *report)
{
	fprintf(out,
		"<!DOCTYPE html>\n<html lang=\"en\"><head><meta charset=\"utf-8\"><meta name=\"viewport\" content=\"width=device-width\">"
		"<title>Failover drill: %s</title>\n<style>\n%s</style></head>\n<body><main>\n",
		drill_passed(report) ? "passed" : "failed", look);
	put_verdict(out, report);
	put_figures(out, report);
	put_picture(out, report);
	put_round_table(out, report);
	put_node_table(out, report);
	fputs("</main></body></html>\n", out);
}
