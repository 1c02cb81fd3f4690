/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_RAFT_LOOP_H
#define RAFT_RAFT_LOOP_H

#include "raft/replica_inside.h"

/* For the thread that starts and stops the replica: */
void raft_loop_init(struct replica *replica);
void raft_loop_start(struct replica *replica);
void raft_loop_stop(struct replica *replica); /* closes the transport, cancels all tasks and joins the thread */
/* Runs a task, and blocks until it ends or the deadline passes. Do not call it again after a timeout. */
void raft_loop_run_blocking(struct replica *replica, const char *name, void (*run)(void *arg), void *arg,
			    int64_t deadline_ms);

/* Advances the core's clock, and schedules another iteration. Call it before passing any event to the core (R21). */
void raft_loop_tick(struct replica *replica);

/* Start a task. `name` is also a fault point. At the task limit, the first fails and the second delays the task. */
bool raft_loop_try_spawn(struct replica *replica, const char *name, void (*run)(void *arg), void *arg);
void raft_loop_spawn(struct replica *replica, const char *name, void (*run)(void *arg), void *arg);

/* task_sleep with an error text. CANCELLED: the node is stopping. */
enum code raft_loop_sleep(int64_t ms, struct err *err);

/* A notification from any thread, with or without the lock. `run` is called on the Raft loop, outside of any task, at
 * least once after each raft_loop_signal. Signals that arrive before that call are coalesced. It starts as zeros. */
struct raft_signal {
	struct message message;
	struct replica *replica;
	void (*run)(struct replica *replica);
	atomic_bool posted;
};
void raft_loop_signal(struct replica *replica, struct raft_signal *signal, void (*run)(struct replica *replica));

#endif
