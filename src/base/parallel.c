/* SPDX-License-Identifier: Apache-2.0 */
/* The caller outlives its workers, so they may use its stack. */
#include "base/parallel.h"

#include "base/loop_task.h"
#include "base/owner.h"

struct worker {
	struct group *group;
	struct task *task;
	struct wait end;
};

struct group {
	size_t n_left;
	enum code (*step)(void *ctx, struct err *err);
	void *ctx;
	struct owner owner;
	struct err *err; /* the first failure */
};

static void work(void *arg)
{
	struct worker *worker = arg;
	struct group *group = worker->group;
	struct err err = { 0 };

	task_set_owner(group->owner);
	while (group->n_left > 0 && group->err->code == CODE_OK) {
		group->n_left--;
		if (group->step(group->ctx, &err) != CODE_OK && group->err->code == CODE_OK)
			*group->err = err;
	}
	wait_done(&worker->end);
}

enum code parallel_run(size_t n, size_t width, enum code (*step)(void *, struct err *), void *ctx, struct err *err)
{
	struct group group = { n, step, ctx, task_owner(), err };
	struct worker workers[PARALLEL_MAX] = { { &group } }; /* the first one is the caller */

	err->code = CODE_OK;
	for (size_t i = 1; i < n && i < width && i < PARALLEL_MAX; i++)
		workers[i] = (struct worker){ &group, task_spawn(loop_self(), "parallel step", work, &workers[i]) };
	work(&workers[0]);
	for (struct worker *at = workers; at < workers + PARALLEL_MAX; at++) {
		if (at->task == NULL || task_wait(&at->end, INT64_MAX) == CODE_OK || at->end.done)
			continue;
		task_cancel(at->task);
		task_wait_uncancelled(&at->end);
	}
	return err->code;
}
