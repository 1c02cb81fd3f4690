/* SPDX-License-Identifier: Apache-2.0 */
/* One list holds lines, requests to reopen the file, and markers that tasks wait for, so all of them keep their order.
 * An item stays at the head of the list until the writer has finished it. The lock is never held during a write.
 *
 * After an overflow, ordinary lines are dropped until the queue is half empty. A slow reader therefore sees a few long
 * gaps, each followed by one line with its size, instead of many short ones. */
#include "base/log_queue.h"

#include "base/arena.h"
#include "base/cond.h"
#include "base/fault.h"
#include "base/letter.h"
#include "base/list.h"
#include "base/log_inside.h"
#include "base/metric.h"

#include <stdlib.h>
#include <string.h>

enum {
	POLL_MS = 100,
	LAG_MS = 500,    /* the longest that a call waits for its records */
	STALL_MS = 2000, /* of one write */
	FLUSH_MS = 5000,
	RECORD_BURST = 16, /* times max_bytes */
};

enum item_kind { ITEM_LINE, ITEM_RECORD, ITEM_REOPEN, ITEM_MARKER };

struct item {
	struct link link;
	enum item_kind kind;
	enum log_level level;
	int64_t queued_ms;
	struct letter *marker;
	uint64_t lost_before; /* records that were dropped just before this record */
	size_t len;
	uint8_t text[];
};

static struct {
	atomic_bool started;
	pthread_mutex_t lock;
	pthread_cond_t wake, progress;
	struct link items;
	size_t max_bytes, line_bytes, record_bytes;
	uint64_t n_queued, n_finished, last_record; /* items are numbered from 1 */
	int64_t busy_since_ms;                      /* 0: the writer is between two items */
	bool overflowed, reopening;
	uint64_t lost_lines, lost_records; /* not yet reported in the log */
	uint64_t lost_at_tail;             /* records that were dropped after the last queued record */
	struct metric *lost_lines_total, *lost_records_total;
} queue = { .lock = PTHREAD_MUTEX_INITIALIZER, .items = { &queue.items, &queue.items } };

/* --- the list, under the lock --- */

static size_t *budget_of(const struct item *item)
{
	return item->kind == ITEM_LINE ? &queue.line_bytes : &queue.record_bytes;
}

static size_t cost_of(const struct item *item)
{
	return sizeof *item + item->len + (item->kind == ITEM_MARKER ? sizeof *item->marker : 0);
}

static struct item *push(enum item_kind kind, enum log_level level, const struct buf *line)
{
	size_t len = line == NULL ? 0 : line->len;
	struct item *item = xmalloc(sizeof *item + len);

	*item = (struct item){ .kind = kind, .level = level, .queued_ms = cond_in(0), .len = len };
	if (len > 0)
		memcpy(item->text, line->data, len);
	list_push(&queue.items, &item->link);
	*budget_of(item) += cost_of(item);
	queue.n_queued++;
	if (kind == ITEM_RECORD) {
		queue.last_record = queue.n_queued;
		item->lost_before = queue.lost_at_tail;
		queue.lost_at_tail = 0;
	}
	pthread_cond_signal(&queue.wake);
	return item;
}

static void count_loss(bool record)
{
	++*(record ? &queue.lost_records : &queue.lost_lines);
	metric_add(record ? queue.lost_records_total : queue.lost_lines_total, 1);
}

static void report_losses(void)
{
	OWN_BUF line = { 0 };
	const struct log_pair pairs[] = {
		KV_NUM("lines", (int64_t)queue.lost_lines),
		KV_NUM("audit_records", (int64_t)queue.lost_records),
		{ 0 },
	};

	log_format(&line, LOG_WARN, "Log lines were dropped because the log destination did not accept them", pairs);
	push(ITEM_LINE, LOG_WARN, &line);
	queue.lost_lines = queue.lost_records = 0;
}

static bool is_stalled(void)
{
	return queue.busy_since_ms != 0 && cond_in(0) - queue.busy_since_ms >= STALL_MS;
}

static int64_t lag_ms(void)
{
	return list_empty(&queue.items) ? 0 : cond_in(0) - LIST_ITEM(queue.items.next, struct item, link)->queued_ms;
}

static bool record_fits(void)
{
	return queue.record_bytes < queue.max_bytes * (lag_ms() < STALL_MS ? RECORD_BURST : 1);
}

/* --- the writer --- */

/* Returns false if a line could not be written. */
static bool carry_out(const struct item *item)
{
	OWN_BUF line = { 0 };
	struct err err = { 0 };

	if (item->kind == ITEM_MARKER) {
		letter_answer(item->marker);
		return true;
	}
	if (item->kind == ITEM_REOPEN) {
		if (log_reopen(&err) != CODE_OK)
			log_error("failed to rotate log after signal", KV("error", err.text));
		return true;
	}
	buf_append(&line, item->text, item->len);
	return log_output(&line, item->level, item->kind == ITEM_RECORD, item->lost_before, -1);
}

/* Under the lock. Losses are reported only after a successful write, or the report would be lost too. */
static void finish(struct item *item, bool written)
{
	list_remove(&item->link);
	*budget_of(item) -= cost_of(item);
	queue.n_finished++;
	if (queue.line_bytes <= queue.max_bytes / 2)
		queue.overflowed = false;
	if (!written)
		count_loss(item->kind == ITEM_RECORD);
	else if (item->len > 0 && !queue.overflowed && queue.lost_lines + queue.lost_records > 0)
		report_losses();
	free(item);
	pthread_cond_broadcast(&queue.progress);
}

static void *writer_main(void *arg __attribute__((unused)))
{
	pthread_setname_np(pthread_self(), "log"); /* the confinement forbids naming another thread */
	pthread_mutex_lock(&queue.lock);
	for (;;) {
		struct item *item;
		bool written;

		while (list_empty(&queue.items))
			pthread_cond_wait(&queue.wake, &queue.lock);
		item = LIST_ITEM(queue.items.next, struct item, link);
		if (item->kind == ITEM_REOPEN)
			queue.reopening = false;
		queue.busy_since_ms = cond_in(0);
		pthread_mutex_unlock(&queue.lock);
		written = carry_out(item);
		pthread_mutex_lock(&queue.lock);
		queue.busy_since_ms = 0;
		finish(item, written);
	}
	return NULL;
}

void log_queue_start(size_t max_bytes)
{
	static const char name[] = NAME "_log_dropped_total";
	pthread_t thread;

	queue.max_bytes = max_bytes;
	queue.lost_lines_total = metric_get(METRIC_COUNTER, name, METRIC_LABELS({ "kind", "line" }));
	queue.lost_records_total = metric_get(METRIC_COUNTER, name, METRIC_LABELS({ "kind", "audit" }));
	metric_set(metric_get(METRIC_GAUGE, NAME "_log_failing", NULL), 0);
	cond_init(&queue.wake);
	cond_init(&queue.progress);
	thread_start(&thread, writer_main, NULL, true);
	pthread_detach(thread);
	queue.started = true;
	atexit(log_flush);
}

/* --- for the threads that log --- */

bool log_queue_runs(void)
{
	return queue.started;
}

bool log_enqueue(const struct buf *line, enum log_level level, bool record)
{
	if (!queue.started)
		return false;
	pthread_mutex_lock(&queue.lock);
	if (queue.line_bytes >= queue.max_bytes)
		queue.overflowed = true;
	if (record ? record_fits() : level <= LOG_FATAL || !queue.overflowed) {
		push(record ? ITEM_RECORD : ITEM_LINE, level, line);
	} else {
		count_loss(record);
		queue.lost_at_tail += record;
	}
	pthread_mutex_unlock(&queue.lock);
	return true;
}

void log_rotate(void)
{
	pthread_mutex_lock(&queue.lock);
	if (!queue.reopening)
		push(ITEM_REOPEN, LOG_INFO, NULL);
	queue.reopening = true;
	pthread_mutex_unlock(&queue.lock);
}

void log_flush(void)
{
	int64_t give_up_ms = cond_in(fault_number("log.flush_ms", FLUSH_MS));

	pthread_mutex_lock(&queue.lock);
	for (uint64_t last = queue.n_queued; queue.n_finished < last && !is_stalled() && cond_in(0) < give_up_ms;)
		cond_wait_until(&queue.progress, &queue.lock, cond_in(POLL_MS));
	pthread_mutex_unlock(&queue.lock);
}

bool log_is_stalled(void)
{
	bool stalled;

	pthread_mutex_lock(&queue.lock);
	stalled = is_stalled();
	pthread_mutex_unlock(&queue.lock);
	return stalled;
}

/* --- records --- */

uint64_t log_queue_unwritten_records(void)
{
	uint64_t n;

	pthread_mutex_lock(&queue.lock);
	n = queue.lost_at_tail;
	for (struct link *at = queue.items.next; at != &queue.items; at = at->next) {
		const struct item *item = LIST_ITEM(at, struct item, link);

		if (item->kind == ITEM_RECORD && (at != queue.items.next || queue.busy_since_ms == 0))
			n += 1 + item->lost_before;
	}
	pthread_mutex_unlock(&queue.lock);
	return n;
}

void log_await_records(int64_t deadline_ms)
{
	struct letter *marker = NULL; /* the writer answers it when it has finished all earlier items */

	pthread_mutex_lock(&queue.lock);
	if (queue.n_finished < queue.last_record && lag_ms() < LAG_MS) {
		marker = xcalloc(1, sizeof *marker);
		letter_init(marker, NULL);
		push(ITEM_MARKER, LOG_INFO, NULL)->marker = marker;
	}
	pthread_mutex_unlock(&queue.lock);
	if (marker == NULL)
		return;
	letter_wait(marker, clock_sooner(deadline_ms, LAG_MS));
	letter_unref(marker);
}
