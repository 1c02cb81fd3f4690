/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SERVER_QUOTA_H
#define SERVER_QUOTA_H

#include "grpc/account.h"

#include <stdbool.h>

/* The API's limits for each caller (base/limits.h, docs/reference/limits.md). A client without a certificate is
 * anonymous and identified by its address, and other TCP clients by their SPIFFE ID. A client of the UNIX socket is
 * identified by its process, and TCP clients cannot use the socket's quota. Thread-safe. */
enum quota_kind { QUOTA_LOCAL, QUOTA_ANONYMOUS, QUOTA_KNOWN, QUOTA_KINDS };

/* account_open and account_close for one connection of a caller. */
struct account *quota_open(enum quota_kind kind, const char *name);
void quota_close(struct account *caller);
enum quota_kind quota_kind(const struct account *caller);

/* Is the call that was just charged within the limits? `is_only_call`: its connection has no other call. A refusal is
 * reported with quota_refused. */
bool quota_allows_call(const struct account *caller, bool is_only_call);

/* Does a caller with a certificate have more connections than one identity may have? */
bool quota_has_excess_connections(const struct account *caller);

/* Charges a connection that watches for changes. Returns false, and charges nothing, if there are too many. */
bool quota_begin_watch(struct account *caller);

/* Notes that the bytes of a caller have changed, and returns free memory to the system after a flood. */
void quota_note_memory(enum quota_kind kind, ptrdiff_t bytes);

/* The stages of a shortage of memory, each of which applies to the callers that cause it. */
bool quota_is_tight(const struct account *caller); /* connections with unread responses start no more calls */
bool quota_is_over(const struct account *caller);  /* large requests are refused */
bool quota_must_evict(const struct account *caller, ptrdiff_t conn_bytes); /* a connection of that size is closed */

size_t quota_memory_max(const struct account *caller); /* the bytes above which one caller is over its quota */

size_t quota_anonymous_max(void); /* connections without a certificate */

/* Counts a refusal or an eviction, and logs it at most once a minute for each limit and kind. */
enum quota_limit { QUOTA_CONNECTIONS, QUOTA_CALLS, QUOTA_MEMORY, QUOTA_SILENCE, QUOTA_LINES, QUOTA_NEWS, QUOTA_LIMITS };
void quota_refused(enum quota_kind kind, enum quota_limit limit, const char *name);

/* Rate-limits the log lines that a caller causes, across its connections. A suppressed line counts as a refusal. */
bool quota_may_log(enum quota_kind kind, const char *name, bool is_admin);

/* Did a caller with a certificate reach the limit for all calls in the last few seconds? Clients should then use
 * another node. Neither one caller alone nor anonymous callers can cause this. */
bool quota_is_short(void);

#endif
