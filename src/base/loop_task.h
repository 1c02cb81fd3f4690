/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_LOOP_TASK_H
#define BASE_LOOP_TASK_H

#include "base/list.h"
#include "base/loop.h"
#include "base/stack.h"
#include "base/task.h"
#include "base/urgency.h"

#include <stddef.h>

enum { SLICE_OWNERS = 64 };

struct slice { /* the time that an owner's tasks have run in this turn */
	uint64_t owner;
	int64_t used_us;
};

/* What a loop keeps for its tasks: for loop.c, task.c, offload.c and parallel.c only. */
struct loop_tasks {
	struct link all;   /* struct task .all */
	struct link ready; /* .ready: to be entered at the next pass */
	struct link deferred; /* .ready: their owner's slice is over, so they wait for the next turn */
	struct urgency_queue backlog; /* see task_await_admission */
	int64_t turn_began_us;
	struct slice slices[SLICE_OWNERS];
	size_t n_slices;
	int64_t entered_us; /* of the running task */
	struct stack home;  /* the thread's own, while a task runs */
	struct task **heap; /* those with a deadline: a binary heap, the earliest first */
	size_t n_heap, cap_heap;
	struct task *spare; /* ended ones with their stacks, for the next */
	size_t n_spare;
	bool cancelled; /* each new one is cancelled */
};

struct loop_tasks *loop_tasks(struct loop *loop);

void tasks_init(struct loop_tasks *tasks);
void tasks_done(struct loop_tasks *tasks); /* when all have ended */

void tasks_begin_turn(struct loop_tasks *tasks); /* gives every owner a new time slice */

/* Enters each task that is ready now, once. */
void tasks_run(struct loop_tasks *tasks);
void tasks_admit(struct loop_tasks *tasks); /* once in each turn: enters tasks of the backlog for one time slice */

void tasks_expire(struct loop_tasks *tasks, int64_t now_ms);
int64_t tasks_next_deadline(const struct loop_tasks *tasks); /* INT64_MAX: none */
void tasks_cancel_all(struct loop_tasks *tasks);             /* those to come too */

/* Waits until wait_done, in spite of cancellation and task_limit. */
void task_wait_uncancelled(struct wait *wait);

/* A loop does not end between these two calls. The second one, from any thread, posts `completion`. */
void loop_job_began(struct loop *loop);
void loop_job_ended(struct loop *loop, struct message *completion);

#endif
