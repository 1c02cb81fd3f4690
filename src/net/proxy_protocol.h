/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_PROXY_PROTOCOL_H
#define NET_PROXY_PROTOCOL_H

#include "base/buf.h"
#include "base/err.h"
#include "base/ip_port.h"

#include <sys/types.h>

/* The PROXY protocol, versions 1 and 2: a balancer puts a header before what its client sends, with the client's address. */

/* From a task, before anything else is read from `fd` (non-blocking): takes the header off it, if there is one. `from` is
 * left as it was where there is none, or where the balancer speaks for itself. Not OK: the connection is of no use. */
enum code proxy_protocol_read(int fd, int64_t deadline_ms, struct ip_port *from, struct err *err);

/* The length of the header at the start of `bytes`. 0: they begin otherwise. -1: more bytes must arrive. */
ssize_t proxy_protocol_length(struct span bytes);
/* Logs that a connection began with a header that its port does not accept, at most once a minute. */
void proxy_protocol_warn(int fd);

#endif
