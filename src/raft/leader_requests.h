/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_LEADER_REQUESTS_H
#define RAFT_LEADER_REQUESTS_H

#include "raft/link/link.h"
#include "raft/membership/membership.h"
#include "raft/replica.h"

struct cluster_request {
	enum request_kind kind;   /* up to REQUEST_STOP */
	const char *name;         /* NULL or "" for REQUEST_STEP_DOWN, and to transfer leadership to the best voter */
	const char *successor;    /* REQUEST_REPLACE; NULL or "": the best candidate */
	const Pb__Author *author; /* for the history */
	bool accepts_outage;
	const Pb__CallerRight *right; /* checked when the member table is written */
	uint64_t member_id;           /* if not 0, `name` must not have passed to a later member */

	/* results */
	char chosen[LINK_NAME_MAX + 1]; /* the successor */
	bool is_current;                /* this node's view includes the change, also after NOT_FOUND */
};

/* From a task, on any member: has the leader run the request, and waits for its end. The request follows the leader,
 * and repeating it is harmless. A refusal names its cause, and has changed nothing. */
enum code replica_request(struct replica *replica, struct cluster_request *request, int64_t deadline_ms,
			  struct err *err);

/* In a task of the Raft loop: a request that another member has forwarded. */
struct peer_rpc;
enum code leader_requests_handle(struct replica *replica, struct peer_rpc *rpc, struct err *err);

/* METHOD_WITHDRAW. It runs as a task, so that it cannot overtake the request that it withdraws. */
enum code leader_requests_withdraw(struct replica *replica, struct peer_rpc *rpc, struct err *err);

#endif
