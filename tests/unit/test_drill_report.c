/* SPDX-License-Identifier: Apache-2.0 */
/* The verdict of `drill failover`, and its text, JSON and HTML forms. */
#include "cmd/drill/drill.h"
#include "lib/test.h"

#include <stdlib.h>
#include <string.h>

TEST(drill_percentiles_and_verdict)
{
	struct drill_round rounds[4] = {
		{ .stalled_ms = 30 }, { .stalled_ms = 10 }, { .stalled_ms = 90 }, { .stalled_ms = 20 }
	};
	struct drill_report report = { .wanted = 4, .rounds = rounds, .n = 4, .completed = 4 }, bad[7];

	drill_sum_up(&report);
	CHECK_NUM(report.p50_ms, 20);
	CHECK_NUM(report.p99_ms, 90);
	CHECK_NUM(report.max_ms, 90);
	report.load.failed[14] = 3; /* calls that were retried do not fail the drill */
	assert_true(drill_passed(&report));
	report.stall_limit_ms = 90;
	assert_true(drill_passed(&report));
	for (size_t i = 0; i < 7; i++)
		bad[i] = report;
	bad[0].completed = 3;
	bad[1].failed_voter = "n3";
	bad[2].missing = 1;
	bad[3].n_unchecked = 1;
	bad[4].load.svids_refused = 1;
	bad[5].load.renewals_refused = 1;
	bad[6].stall_limit_ms = 89;
	for (size_t i = 0; i < 7; i++) {
		struct drill_criterion criteria[DRILL_CRITERIA_MAX];

		CHECK_NUM(drill_criteria(&bad[i], criteria), 7);
		for (size_t c = 0; c < 7; c++)
			CHECK_NUM(criteria[c].met, c != i);
		assert_false(drill_passed(&bad[i]));
	}
}

TEST(drill_waits_keep_the_longest)
{
	struct drill_waits waits = { 0 };

	drill_waits_add(&waits, 12, 3);
	drill_waits_add(&waits, 8, 20); /* 8 to 28 ms */
	CHECK_NUM(waits.step_ms, 5);
	CHECK_NUM(waits.n, 6);
	CHECK_NUM(waits.slowest_ms[0], 0);
	for (int i = 1; i < 6; i++)
		CHECK_NUM(waits.slowest_ms[i], 20);
	drill_waits_add(&waits, 24 * 3600 * 1000, 7); /* a day later there is less detail, and as much memory */
	assert_true(waits.n <= DRILL_COLUMNS);
	CHECK_NUM(waits.slowest_ms[0], 20);
	CHECK_NUM(waits.slowest_ms[1], 0);
	CHECK_NUM(waits.slowest_ms[waits.n - 1], 7);
	CHECK_NUM(waits.worst_ms, 20);
}

static char *page_of(const struct drill_report *report)
{
	char *text = NULL;
	size_t len;
	FILE *out = open_memstream(&text, &len);

	drill_print_html(out, report);
	fclose(out);
	return text;
}

TEST(drill_page_escapes_and_shows_the_timeline)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct drill_waits waits = { 0 };
	struct drill_round rounds[2] = {
		{ .from = "n1", .to = "n2", .begun = true, .begin_ms = 500, .elected_ms = 700, .stalled_ms = 210 },
		{ .from = "n1", .begun = true, .begin_ms = 1500 },
	};
	struct drill_report report = { arena, DRILL_KILL, "example.org", .wanted = 2, .rounds = rounds, .n = 1 };
	char *text;

	report.unchecked = "";
	report.ended = "no leader <within> 30 s & more";
	drill_waits_add(&waits, 1200, 300);
	report.nodes[report.n_nodes++] = (struct drill_node){ "n1", "/a<b", &waits, true };
	report.nodes[report.n_nodes++] = (struct drill_node){ "n2", NULL, NULL, true };
	drill_period_begin(&report, "n1", DRILL_LEADER, 0);
	drill_period_end(&report, NULL, DRILL_LEADER, 500);
	drill_period_begin(&report, "n1", DRILL_DOWN, 500);
	drill_period_begin(&report, "n2", DRILL_LEADER, 700);
	drill_period_begin(&report, "n2", DRILL_LEADER, 800);
	drill_period_end(&report, NULL, DRILL_DOWN, 1100);
	report.length_ms = 2000;
	drill_sum_up(&report);
	CHECK_NUM(drill_time_in(&report, "n1", DRILL_DOWN), 600);
	text = page_of(&report);
	assert_non_null(strstr(text, "<h1>Failover drill: failed</h1>"));
	assert_non_null(strstr(text, "no leader &lt;within> 30 s &amp; more"));
	assert_non_null(strstr(text, "/a&lt;b"));
	assert_non_null(strstr(text, "\"fault\" x=\"750.0\" width=\"250.0\"")); /* the round that never ended */
	assert_non_null(strstr(text, "\"down\" x=\"250.0\" width=\"300.0\""));
	assert_non_null(strstr(text, "\"leads\" x=\"350.0\" width=\"650.0\""));
	assert_non_null(strstr(text, "(300 ms) was outside the measured rounds"));
	free(text);
}

TEST(drill_page_shows_outages_that_the_drill_did_not_cause)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct drill_round round = { .from = "n1", .begun = true, .begin_ms = 500 };
	struct drill_report report = { arena, DRILL_TRANSFER, "example.org", 1, 2000, &round };
	char *text;

	report.unchecked = report.ended = "";
	report.nodes[report.n_nodes++] = (struct drill_node){ "n1", .voter = true };
	report.nodes[report.n_nodes++] = (struct drill_node){ "n2", .voter = true };
	report.nodes[report.n_nodes++] = (struct drill_node){ "n3", .voter = true };
	report.nodes[report.n_nodes++] = (struct drill_node){ "spare" };
	drill_period_begin(&report, "spare", DRILL_UNREACHABLE, -700);
	drill_period_begin(&report, "n2", DRILL_UNREACHABLE, 1000);
	drill_period_end(&report, "n2", DRILL_UNREACHABLE, 2000);
	drill_period_begin(&report, "n3", DRILL_UNREACHABLE, 3000);
	assert_null(drill_lost_voters(&report));
	drill_period_begin(&report, "n2", DRILL_UNREACHABLE, 1500); /* another member's last contact was earlier */
	CHECK_STR(drill_lost_voters(&report), "n2, n3");
	report.length_ms = 10000;
	report.final_stall_ms = 7000;
	drill_sum_up(&report);
	CHECK_NUM(drill_time_in(&report, "spare", DRILL_UNREACHABLE), 10000);
	CHECK_NUM(drill_time_in(&report, "n2", DRILL_UNREACHABLE), 9000);
	text = page_of(&report);
	assert_non_null(strstr(text, "\"down\" x=\"300.0\" width=\"700.0\""));
	assert_non_null(strstr(text, ">never</td><td class=\"number\">9.0 s</td>"));
	assert_non_null(strstr(text, "Writes stalled for 7000 ms, which exceeds the limit"));
	assert_non_null(strstr(text, "<dd>not tested</dd>"));
	assert_non_null(strstr(text, "7000 ms</td><td colspan=\"2\"><strong class=\"bad\">did not finish"));
	free(text);
}

TEST(drill_outage_is_the_longest_of_the_nodes_that_should_serve)
{
	struct drill_round rounds[3] = { { .stalled_ms = 400 }, { .stalled_ms = 420 }, { .begun = true } };
	struct drill_report report = { .kind = DRILL_STEP_DOWN, .wanted = 3, .rounds = rounds, .n = 2, .n_nodes = 2 };

	report.nodes[0] = (struct drill_node){ "n1", .signing_pause_ms = DRILL_MINT_MS + 900, .is_measured = true };
	report.nodes[1] = (struct drill_node){ "n2", .agent_pause_ms = DRILL_RENEW_MS + 800, .is_measured = true };
	report.final_stall_ms = 12000;
	drill_sum_up(&report);
	CHECK_NUM(drill_longest_outage(&report).ms, 12000);
	CHECK_STR(drill_longest_outage(&report).service, "writes");
	report.kind = DRILL_NO_QUORUM; /* no node should take writes */
	CHECK_NUM(drill_longest_outage(&report).ms, 900);
	CHECK_STR(drill_longest_outage(&report).node, "n1");
	report.nodes[0].signing_pause_ms = DRILL_MINT_MS;
	CHECK_STR(drill_longest_outage(&report).service, "agents");
}
