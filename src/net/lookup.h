/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_LOOKUP_H
#define NET_LOOKUP_H

#include "base/err.h"
#include "base/resolve.h"

#include <stdbool.h>
#include <stdint.h>

/* Name lookups that block nobody. Each name has at most one thread in the resolver, whose answer all callers share,
 * so hung lookups neither pile up nor occupy a thread pool. Every function may be called from any thread. */

/* From now on, remember the last addresses that this host had, and log failures to resolve it. Only for servers that
 * prove their identity with a key, because an old address may belong to somebody else. */
void lookup_remember(const char *host);
void lookup_remember_address(const char *address); /* HOST:PORT */
/* Remembers the host. For one minute, its last addresses and its answers begin with `ip`, which comes from a source
 * that is ahead of DNS. NULL, or a text that is no IP address, removes the preference. */
void lookup_prefer(const char *host, const char *ip);

/* How long a caller that has the last addresses should wait for newer ones, counted from lookup_began_ms. */
enum { LOOKUP_GRACE_MS = 250 };

struct lookup;
struct lookup *lookup_start(const char *host); /* NULL: out of descriptors or threads; errno says which */
void lookup_close(struct lookup *lookup);      /* NULL is fine */
OWNABLE_STRUCT(lookup, lookup_close)

int lookup_fd(const struct lookup *lookup); /* readable when the answer is there */
int64_t lookup_began_ms(const struct lookup *lookup); /* clock_mono_ms; earlier if it joined a pending lookup */
bool lookup_is_remembered(const struct lookup *lookup);

/* The addresses that these two return have port 0, and belong to the caller. */
struct addresses *lookup_last(const struct lookup *lookup); /* NULL: none are remembered */
bool lookup_answer(struct lookup *lookup, int *status, struct addresses **found); /* false: pending */

/* After a failure, or while pending: "cannot resolve NAME: REASON". */
void lookup_explain(const struct lookup *lookup, struct err *err);

/* Like `resolve`, for a thread that may block, but at most for `timeout_ms`. If the resolver fails or is slow, the
 * answer is the last addresses. */
int lookup_wait(const char *host, int64_t timeout_ms, struct addresses **out);

#endif
