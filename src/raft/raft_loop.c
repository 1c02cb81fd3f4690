/* SPDX-License-Identifier: Apache-2.0 */
/* The Raft event loop, the only thread that calls the core (R22). Before it sleeps, it sends everything that the
 * iteration has collected, and sets a timer for the next deadline.
 *
 * Clients can use up the tasks of the process (LIMIT_TASKS). Cluster tasks then wait here, and start in order. */
#include "raft/raft_loop.h"

#include "base/cond.h"
#include "base/fault.h"
#include "raft/batches.h"
#include "raft/capacity.h"
#include "raft/member_task.h"
#include "raft/peers.h"
#include "raft/status.h"

#include <stdlib.h>

enum { BLOCKING_POLL_MS = 10 };

struct delayed_task {
	struct link link;
	const char *name;
	void (*run)(void *arg);
	void *arg;
};

struct raft_loop {
	/* Raft loop */
	uv_timer_t timer;
	uv_prepare_t before_poll;
	int64_t ticked_ms;
	struct link delayed;

	struct raft_signal start_blocking, stop;
	struct delayed_task blocking; /* written before start_blocking is signaled */
	bool blocking_done;           /* under the lock */
};

void raft_loop_init(struct replica *r)
{
	r->raft_loop = arena_zalloc(r->arena, sizeof *r->raft_loop);
	r->raft_loop->ticked_ms = -1;
	list_init(&r->raft_loop->delayed);
}

/* --- signals and tasks --- */

static void deliver_signal(struct message *message)
{
	struct raft_signal *signal = LIST_ITEM(message, struct raft_signal, message);
	struct replica *r = signal->replica;
	void (*run)(struct replica *r) = signal->run;

	atomic_store(&signal->posted, false); /* the next sender may write the struct from here on */
	run(r);
}

void raft_loop_signal(struct replica *r, struct raft_signal *signal, void (*run)(struct replica *r))
{
	if (atomic_exchange(&signal->posted, true))
		return;
	signal->message.deliver = deliver_signal;
	signal->replica = r;
	signal->run = run;
	loop_post(r->loop, &signal->message);
}

bool raft_loop_try_spawn(struct replica *r, const char *name, void (*run)(void *arg), void *arg)
{
	return !fault_at(name) && task_spawn(r->loop, name, run, arg) != NULL;
}

void raft_loop_spawn(struct replica *r, const char *name, void (*run)(void *arg), void *arg)
{
	struct delayed_task *task;

	if (list_empty(&r->raft_loop->delayed) && raft_loop_try_spawn(r, name, run, arg))
		return;
	log_warn("Too many requests are in progress; a cluster task is delayed", KV("subsystem_name", "raft"),
		 KV("task", name));
	task = xmalloc(sizeof *task);
	*task = (struct delayed_task){ .name = name, .run = run, .arg = arg };
	list_push(&r->raft_loop->delayed, &task->link);
}

static void spawn_delayed(struct replica *r)
{
	LIST_FOR_SAFE (item, &r->raft_loop->delayed) {
		struct delayed_task *task = LIST_ITEM(item, struct delayed_task, link);

		if (!raft_loop_try_spawn(r, task->name, task->run, task->arg))
			break;
		list_remove(&task->link);
		free(task);
	}
}

enum code raft_loop_sleep(int64_t ms, struct err *err)
{
	return task_sleep(ms) == CODE_OK ? CODE_OK : err_set(err, CODE_CANCELLED, "this node is stopping");
}

static void run_blocking(void *replica)
{
	struct replica *r = replica;

	r->raft_loop->blocking.run(r->raft_loop->blocking.arg);
	pthread_mutex_lock(&r->lock);
	r->raft_loop->blocking_done = true;
	pthread_cond_broadcast(&r->changed);
	pthread_mutex_unlock(&r->lock);
}

static void spawn_blocking(struct replica *r)
{
	raft_loop_spawn(r, r->raft_loop->blocking.name, run_blocking, r);
}

void raft_loop_run_blocking(struct replica *r, const char *name, void (*run)(void *arg), void *arg, int64_t deadline_ms)
{
	struct raft_loop *loop = r->raft_loop;

	pthread_mutex_lock(&r->lock);
	loop->blocking = (struct delayed_task){ .name = name, .run = run, .arg = arg };
	loop->blocking_done = false;
	raft_loop_signal(r, &loop->start_blocking, spawn_blocking);
	while (!loop->blocking_done && clock_mono_ms() < deadline_ms) /* it polls, because tests replace that clock */
		cond_wait_until(&r->changed, &r->lock,
				deadline_ms == INT64_MAX ? INT64_MAX : cond_in(BLOCKING_POLL_MS));
	pthread_mutex_unlock(&r->lock);
}

/* --- iterations --- */

static void tick(struct replica *r)
{
	int64_t now_ms = clock_mono_ms();

	if (r->core == NULL || now_ms == r->raft_loop->ticked_ms)
		return;
	r->raft_loop->ticked_ms = now_ms;
	core_tick(r->core, now_ms);
}

static void on_timer(uv_timer_t *timer)
{
	tick(timer->data);
}

/* Messages and tasks also run after on_before_poll. The timer keeps the loop from sleeping on the work they leave. */
void raft_loop_tick(struct replica *r)
{
	tick(r);
	if (r->core != NULL)
		uv_timer_start(&r->raft_loop->timer, on_timer, 0, 0);
}

static void on_before_poll(uv_prepare_t *prepare)
{
	struct replica *r = prepare->data;
	int64_t deadline_ms, now_ms;

	spawn_delayed(r);
	if (r->core == NULL)
		return;
	tick(r);
	capacity_report(r);
	batches_flush(r);
	core_flush(r->core);
	batches_expire(r);
	member_task_check_probe(r);
	status_publish(r);
	now_ms = clock_mono_ms();
	deadline_ms = batches_deadline(r);
	if (core_deadline(r->core) < deadline_ms)
		deadline_ms = core_deadline(r->core);
	uv_update_time(loop_uv(r->loop));
	uv_timer_start(&r->raft_loop->timer, on_timer, deadline_ms > now_ms ? (uint64_t)(deadline_ms - now_ms) : 0, 0);
}

void raft_loop_start(struct replica *r)
{
	struct raft_loop *loop = r->raft_loop;

	loop->timer.data = loop->before_poll.data = r;
	uv_timer_init(loop_uv(r->loop), &loop->timer);
	uv_prepare_init(loop_uv(r->loop), &loop->before_poll);
	uv_prepare_start(&loop->before_poll, on_before_poll);
	loop_start(r->loop);
}

static void close_handles(struct replica *r)
{
	struct raft_loop *loop = r->raft_loop;

	if (!list_empty(&loop->delayed)) { /* these tasks run before the next signal is delivered */
		spawn_delayed(r);
		raft_loop_signal(r, &loop->stop, close_handles);
		return;
	}
	peers_close(r);
	uv_prepare_stop(&loop->before_poll);
	uv_close((uv_handle_t *)&loop->before_poll, NULL);
	uv_close((uv_handle_t *)&loop->timer, NULL);
}

void raft_loop_stop(struct replica *r)
{
	raft_loop_signal(r, &r->raft_loop->stop, close_handles);
	loop_stop(r->loop);
	loop_join(r->loop);
}
