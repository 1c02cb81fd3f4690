/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_MEMBER_TASK_H
#define RAFT_MEMBER_TASK_H

#include "raft/membership/membership.h"
#include "raft/replica_inside.h"

/* The leader's one task that changes the members. It runs membership_decide for every request, and performs the actions
 * (member_actions.h). */

void member_task_init(struct replica *replica);
void member_task_start(struct replica *replica);
void member_task_check_probe(struct replica *replica); /* after each iteration of the Raft loop */

/* A request that has changed nothing yet is dropped once `has_left` returns true. */
struct member_caller {
	bool (*has_left)(void *ctx); /* NULL: never */
	void *ctx;
	int64_t deadline_ms;
};

/* In a task of the Raft loop: submits a request, and waits for its end. Appends the successor's name to `response`
 * for REQUEST_REPLACE. UNAVAILABLE: this node is not the leader any more, so ask the next one. */
enum code member_task_run(struct replica *replica, enum request_kind kind, const Pb__NameRequest *in,
			  struct member_caller caller, struct buf *response, struct err *err);
void member_task_withdraw(struct replica *replica, uint64_t ticket); /* the caller of that request has left */

/* Looks up the request's names in the member table. */
enum code member_task_resolve(const struct replica *replica, const Pb__NameRequest *in,
			      struct membership_request *request, struct err *err);
/* Until when a request waits at STEP_WAIT, for example for a member that is restarting. */
int64_t member_task_patience_ms(int64_t deadline_ms);

void member_task_hand_over(void *replica); /* a task for any node that stops; it spares the others an election */

#endif
