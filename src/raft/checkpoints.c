/* SPDX-License-Identifier: Apache-2.0 */
/* The checkpoint thread: copies SQLite's WAL into the state database while the apply thread continues. If the WAL still
 * grows long, it pauses the apply thread for the last frames, so that the WAL can be reset.
 *
 * A complete checkpoint makes the position from before its start durable. The Raft log may be compacted up to that
 * position (availability.md V11, consensus.md R13). */
#include "raft/checkpoints.h"

#include "base/fault.h"
#include "base/file.h"
#include "raft/pipeline.h"
#include "raft/raft_loop.h"
#include "raft/restore.h"
#include "raft/snapshot_send.h"

#include <sys/param.h>

enum {
	SYNC_STEP = 2 * FILE_SYNC_STEP / 4096, /* frames; twice the step, because the WAL is written sequentially */
	CHECKPOINT_STEP = 1024,                /* frames; a page that changed many times within them is copied once */
	WAL_LONG = 16384,                      /* frames at which the apply thread is paused */
	LAST_FRAMES = 64,                      /* fewer frames are not worth another concurrent round */
	CATCH_UP_ROUNDS = 6,                   /* the most concurrent rounds, because the WAL grows meanwhile */
	TRAILING = 50000, /* entries that stay in the log for lagging followers (consensus.md "The log") */
};

struct checkpoints {
	pthread_t thread;
	struct checkpointer *connection; /* the checkpoint thread's while `running` */
	struct raft_signal compact;

	/* under the lock */
	bool due, sync_due, running, stopping;
	uint32_t frames, sync_frames; /* of the WAL at the last request of a checkpoint, and of a sync or checkpoint */
	struct position durable;
};

void checkpoints_init(struct replica *r)
{
	r->checkpoints = arena_zalloc(r->arena, sizeof *r->checkpoints);
}

enum code checkpoints_open(struct replica *r, const char *path, struct err *err)
{
	return checkpointer_open(path, &r->checkpoints->connection, err);
}

void checkpoints_close(struct replica *r)
{
	checkpointer_close(TAKE(r->checkpoints->connection));
}

bool checkpoints_is_running(const struct replica *r)
{
	return r->checkpoints->running;
}

void checkpoints_request(struct replica *r)
{
	r->checkpoints->due = true;
	pthread_cond_broadcast(&r->changed);
}

void checkpoints_note(struct replica *r, uint32_t frames)
{
	struct checkpoints *c = r->checkpoints;

	if (frames < r->status.wal_frames)
		c->frames = c->sync_frames = 0; /* the WAL was reset */
	r->status.wal_frames = frames;
	if (c->due)
		return;
	if (frames >= c->frames + (uint32_t)fault_number("state.checkpoint", CHECKPOINT_STEP)) {
		c->frames = c->sync_frames = frames;
		checkpoints_request(r);
	} else if (frames >= c->sync_frames + SYNC_STEP) {
		c->sync_frames = frames;
		c->sync_due = true;
		pthread_cond_broadcast(&r->changed);
	}
}

/* On the Raft loop. */
static void compact_log(struct replica *r)
{
	struct position durable;
	uint64_t trailing, keep;

	pthread_mutex_lock(&r->lock);
	durable = r->checkpoints->durable;
	pthread_mutex_unlock(&r->lock);
	if (r->core == NULL)
		return;
	raft_loop_tick(r);
	trailing = snapshot_send_trailing(r, durable.index);
	keep = core_snapshot(r->core, &durable, MAX(trailing, (uint64_t)fault_number("log.trailing", TRAILING)));
	if (keep > 0)
		wal_cut(r->wal, keep);
}

/* --- the thread: under the lock, which these functions release while they work or wait --- */

static void checkpoint(struct replica *r, bool exclusive)
{
	struct err err = { 0 };
	struct position position;
	uint32_t left = 0;

	if (exclusive)
		pipeline_hold(r);
	position = r->position;
	pthread_mutex_unlock(&r->lock);
	if (checkpointer_run(r->checkpoints->connection, exclusive, &left, &err) != CODE_OK)
		replica_fail("Cannot write the state database; exiting", &err);
	pthread_mutex_lock(&r->lock);
	if (exclusive)
		pipeline_release(r);
	if (left > 0 || position.index == 0 || position.conf_index == 0)
		return;
	pthread_mutex_unlock(&r->lock);
	restore_remove_files(r);
	pthread_mutex_lock(&r->lock);
	r->checkpoints->durable = position;
	raft_loop_signal(r, &r->checkpoints->compact, compact_log);
}

/* Shortens the coming pause. Each round copies what was written during the previous round, while that amount falls. */
static void catch_up_with_writer(struct replica *r)
{
	struct err err = { 0 };
	uint32_t before = WAL_LONG;

	for (int round = 0; round < CATCH_UP_ROUNDS && r->status.wal_frames >= WAL_LONG; round++) {
		uint32_t from = r->status.wal_frames;

		checkpoint(r, false);
		pthread_mutex_unlock(&r->lock);
		if (checkpointer_sync(r->checkpoints->connection, &err) != CODE_OK)
			replica_fail("Cannot write the state database; exiting", &err);
		pthread_mutex_lock(&r->lock);
		if (r->status.wal_frames <= from + LAST_FRAMES || r->status.wal_frames >= from + before)
			return;
		before = r->status.wal_frames - from;
	}
}

static void sync_wal(struct replica *r)
{
	struct err err = { 0 };

	pthread_mutex_unlock(&r->lock);
	if (checkpointer_sync_wal(r->checkpoints->connection, &err) != CODE_OK)
		replica_fail("Cannot write the state database; exiting", &err);
	pthread_mutex_lock(&r->lock);
}

static void run_checkpoint(struct replica *r)
{
	checkpoint(r, false);
	catch_up_with_writer(r);
	if (r->status.wal_frames >= WAL_LONG)
		checkpoint(r, true);
	r->checkpoints->due = false;
}

static void *checkpoint_main(void *replica)
{
	struct replica *r = replica;
	struct checkpoints *c = r->checkpoints;

	pthread_setname_np(pthread_self(), "checkpoint");
	pthread_mutex_lock(&r->lock);
	while (!c->stopping) {
		if (!(c->due || c->sync_due) || pipeline_install_is_pending(r)) {
			pthread_cond_wait(&r->changed, &r->lock);
			continue;
		}
		c->running = true;
		c->sync_due = false;
		if (c->due)
			run_checkpoint(r);
		else
			sync_wal(r);
		c->running = false;
		pipeline_wake(r);
	}
	pthread_mutex_unlock(&r->lock);
	return NULL;
}

void checkpoints_start(struct replica *r)
{
	thread_start(&r->checkpoints->thread, checkpoint_main, r, true);
}

void checkpoints_stop(struct replica *r)
{
	pthread_mutex_lock(&r->lock);
	r->checkpoints->stopping = true;
	pthread_cond_broadcast(&r->changed);
	pthread_mutex_unlock(&r->lock);
	pthread_join(r->checkpoints->thread, NULL);
}
