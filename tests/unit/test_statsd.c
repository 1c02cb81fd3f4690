/* SPDX-License-Identifier: Apache-2.0 */
/* The limits of the StatsD sinks, and odd names. tests/e2e/monitoring/t_statsd.py compares the format with SPIRE's. */
#include "net/statsd.c"

#include "lib/test.h"

static void add_up(const struct metric_update *update, void *ctx)
{
	((double *)ctx)[update->kind] += update->value;
}

TEST(observations_are_queued_only_for_a_sink_and_up_to_a_limit)
{
	double without_sink[4] = { 0 }, with_sink[4] = { 0 };

	metric_call("a.b", CODE_OK, 1);
	metric_drain(false, add_up, without_sink);
	CHECK_NUM((int)without_sink[METRIC_SUMMARY], 0);
	metric_queue_observations(true);
	for (int i = 0; i < METRIC_QUEUE_MAX + 10; i++)
		metric_call("a.b", CODE_OK, 1);
	metric_drain(false, add_up, with_sink);
	metric_queue_observations(false);
	CHECK_NUM((int)with_sink[METRIC_SUMMARY], METRIC_QUEUE_MAX);
	CHECK_NUM((int)with_sink[METRIC_COUNTER], METRIC_QUEUE_MAX + 10);
}

TEST(a_collector_that_does_not_read_has_a_bounded_backlog)
{
	const struct config config = { .metric_prefix = "p" };
	const struct config_statsd collector = { .address = "stuck" };
	struct statsd *statsd = xcalloc(1, sizeof *statsd + sizeof statsd->sinks[0]);
	struct sink *sink = &statsd->sinks[0];
	char datagram[2 * DATAGRAM_MAX];
	int pair[2];

	CHECK_NUM(socketpair(AF_UNIX, SOCK_DGRAM | SOCK_NONBLOCK, 0, pair), 0);
	statsd->format.config = &config;
	statsd->n_sinks = 1;
	*sink = (struct sink){ .config = &collector, .fd = pair[0] };
	for (int i = 0; i < BACKLOG_MAX / 10; i++)
		add_update(&(struct metric_update){ .kind = METRIC_COUNTER, .key = "n", .value = 1 }, statsd);
	CHECK(sink->has_overflowed && sink->backlog.len < BACKLOG_MAX + 100);
	send_backlog(sink);
	CHECK(sink->backlog.len > 0);
	while (sink->backlog.len > 0) { /* the collector reads again */
		ssize_t len = recv(pair[1], datagram, sizeof datagram, 0);

		CHECK(len > 0 && len <= DATAGRAM_MAX && datagram[0] == 'p' && datagram[len - 1] == '\n');
		send_backlog(sink);
	}
	close(pair[1]);
	statsd_free(statsd);
}

TEST(names_from_plugins_cannot_break_a_line)
{
	const struct config config = { .metric_prefix = "p" };
	const struct statsd_format format = { .config = &config, .host = "node-1.example.org" };
	const struct metric_label labels[] = { { "a|b\n", "v" }, { "empty", "" } };
	struct metric_update update = { METRIC_GAUGE, "x:1|c\ny", labels, 2, 0.5 };
	OWN_BUF out = { 0 };

	statsd_line(&format, true, &update, &out);
	statsd_line(&format, false, &update, &out);
	update.value = __builtin_nan("");
	statsd_line(&format, false, &update, &out);
	CHECK_STR(buf_text(&out), "p.x_1_c_y:0.500000|g|#a_b_:v,empty,host:node-1.example.org\n"
				  "p.x_1_c_y.v..node-1.example.org:0.500000|g\n");
}

static void add_both_formats(const struct metric_update *update, void *out)
{
	const struct config config = { .metric_prefix = "p", .blocked_labels = { (const char *[]){ "code" }, 1 } };
	const struct statsd_format format = { .config = &config };

	statsd_line(&format, false, update, out);
	statsd_line(&format, true, update, out);
}

TEST(a_removed_gauge_ends_with_zeros)
{
#define ONE "p.x:1.000000|g\np.x:1|g\n"
#define ZERO "p.x:0.000000|g\np.x:0|g\n"
	static const struct {
		const char *name, *code, *lines; /* without a code, the gauge is not set again */
	} rounds[] = {
		{ "x", "a", ONE },
		{ "x", "a", ONE },
		{ "x", "b", ZERO ONE }, /* the label is blocked, so the current value must come last */
		{ "x", NULL, ZERO ZERO },
		{ "x", NULL, ZERO ZERO },
		{ "x", NULL, ZERO },
		{ "x", NULL, "" },
		{ "x_timestamp_s", "a", "p.x_timestamp_s:1.000000|g\np.x_timestamp_s:1|g\n" },
		{ "x_timestamp_s", NULL, "p.x_timestamp_s:0.000000|g\n" },
	};

	for (size_t i = 0; i < sizeof rounds / sizeof rounds[0]; i++) {
		const struct metric_label *labels = METRIC_LABELS({ "code", rounds[i].code });
		OWN_BUF lines = { 0 }, page = { 0 };

		metric_forget(rounds[i].name);
		if (rounds[i].code != NULL)
			metric_set(metric_get(METRIC_GAUGE, rounds[i].name, labels), 1);
		metric_drain(true, add_both_formats, &lines);
		CHECK_STR(buf_text(&lines), rounds[i].lines);
		metric_page(&(struct metric_page_options){ .prefix = "p" }, &page);
		CHECK_NUM(strstr(buf_text(&page), "p_x") != NULL, rounds[i].code != NULL);
	}
}
