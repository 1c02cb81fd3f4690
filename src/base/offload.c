/* SPDX-License-Identifier: Apache-2.0 */
/* A thread pool that grows on demand. In libuv's pool, four hung jobs would stop all other work. Here every job in the
 * `ready` list has a thread, and only jobs beyond the limit of their kind wait. An idle worker exits after a while,
 * which keeps the agent small. */
#include "base/offload.h"

#include "base/arena.h"
#include "base/cond.h"
#include "base/fault.h"
#include "base/loop_task.h"
#include "base/task.h"

#include <assert.h>
#include <stdatomic.h>
#include <stdlib.h>

enum { JOBS_OF_A_KIND = 4, IDLE_MS = 15 * 1000 };
#define IN_ORDER ((uintptr_t)0) /* the key of the ordered queue */

/* The jobs that share a work function. It lives as long as the process. */
struct offload_kind {
	struct offload_kind *next;
	uintptr_t key;
	struct fair_queue queue; /* a job holds a slot while it is ready or running */
};

static struct {
	pthread_mutex_t lock;
	pthread_cond_t wake;
	struct offload_kind *kinds;
	struct link ready;
	unsigned n_ready, workers, idle;
} pool = { .lock = PTHREAD_MUTEX_INITIALIZER, .ready = { &pool.ready, &pool.ready } };

/* --- the pool --- */

/* Under the lock. */
static struct offload_kind *kind_of(uintptr_t key)
{
	struct offload_kind *kind;

	for (kind = pool.kinds; kind != NULL; kind = kind->next)
		if (kind->key == key)
			return kind;
	kind = xmalloc(sizeof *kind);
	*kind = (struct offload_kind){ .next = pool.kinds, .key = key };
	fair_init(&kind->queue, key == IN_ORDER ? 1 : JOBS_OF_A_KIND, 0);
	return pool.kinds = kind;
}

static struct offload_job *take_first(struct link *list)
{
	struct offload_job *job = LIST_ITEM(list->next, struct offload_job, link);

	list_remove(&job->link);
	return job;
}

/* Under the lock. Returns NULL after IDLE_MS without a job. */
static struct offload_job *await_job(void)
{
	int64_t until_ms = cond_in(fault_number("offload.idle_ms", IDLE_MS));

	pool.idle++;
	while (pool.n_ready == 0 && cond_wait_until(&pool.wake, &pool.lock, until_ms) == 0)
		;
	pool.idle--;
	if (pool.n_ready == 0)
		return NULL;
	pool.n_ready--;
	return take_first(&pool.ready);
}

static void make_ready(struct offload_job *job);

/* Under the lock. Frees a slot of `owner`, and returns the job that this thread runs next, if any. */
static struct offload_job *next_of(struct offload_kind *kind, const struct owner *owner)
{
	struct fair_ticket *next, *more;

	fair_release(&kind->queue, owner);
	next = fair_pop(&kind->queue);
	while ((more = fair_pop(&kind->queue)) != NULL) {
		make_ready(LIST_ITEM(more, struct offload_job, ticket));
		pthread_cond_signal(&pool.wake);
	}
	return next != NULL ? LIST_ITEM(next, struct offload_job, ticket) : NULL;
}

static void *worker_main(void *arg __attribute__((unused)))
{
	struct offload_job *job = NULL;

	pthread_setname_np(pthread_self(), "worker");
	pthread_mutex_lock(&pool.lock);
	while (job != NULL || (job = await_job()) != NULL) {
		struct offload_kind *kind = job->kind;
		struct owner owner = job->owner;

		pthread_mutex_unlock(&pool.lock);
		job->work(job);
		/* Under the lock, so that this thread counts as idle before the loop starts its next job. */
		pthread_mutex_lock(&pool.lock);
		loop_job_ended(job->loop, &job->message);
		job = next_of(kind, &owner);
	}
	pool.workers--;
	pthread_mutex_unlock(&pool.lock);
	return NULL;
}

/* Under the lock. If the system refuses another thread, the job waits for a running worker. */
static void add_worker(void)
{
	pthread_t thread;

	if (!thread_start(&thread, worker_main, NULL, pool.workers == 0))
		return;
	pthread_detach(thread);
	pool.workers++;
}

/* Under the lock. */
static void make_ready(struct offload_job *job)
{
	list_push(&pool.ready, &job->link);
	if (++pool.n_ready > pool.idle)
		add_worker();
}

/* A child process has none of the workers. Unit tests run loops in children. */
static void reset_pool(void)
{
	cond_init(&pool.wake);
	list_init(&pool.ready);
	pool.n_ready = pool.workers = pool.idle = 0;
	for (struct offload_kind *kind = pool.kinds; kind != NULL; kind = kind->next)
		fair_init(&kind->queue, kind->queue.slots, 0);
}

static void lock_pool(void)
{
	pthread_mutex_lock(&pool.lock);
}

static void unlock_pool(void)
{
	pthread_mutex_unlock(&pool.lock);
}

static void reset_pool_in_child(void)
{
	reset_pool();
	unlock_pool();
}

static void init_pool(void)
{
	cond_init(&pool.wake);
	pthread_atfork(lock_pool, unlock_pool, reset_pool_in_child);
}

static void deliver(struct message *message)
{
	struct offload_job *job = LIST_ITEM(message, struct offload_job, message);

	job->done(job);
}

static void start(struct offload_job *job, offload_fn *work, offload_fn *done, uintptr_t key)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;

	*job = (struct offload_job){ .message.deliver = deliver, .loop = loop_self(), .work = work, .done = done };
	if (job->loop == NULL) {
		work(job);
		done(job);
		return;
	}
	pthread_once(&once, init_pool);
	loop_job_began(job->loop);
	pthread_mutex_lock(&pool.lock);
	job->kind = kind_of(key);
	if (key != IN_ORDER) /* the ordered queue keeps its order across owners */
		job->owner = task_owner();
	if (fair_try(&job->kind->queue, &job->owner))
		make_ready(job);
	else
		fair_push(&job->kind->queue, &job->ticket, &job->owner);
	pthread_mutex_unlock(&pool.lock);
	pthread_cond_signal(&pool.wake);
}

void offload_start(struct offload_job *job, offload_fn *work, offload_fn *done)
{
	start(job, work, done, (uintptr_t)work);
}

void offload_start_in_order(struct offload_job *job, offload_fn *work, offload_fn *done)
{
	start(job, work, done, IN_ORDER);
}

/* --- jobs that a task waits for --- */

struct awaited {
	struct offload_job job;
	struct wait wait;
	void (*work)(void *ctx);
	void (*release)(void *ctx);
	void *ctx;
	atomic_bool abandoned;
};

static _Thread_local struct awaited *running; /* on this worker thread */

static void run(struct offload_job *job)
{
	running = LIST_ITEM(job, struct awaited, job);
	assert(running->work != NULL);
	running->work(running->ctx);
	running = NULL;
}

static void ended(struct offload_job *job)
{
	struct awaited *awaited = LIST_ITEM(job, struct awaited, job);

	if (!awaited->abandoned) {
		wait_done(&awaited->wait);
		return;
	}
	awaited->release(awaited->ctx);
	free(awaited);
}

bool offload_abandoned(void)
{
	return running != NULL && running->abandoned;
}

/* Otherwise callers that give up and try again would fill the queue behind hung jobs without a limit. */
static bool withdraw(struct offload_job *job)
{
	bool waits;

	pthread_mutex_lock(&pool.lock);
	waits = job->ticket.node != NULL;
	fair_cancel(&job->ticket);
	pthread_mutex_unlock(&pool.lock);
	return waits;
}

enum code offload(void (*work)(void *ctx), void (*release)(void *ctx), void *ctx)
{
	struct awaited *awaited;

	if (task_self() == NULL) {
		work(ctx);
		return CODE_OK;
	}
	awaited = xmalloc(sizeof *awaited);
	*awaited = (struct awaited){ .work = work, .release = release, .ctx = ctx };
	start(&awaited->job, run, ended, (uintptr_t)work);
	/* The job can end between the cancellation and this task's next turn. */
	if (task_wait(&awaited->wait, INT64_MAX) != CODE_OK && !awaited->wait.done) {
		awaited->abandoned = true;
		if (withdraw(&awaited->job))
			loop_job_ended(awaited->job.loop, &awaited->job.message);
		return CODE_CANCELLED;
	}
	free(awaited);
	return CODE_OK;
}

static void await_to_end(void (*work)(void *ctx), void *ctx, uintptr_t key)
{
	struct awaited awaited = { .work = work, .ctx = ctx };

	if (task_self() == NULL) {
		work(ctx);
		return;
	}
	start(&awaited.job, run, ended, key);
	task_wait_uncancelled(&awaited.wait);
}

void offload_wait(void (*work)(void *ctx), void *ctx)
{
	await_to_end(work, ctx, (uintptr_t)work);
}

void offload_wait_in_order(void (*work)(void *ctx), void *ctx)
{
	await_to_end(work, ctx, IN_ORDER);
}

struct fallible {
	enum code (*work)(void *ctx, struct err *err);
	void *ctx;
	struct err *err;
	enum code code;
};

static void run_fallible(void *ctx)
{
	struct fallible *call = ctx;

	call->code = call->work(call->ctx, call->err);
}

enum code offload_call(enum code (*work)(void *ctx, struct err *err), void *ctx, struct err *err)
{
	struct fallible call = { .work = work, .ctx = ctx, .err = err };

	await_to_end(run_fallible, &call, (uintptr_t)work);
	return call.code;
}
