/* SPDX-License-Identifier: Apache-2.0 */
/* Token buckets. A caller that finds too few tokens joins a queue, learns when its turn should come, and tries again
 * then. Tokens are taken only when they are granted, so a caller that leaves the queue costs the others nothing. */
#include "api/call/limit.h"

#include "base/clock.h"
#include "base/cond.h"
#include "base/metric.h"
#include "base/sum.h"
#include "base/task.h"
#include "server/server.h"

#include <math.h>
#include <openssl/sha.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
	SHELVES = 1024,
	IDLE_MS = 2000 /* every bucket is full by then */,
	ATTEST_WAIT_MS = 60 * 1000,
	ATTEMPT_WAIT_MS = 2000,
	GIVE_WAY_MS = 15 * 1000,
	LOOK_AGAIN_MS = 100
};
enum { REFUND_AGAIN_MS = 10 }; /* between checks for refunds, once there has been one */

static const double ROUNDING = 1e-6; /* of a token: what sums of parts may be off by */

static const unsigned per_second[LIMITER_COUNT] = {
	[LIMITER_ATTEST] = 1,       [LIMITER_CSR] = 500,         [LIMITER_JSR] = 500,    [LIMITER_PUSH_KEY] = 500,
	[LIMITER_POST_STATUS] = 10, [LIMITER_RENEW] = 500,       [LIMITER_ATTEMPT] = 50, [LIMITER_GUESS] = 500,
	[LIMITER_REPEAT] = 1,       [LIMITER_CA_HANDOVER] = 500,
};

/* Each class has a few thousand commands in the log at most, and enough proposals to keep the log busy. */
static const struct write_class {
	size_t commands, bytes, turns;
} write_classes[] = {
	{ 1, 16 << 10, 0 },
	{ 16, 64 << 10, 96 },
	{ 128, 256 << 10, 16 },
	{ SIZE_MAX, SIZE_MAX, 4 },
};
enum { WRITE_CLASSES = sizeof write_classes / sizeof write_classes[0], AGENT_WRITES = 64 };

struct bucket {
	struct bucket *next;
	enum limiter limiter;
	double tokens;
	double queued; /* tokens that callers wait for */
	uint64_t refunds;
	int64_t at_ms; /* up to when it has been filled */
	char key[];
};

struct limiters {
	pthread_mutex_t lock;
	bool on[LIMITER_COUNT];
	struct bucket *shelves[SHELVES];
	int64_t swept_ms;
	struct turns writes[WRITE_CLASSES + 2]; /* then those of agents, and of urgent agents */
};

struct limiters *limiters_new(bool attestation, bool signing)
{
	struct limiters *limiters = xcalloc(1, sizeof *limiters);

	pthread_mutex_init(&limiters->lock, NULL);
	for (size_t i = 0; i < WRITE_CLASSES + 2; i++)
		turns_init(&limiters->writes[i], i < WRITE_CLASSES ? write_classes[i].turns : AGENT_WRITES);
	limiters->on[LIMITER_ATTEST] = limiters->on[LIMITER_ATTEMPT] = attestation;
	limiters->on[LIMITER_GUESS] = limiters->on[LIMITER_REPEAT] = attestation;
	limiters->on[LIMITER_CSR] = limiters->on[LIMITER_RENEW] = limiters->on[LIMITER_JSR] = signing;
	limiters->on[LIMITER_PUSH_KEY] = limiters->on[LIMITER_POST_STATUS] = true;
	limiters->on[LIMITER_CA_HANDOVER] = true;
	return limiters;
}

/* Drops what nobody has used for a while; everything with `everything`. */
static void sweep(struct limiters *limiters, int64_t now_ms, bool everything)
{
	for (size_t i = 0; i < SHELVES; i++)
		for (struct bucket **at = &limiters->shelves[i]; *at != NULL;) {
			struct bucket *bucket = *at;

			if (everything || (now_ms - bucket->at_ms > IDLE_MS && bucket->queued == 0)) {
				*at = bucket->next;
				free(bucket);
			} else {
				at = &bucket->next;
			}
		}
	limiters->swept_ms = now_ms;
}

void limiters_free(struct limiters *limiters)
{
	if (limiters == NULL)
		return;
	sweep(limiters, 0, true);
	for (size_t i = 0; i < WRITE_CLASSES + 2; i++)
		turns_done(&limiters->writes[i]);
	pthread_mutex_destroy(&limiters->lock);
	free(limiters);
}

static struct bucket *find(struct limiters *limiters, enum limiter limiter, const char *key, int64_t now_ms)
{
	struct bucket **shelf = &limiters->shelves[sum_add(limiter, key, strlen(key)) % SHELVES], *bucket;

	for (bucket = *shelf; bucket != NULL; bucket = bucket->next)
		if (bucket->limiter == limiter && strcmp(bucket->key, key) == 0)
			return bucket;
	bucket = xcalloc(1, sizeof *bucket + strlen(key) + 1);
	bucket->limiter = limiter;
	bucket->tokens = per_second[limiter];
	bucket->at_ms = now_ms;
	strcpy(bucket->key, key);
	bucket->next = *shelf;
	*shelf = bucket;
	return bucket;
}

static void fill(struct bucket *bucket, int64_t now_ms)
{
	unsigned rate = per_second[bucket->limiter];

	if (now_ms > bucket->at_ms)
		bucket->tokens = fmin(rate, bucket->tokens + (double)(now_ms - bucket->at_ms) * rate / 1000);
	bucket->at_ms = now_ms;
}

enum code limiters_take(struct limiters *limiters, enum limiter limiter, const char *key, unsigned n, int64_t now_ms,
			int64_t deadline_ms, bool *queued, int64_t *wait_ms, struct err *err)
{
	struct bucket *bucket;
	enum code rc = CODE_OK;
	double missing;

	*wait_ms = 0;
	if (!limiters->on[limiter])
		return CODE_OK;
	if (n > per_second[limiter])
		return err_set(err, CODE_RESOURCE_EXHAUSTED, "rate (%u) exceeds burst size (%u)", n,
			       per_second[limiter]);
	pthread_mutex_lock(&limiters->lock);
	if (now_ms - limiters->swept_ms > IDLE_MS)
		sweep(limiters, now_ms, false);
	bucket = find(limiters, limiter, key, now_ms);
	fill(bucket, now_ms);
	if (*queued)
		bucket->queued -= n;
	missing = n - bucket->tokens + (*queued ? 0 : bucket->queued); /* whoever has waited already goes first */
	*queued = missing > ROUNDING;
	if (*queued)
		*wait_ms = (int64_t)ceil((missing - ROUNDING) * 1000 / per_second[limiter]);
	if (deadline_ms != INT64_MAX && now_ms + *wait_ms > deadline_ms) {
		*queued = false;
		rc = err_set(err, CODE_RESOURCE_EXHAUSTED, "rate: Wait(n=%u) would exceed context deadline", n);
	} else if (*queued) {
		bucket->queued += n;
	} else {
		bucket->tokens -= n;
	}
	pthread_mutex_unlock(&limiters->lock);
	return rc;
}

void limiters_leave(struct limiters *limiters, enum limiter limiter, const char *key, unsigned n)
{
	pthread_mutex_lock(&limiters->lock);
	find(limiters, limiter, key, clock_mono_ms())->queued -= n;
	pthread_mutex_unlock(&limiters->lock);
}

struct turns *limiters_write_turns(struct limiters *limiters, size_t n, size_t bytes)
{
	size_t i = 0;

	while (n > write_classes[i].commands || bytes > write_classes[i].bytes)
		i++;
	return write_classes[i].turns > 0 ? &limiters->writes[i] : NULL;
}

struct turns *limiters_agent_turns(struct limiters *limiters, bool is_urgent)
{
	return &limiters->writes[WRITE_CLASSES + is_urgent];
}

/* --- calls --- */

struct demand {
	enum limiter limiter;
	const char *key;
	unsigned n;
	int64_t until_ms;
};

static const char *key_of(const struct caller *caller)
{
	return caller->id != NULL ? caller->id : caller->ip;
}

static uint64_t count_refunds(struct limiters *limiters, const char *key)
{
	uint64_t n;

	pthread_mutex_lock(&limiters->lock);
	n = find(limiters, LIMITER_ATTEST, key, clock_mono_ms())->refunds;
	pthread_mutex_unlock(&limiters->lock);
	return n;
}

/* Each refund moves the queue of attestations forward by one token. */
static enum code sleep_in_queue(struct limiters *limiters, const struct demand *demand, int64_t wait_ms)
{
	int64_t due_ms = clock_mono_ms() + wait_ms, pause_ms = LOOK_AGAIN_MS;
	uint64_t seen, refunds;

	if (demand->limiter != LIMITER_ATTEST)
		return task_sleep(wait_ms);
	for (seen = count_refunds(limiters, demand->key); (wait_ms = due_ms - clock_mono_ms()) > 0; seen = refunds) {
		TRY(task_sleep(wait_ms < pause_ms ? wait_ms : pause_ms));
		refunds = count_refunds(limiters, demand->key);
		due_ms -= (int64_t)(refunds - seen) * 1000 / per_second[LIMITER_ATTEST];
		if (refunds > seen)
			pause_ms = REFUND_AGAIN_MS;
	}
	return CODE_OK;
}

static enum code wait_for_turn(struct call *call, const struct demand *demand, const char *what)
{
	struct limiters *limiters = call->server->limiters;
	bool queued = false;

	for (;;) {
		int64_t wait_ms;
		enum code rc;

		if (limiters_take(limiters, demand->limiter, demand->key, demand->n, clock_mono_ms(), demand->until_ms,
				  &queued, &wait_ms, call->err) != CODE_OK)
			return err_wrap(call->err, CODE_RESOURCE_EXHAUSTED, "%s", what);
		if (!queued)
			return CODE_OK;
		rc = sleep_in_queue(limiters, demand, wait_ms);
		if (rc != CODE_OK) {
			limiters_leave(limiters, demand->limiter, demand->key, demand->n);
			return err_set(call->err, rc, "%s: the call was canceled while it waited", what);
		}
	}
}

bool call_is_in_crowd(const struct call *call)
{
	bool is_first = call->conn != NULL && call->conn->is_first; /* a flood from another address does not count */

	return (is_first ? call->api->first_crowded_until_ms : call->api->crowded_until_ms) - clock_mono_ms() >
	       LOOK_AGAIN_MS;
}

enum code call_give_way(struct call *call)
{
	int64_t now = clock_mono_ms(), until_ms = now + (clock_sooner(call->deadline_ms, 2 * GIVE_WAY_MS) - now) / 2;

	while (call_is_in_crowd(call) && clock_mono_ms() < until_ms) {
		enum code rc = task_sleep(LOOK_AGAIN_MS);

		if (rc != CODE_OK)
			return err_set(call->err, rc,
				       "the call was canceled while it waited behind higher-priority calls");
	}
	return CODE_OK;
}

static bool is_limited(const struct call *call, enum limiter limiter)
{
	return !call->caller->local && call->server->limiters->on[limiter];
}

static enum code count_wait(struct call *call, int64_t begin_ms, enum code rc)
{
	char name[128];

	snprintf(name, sizeof name, "rateLimit.%s", route_metric(call->route) + strlen("rpc."));
	metric_call_at(&call->route->metrics->rate_limits, name, rc, (double)(clock_mono_ms() - begin_ms));
	return rc;
}

enum code call_limit(struct call *call, enum limiter limiter, unsigned n, const char *what)
{
	const struct demand demand = { limiter, key_of(call->caller), n, call->deadline_ms };
	int64_t begin_ms = clock_mono_ms();

	return is_limited(call, limiter) ? count_wait(call, begin_ms, wait_for_turn(call, &demand, what)) : CODE_OK;
}

enum code call_limit_key(struct call *call, enum limiter limiter, const char *key)
{
	return wait_for_turn(call, &(struct demand){ limiter, key, 1, clock_mono_ms() + ATTEMPT_WAIT_MS }, key);
}

/* A client that repeats one payload waits behind itself. The second stage bounds guesses and the attestors' work.
 * Its queue is short, because the last stage admits only 60 of the calls that pass. With a long queue, a fleet behind
 * one address would hold all anonymous calls, and reach the last stage with no time left. */
static enum code pass_stages(struct call *call, struct span payload, futile_fn *is_futile, bool *has_token)
{
	static const char what[] = "rejecting request due to attest agent rate limiting";
	int64_t until_ms = clock_sooner(call->deadline_ms, ATTEST_WAIT_MS); /* the caller need not set a deadline */
	enum limiter attempts = is_futile != NULL ? LIMITER_GUESS : LIMITER_ATTEMPT;
	const char *key = key_of(call->caller), *repeat;
	uint8_t digest[SHA256_DIGEST_LENGTH];

	SHA256(payload.data, payload.len, digest);
	repeat = arena_printf(call->arena, "%s %s", key, arena_hex(call->arena, digest, sizeof digest / 4));
	TRY(wait_for_turn(call, &(struct demand){ LIMITER_REPEAT, repeat, 1, until_ms }, what));
	TRY(wait_for_turn(call, &(struct demand){ attempts, key, 1, clock_sooner(until_ms, ATTEMPT_WAIT_MS) }, what));
	if (is_futile != NULL && is_futile(call, payload))
		return CODE_OK;
	TRY(wait_for_turn(call, &(struct demand){ LIMITER_ATTEST, key, 1, until_ms }, what));
	*has_token = true;
	return CODE_OK;
}

enum code call_limit_attestation(struct call *call, struct span payload, futile_fn *is_futile, bool *has_token)
{
	int64_t begin_ms = clock_mono_ms();

	*has_token = false;
	if (!is_limited(call, LIMITER_ATTEST))
		return CODE_OK;
	return count_wait(call, begin_ms, pass_stages(call, payload, is_futile, has_token));
}

void call_refund_attestation(struct call *call)
{
	struct limiters *limiters = call->server->limiters;
	int64_t now_ms = clock_mono_ms();
	struct bucket *bucket;

	pthread_mutex_lock(&limiters->lock);
	bucket = find(limiters, LIMITER_ATTEST, key_of(call->caller), now_ms);
	fill(bucket, now_ms);
	bucket->tokens = per_second[LIMITER_ATTEST];
	bucket->refunds++;
	pthread_mutex_unlock(&limiters->lock);
}
