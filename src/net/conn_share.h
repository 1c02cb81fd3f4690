/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_CONN_SHARE_H
#define NET_CONN_SHARE_H

#include "base/err.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Divides the open file limit among the listeners of a process, so that the clients of one listener cannot take the
 * descriptors of another listener or of the data directory (docs/reference/limits.md). Thread-safe. */
enum conn_share {
	SHARE_HEALTH,
	SHARE_METRICS,
	SHARE_BUNDLE,
	SHARE_ADMIN,
	SHARE_PLUGINS,
	SHARE_PEER, /* connections that have not authenticated yet; raft/link evicts them itself */
	SHARE_API,  /* what the others leave; api/conn.c evicts them itself, because it knows the callers' identities */
	SHARES,
};

/* The number of connections that the listener may have under the current open file limit. */
size_t conn_share_max(enum conn_share share);

/* One accepted connection. Its client is an IPv4 address, an IPv6 /64 network, or a process on a UNIX socket. A slot
 * counts until the descriptor is closed, which includes the time in which a closing connection flushes. */
struct conn_slot;

/* Counts the socket. If that exceeds the share, evicts a connection of the client that has the most. An eviction shuts
 * the socket down, so its owner sees the end of the stream and closes it as usual. */
struct conn_slot *conn_share_add(enum conn_share share, int fd);

/* Returns 0 if the listener may accept a connection, and otherwise the milliseconds after which to ask again. Clients
 * then wait in the kernel's queue, where they use no descriptor. */
int64_t conn_share_wait_ms(enum conn_share share);

/* These functions accept a NULL slot. */
void conn_slot_touch(struct conn_slot *slot);               /* the client has sent data */
void conn_slot_set_busy(struct conn_slot *slot, bool busy); /* it has a call in progress */
void conn_slot_free(struct conn_slot *slot);                /* call it before the descriptor is closed */
/* The same for a connection that could not be set up. Logs the cause, at most once a minute for each listener. */
void conn_slot_fail(struct conn_slot *slot, const struct err *why);

#endif
