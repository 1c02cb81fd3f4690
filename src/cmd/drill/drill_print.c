/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/print.h"
#include "cmd/drill/drill.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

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
}

bool drill_passed(const struct drill_report *report)
{
	return report->missing == 0 && report->load.svids_refused == 0 && report->load.renewals_refused == 0 && report->unchecked[0] == '\0' &&
	       report->ended[0] == '\0';
}

void drill_print_json(FILE *out, const struct drill_report *report)
{
	OWN_BUF rounds = { 0 }, failed = { 0 };

	for (const struct drill_round *r = report->rounds; r < report->rounds + report->n; r++)
		json_write_object(&rounds, J_STR("from", r->from), J_STR("to", r->to), J_NUM("term", r->term),
				  J_NUM("stalled_ms", r->stalled_ms),
				  J_IF(r->replaced[0] != '\0', J_STR("replaced", r->replaced),
				       J_STR("successor", r->successor), J_NUM("repaired_ms", r->repaired_ms)));
	for (int i = 0; i < DRILL_CODES; i++)
		if (report->load.failed[i] > 0)
			json_write(&failed, J_NUM(code_name(i), report->load.failed[i]));
	if (report->load.lost > 0)
		json_write(&failed, J_NUM("ConnectionLost", report->load.lost));
	print_object(out, J_STR("kind", report->kind), J_NUM("rounds_wanted", report->wanted),
		     J_ARRAY("rounds", J_FROM(&rounds)),
		     J_OBJECT("stalled_ms", J_NUM("p50", report->p50_ms), J_NUM("p99", report->p99_ms),
			      J_NUM("max", report->max_ms)),
		     J_NUM("writes", report->load.writes), J_NUM("given_up", report->load.given_up),
		     J_OBJECT("failed_calls", J_FROM(&failed)), J_NUM("svids", report->load.svids),
		     J_NUM("svids_refused", report->load.svids_refused), J_NUM("renewals", report->load.renewals),
		     J_NUM("renewals_refused", report->load.renewals_refused), J_NUM("missing", report->missing),
		     J_STR("unchecked", report->unchecked), J_STR("ended", report->ended),
		     J_BOOL("passed", drill_passed(report)));
}

void drill_print_failures(FILE *out, const struct drill_report *report)
{
	const char *before = "";

	for (int i = 0; i < DRILL_CODES; i++) {
		if (report->load.failed[i] == 0)
			continue;
		fprintf(out, "%s%s %" PRIu64, before, code_name(i), report->load.failed[i]);
		before = ", ";
	}
	if (report->load.lost > 0)
		fprintf(out, "%sconnection lost %" PRIu64, before, report->load.lost);
	else if (before[0] == '\0')
		fprintf(out, "none");
}

static void print_round(FILE *out, size_t number, const struct drill_round *round)
{
	fprintf(out, "Round %-3zu        : ", number);
	if (round->replaced[0] != '\0')
		fprintf(out, "%s replaced by %s, redundancy restored after %" PRId64 " ms", round->replaced,
			round->successor, round->repaired_ms);
	else
		fprintf(out, "%s -> %s (term %" PRIu64 ")", round->from, round->to, round->term);
	fprintf(out, ", writes stalled for %" PRId64 " ms\n", round->stalled_ms);
}

void drill_print_pretty(FILE *out, const struct drill_report *report)
{
	for (size_t i = 0; i < report->n; i++)
		print_round(out, i + 1, &report->rounds[i]);
	fprintf(out, "Rounds           : %zu of %" PRId64 " (%s)\n", report->n, report->wanted, report->kind);
	fprintf(out, "Stall of writes  : p50 %" PRId64 " ms, p99 %" PRId64 " ms, max %" PRId64 " ms\n", report->p50_ms,
		report->p99_ms, report->max_ms);
	fprintf(out, "Writes           : %" PRIu64 " acknowledged, %" PRIu64 " timed out\n", report->load.writes,
		report->load.given_up);
	fprintf(out, "X509-SVIDs       : %" PRIu64 " issued, %" PRIu64 " refused\n", report->load.svids,
		report->load.svids_refused);
	fprintf(out, "Renewals         : %" PRIu64 " by agents, %" PRIu64 " refused\n", report->load.renewals,
		report->load.renewals_refused);
	if (report->load.refusal[0] != '\0')
		fprintf(out, "Last refusal     : %s\n", report->load.refusal);
	fprintf(out, "Failed calls     : ");
	drill_print_failures(out, report);
	fprintf(out, "\nMissing          : %" PRIu64 "\n", report->missing);
	if (report->unchecked[0] != '\0')
		fprintf(out, "Not checked      : %s\n", report->unchecked);
	if (report->ended[0] != '\0')
		fprintf(out, "Ended early      : %s\n", report->ended);
}
