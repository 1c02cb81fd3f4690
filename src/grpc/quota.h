/* SPDX-License-Identifier: Apache-2.0 */
#ifndef GRPC_QUOTA_H
#define GRPC_QUOTA_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* What callers may use up of the process, by who they are: whoever shows no client certificate is anonymous and told by
 * the address, others by their SPIFFE ID; all that comes over the UNIX socket is one caller, with a share that nobody else
 * can take. Shared by all loops, thread-safe. The limits are in base/limits.h, and docs/limits.md tells them to users. */
enum quota_kind { QUOTA_LOCAL, QUOTA_ANONYMOUS, QUOTA_KNOWN, QUOTA_KINDS };

struct quota; /* of one caller: all of its connections have the same */

struct quota *quota_get(enum quota_kind kind, const char *name);
void quota_put(struct quota *quota); /* by each connection that got it, at its end */

size_t quota_connections(const struct quota *quota); /* that have it now */

/* A call may take a task. False: too many run, which is counted and told (quota_refused). */
bool quota_begin_call(struct quota *quota);
void quota_end_call(struct quota *quota);

/* A connection may wait for news. False: too many do, of this caller or of all. */
bool quota_begin_watch(struct quota *quota);
void quota_end_watch(struct quota *quota);

/* Memory that waits for somebody: `bytes` more, or less. */
void quota_hold(struct quota *quota, ptrdiff_t bytes);
/* There is no more to be had for this caller: all of its kind have too much together, and it has a large part of that. */
bool quota_is_over(const struct quota *quota);
/* Anonymous callers have too much together: those that have the most give way. */
bool quota_anonymous_are_over(void);

/* Connections without a certificate that there may be at a time. */
size_t quota_anonymous_max(void);

/* Somebody was refused, or made to give way: counted, and told in the log, at most once a minute for each limit and kind. */
enum quota_limit { QUOTA_CONNECTIONS, QUOTA_CALLS, QUOTA_MEMORY, QUOTA_SILENCE, QUOTA_LINES, QUOTA_NEWS, QUOTA_LIMITS };
void quota_refused(enum quota_kind kind, enum quota_limit limit, const char *name);

/* May the failed call of an anonymous caller have its line in the log? False: they have had too many, which is counted. */
bool quota_may_log(const char *name);

/* Have callers with a certificate found all places for calls taken within the last few seconds? Others do better to ask
 * another node. One caller that takes too many by itself, or anonymous ones, never make it so. */
bool quota_is_short(void);

#endif
