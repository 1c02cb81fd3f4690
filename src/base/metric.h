/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_METRIC_H
#define BASE_METRIC_H

#include "base/buf.h"
#include "base/err.h"

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

/* What the process counts, and the page that Prometheus reads (text format 0.0.4). One registry a process, as with the log: any
 * layer counts where something happens. Thread-safe; counting is an atomic addition. Only metric_forget frees a series.
 * Names are SPIRE's without its prefix ("server_ca_sign_x509_svid", spire-operation.md 7.2), or begin with NAME "_" and
 * are exported unchanged. Every name needs a description in metric_help.c.
 *
 * StatsD needs the dots between the parts of SPIRE's names. metric_help.c has them for fixed names. A name that is
 * assembled at run time contains its dots, and the Prometheus page shows them as underscores. */

enum metric_kind {
	METRIC_COUNTER,
	METRIC_GAUGE,
	METRIC_SUMMARY,   /* quantiles 0.5 0.9 0.99 of the last 10 to 20 s, _sum, _count */
	METRIC_HISTOGRAM, /* seconds: buckets from 0.5 ms to 10 s */
};

struct metric; /* one time series */

struct metric_label {
	const char *name, *value;
};
enum { METRIC_LABELS_MAX = 5 };

/* Finds or makes a series. `labels` ends with a NULL name; NULL: none. Values are cleaned as SPIRE does ("example.org" ->
 * "example_org"). Keep the answer where it is used often. */
struct metric *metric_get(enum metric_kind kind, const char *name, const struct metric_label *labels);
#define METRIC_LABELS(...) ((const struct metric_label[]){ __VA_ARGS__, { 0 } })

void metric_add(struct metric *counter, uint64_t n);
void metric_set(struct metric *gauge, double value);
void metric_observe(struct metric *summary_or_histogram, double value);

/* SPIRE's "call": a counter NAME and a summary NAME_elapsed_time (milliseconds), both by status (a gRPC code's name). */
void metric_call(const char *name, enum code code, double elapsed_ms);

/* The same with one more label, which goes before the status. */
void metric_call_with(const char *name, struct metric_label label, enum code code, double elapsed_ms);

/* The same for what happens all the time: the series are looked up once. Zero-initialised, static or in a table of its own. */
struct metric_site {
	_Atomic(struct metric *) count[17], elapsed[17]; /* by code */
};
void metric_call_at(struct metric_site *site, const char *name, enum code code, double elapsed_ms);

/* One series that is looked up once. Static, zero-initialised; always called with the same name and labels. */
struct metric_counter {
	_Atomic(struct metric *) metric;
};
void metric_count(struct metric_counter *counter, const char *name, const struct metric_label *labels); /* + 1 */
struct metric_timer {
	_Atomic(struct metric *) metric;
};
void metric_time(struct metric_timer *histogram, const char *name, const struct metric_label *labels, double seconds);

/* Removes all series of that name, for metrics whose labels name things that come and go. Nobody may hold a pointer to
 * one of them. A StatsD collector repeats a gauge's last value, so metric_drain with `all_gauges` reports 0 for each
 * of these gauges that has not been set again. */
void metric_forget(const char *name);
/* The same for the series of that name that have at least these labels. */
void metric_forget_labeled(const char *name, const struct metric_label *labels);

struct metric_page_options {
	const char *prefix;       /* "spire_server" */
	const char *host;         /* value of the label host; NULL: without it */
	const char *trust_domain; /* value of the label trust_domain; NULL: without it */
	/* Beginnings of names, with '.' or '_' between words. The longest that fits says whether a metric is shown; none: it is. */
	const char *const *allowed, *const *blocked;
	size_t n_allowed, n_blocked;
};
void metric_page(const struct metric_page_options *options, struct buf *out);

/* Appends a label value, cleaned as metric_get does. */
void metric_put_clean(struct buf *out, const char *value);

/* --- for the one sink that pushes metrics (net/statsd.h) --- */

struct metric_update {
	enum metric_kind kind;
	const char *key;                   /* the name with its dots */
	const struct metric_label *labels; /* in the order in which metric_get got them */
	size_t n_labels;
	double value; /* a counter's increase, a gauge's value, or one observation */
	bool is_removed; /* see metric_forget */
};

/* While this is on, observations are queued for metric_drain. A full queue drops further observations. */
enum { METRIC_QUEUE_MAX = 16384 };
void metric_queue_observations(bool on);

/* Reports what has changed since the last call: counters, gauges (all of them with `all_gauges`), and the queued
 * observations. `each` may run under the registry's lock, so it must neither wait nor look up a metric. Only one
 * thread may call this function. */
void metric_drain(bool all_gauges, void (*each)(const struct metric_update *update, void *ctx), void *ctx);

/* "BatchNewX509SVID" -> "batch_new_x509svid", as SPIRE makes the names of its RPC metrics. `out` holds 2 * strlen + 1. */
void metric_snake_case(const char *camel, char *out);

#endif
