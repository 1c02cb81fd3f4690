/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_RAFT_CALL_H
#define RAFT_RAFT_CALL_H

#include "raft/replica_inside.h"

/* Calls from a task of any loop to the Raft loop. The callee works on a copy of the `size` bytes at `args`, because the
 * caller may give up first. The copy is written back if the call completes. */

/* Runs `begin` outside of any task. The call completes when `begin` has returned and each raft_call_hold has had its
 * raft_call_release. Returns OK, DEADLINE_EXCEEDED or CANCELLED, without a text. */
enum code raft_call(struct replica *replica, void (*begin)(struct replica *replica, void *args), void *args,
		    size_t size, int64_t deadline_ms);
void raft_call_hold(void *args);
void raft_call_release(void *args);
bool raft_call_is_abandoned(void *args); /* the caller has given up */

/* Runs `run` in a task called `name`, and returns its result. If the caller gives up, the outcome is unknown. */
typedef enum code raft_call_fn(struct replica *replica, void *args, struct err *err);
enum code raft_call_task(struct replica *replica, const char *name, raft_call_fn *run, void *args, size_t size,
			 int64_t deadline_ms, struct err *err);

/* The result of an operation of the core or the links, for a task of the Raft loop. It starts as zeros. */
struct raft_result {
	struct wait wait;
	enum code code;
	char why[LINK_WHY_MAX];
};
void raft_call_set_result(struct raft_result *result, enum code code, const char *why);
/* Waits without a deadline. If `wait.done` is false afterwards, the node is stopping and the callback is still due. */
enum code raft_call_await_result(struct raft_result *result, struct err *err);
/* The same for core_change and core_transfer. No callback is due afterwards. */
enum code raft_call_await_core(struct replica *replica, struct raft_result *result, struct err *err);

#endif
