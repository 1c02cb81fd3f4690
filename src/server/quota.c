/* SPDX-License-Identifier: Apache-2.0 */
/* Each kind of caller has a root account, with one child for each connected caller. */
#include "server/quota.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/limits.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/metric.h"
#include "base/sum.h"
#include "net/conn_share.h"

#include <malloc.h>
#include <pthread.h>
#include <string.h>

enum {
	SAY_AGAIN_MS = 60 * 1000,
	SHORT_MS = 10 * 1000,       /* how long a refused call is remembered */
	CONNECTION_COST = 32 << 10, /* memory of an idle connection with TLS */
	CALL_COST = 64 << 10,       /* the stack of a running call */
	FEW = 16,                   /* calls or connections that never count as many */
	LINE_BUDGETS = 1024,
	FLOOD = 32 << 20,  /* bytes that waited at a time */
	CHURN = 128 << 20, /* bytes that have been freed */
};

static struct account totals[QUOTA_KINDS];
static _Atomic int64_t short_ms = INT64_MIN / 2; /* when the limit for all calls was last reached */

static ptrdiff_t bytes_max[QUOTA_KINDS]; /* of all callers of a kind */
static ptrdiff_t agent_bytes_max, caller_calls_max;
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
	[QUOTA_CONNECTIONS] = { "connections", "Too many connections; closing idle or waiting connections" },
	[QUOTA_CALLS] = { "calls", "Too many calls in flight; rejecting new calls" },
	[QUOTA_MEMORY] = { "memory", "Queued requests use too much memory; rejecting the largest requests" },
	[QUOTA_SILENCE] = { "silence", "Aborting calls that sent no request message in time" },
	[QUOTA_LINES] = { "lines", "Too many calls are failing; suppressing most of their log lines" },
	[QUOTA_NEWS] = { "news", "Too many agents are watching for changes; additional agents must poll" },
};

static ptrdiff_t at_most(ptrdiff_t value, ptrdiff_t max)
{
	return value < max ? value : max;
}

static void measure(void)
{
	uint64_t memory = memory_allowed(), anonymous = memory / 8 / CONNECTION_COST;

	bytes_max[QUOTA_LOCAL] = (ptrdiff_t)(memory / 8);
	bytes_max[QUOTA_ANONYMOUS] = at_most((ptrdiff_t)(memory / 8), LIMIT_ANON_MEMORY);
	bytes_max[QUOTA_KNOWN] = (ptrdiff_t)(memory / 4);
	agent_bytes_max = at_most(bytes_max[QUOTA_KNOWN] / 4, fault_number("quota.agent_memory", LIMIT_AGENT_MEMORY));
	caller_calls_max = at_most((ptrdiff_t)(memory / 16 / CALL_COST), LIMIT_CALLS_CALLER);
	if (caller_calls_max < LIMIT_STREAMS)
		caller_calls_max = LIMIT_STREAMS;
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

static bool is_agent(const struct account *caller)
{
	return strstr(caller->name, "/spire/agent/") != NULL;
}

/* Half of the reserve is for the first call of a connection, because clients behind one address share an account. */
static ptrdiff_t reserve_for(const struct account *caller, bool is_only_call)
{
	if (account_used(caller, RESOURCE_CALLS) <= FEW)
		return LIMIT_CALLS_RESERVE;
	return is_only_call ? LIMIT_CALLS_RESERVE / 2 : 0;
}

static bool is_within_call_limits(const struct account *caller, bool is_only_call)
{
	ptrdiff_t of_kind = account_used(caller->parent, RESOURCE_CALLS);

	if (quota_kind(caller) != QUOTA_KNOWN)
		return of_kind <= (quota_kind(caller) == QUOTA_LOCAL ? LIMIT_CALLS_LOCAL : LIMIT_ANON_CALLS) +
					  reserve_for(caller, is_only_call);
	if (of_kind + account_used(&totals[QUOTA_ANONYMOUS], RESOURCE_CALLS) >
	    LIMIT_CALLS_TCP + (is_agent(caller) ? 0 : reserve_for(caller, false))) {
		atomic_store(&short_ms, clock_mono_ms());
		return false;
	}
	return account_used(caller, RESOURCE_CALLS) <= caller_calls_max;
}

bool quota_allows_call(const struct account *caller, bool is_only_call)
{
	if (is_within_call_limits(caller, is_only_call))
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

bool quota_has_excess_connections(const struct account *caller)
{
	ptrdiff_t n = account_used(caller, RESOURCE_CONNECTIONS);

	return n > FEW &&
	       (n > (ptrdiff_t)conn_share_max(SHARE_API) / 2 ||
		n > (is_agent(caller) ? LIMIT_AGENT_CONNECTIONS : bytes_max[QUOTA_KNOWN] / 2 / CONNECTION_COST));
}

/* --- memory in use --- */

size_t quota_memory_max(const struct account *caller)
{
	enum quota_kind kind = quota_kind(caller);

	if (kind != QUOTA_KNOWN)
		return (size_t)bytes_max[kind];
	return (size_t)(is_agent(caller) ? agent_bytes_max : bytes_max[kind] / 2);
}

bool quota_is_tight(const struct account *caller)
{
	return account_used(caller, RESOURCE_BYTES) >
		       at_most((ptrdiff_t)quota_memory_max(caller), LIMIT_AGENT_MEMORY) / 2 ||
	       account_used(caller->parent, RESOURCE_BYTES) > bytes_max[quota_kind(caller)] / 2;
}

bool quota_is_over(const struct account *caller)
{
	ptrdiff_t own = account_used(caller, RESOURCE_BYTES), all_max = bytes_max[quota_kind(caller)];

	return own > (ptrdiff_t)quota_memory_max(caller) ||
	       (account_used(caller->parent, RESOURCE_BYTES) > all_max && own > all_max / LIMIT_CALLER_PART);
}

/* The margin lets refusals act first. The connection's own bytes are left out, so that one large response is never a
 * reason: other limits bound a single connection. */
static bool is_far_above(const struct account *account, ptrdiff_t conn_bytes, ptrdiff_t max)
{
	return account_used(account, RESOURCE_BYTES) - conn_bytes > max + max / 4;
}

bool quota_must_evict(const struct account *caller, ptrdiff_t conn_bytes)
{
	const struct account *all = caller->parent;
	ptrdiff_t all_max = bytes_max[quota_kind(caller)], average;

	if (quota_kind(caller) == QUOTA_ANONYMOUS)
		return account_used(all, RESOURCE_BYTES) > all_max;
	if (is_far_above(caller, conn_bytes, (ptrdiff_t)quota_memory_max(caller)))
		return true;
	average = account_used(all, RESOURCE_BYTES) / account_used(all, RESOURCE_CONNECTIONS);
	return is_far_above(all, conn_bytes, all_max) && conn_bytes >= average;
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

struct line_rate {
	int64_t burst, interval_ms;
};

/* A token bucket in one number: the time until which the earlier lines have used up the rate. */
static bool take_line(_Atomic int64_t *used_until_ms, struct line_rate rate)
{
	int64_t now = clock_mono_ms(), until = atomic_load(used_until_ms), next;

	do {
		if (until > now + rate.burst * rate.interval_ms)
			return false;
		next = (until > now ? until : now) + rate.interval_ms;
	} while (!atomic_compare_exchange_weak(used_until_ms, &until, next));
	return true;
}

/* The budgets are not in the accounts, because a client could renew its account by connecting again. */
bool quota_may_log(enum quota_kind kind, const char *name, bool is_admin)
{
	static const struct line_rate admin = { 1000, 10 }, other = { 100, 200 }, all_anonymous = { 200, 100 };
	static _Atomic int64_t budgets[QUOTA_KINDS][LINE_BUDGETS], anonymous_budget;

	if (take_line(&budgets[kind][sum_add(is_admin, name, strlen(name)) % LINE_BUDGETS], is_admin ? admin : other) &&
	    (kind != QUOTA_ANONYMOUS || take_line(&anonymous_budget, all_anonymous)))
		return true;
	quota_refused(kind, QUOTA_LINES, name);
	return false;
}

bool quota_is_short(void)
{
	return clock_mono_ms() - atomic_load(&short_ms) < SHORT_MS;
}
