/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_SERVE_CALLER_H
#define AGENT_SERVE_CALLER_H

#include "base/condition.h"
#include "base/err.h"
#include "grpc/account.h"

#include <stdbool.h>
#include <sys/socket.h>

/* The process at the other end of a connection, and its share of the agent. The account of a process is below that of
 * its user, which is below that of its tenant (tenant.h), which is below the socket's total. That path is also the
 * owner (base/owner.h) of all work for the process. */

struct local_caller {
	struct ucred is;
	int proc; /* its directory in /proc, which a later process with the same PID does not share */
};

/* The `data` of each account below the total. */
struct caller_state {
	size_t unsent;       /* bytes of responses */
	uint64_t read_round; /* schedule.c: the last round of the loop that read from one of the connections */

	/* Only for a process. */
	size_t n_calls;
	size_t n_scheduled; /* schedule.c: its steps that wait for the loop */
	struct {            /* attestation.c */
		bool is_running;
		struct condition ended;
		uint64_t n_started, last_number;
		struct task *task; /* of the attestation in flight, unless that runs in the task of its call */
		size_t n_sharing;  /* waiting calls that can use its result */
		struct workload_attestation *last;
	} attesting;
};

static inline struct caller_state *caller_state(const struct account *account)
{
	return account->data;
}

/* Identifies the peer of `socket`, and opens the account of its process. Fails if the process cannot be identified or
 * has exited. */
enum code caller_open(struct local_caller *caller, int socket, struct account *total, struct account **account,
		      struct err *err);
void caller_close(struct local_caller *caller, struct account *account);

/* Checks that the process still runs as the user that connected, so that its PID was not reused. UNAUTHENTICATED. */
enum code caller_check(const struct local_caller *caller, struct err *err);

/* Whether the process runs as root or as the agent's user. Root in a container is a workload, not an administrator. */
bool caller_is_administrator(const struct local_caller *caller);

/* Any process may use the first half of `max`. The third quarter is reserved for processes that use little, the next
 * eighth for users that use little, and the last eighth for tenants that use little. Bytes include the stacks of
 * running calls. */
bool caller_within_quota(const struct account *process, enum resource resource, ptrdiff_t max);

/* Adds to the unsent bytes of a process, and of its user and tenant. */
void caller_add_unsent(struct account *process, ptrdiff_t bytes);

/* May a stream of the process queue another response? `unsent` is the total of the socket, and `max` its limit of
 * bytes. Unlike the quota, this depends only on what callers have not read, so open streams never block an update. */
bool caller_may_send(const struct account *process, size_t unsent, ptrdiff_t max);

/* Compares the connections of two processes: those of their tenants, then of their users, then their own. */
int caller_compare_connections(const struct account *a, const struct account *b);

#endif
