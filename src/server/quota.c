/* SPDX-License-Identifier: Apache-2.0 */
/* Each kind of caller has a root account, with one child for each connected caller. */
#include "server/quota.h"

#include "base/clock.h"
#include "base/limits.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/metric.h"

#include <malloc.h>
#include <pthread.h>

enum {
	SAY_AGAIN_MS = 60 * 1000,
	SHORT_MS = 10 * 1000,       /* how long a refused call is remembered */
	CONNECTION_COST = 32 << 10, /* memory of an idle connection with TLS */
	FLOOD = 32 << 20,           /* bytes that waited at a time */
	CHURN = 128 << 20,          /* bytes that have been freed */
};

static struct account totals[QUOTA_KINDS];
static _Atomic int64_t short_ms = INT64_MIN / 2; /* when the limit for all calls was last reached */

static long long known_bytes_max;
static size_t anonymous_max;
static struct metric
	*refusals[QUOTA_KINDS][QUOTA_LIMITS]; /* there from the start, so that the first one is seen to be one more */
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
			refusals[kind][limit] = metric_get(
				METRIC_COUNTER, NAME "_refused_total",
				METRIC_LABELS({ "caller", kinds[kind].label }, { "limit", limits[limit].label }));
}

size_t quota_anonymous_max(void)
{
	pthread_once(&measured, measure);
	return anonymous_max;
}

/* --- memory that is free again --- */

/* After a flood, malloc keeps free fragments between the blocks in use, and its heap grows while connections come and
 * go. Trim the heap when most of the peak is free again, and whenever anonymous callers have freed CHURN bytes. */
void quota_note_memory(enum quota_kind kind, ptrdiff_t bytes)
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

/* --- limits --- */

struct account *quota_open(enum quota_kind kind, const char *name)
{
	pthread_once(&measured, measure);
	quota_note_memory(kind, CONNECTION_COST);
	return account_open(&totals[kind], NULL, name);
}

void quota_close(struct account *caller)
{
	quota_note_memory(quota_kind(caller), -CONNECTION_COST);
	account_close(caller);
}

enum quota_kind quota_kind(const struct account *caller)
{
	return (enum quota_kind)(caller->parent - totals);
}

static bool is_within_call_limits(const struct account *caller)
{
	ptrdiff_t of_kind = account_used(caller->parent, RESOURCE_CALLS);

	if (quota_kind(caller) != QUOTA_KNOWN)
		return of_kind <= (quota_kind(caller) == QUOTA_LOCAL ? LIMIT_CALLS_LOCAL : LIMIT_ANON_CALLS);
	if (of_kind + account_used(&totals[QUOTA_ANONYMOUS], RESOURCE_CALLS) > LIMIT_CALLS_TCP) {
		atomic_store(&short_ms, clock_mono_ms());
		return false;
	}
	return account_used(caller, RESOURCE_CALLS) <= LIMIT_CALLS_CALLER;
}

bool quota_allows_call(const struct account *caller)
{
	if (is_within_call_limits(caller))
		return true;
	quota_refused(quota_kind(caller), QUOTA_CALLS, caller->name);
	return false;
}

bool quota_begin_watch(struct account *caller)
{
	account_charge(caller, RESOURCE_WATCHES, 1);
	if (account_used(caller->parent, RESOURCE_WATCHES) <= LIMIT_NEWS &&
	    account_used(caller, RESOURCE_WATCHES) <= LIMIT_NEWS_CALLER)
		return true;
	account_charge(caller, RESOURCE_WATCHES, -1);
	return false;
}

bool quota_is_over(const struct account *caller)
{
	return quota_kind(caller) == QUOTA_KNOWN && account_used(caller->parent, RESOURCE_BYTES) > known_bytes_max &&
	       account_used(caller, RESOURCE_BYTES) > known_bytes_max / LIMIT_CALLER_PART;
}

bool quota_anonymous_are_over(void)
{
	return account_used(&totals[QUOTA_ANONYMOUS], RESOURCE_BYTES) > LIMIT_ANON_MEMORY;
}

/* --- refusals --- */

void quota_refused(enum quota_kind kind, enum quota_limit limit, const char *name)
{
	static _Atomic int64_t said_ms[QUOTA_KINDS][QUOTA_LIMITS];
	int64_t now = clock_mono_ms(), said = atomic_load(&said_ms[kind][limit]);

	pthread_once(&measured, measure);
	metric_add(refusals[kind][limit], 1);
	if ((said == 0 || now - said >= SAY_AGAIN_MS) &&
	    atomic_compare_exchange_strong(&said_ms[kind][limit], &said, now))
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
