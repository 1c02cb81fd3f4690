/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_SERVE_CALLER_H
#define AGENT_SERVE_CALLER_H

#include "base/err.h"
#include "grpc/account.h"

#include <stdbool.h>
#include <sys/socket.h>

/* The process at the other end of a connection, and its quota. */

struct local_caller {
	struct ucred is;
	int proc; /* its directory in /proc, which a later process with the same PID does not share */
};

/* Identifies the peer of `socket`, and opens the account of its process, below that of its user, below `total`. Fails
 * if the process cannot be identified or has exited. */
enum code caller_open(struct local_caller *caller, int socket, struct account *total, struct account **account,
		      struct err *err);
void caller_close(struct local_caller *caller, struct account *account);

/* Checks that the process still runs as the user that connected, so that its PID was not reused. UNAUTHENTICATED. */
enum code caller_check(const struct local_caller *caller, struct err *err);

/* Any process may use the first half of `max`. The third quarter is reserved for processes that use little, and the
 * last quarter for users that use little. */
bool caller_within_quota(const struct account *process, enum resource resource, ptrdiff_t max);

#endif
