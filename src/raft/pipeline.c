/* SPDX-License-Identifier: Apache-2.0 */
/* The apply thread: applies committed entries in order, installs Raft snapshots between them, and wakes the tasks that
 * wait for an index. Queued entries share a transaction. No entry spans two transactions (availability.md V11). */
#include "raft/pipeline.h"

#include "base/cond.h"
#include "base/fault.h"
#include "base/letter.h"
#include "raft/batches.h"
#include "raft/checkpoints.h"
#include "raft/clocks.h"
#include "raft/member_reports.h"
#include "raft/member_table.h"
#include "raft/restore.h"
#include "raft/snapshot_install.h"

#include "batch.pb-c.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

enum {
	GROUP_ENTRIES = 64,
	GROUP_BYTES = 32 << 10,            /* limits how long the first entry of a transaction waits for the last */
	GROUP_BYTES_UNAWAITED = 256 << 10, /* if no caller on this node waits for any of them */
	REST_MS = 5,
	REST_PER_COMMAND_MS = 4,
	REST_MAX_MS = 40,
};

/* A task that waits until an index is applied. */
struct waiter {
	struct letter letter;
	struct link link;
	uint64_t index;
};

struct pipeline {
	pthread_t thread; /* set by pipeline_start, like `started` */
	bool started;

	/* under the lock */
	pthread_cond_t work;  /* wakes the apply thread */
	struct entry **queue; /* a ring buffer */
	size_t queue_at, queue_n, queue_cap;
	struct link waiters;
	struct message *install_done; /* not NULL: the snapshot at install_index is pending */
	uint64_t install_index, stalled_at;
	uint64_t commands_at_rest; /* status.commands when the last rest began */
	unsigned holds;
	bool applying; /* the apply thread is using the store */
	bool resting, stopping;
	bool abandoned; /* it was stalled at the stop, so the remaining entries cannot be applied */
};

void pipeline_init(struct replica *r)
{
	r->pipeline = arena_zalloc(r->arena, sizeof *r->pipeline);
	cond_init(&r->pipeline->work);
	list_init(&r->pipeline->waiters);
}

/* --- the state database --- */

enum code pipeline_position(struct store *store, struct position *out, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct store_position stored;

	TRY(store_position(store, arena, &stored, err));
	*out = (struct position){ .index = stored.index, .term = stored.term, .conf_index = stored.conf_index };
	if (stored.conf.len == 0)
		return CODE_OK;
	return conf_decode(stored.conf.data, stored.conf.len, &out->conf, err);
}

enum code pipeline_open_state(struct replica *r, const char *path, struct position *out, struct err *err)
{
	TRY(store_open(path, r->trust_domain, &r->store, err));
	TRY(checkpoints_open(r, path, err));
	return pipeline_position(r->store, out, err);
}

void pipeline_close(struct replica *r)
{
	checkpoints_close(r);
	store_close(TAKE(r->store));
}

/* --- waiting for an index --- */

/* Under the lock. */
static void wake_waiters(struct replica *r)
{
	LIST_FOR_SAFE (item, &r->pipeline->waiters) {
		struct waiter *waiter = LIST_ITEM(item, struct waiter, link);

		if (waiter->index > r->status.applied)
			continue;
		list_remove(&waiter->link);
		letter_answer(&waiter->letter);
	}
}

enum code replica_await(struct replica *r, uint64_t index, int64_t deadline_ms, struct err *err)
{
	struct waiter *waiter;
	uint64_t applied;
	enum code rc;

	pthread_mutex_lock(&r->lock);
	if (r->status.applied >= index) {
		pthread_mutex_unlock(&r->lock);
		return CODE_OK;
	}
	waiter = xcalloc(1, sizeof *waiter);
	letter_init(&waiter->letter, NULL);
	waiter->index = index;
	list_push(&r->pipeline->waiters, &waiter->link);
	if (r->pipeline->resting)
		pipeline_wake(r);
	pthread_mutex_unlock(&r->lock);
	rc = letter_wait(&waiter->letter, deadline_ms);
	pthread_mutex_lock(&r->lock);
	applied = r->status.applied;
	if (!list_empty(&waiter->link)) { /* the wait has failed: release the list's reference */
		list_remove(&waiter->link);
		letter_unref(&waiter->letter);
	}
	pthread_mutex_unlock(&r->lock);
	letter_unref(&waiter->letter);
	if (rc == CODE_OK)
		return CODE_OK;
	return err_set(err, rc == CODE_CANCELLED ? rc : CODE_UNAVAILABLE,
		       "node '%s' has not reached revision %llu (it is at revision %llu)",
		       r->cluster == NULL ? r->node_id : r->cluster->name, (unsigned long long)index,
		       (unsigned long long)applied);
}

void pipeline_publish_state(struct replica *r)
{
	r->status.applied = store_applied(r->store);
	r->status.stamp_ms = store_stamp_ms(r->store);
	store_digest(r->store, r->status.digest);
	member_reports_note_digest(r);
	checkpoints_note(r, store_wal_frames(r->store));
	wake_waiters(r);
}

/* --- requests of other threads --- */

/* Under the lock: a caller on this node may be waiting for the queued entries. */
static bool is_awaited(const struct replica *r)
{
	const struct pipeline *p = r->pipeline;

	return batches_in_flight(r) || !list_empty(&p->waiters) || p->install_done != NULL || p->stopping;
}

static struct entry **queue_slot(const struct pipeline *p, size_t i)
{
	return &p->queue[(p->queue_at + i) % p->queue_cap];
}

void pipeline_push(void *replica, struct entry *const *entries, size_t n)
{
	struct replica *r = replica;
	struct pipeline *p = r->pipeline;
	bool wake;

	pthread_mutex_lock(&r->lock);
	if (p->queue_n + n > p->queue_cap) {
		size_t cap = 2 * (p->queue_n + n) + 64;
		struct entry **grown = xcalloc(cap, sizeof *grown);

		for (size_t i = 0; i < p->queue_n; i++)
			grown[i] = *queue_slot(p, i);
		free(p->queue);
		p->queue = grown;
		p->queue_cap = cap;
		p->queue_at = 0;
	}
	for (size_t i = 0; i < n; i++)
		*queue_slot(p, p->queue_n++) = entry_ref(entries[i]);
	wake = !p->resting || is_awaited(r);
	pthread_mutex_unlock(&r->lock);
	if (wake)
		pipeline_wake(r); /* after unlocking, so that the thread does not block on the lock */
}

void pipeline_wake(struct replica *r)
{
	pthread_cond_signal(&r->pipeline->work);
}

size_t pipeline_backlog(const struct replica *r)
{
	return r->pipeline->queue_n;
}

void pipeline_hold(struct replica *r)
{
	r->pipeline->holds++;
	while (r->pipeline->applying)
		pthread_cond_wait(&r->changed, &r->lock);
}

void pipeline_release(struct replica *r)
{
	r->pipeline->holds--;
	pipeline_wake(r);
}

/* --- installing a snapshot --- */

void pipeline_install(struct replica *r, uint64_t index, struct message *done)
{
	pthread_mutex_lock(&r->lock);
	r->pipeline->install_index = index;
	r->pipeline->install_done = done;
	pipeline_wake(r);
	pthread_mutex_unlock(&r->lock);
}

bool pipeline_install_is_pending(const struct replica *r)
{
	return r->pipeline->install_done != NULL;
}

/* Under the lock, which it releases meanwhile. No checkpoint begins while the installation is pending. */
static void install_snapshot(struct replica *r)
{
	uint64_t index = r->pipeline->install_index;
	struct err err = { 0 };

	pthread_mutex_unlock(&r->lock);
	if (snapshot_install_replace_state(r, index, 0, &err) != CODE_OK)
		replica_fail("Cannot install the Raft snapshot; exiting", &err);
	pthread_mutex_lock(&r->lock);
	pthread_cond_broadcast(&r->changed);
	loop_post(r->loop, TAKE(r->pipeline->install_done));
}

uint64_t pipeline_stalled_at(struct replica *r)
{
	uint64_t index;

	pthread_mutex_lock(&r->lock);
	index = pipeline_install_is_pending(r) ? 0 : r->pipeline->stalled_at;
	pthread_mutex_unlock(&r->lock);
	return index;
}

/* The restore at `index` lacks its file. Waits for a Raft snapshot, and installs it. False: the node is stopping. */
static bool await_snapshot(struct replica *r, uint64_t index)
{
	struct pipeline *p = r->pipeline;

	pthread_mutex_lock(&r->lock);
	p->stalled_at = index;
	pthread_mutex_unlock(&r->lock);
	restore_request_snapshot(r, index);
	pthread_mutex_lock(&r->lock);
	p->applying = false; /* pipeline_hold must not wait for the snapshot */
	pthread_cond_broadcast(&r->changed);
	while (!p->stopping && (p->install_done == NULL || checkpoints_is_running(r) || p->holds > 0))
		pthread_cond_wait(&p->work, &r->lock);
	p->applying = true;
	p->stalled_at = 0;
	p->abandoned = p->stopping;
	if (!p->abandoned)
		install_snapshot(r);
	pthread_mutex_unlock(&r->lock);
	return !p->abandoned; /* only this thread writes it */
}

/* --- one entry --- */

static void decode_batch(struct span bytes, struct store_parcel *out, struct arena *arena)
{
	const Pb__Parcel *batch = message_unpack(&pb__parcel__descriptor, bytes, arena);

	assert(batch != NULL); /* a member has encoded it */
	out->boot = batch->boot;
	out->sequence = batch->sequence;
	out->n = batch->n_commands;
	out->items = arena_zalloc(arena, (out->n + 1) * sizeof *out->items);
	for (size_t i = 0; i < out->n; i++) {
		struct span command = { batch->commands[i].data, batch->commands[i].len };

		out->items[i].command = message_unpack(&pb__command__descriptor, command, arena);
		assert(out->items[i].command != NULL);
	}
}

void pipeline_step(const struct entry *entry, int64_t stamp_ms, struct store_step *out, struct arena *arena)
{
	const struct span bytes = { entry->data, entry->len };
	const Pb__Batch *payload;

	*out = (struct store_step){ .index = entry->index, .term = entry->term, .stamp_ms = stamp_ms };
	if (entry->type == ENTRY_CHANGE)
		out->conf = bytes;
	if (entry->type != ENTRY_COMMAND)
		return;
	payload = message_unpack(&pb__batch__descriptor, bytes, arena);
	assert(payload != NULL);
	out->stamp_ms = payload->stamp_ms;
	out->n_parcels = payload->n_parcels;
	out->parcels = arena_zalloc(arena, (payload->n_parcels + 1) * sizeof *out->parcels);
	for (size_t i = 0; i < payload->n_parcels; i++)
		decode_batch((struct span){ payload->parcels[i].data, payload->parcels[i].len }, &out->parcels[i],
			     arena);
}

/* Under the lock: reports an applied entry to the other modules. */
static void publish_entry(struct replica *r, const struct entry *entry, const struct store_step *step)
{
	struct err err = { 0 };

	clocks_applied(r, r->status.stamp_ms, step->stamp_ms);
	r->status.applied = step->index;
	r->status.stamp_ms = step->stamp_ms;
	memcpy(r->status.digest, step->digest, sizeof step->digest);
	member_reports_note_digest(r); /* for each index, because the members group entries differently */
	r->position.index = entry->index;
	r->position.term = entry->term;
	if (entry->type == ENTRY_CHANGE) {
		r->position.conf_index = entry->index;
		if (conf_decode(entry->data, entry->len, &r->position.conf, &err) != CODE_OK)
			replica_fail("Cannot decode a configuration entry in the Raft log; exiting", &err);
	}
	if (entry->type == ENTRY_COMMAND)
		r->status.batches++;
	restore_applied(r, step);
	for (size_t i = 0; i < step->n_parcels; i++) {
		const struct store_parcel *batch = &step->parcels[i];

		for (size_t k = 0; k < batch->n && !batch->repeated; k++)
			if (batch->items[k].outcome->member != NULL)
				member_table_reload_soon(r);
		r->status.commands += batch->n;
		batches_applied(r, batch);
	}
}

/* --- one transaction --- */

struct group {
	struct entry *entries[GROUP_ENTRIES]; /* the head of the queue */
	struct store_step *steps;
	size_t n;
};

/* Under the lock. */
static void group_take(const struct replica *r, struct group *g)
{
	const struct pipeline *p = r->pipeline;
	size_t bytes = 0, limit = is_awaited(r) ? GROUP_BYTES : GROUP_BYTES_UNAWAITED;

	for (g->n = 0; g->n < p->queue_n && g->n < GROUP_ENTRIES; g->n++) {
		g->entries[g->n] = *queue_slot(p, g->n);
		bytes += g->entries[g->n]->len;
		if (g->n > 0 && bytes > limit)
			return;
	}
}

/* Shortens the group so that a restore is alone, because a restore may have to wait. */
static void group_decode(struct replica *r, struct group *g, struct arena *arena)
{
	g->steps = arena_alloc(arena, g->n * sizeof *g->steps);
	for (size_t i = 0; i < g->n; i++) {
		pipeline_step(g->entries[i], i == 0 ? store_stamp_ms(r->store) : g->steps[i - 1].stamp_ms, &g->steps[i], arena);
		if (restore_of(&g->steps[i]) != NULL || (i > 0 && g->steps[i].index <= g->steps[i - 1].index))
			g->n = i == 0 ? 1 : i;
	}
}

/* False: the state already has the first entry (after a restart or a snapshot), or the node is stopping. */
static bool group_apply(struct replica *r, struct group *g, struct arena *arena)
{
	uint64_t first = g->entries[0]->index;
	struct err err = { 0 };

	if (first <= store_applied(r->store))
		return false;
	group_decode(r, g, arena);
	while (restore_name_file(r->raft_dir, &g->steps[0], arena) != NULL)
		if (!await_snapshot(r, first) || first <= store_applied(r->store))
			return false;
	if (store_apply_steps(r->store, g->steps, g->n, arena, &err) != CODE_OK)
		replica_fail("Cannot write the state database; exiting", &err);
	pthread_mutex_lock(&r->lock);
	checkpoints_note(r, store_wal_frames(r->store));
	for (size_t i = 0; i < g->n; i++)
		publish_entry(r, g->entries[i], &g->steps[i]);
	wake_waiters(r);
	pthread_mutex_unlock(&r->lock);
	return true;
}

/* --- the thread: under the lock, which these functions release while they work or wait --- */

/* Queued entries come before a pending snapshot. At a stop, the snapshot is dropped. */
static bool is_idle(const struct replica *r)
{
	const struct pipeline *p = r->pipeline;

	return p->holds > 0 ||
	       (p->queue_n == 0 && !p->stopping && (p->install_done == NULL || checkpoints_is_running(r)));
}

static void apply_next(struct replica *r)
{
	struct pipeline *p = r->pipeline;
	struct arena *arena;
	struct group g = { 0 };

	group_take(r, &g);
	pthread_mutex_unlock(&r->lock);
	arena = arena_new();
	if (!group_apply(r, &g, arena))
		g.n = 1;
	arena_free(arena);
	for (size_t i = 0; i < g.n; i++)
		entry_unref(g.entries[i]);
	pthread_mutex_lock(&r->lock);
	p->queue_at = (p->queue_at + g.n) % p->queue_cap;
	p->queue_n -= g.n;
}

/* A transaction writes a page of each table that it touches, whether for one row or for fifty. So after a transaction,
 * entries may accumulate briefly, unless a caller on this node waits for them. A rest grows with the number of commands
 * since the previous rest, so it stays long only above 250 commands per second. One busy client exceeds that. */
static void rest(struct replica *r)
{
	uint64_t ms = (r->status.commands - r->pipeline->commands_at_rest) * REST_PER_COMMAND_MS;
	int64_t until_ms = cond_in(fault_number("state.rest", (long)MIN(MAX(ms, REST_MS), REST_MAX_MS)));

	r->pipeline->commands_at_rest = r->status.commands;
	r->pipeline->resting = true;
	while (!(is_awaited(r) && !is_idle(r)) && cond_wait_until(&r->pipeline->work, &r->lock, until_ms) == 0)
		;
	r->pipeline->resting = false;
}

static bool should_index(const struct replica *r)
{
	return r->pipeline->holds == 0 && r->pipeline->install_done == NULL && store_needs_indexing(r->store);
}

static void index_next(struct replica *r)
{
	struct err err = { 0 };

	pthread_mutex_unlock(&r->lock);
	if (store_index_step(r->store, &err) != CODE_OK)
		replica_fail("Cannot write the state database; exiting", &err);
	pthread_mutex_lock(&r->lock);
	checkpoints_note(r, store_wal_frames(r->store));
}

static void *apply_main(void *replica)
{
	struct replica *r = replica;
	struct pipeline *p = r->pipeline;

	pthread_setname_np(pthread_self(), "apply");
	pthread_mutex_lock(&r->lock);
	for (;;) {
		while (is_idle(r) && !should_index(r))
			pthread_cond_wait(&p->work, &r->lock);
		if (p->stopping && (p->queue_n == 0 || p->abandoned))
			break;
		p->applying = true;
		if (p->queue_n > 0)
			apply_next(r);
		else if (p->install_done != NULL)
			install_snapshot(r);
		else
			index_next(r);
		p->applying = false;
		if (p->holds > 0)
			pthread_cond_broadcast(&r->changed);
		if (p->queue_n == 0)
			rest(r);
	}
	pthread_mutex_unlock(&r->lock);
	return NULL;
}

void pipeline_start(struct replica *r)
{
	r->pipeline->started = thread_start(&r->pipeline->thread, apply_main, r, true);
	checkpoints_start(r);
}

void pipeline_stop(struct replica *r)
{
	struct pipeline *p = r->pipeline;

	if (!p->started)
		return;
	pthread_mutex_lock(&r->lock);
	p->stopping = true;
	pipeline_wake(r);
	pthread_mutex_unlock(&r->lock);
	pthread_join(p->thread, NULL);
	checkpoints_stop(r);
	while (p->queue_n > 0)
		entry_unref(*queue_slot(p, --p->queue_n));
	free(TAKE(p->queue));
}
