/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_OFFLOAD_H
#define BASE_OFFLOAD_H

#include "base/err.h"
#include "base/fair_queue.h"
#include "base/loop.h"

#include <stdbool.h>

/* Runs work that can block on a worker thread, so that no event loop waits for it (docs/design/event-loops.md).
 *
 * At most four jobs with the same work function run at a time, and the others wait. Each work function has its own
 * four threads, so hung work of one kind does not delay other kinds. The four are shared fairly between the owners
 * of the tasks (fair_queue.h). A loop that stops waits for its jobs. */

/* --- for tasks; outside of a task these call `work` directly --- */

/* Calls `work(ctx)` on a worker thread while the task waits. OK: the work is complete. CANCELLED: the task was
 * cancelled or reached its task_limit. The caller must then not touch `ctx`: the loop calls `release(ctx)` after the
 * work. Work that still waits behind other jobs of its kind is skipped. */
enum code offload(void (*work)(void *ctx), void (*release)(void *ctx), void *ctx);

/* Like offload, but the task waits for the end even if it is cancelled. So `ctx` may be on the task's stack. */
void offload_wait(void (*work)(void *ctx), void *ctx);

/* Like offload_wait, for work that can fail. Returns what `work` returns. */
enum code offload_call(enum code (*work)(void *ctx, struct err *err), void *ctx, struct err *err);

/* Like offload_wait, in the ordered queue (see offload_start_in_order). */
void offload_wait_in_order(void (*work)(void *ctx), void *ctx);

/* For `work`: whether its task has been cancelled. A shutdown waits for the work, so long work checks this and returns
 * early. */
bool offload_abandoned(void);

/* --- for callbacks; outside of a loop these call `work` and `done` directly --- */

/* Embed it in the job's data. It needs no initialization. */
struct offload_job {
	struct link link;
	struct message message;
	struct loop *loop;
	void (*work)(struct offload_job *job);
	void (*done)(struct offload_job *job);
	struct offload_kind *kind;
	struct owner owner;
	struct fair_ticket ticket; /* while it waits behind other jobs of its kind */
};
typedef void offload_fn(struct offload_job *job);

/* Calls `work(job)` on a worker thread, then `done(job)` on this thread's loop. `done` may free or reuse the job. */
void offload_start(struct offload_job *job, offload_fn *work, offload_fn *done);

/* The same in the process's ordered queue, whose jobs run one at a time. It is for small changes to the data directory
 * that must not overtake each other. */
void offload_start_in_order(struct offload_job *job, offload_fn *work, offload_fn *done);

#endif
