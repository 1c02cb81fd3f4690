/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_DIALING_H
#define NET_DIALING_H

#include "base/err.h"
#include "base/loop.h"

#include <stdbool.h>
#include <stdint.h>

/* Opens a TCP connection to HOST:PORT on an event loop. The host's addresses race against each other (net/race.h). */
struct dialing;

/* Called once, and never from within dialing_start; the dialing is gone afterwards. On failure `fd` is negative and
 * `number` is an errno value: ECONNREFUSED only if every address refused, and 0 if the name is unknown. */
typedef void dialing_fn(void *ctx, int fd, int number, const char *why);
struct dialing *dialing_start(struct loop *loop, const char *address, int64_t timeout_ms, dialing_fn *done, void *ctx);
void dialing_cancel(struct dialing *dialing); /* `done` is not called; NULL is fine */

/* The same for a task. The socket has TCP_NODELAY. Errors are DEADLINE_EXCEEDED, CANCELLED or UNAVAILABLE,
 * with Go's texts ("dial tcp ..."). */
enum code dialing_connect(const char *address, int64_t timeout_ms, int *fd, struct err *err);
/* The same with packets so small that they pass a path whose MTU is set wrongly. */
enum code dialing_connect_small(const char *address, int64_t timeout_ms, int *fd, struct err *err);
/* Connects to a UNIX socket from a task, and waits while its backlog is full. Returns 0 or an errno value. */
int dialing_connect_unix(const char *path, int64_t timeout_ms, int *fd);

/* Splits HOST:PORT or [HOST]:PORT. Returns false if the address has neither form. */
enum { DIALING_HOST_MAX = 256, DIALING_PORT_MAX = 8, DIALING_ADDRESS_MAX = DIALING_HOST_MAX + DIALING_PORT_MAX + 2 };
bool dialing_split(const char *address, char host[DIALING_HOST_MAX], char port[DIALING_PORT_MAX]);

#endif
