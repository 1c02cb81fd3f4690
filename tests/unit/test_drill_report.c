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
	struct drill_report report = {
		.kind = "transfer", .wanted = 4, .rounds = rounds, .n = 4, .unchecked = "", .ended = ""
	};

	drill_sum_up(&report);
	CHECK_NUM(report.p50_ms, 20);
	CHECK_NUM(report.p99_ms, 90);
	CHECK_NUM(report.max_ms, 90);
	assert_true(drill_passed(&report));
	report.load.failed[14] = 3; /* retried: no failure of the drill */
	assert_true(drill_passed(&report));
	report.missing = 1;
	assert_false(drill_passed(&report));
	report.missing = 0;
	report.load.svids_refused = 1;
	assert_false(drill_passed(&report));
	report.load.svids_refused = 0;
	report.unchecked = "n3";
	assert_false(drill_passed(&report));
	report.n = 0;
	drill_sum_up(&report);
	CHECK_NUM(report.max_ms, 0);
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

TEST(drill_page_escapes_and_names_what_failed)
{
	struct drill_waits waits = { 0 };
	struct drill_round rounds[2] = { { .from = "n1", .to = "n2", .from_ms = 300, .taken_ms = 500, .to_ms = 700, .stalled_ms = 210 },
					 { .from = "n2", .from_ms = 700, .taken_ms = 900 } };
	struct drill_report report = { .kind = "kill", .wanted = 2, .rounds = rounds, .n = 1, .unchecked = "", .ended = "no leader <within> 30 s & more" };
	char *text;

	drill_waits_add(&waits, 500, 210);
	report.td = "example.org";
	report.first = "n2";
	report.nodes[0] = (struct drill_node){ "n1", "/a<b", &waits };
	report.nodes[1] = (struct drill_node){ "n2", "h:2", &waits };
	report.n_nodes = 2;
	report.length_ms = 2000;
	text = page_of(&report);
	assert_non_null(strstr(text, "<h1>Failover drill: failed</h1>"));
	assert_non_null(strstr(text, "Ended early: no leader &lt;within> 30 s &amp; more."));
	assert_non_null(strstr(text, "/a&lt;b"));
	assert_non_null(strstr(text, "\"fault\" x=\"450.0\" y=\"0\" width=\"550.0\"")); /* the round that never ended */
	assert_non_null(strstr(text, "\"leads\" x=\"0.0\" y=\"88\" width=\"150.0\""));   /* n2, n1, n2 */
	assert_non_null(strstr(text, "\"leads\" x=\"150.0\" y=\"88\" width=\"100.0\""));
	assert_non_null(strstr(text, "\"leads\" x=\"350.0\" y=\"88\" width=\"100.0\""));
	free(text);
	report = (struct drill_report){ .kind = "transfer", .rounds = rounds, .unchecked = "", .ended = "", .td = "example.org" };
	text = page_of(&report); /* nothing has happened */
	assert_null(strstr(text, "nan"));
	free(text);
}
