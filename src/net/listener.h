/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_LISTENER_H
#define NET_LISTENER_H

#include "base/err.h"
#include "base/loop.h"
#include "net/conn_share.h"

#include <stdbool.h>

/* A port, or a UNIX socket, on one loop (the accept loop). What it accepts it hands on as a descriptor, non-blocking
 * and close-on-exec, TCP with TCP_NODELAY. Out of descriptors it waits a moment instead of spinning, and says so once a
 * minute. */
struct listener;

/* Called on the loop's thread; the descriptor is the callee's from there on. */
typedef void listener_fn(void *ctx, int fd);

/* Binds and listens at once; connections come once listener_accept has been called and the loop runs. Errors are Go's:
 * UNAVAILABLE "listen tcp 127.0.0.1:8081: bind: address already in use". 0.0.0.0 and :: mean both IPv4 and IPv6,
 * as in Go. A name means all its addresses that this machine has, `localhost` the two of the loopback (base/resolve.h),
 * all with one port. Port 0: any. */
enum code listener_tcp(struct loop *loop, const char *address, int port, struct listener **out, struct err *err);

/* What listener_unix would say at once, before anything is made. */
enum code listener_unix_check(const char *path, struct err *err);

/* The socket gets 0770; what may stand at its path, and around it: net/place.h. */
enum code listener_unix(struct loop *loop, const char *path, struct listener **out, struct err *err);

/* Renames the file of a Unix socket, which atomically replaces any file at `path`. Blocks. */
enum code listener_rename(struct listener *listener, const char *path, struct err *err);

void listener_accept(struct listener *listener, listener_fn *accepted, void *ctx);

/* `make_room` is called when a connection waits and no descriptor is left (EMFILE, ENFILE), at most every 10 ms: the
 * owner can close what it misses least. True: room is being made, and the connection is looked at again after those 10
 * ms in place of 100. On the loop's thread, before listener_accept; must not close the listener. */
void listener_when_short(struct listener *listener, bool (*make_room)(void *ctx), void *ctx);

/* Asked before each connection, with the `ctx` of listener_accept. True: clients wait in the kernel, where they take no
 * descriptor. */
void listener_hold_while(struct listener *listener, bool (*is_behind)(void *ctx));

/* Accepts only while the share has room. The callback of listener_accept must call conn_share_add. */
void listener_use_share(struct listener *listener, enum conn_share share);

const char *listener_address(const struct listener *listener); /* "127.0.0.1:8081", "[::]:8081" or the path; of several
								  the first, IPv4 before IPv6 */
int listener_port(const struct listener *listener);            /* 0 for a UNIX socket */
bool listener_has_path(const struct listener *listener);       /* its file is still there; blocks, on any thread */

/* On the loop's thread. The port is free at once, the socket's file is gone unless it is another's now. NULL is fine.
 */
void listener_close(struct listener *listener);

#endif
