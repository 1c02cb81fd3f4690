/* SPDX-License-Identifier: Apache-2.0 */
/* The registry is an array of series, in the order of the page. Quantiles come from two windows of logarithmic buckets,
 * four to the octave (an error below 19 %), of which one is filled while the other still counts. */
#include "base/metric.h"

#include "base/arena.h"
#include "base/clock.h"
#include "base/metric_help.h"

#include <ctype.h>
#include <math.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { QUANTILE_BUCKETS = 100, QUANTILE_LOWEST = -40, WINDOW_MS = 10 * 1000 };
enum { FINAL_ZEROS = 3 }; /* a datagram can be lost */

static const double edges[] = { 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10 };
enum { EDGES = sizeof edges / sizeof edges[0] };

struct window {
	_Atomic int64_t number; /* of the 10 s it belongs to */
	_Atomic uint32_t buckets[QUANTILE_BUCKETS];
};

struct metric {
	enum metric_kind kind;
	char *name; /* without dots */
	char *key;  /* with dots; NULL until metric_drain needs it, unless the caller's name had dots */
	struct metric_label labels[METRIC_LABELS_MAX]; /* sorted by name, values clean */
	size_t n_labels;
	uint8_t given[METRIC_LABELS_MAX]; /* the index in `labels` of the caller's first, second, ... label */
	uint64_t drained_count;           /* `count` and `gauge` at the last metric_drain */
	double drained_gauge;
	bool is_removed;     /* from metric_forget until the next metric_get */
	unsigned zeros_left; /* how often metric_drain will report 0 for the removed gauge */
	atomic_uint n_queued; /* observations that point to this series, and so keep it from being freed */
	_Atomic uint64_t count;
	_Atomic uint64_t sum_millionths;
	_Atomic double gauge;
	struct window *windows;          /* 2, of a summary */
	_Atomic uint64_t *below_or_equal; /* EDGES, of a histogram, not cumulated */
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct metric **all;
static size_t n_all;

struct observation {
	struct metric *metric;
	double value;
};
static pthread_mutex_t queue_lock = PTHREAD_MUTEX_INITIALIZER;
static struct buf queue; /* of struct observation */
static atomic_bool is_queueing;

/* Runs of what is no word character, with an underscore that follows them, become one underscore. */
void metric_put_clean(struct buf *out, const char *value)
{
	for (const char *c = value; *c != '\0'; c++) {
		if (isalnum((unsigned char)*c) || *c == '_') {
			buf_put(out, (uint8_t)*c);
			continue;
		}
		while (c[1] != '\0' && !isalnum((unsigned char)c[1]) && c[1] != '_')
			c++;
		if (c[1] == '_')
			c++;
		buf_put(out, '_');
	}
}

/* The labels as they are kept: cleaned, in the order of their names. Texts are the caller's to free. */
static size_t take_labels(const struct metric_label *from, struct metric_label out[METRIC_LABELS_MAX])
{
	size_t n = 0;

	for (; from != NULL && from->name != NULL && n < METRIC_LABELS_MAX; from++, n++) {
		OWN_BUF clean = { 0 };
		size_t at = n;

		metric_put_clean(&clean, from->value);
		for (; at > 0 && strcmp(out[at - 1].name, from->name) > 0; at--)
			out[at] = out[at - 1];
		out[at] = (struct metric_label){ xstrdup(from->name), xstrdup(buf_text(&clean)) };
	}
	return n;
}

static void free_labels(struct metric_label *labels, size_t n)
{
	for (size_t i = 0; i < n; i++) {
		free((void *)(uintptr_t)labels[i].name);
		free((void *)(uintptr_t)labels[i].value);
	}
}

static int compare(const struct metric *m, const char *name, const struct metric_label *labels, size_t n)
{
	int order = strcmp(m->name, name);

	for (size_t i = 0; order == 0 && i < m->n_labels && i < n; i++) {
		order = strcmp(m->labels[i].name, labels[i].name);
		if (order == 0)
			order = strcmp(m->labels[i].value, labels[i].value);
	}
	return order != 0 ? order : (m->n_labels > n) - (m->n_labels < n);
}

/* Returns whether the series exists. *at is its index, or the index at which it belongs. */
static bool find(enum metric_kind kind, const char *name, const struct metric_label *labels, size_t n, size_t *at)
{
	size_t low = 0, high = n_all;

	while (low < high) {
		size_t middle = low + (high - low) / 2;
		int order = compare(all[middle], name, labels, n) ?: (int)all[middle]->kind - (int)kind;

		if (order == 0) {
			*at = middle;
			return true;
		}
		if (order < 0)
			low = middle + 1;
		else
			high = middle;
	}
	*at = low;
	return false;
}

static void insert(struct metric *m, size_t at)
{
	all = xrealloc(all, (n_all + 1) * sizeof(struct metric *));
	memmove(all + at + 1, all + at, (n_all++ - at) * sizeof(struct metric *));
	all[at] = m;
}

static struct metric *make(enum metric_kind kind, const char *name, const struct metric_label *labels, size_t n)
{
	struct metric *m = xcalloc(1, sizeof *m);

	m->kind = kind;
	m->name = xstrdup(name);
	memcpy(m->labels, labels, n * sizeof *labels);
	m->n_labels = n;
	if (kind == METRIC_SUMMARY)
		m->windows = xcalloc(2, sizeof *m->windows);
	if (kind == METRIC_HISTOGRAM)
		m->below_or_equal = xcalloc(EDGES, sizeof *m->below_or_equal);
	return m;
}

static void remember_order(struct metric *m, const struct metric_label *given)
{
	for (size_t i = 0; i < m->n_labels; i++)
		for (size_t at = 0; at < m->n_labels; at++)
			if (strcmp(m->labels[at].name, given[i].name) == 0)
				m->given[i] = (uint8_t)at;
}

struct metric *metric_get(enum metric_kind kind, const char *name, const struct metric_label *labels)
{
	struct metric_label taken[METRIC_LABELS_MAX];
	size_t n = take_labels(labels, taken), at;
	char *flat = xstrdup(name);
	struct metric *m;

	for (char *dot = flat; (dot = strchr(dot, '.')) != NULL;)
		*dot = '_';
	pthread_mutex_lock(&lock);
	if (find(kind, flat, taken, n, &at)) {
		m = all[at];
		free_labels(taken, n);
		m->is_removed = false;
	} else {
		m = make(kind, flat, taken, n);
		m->key = strchr(name, '.') != NULL ? xstrdup(name) : NULL;
		remember_order(m, labels);
		insert(m, at);
	}
	pthread_mutex_unlock(&lock);
	free(flat);
	return m;
}

void metric_add(struct metric *m, uint64_t n)
{
	atomic_fetch_add_explicit(&m->count, n, memory_order_relaxed);
}

void metric_set(struct metric *m, double value)
{
	atomic_store_explicit(&m->gauge, value, memory_order_relaxed);
	atomic_store_explicit(&m->count, 1, memory_order_relaxed);
}

/* 2 to the power of (bucket + QUANTILE_LOWEST) / 4. With exp2, the agent would load libm, which takes 350 KiB. */
static double upper_bound(int bucket)
{
	static const double quarters[] = { 1, 1.189207115002721, 1.4142135623730951, 1.681792830507429 };

	return quarters[bucket % 4] * (1 << bucket / 4) / (1 << -QUANTILE_LOWEST / 4);
}

static int quantile_bucket(double value)
{
	int bucket = 0;

	for (int step = 64; step > 0; step /= 2)
		if (bucket + step < QUANTILE_BUCKETS && upper_bound(bucket + step - 1) < value)
			bucket += step;
	return bucket;
}

static void observe_window(struct metric *m, double value)
{
	int64_t number = clock_mono_ms() / WINDOW_MS;
	struct window *window = &m->windows[number & 1];
	int64_t old = atomic_load_explicit(&window->number, memory_order_relaxed);
	int bucket = quantile_bucket(value);

	if (old != number && atomic_compare_exchange_strong(&window->number, &old, number))
		for (int i = 0; i < QUANTILE_BUCKETS; i++)
			atomic_store_explicit(&window->buckets[i], 0, memory_order_relaxed);
	atomic_fetch_add_explicit(&window->buckets[bucket], 1, memory_order_relaxed);
}

static void queue_observation(struct metric *m, double value)
{
	const struct observation observation = { m, value };

	pthread_mutex_lock(&queue_lock);
	if (atomic_load(&is_queueing) && queue.len < METRIC_QUEUE_MAX * sizeof observation) {
		buf_append(&queue, &observation, sizeof observation);
		m->n_queued++;
	}
	pthread_mutex_unlock(&queue_lock);
}

void metric_observe(struct metric *m, double value)
{
	if (atomic_load_explicit(&is_queueing, memory_order_relaxed))
		queue_observation(m, value);
	atomic_fetch_add_explicit(&m->count, 1, memory_order_relaxed);
	atomic_fetch_add_explicit(&m->sum_millionths, value > 0 ? (uint64_t)(value * 1e6) : 0, memory_order_relaxed);
	if (m->kind == METRIC_SUMMARY) {
		observe_window(m, value);
		return;
	}
	for (int i = 0; i < EDGES; i++)
		if (value <= edges[i]) {
			atomic_fetch_add_explicit(&m->below_or_equal[i], 1, memory_order_relaxed);
			return;
		}
}

static void lookup_call(const char *name, const struct metric_label *labels, struct metric **count,
			struct metric **elapsed)
{
	OWN_BUF text = { 0 };

	buf_printf(&text, "%s%celapsed_time", name, strchr(name, '.') != NULL ? '.' : '_');
	*count = metric_get(METRIC_COUNTER, name, labels);
	*elapsed = metric_get(METRIC_SUMMARY, buf_text(&text), labels);
}

static void count_labeled_call(const char *name, const struct metric_label *labels, double elapsed_ms)
{
	struct metric *count, *elapsed;

	lookup_call(name, labels, &count, &elapsed);
	metric_add(count, 1);
	metric_observe(elapsed, elapsed_ms);
}

void metric_call(const char *name, enum code code, double elapsed_ms)
{
	count_labeled_call(name, METRIC_LABELS({ "status", code_name(code) }), elapsed_ms);
}

void metric_call_with(const char *name, struct metric_label label, enum code code, double elapsed_ms)
{
	count_labeled_call(name, METRIC_LABELS(label, { "status", code_name(code) }), elapsed_ms);
}

void metric_call_at(struct metric_site *site, const char *name, enum code code, double elapsed_ms)
{
	size_t at = (size_t)code < sizeof site->count / sizeof site->count[0] ? (size_t)code : CODE_UNKNOWN;
	struct metric *count = atomic_load_explicit(&site->count[at], memory_order_acquire);
	struct metric *elapsed = atomic_load_explicit(&site->elapsed[at], memory_order_acquire);

	if (count == NULL || elapsed == NULL) {
		lookup_call(name, METRIC_LABELS({ "status", code_name((int)at) }), &count, &elapsed);
		atomic_store_explicit(&site->count[at], count, memory_order_release);
		atomic_store_explicit(&site->elapsed[at], elapsed, memory_order_release);
	}
	metric_add(count, 1);
	metric_observe(elapsed, elapsed_ms);
}

static struct metric *once(_Atomic(struct metric *) *kept, enum metric_kind kind, const char *name, const struct metric_label *labels)
{
	struct metric *metric = atomic_load_explicit(kept, memory_order_acquire);

	if (metric == NULL) {
		metric = metric_get(kind, name, labels);
		atomic_store_explicit(kept, metric, memory_order_release);
	}
	return metric;
}

void metric_count(struct metric_counter *counter, const char *name, const struct metric_label *labels)
{
	metric_add(once(&counter->metric, METRIC_COUNTER, name, labels), 1);
}

void metric_time(struct metric_timer *histogram, const char *name, const struct metric_label *labels, double seconds)
{
	metric_observe(once(&histogram->metric, METRIC_HISTOGRAM, name, labels), seconds);
}

static bool has_labels(const struct metric *m, const struct metric_label *labels, size_t n)
{
	size_t found = 0;

	for (size_t i = 0; i < m->n_labels && found < n; i++) /* both are sorted */
		found += strcmp(m->labels[i].name, labels[found].name) == 0 &&
			 strcmp(m->labels[i].value, labels[found].value) == 0;
	return found == n;
}

static void metric_free(struct metric *m)
{
	free_labels(m->labels, m->n_labels);
	free(m->name);
	free(m->key);
	free(m->windows);
	free(m->below_or_equal);
	free(m);
}

/* A removed series is freed by a later call, after its zeros and its observations have been reported. */
void metric_forget_labeled(const char *name, const struct metric_label *labels)
{
	struct metric_label taken[METRIC_LABELS_MAX];
	size_t n = take_labels(labels, taken), kept = 0;

	pthread_mutex_lock(&lock);
	for (size_t i = 0; i < n_all; i++) {
		struct metric *m = all[i];
		bool has_name = strcmp(m->name, name) == 0;

		if (has_name && m->is_removed && m->zeros_left == 0 && m->n_queued == 0) {
			metric_free(m);
			continue;
		}
		m->is_removed |= has_name && has_labels(m, taken, n);
		all[kept++] = m;
	}
	n_all = kept;
	pthread_mutex_unlock(&lock);
	free_labels(taken, n);
}

void metric_forget(const char *name)
{
	metric_forget_labeled(name, NULL);
}

/* --- updates for a sink that pushes --- */

void metric_queue_observations(bool on)
{
	pthread_mutex_lock(&queue_lock);
	atomic_store(&is_queueing, on);
	if (!on)
		buf_done(&queue);
	pthread_mutex_unlock(&queue_lock);
}

static void report(struct metric *m, double value, void (*each)(const struct metric_update *, void *), void *ctx)
{
	struct metric_label labels[METRIC_LABELS_MAX];

	if (m->key == NULL)
		m->key = xstrdup(metric_dotted_name(m->name));
	for (size_t i = 0; i < m->n_labels; i++)
		labels[i] = m->labels[m->given[i]];
	each(&(struct metric_update){ m->kind, m->key, labels, m->n_labels, value, m->is_removed }, ctx);
}

void metric_drain(bool all_gauges, void (*each)(const struct metric_update *update, void *ctx), void *ctx)
{
	OWN_BUF taken = { 0 };
	const struct observation *observations;

	pthread_mutex_lock(&queue_lock);
	taken = queue;
	queue = (struct buf){ 0 };
	pthread_mutex_unlock(&queue_lock);
	observations = (const void *)taken.data;

	pthread_mutex_lock(&lock);
	/* The zeros come first: with blocked labels, a current gauge can have the same name at the collector. */
	for (size_t i = 0; i < n_all && all_gauges; i++)
		if (all[i]->is_removed && all[i]->zeros_left > 0) {
			report(all[i], 0, each, ctx);
			all[i]->zeros_left--;
		}
	for (size_t i = 0; i < n_all; i++) {
		struct metric *m = all[i];
		uint64_t count = atomic_load_explicit(&m->count, memory_order_relaxed);
		double gauge = atomic_load_explicit(&m->gauge, memory_order_relaxed);
		bool is_news = count != m->drained_count || gauge != m->drained_gauge;

		if (m->kind == METRIC_COUNTER && is_news)
			report(m, (double)(count - m->drained_count), each, ctx);
		if (m->kind == METRIC_GAUGE && count > 0 && !m->is_removed && (is_news || all_gauges)) {
			report(m, gauge, each, ctx);
			m->zeros_left = FINAL_ZEROS;
		}
		m->drained_count = count;
		m->drained_gauge = gauge;
	}
	pthread_mutex_unlock(&lock);
	for (size_t i = 0; i < taken.len / sizeof *observations; i++) {
		report(observations[i].metric, observations[i].value, each, ctx);
		observations[i].metric->n_queued--;
	}
}

/* --- the page --- */

struct page {
	const struct metric_page_options *options;
	const struct metric *metric;
	struct buf *out;
	const char *prefix; /* "spire_server_" or "" */
};

static void put_name(struct page *page, const char *suffix)
{
	buf_printf(page->out, "%s%s%s", page->prefix, page->metric->name, suffix);
}

/* All labels in the order of their names, the quantile last, as Prometheus' own library has them. */
static void put_labels(struct page *page, const char *extra)
{
	const struct metric_page_options *options = page->options;
	const struct metric *m = page->metric;
	const struct metric_label common[] = { { "host", options->host }, { "trust_domain", options->trust_domain } };
	const char *between = "{";
	size_t own = 0;

	for (size_t i = 0; i <= 2; i++) {
		for (; own < m->n_labels && (i == 2 || strcmp(m->labels[own].name, common[i].name) < 0); own++, between = ",")
			buf_printf(page->out, "%s%s=\"%s\"", between, m->labels[own].name, m->labels[own].value);
		if (i < 2 && common[i].value != NULL) {
			buf_printf(page->out, "%s%s=\"", between, common[i].name);
			metric_put_clean(page->out, common[i].value);
			buf_put(page->out, '"');
			between = ",";
		}
	}
	if (extra[0] != '\0')
		buf_printf(page->out, "%s%s}", between, extra);
	else if (between[0] == ',')
		buf_put(page->out, '}');
}

static void put_sample(struct page *page, const char *suffix, const char *extra, double value)
{
	put_name(page, suffix);
	put_labels(page, extra);
	if (isnan(value))
		buf_puts(page->out, " NaN\n");
	else
		buf_printf(page->out, " %.15g\n", value);
}

static double quantile(const struct metric *m, double q)
{
	int64_t number = clock_mono_ms() / WINDOW_MS;
	uint64_t counts[QUANTILE_BUCKETS] = { 0 }, total = 0, seen = 0;

	for (int w = 0; w < 2; w++) {
		int64_t of = atomic_load_explicit(&m->windows[w].number, memory_order_relaxed);

		for (int i = 0; i < QUANTILE_BUCKETS && of >= number - 1; i++)
			counts[i] += atomic_load_explicit(&m->windows[w].buckets[i], memory_order_relaxed);
	}
	for (int i = 0; i < QUANTILE_BUCKETS; i++)
		total += counts[i];
	for (int i = 0; i < QUANTILE_BUCKETS && total > 0; i++) {
		seen += counts[i];
		if ((double)seen >= q * (double)total)
			return upper_bound(i);
	}
	return NAN;
}

static void put_summary(struct page *page)
{
	const struct metric *m = page->metric;

	put_sample(page, "", "quantile=\"0.5\"", quantile(m, 0.5));
	put_sample(page, "", "quantile=\"0.9\"", quantile(m, 0.9));
	put_sample(page, "", "quantile=\"0.99\"", quantile(m, 0.99));
}

static void put_histogram(struct page *page)
{
	uint64_t total = 0;
	char le[48];

	for (int i = 0; i < EDGES; i++) {
		total += atomic_load_explicit(&page->metric->below_or_equal[i], memory_order_relaxed);
		snprintf(le, sizeof le, "le=\"%g\"", edges[i]);
		put_sample(page, "_bucket", le, (double)total);
	}
	put_sample(page, "_bucket", "le=\"+Inf\"", (double)atomic_load(&page->metric->count));
}

static void put_metric(struct page *page)
{
	const struct metric *m = page->metric;
	double count = (double)atomic_load_explicit(&m->count, memory_order_relaxed);

	switch (m->kind) {
	case METRIC_COUNTER:
		put_sample(page, "", "", count);
		return;
	case METRIC_GAUGE:
		if (count > 0)
			put_sample(page, "", "", atomic_load_explicit(&m->gauge, memory_order_relaxed));
		return;
	case METRIC_SUMMARY:
		put_summary(page);
		break;
	case METRIC_HISTOGRAM:
		put_histogram(page);
		break;
	}
	put_sample(page, "_sum", "", (double)atomic_load_explicit(&m->sum_millionths, memory_order_relaxed) / 1e6);
	put_sample(page, "_count", "", count);
}

static void put_head(struct page *page)
{
	static const char *const kinds[] = { "counter", "gauge", "summary", "histogram" };

	buf_puts(page->out, "# HELP ");
	put_name(page, " ");
	buf_printf(page->out, "%s\n# TYPE ", metric_help(page->metric->name));
	put_name(page, " ");
	buf_printf(page->out, "%s\n", kinds[page->metric->kind]);
}

/* The length of the longest of them that `name` begins with, and 1 more; 0: with none. */
static size_t longest(const char *const *beginnings, size_t n, const char *name)
{
	size_t most = 0;

	for (size_t i = 0; i < n; i++) {
		const char *at = beginnings[i];

		for (const char *c = name; *at != '\0' && (*at == *c || (*at == '.' && *c == '_')); at++)
			c++;
		if (*at == '\0' && (size_t)(at - beginnings[i]) + 1 > most)
			most = (size_t)(at - beginnings[i]) + 1;
	}
	return most;
}

static bool is_shown(const struct page *page, struct arena *arena)
{
	const struct metric_page_options *options = page->options;
	const char *name;

	if (options->n_blocked == 0)
		return true;
	name = arena_printf(arena, "%s%s", page->prefix, page->metric->name);
	return longest(options->allowed, options->n_allowed, name) >= longest(options->blocked, options->n_blocked, name);
}

void metric_page(const struct metric_page_options *options, struct buf *out)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *prefix = options->prefix[0] == '\0' ? "" : arena_printf(arena, "%s_", options->prefix);
	struct page page = { .options = options, .out = out };
	const char *last_name = "";

	pthread_mutex_lock(&lock); /* until the end, because metric_forget may free a series on another thread */
	for (size_t i = 0; i < n_all; i++) {
		page.metric = all[i];
		page.prefix = strncmp(all[i]->name, NAME "_", strlen(NAME) + 1) == 0 ? "" : prefix;
		if (all[i]->is_removed || !is_shown(&page, arena))
			continue;
		if (strcmp(last_name, all[i]->name) != 0)
			put_head(&page);
		last_name = all[i]->name;
		put_metric(&page);
	}
	pthread_mutex_unlock(&lock);
}

void metric_snake_case(const char *camel, char *out)
{
	for (const char *c = camel; *c != '\0'; c++) {
		if (isupper((unsigned char)*c) && c > camel && (islower((unsigned char)c[-1]) || islower((unsigned char)c[1])))
			*out++ = '_';
		*out++ = (char)tolower((unsigned char)*c);
	}
	*out = '\0';
}
