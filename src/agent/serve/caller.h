/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_SERVE_CALLER_H
#define AGENT_SERVE_CALLER_H

#include "base/err.h"

#include <stdbool.h>
#include <stddef.h>
#include <sys/socket.h>

/* The process at the other end of a connection, and its share of what the agent has. */

enum share_kind { SHARE_CONNECTIONS, SHARE_BYTES, SHARE_KINDS };

struct shares { /* of all callers at one socket; zero-initialised but for `max` */
	size_t max[SHARE_KINDS], used[SHARE_KINDS];
	void *holders;
};

struct local_caller {
	struct ucred is;
	int proc; /* its folder in /proc, which no later process of its number has */
	struct shares *shares;
	struct holder *process, *user;
};

/* Not OK: it cannot be told who that is, or it has ended. */
enum code caller_open(struct local_caller *caller, int socket, struct shares *shares, struct err *err);
void caller_close(struct local_caller *caller);
/* It still runs, as the user who has connected: so what was found under its number was about it. UNAUTHENTICATED. */
enum code caller_check(const struct local_caller *caller, struct err *err);

/* Anybody may have up to half of all there is. The third quarter is for processes that have little, the last one for users who have. */
bool caller_may_take(const struct local_caller *caller, enum share_kind kind);
void caller_hold(struct local_caller *caller, enum share_kind kind, ptrdiff_t more);

#endif
