/* SPDX-License-Identifier: Apache-2.0 */
/* A table of callers, and sums for each kind. The table has a lock, for connections come and go seldom; what calls change
 * is atomic. A caller is in the table as long as it has a connection. */
#include "grpc/quota.h"

#include "base/arena.h"
#include "base/clock.h"
#include "base/limits.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/metric.h"
#include "base/sum.h"

#include <malloc.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

enum {
	SHELVES = 4096,
	SAY_AGAIN_MS = 60 * 1000,
	SHORT_MS = 10 * 1000, /* how long a refused call is remembered */
	CONNECTION_COST = 32 << 10, /* memory of an idle connection with TLS */
	FLOOD = 32 << 20,           /* bytes that waited at a time */
	CHURN = 128 << 20,          /* bytes that have been freed */
};

struct quota {
	struct quota *next;
	enum quota_kind kind;
	atomic_size_t connections;
	atomic_int calls, watches;
	atomic_llong bytes;
	char name[];
};

static struct quota *shelves[SHELVES];
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;

static atomic_int calls_of[QUOTA_KINDS], watches;
static _Atomic int64_t short_ms = INT64_MIN / 2; /* when a call found all places taken */
static atomic_llong bytes_of[QUOTA_KINDS];

static long long known_bytes_max;
static size_t anonymous_max;
static struct metric *refusals[QUOTA_KINDS][QUOTA_LIMITS]; /* there from the start, so that the first one is seen to be one more */
static pthread_once_t measured = PTHREAD_ONCE_INIT;

static const struct {
	const char *label, *text;
} kinds[QUOTA_KINDS] = {
	[QUOTA_LOCAL] = { "local", "local" },
	[QUOTA_ANONYMOUS] = { "anonymous", "without certificate" },
	[QUOTA_KNOWN] = { "known", "with certificate" },
};

static const struct {
	const char *label, *msg;
} limits[QUOTA_LIMITS] = {
	[QUOTA_CONNECTIONS] = { "connections", "Too many connections; closing idle connections" },
	[QUOTA_CALLS] = { "calls", "Too many calls in flight; rejecting new calls" },
	[QUOTA_MEMORY] = { "memory", "Queued requests use too much memory; rejecting the largest requests" },
	[QUOTA_SILENCE] = { "silence", "Aborting calls that sent no request message in time" },
	[QUOTA_LINES] = { "lines", "Too many calls are failing; suppressing most of their log lines" },
	[QUOTA_NEWS] = { "news", "Too many agents are watching for changes; additional agents must poll" },
};

static void measure(void)
{
	uint64_t memory = memory_allowed(), anonymous = memory / 8 / CONNECTION_COST;

	known_bytes_max = (long long)(memory / 4);
	anonymous_max = anonymous < LIMIT_ANON_CONNECTIONS ? (size_t)anonymous : LIMIT_ANON_CONNECTIONS;
	for (int kind = 0; kind < QUOTA_KINDS; kind++)
		for (int limit = 0; limit < QUOTA_LIMITS; limit++)
			refusals[kind][limit] =
				metric_get(METRIC_COUNTER, NAME "_refused_total",
					   METRIC_LABELS({ "caller", kinds[kind].label }, { "limit", limits[limit].label }));
}

size_t quota_anonymous_max(void)
{
	pthread_once(&measured, measure);
	return anonymous_max;
}

/* --- memory that is free again --- */

/* After a flood malloc keeps what it was given, in pieces between what is in use; and while connections come and go it takes
 * more and more. The system gets it back once most of it is free, and of strangers' also whenever CHURN has been. */
static void take_memory(enum quota_kind kind, long long bytes) /* less than 0: gives it back */
{
	static atomic_llong taken[QUOTA_KINDS], highest[QUOTA_KINDS], freed; /* the latter two since the last time */
	long long now = atomic_fetch_add_explicit(&taken[kind], bytes, memory_order_relaxed) + bytes;
	long long high = atomic_load_explicit(&highest[kind], memory_order_relaxed), churn = 0;

	if (now > high) {
		atomic_compare_exchange_strong(&highest[kind], &high, now);
		return;
	}
	if (kind == QUOTA_ANONYMOUS && bytes < 0)
		churn = atomic_fetch_sub_explicit(&freed, bytes, memory_order_relaxed) - bytes;
	if (churn < CHURN && (high < FLOOD || now > high / 8))
		return;
	if (atomic_compare_exchange_strong(&highest[kind], &high, now)) {
		atomic_store(&freed, 0);
		malloc_trim(0);
	}
}

/* --- callers --- */

static struct quota **shelf_of(enum quota_kind kind, const char *name)
{
	return &shelves[sum_add(kind, name, strlen(name)) % SHELVES];
}

struct quota *quota_get(enum quota_kind kind, const char *name)
{
	struct quota **shelf = shelf_of(kind, name), *quota;

	pthread_once(&measured, measure);
	pthread_mutex_lock(&lock);
	for (quota = *shelf; quota != NULL; quota = quota->next)
		if (quota->kind == kind && strcmp(quota->name, name) == 0)
			break;
	if (quota == NULL) {
		quota = xcalloc(1, sizeof *quota + strlen(name) + 1);
		quota->kind = kind;
		strcpy(quota->name, name);
		quota->next = *shelf;
		*shelf = quota;
	}
	atomic_fetch_add(&quota->connections, 1);
	pthread_mutex_unlock(&lock);
	take_memory(kind, CONNECTION_COST);
	return quota;
}

void quota_put(struct quota *quota)
{
	struct quota **at;

	if (quota == NULL)
		return;
	take_memory(quota->kind, -CONNECTION_COST);
	pthread_mutex_lock(&lock);
	if (atomic_fetch_sub(&quota->connections, 1) == 1) {
		for (at = shelf_of(quota->kind, quota->name); *at != quota;)
			at = &(*at)->next;
		*at = quota->next;
		free(quota);
	}
	pthread_mutex_unlock(&lock);
}

size_t quota_connections(const struct quota *quota)
{
	return atomic_load_explicit(&quota->connections, memory_order_relaxed);
}

/* --- calls --- */

static int anonymous_and_known(void)
{
	return atomic_load_explicit(&calls_of[QUOTA_ANONYMOUS], memory_order_relaxed) +
	       atomic_load_explicit(&calls_of[QUOTA_KNOWN], memory_order_relaxed);
}

static bool has_room(const struct quota *quota, int of_kind, int of_caller)
{
	switch (quota->kind) {
	case QUOTA_LOCAL:
		return of_kind < LIMIT_CALLS_LOCAL;
	case QUOTA_ANONYMOUS:
		return of_kind < LIMIT_ANON_CALLS;
	default:
		if (anonymous_and_known() > LIMIT_CALLS_TCP) {
			atomic_store(&short_ms, clock_mono_ms());
			return false;
		}
		return of_caller < LIMIT_CALLS_CALLER;
	}
}

bool quota_begin_call(struct quota *quota)
{
	int of_kind = atomic_fetch_add_explicit(&calls_of[quota->kind], 1, memory_order_relaxed);
	int of_caller = atomic_fetch_add_explicit(&quota->calls, 1, memory_order_relaxed);

	if (has_room(quota, of_kind, of_caller))
		return true;
	quota_end_call(quota);
	quota_refused(quota->kind, QUOTA_CALLS, quota->name);
	return false;
}

void quota_end_call(struct quota *quota)
{
	atomic_fetch_sub_explicit(&calls_of[quota->kind], 1, memory_order_relaxed);
	atomic_fetch_sub_explicit(&quota->calls, 1, memory_order_relaxed);
}

bool quota_begin_watch(struct quota *quota)
{
	int of_all = atomic_fetch_add(&watches, 1), of_caller = atomic_fetch_add(&quota->watches, 1);

	if (of_all < LIMIT_NEWS && of_caller < LIMIT_NEWS_CALLER)
		return true;
	quota_end_watch(quota);
	return false;
}

void quota_end_watch(struct quota *quota)
{
	atomic_fetch_sub(&watches, 1);
	atomic_fetch_sub(&quota->watches, 1);
}

/* --- memory --- */

void quota_hold(struct quota *quota, ptrdiff_t bytes)
{
	atomic_fetch_add_explicit(&bytes_of[quota->kind], bytes, memory_order_relaxed);
	atomic_fetch_add_explicit(&quota->bytes, bytes, memory_order_relaxed);
	take_memory(quota->kind, bytes);
}

bool quota_is_over(const struct quota *quota)
{
	return quota->kind == QUOTA_KNOWN &&
	       atomic_load_explicit(&bytes_of[QUOTA_KNOWN], memory_order_relaxed) > known_bytes_max &&
	       atomic_load_explicit(&quota->bytes, memory_order_relaxed) > known_bytes_max / LIMIT_CALLER_PART;
}

bool quota_anonymous_are_over(void)
{
	return atomic_load_explicit(&bytes_of[QUOTA_ANONYMOUS], memory_order_relaxed) > LIMIT_ANON_MEMORY;
}

/* --- refusals --- */

void quota_refused(enum quota_kind kind, enum quota_limit limit, const char *name)
{
	static _Atomic int64_t said_ms[QUOTA_KINDS][QUOTA_LIMITS];
	int64_t now = clock_mono_ms(), said = atomic_load(&said_ms[kind][limit]);

	pthread_once(&measured, measure);
	metric_add(refusals[kind][limit], 1);
	if ((said == 0 || now - said >= SAY_AGAIN_MS) && atomic_compare_exchange_strong(&said_ms[kind][limit], &said, now))
		log_warn(limits[limit].msg, KV("subsystem_name", "endpoints"), KV("callers", kinds[kind].text),
			 KV("last_caller", name[0] != '\0' ? name : NULL));
}

bool quota_may_log(const char *name)
{
	static _Atomic int64_t paid_ms; /* until when the lines of before have been paid for */
	int64_t now = clock_mono_ms(), paid = atomic_load(&paid_ms), next;

	do {
		if (paid > now + (int64_t)LIMIT_ANON_LINES * LIMIT_ANON_LINE_MS) {
			quota_refused(QUOTA_ANONYMOUS, QUOTA_LINES, name);
			return false;
		}
		next = (paid > now ? paid : now) + LIMIT_ANON_LINE_MS;
	} while (!atomic_compare_exchange_weak(&paid_ms, &paid, next));
	return true;
}

bool quota_is_short(void)
{
	return clock_mono_ms() - atomic_load(&short_ms) < SHORT_MS;
}
