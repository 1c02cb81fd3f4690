/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_SERVE_SCHEDULE_H
#define AGENT_SERVE_SCHEDULE_H

#include "base/fair_queue.h"
#include "base/task.h"
#include "grpc/account.h"

/* Shares the CPU time of the agent's loop between the callers of one socket. Work for a caller consists of steps: a
 * read from its connection, the part of a task between two waits, or an update of a stream. While the loop keeps up,
 * each step runs at once. Otherwise steps wait in a fair queue, and the loop polls for I/O between time slices. */

struct schedule { /* private, except for `round` */
	struct loop *loop;
	struct fair_queue queue;
	uv_idle_t idle; /* active while steps wait */
	struct message dispatch, end_round;
	bool is_dispatch_posted;
	int64_t slice_ends_ms;
	const struct task *resumed; /* the task whose step began last, and when that step must end */
	int64_t resumed_until_ms;
	uint64_t round;         /* of reads */
	int64_t round_began_ms; /* 0: nothing was read in this round */
};

struct schedule_step { /* zero-initialized, it does not wait */
	struct fair_ticket ticket;
	struct account *process;
	void (*run)(struct schedule_step *step);
};

/* On the loop's thread. The schedule must outlive the loop. */
void schedule_init(struct schedule *schedule);

/* May a step run at once? If not, schedule_later queues it, unless it already waits. `run` must not wait. */
bool schedule_may_run(const struct schedule *schedule);
void schedule_later(struct schedule *schedule, struct schedule_step *step, struct account *process,
		    void (*run)(struct schedule_step *step));
void schedule_cancel(struct schedule_step *step); /* does nothing unless the step waits */

/* In a task: waits until the next step of the task may run. OK or CANCELLED. */
enum code schedule_yield(struct schedule *schedule, struct account *process);

/* May the loop read from a connection of this process now? If not, the loop asks again in its next round. */
bool schedule_may_read(struct schedule *schedule, struct account *process);

#endif
