/* SPDX-License-Identifier: Apache-2.0 */
/* Work beside the loops: see offload.h. */
#include "base/offload.h"

#include "base/arena.h"
#include "base/loop.h"
#include "base/task.h"

#include <stdatomic.h>
#include <stdlib.h>

struct offload {
	uv_work_t work;
	struct wait wait;
	void (*run)(void *ctx);
	void (*release)(void *ctx);
	void *ctx;
	atomic_bool abandoned;
};

static _Thread_local struct offload *running; /* on this worker thread */

static void run(uv_work_t *work)
{
	struct offload *offload = work->data;

	running = offload;
	offload->run(offload->ctx);
	running = NULL;
}

bool offload_abandoned(void)
{
	return running != NULL && running->abandoned;
}

static void ended(uv_work_t *work, int status __attribute__((unused)))
{
	struct offload *offload = work->data;

	if (!offload->abandoned) {
		wait_done(&offload->wait);
		return;
	}
	offload->release(offload->ctx);
	free(offload);
}

enum code offload(void (*work)(void *ctx), void (*release)(void *ctx), void *ctx)
{
	struct offload *offload;

	if (task_self() == NULL) {
		work(ctx);
		return CODE_OK;
	}
	offload = xcalloc(1, sizeof *offload);
	offload->work.data = offload;
	offload->run = work;
	offload->release = release;
	offload->ctx = ctx;
	if (uv_queue_work(loop_uv(loop_self()), &offload->work, run, ended) != 0)
		abort(); /* our own mistake */
	if (task_wait(&offload->wait, INT64_MAX) != CODE_OK) {
		offload->abandoned = true;
		return CODE_CANCELLED;
	}
	free(offload);
	return CODE_OK;
}
