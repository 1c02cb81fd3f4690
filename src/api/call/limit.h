/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_CALL_LIMIT_H
#define API_CALL_LIMIT_H

#include "api/call/call.h"
#include "base/turns.h"

#include <stdbool.h>
#include <stdint.h>

/* Rate limits (spire-api.md 4.0): token buckets by limiter and caller, rate = burst = N a second, shared by all loops.
 * Callers are delayed rather than refused. Full buckets are dropped after a few seconds. */
struct limiters;

struct limiters *limiters_new(bool attestation, bool signing); /* the switches of `ratelimit`: off = that limiter never waits */
void limiters_free(struct limiters *limiters);

/* Takes `n` tokens (*wait_ms = 0), or queues the caller: it tries again after *wait_ms, or leaves. *queued begins as false and is
 * this function's: whether the caller is in the queue. RESOURCE_EXHAUSTED: n is above the burst, or the wait would outlast
 * `deadline_ms`; nothing is taken then, and the caller is in no queue. Thread-safe. `now_ms`: clock_mono_ms. */
enum code limiters_take(struct limiters *limiters, enum limiter limiter, const char *key, unsigned n, int64_t now_ms,
			int64_t deadline_ms, bool *queued, int64_t *wait_ms, struct err *err);

/* A queued caller gives up: nobody else has to wait for its tokens. */
void limiters_leave(struct limiters *limiters, enum limiter limiter, const char *key, unsigned n);

/* Like call_limit, for one token of the bucket `key` and a call without a route. Waits for at most two seconds. */
enum code call_limit_key(struct call *call, enum limiter limiter, const char *key);

/* The semaphore for proposing `n` commands of a request with `bytes` bytes. NULL: a small write needs none. */
struct turns *limiters_write_turns(struct limiters *limiters, size_t n, size_t bytes);
struct turns *limiters_agent_turns(struct limiters *limiters, bool is_urgent); /* the same for the writes of agents */

#endif
