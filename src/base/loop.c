/* SPDX-License-Identifier: Apache-2.0 */
/* A loop: libuv's, with a mailbox and tasks.
 *
 * The loop goes round in turn(), before it waits for events and after: it delivers messages, ends waits whose deadline
 * has passed, and enters the tasks that are ready. Callbacks of libuv only mark tasks ready in between.
 *
 * The mailbox is a stack that any thread pushes to with one compare-and-swap, and that the loop takes as a whole with
 * one exchange and turns round: per sender the order is that of posting. A loop that is about to wait for events says
 * that it sleeps and looks at the stack once more; who pushes looks whether it sleeps, and the first that finds it so
 * wakes it. So either it sees the message or he sees it asleep. The wake-up is an eventfd of ours: libuv's own has the
 * woken loop spin until the waker has returned from its system call, which costs most when cores are few. */
#include "base/loop.h"

#include "base/arena.h"
#include "base/clock.h"
#include "base/loop_task.h"

#include <assert.h>
#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

enum {
	HEARTBEAT_MS = 1000,
	PASSES = 16, /* of one turn, before events of the system are looked at again */
};

struct loop {
	struct link link; /* in `loops` */
	uv_loop_t uv;
	int wake_fd;
	uv_poll_t wake;
	uv_prepare_t before;
	uv_check_t after;
	uv_idle_t busy; /* active: something is left to do, do not block */
	uv_timer_t timer;
	int64_t timer_at_ms;           /* when the timer will fire; INT64_MAX: it has */
	struct message *_Atomic inbox; /* the last posted first */
	_Atomic bool sleeps, stopping, runs;
	_Atomic int64_t last_turn_ms;
	int64_t steady_since_ms; /* it has gone round in time since then */
	struct loop_tasks tasks;
	pthread_mutex_t jobs_lock;
	pthread_cond_t job_ended;
	unsigned jobs; /* offloaded jobs that have not posted their completion */
	pthread_t thread;
	bool has_thread, ended, no_heartbeat;
	char name[LOOP_NAME];
};

static _Thread_local struct loop *self;

static pthread_mutex_t loops_lock = PTHREAD_MUTEX_INITIALIZER;
static struct link loops = { &loops, &loops };

/* --- the turn --- */

static void deliver_all(struct loop *loop)
{
	struct message *message = atomic_exchange_explicit(&loop->inbox, NULL, memory_order_acquire);
	struct message *oldest = NULL;

	while (message != NULL) {
		struct message *next = message->next;

		message->next = oldest;
		oldest = message;
		message = next;
	}
	while (oldest != NULL) {
		message = oldest;
		oldest = message->next;
		message->next = NULL;
		message->deliver(message);
	}
}

static bool has_work_in_this_turn(struct loop *loop)
{
	return !list_empty(&loop->tasks.ready) || atomic_load(&loop->inbox) != NULL;
}

static bool has_work(struct loop *loop)
{
	return has_work_in_this_turn(loop) || !list_empty(&loop->tasks.deferred) ||
	       !list_empty(&loop->tasks.backlog.all);
}

static bool has_jobs(struct loop *loop)
{
	bool has;

	pthread_mutex_lock(&loop->jobs_lock);
	has = loop->jobs > 0;
	pthread_mutex_unlock(&loop->jobs_lock);
	return has;
}

static void turn(struct loop *loop)
{
	int64_t now = clock_mono_ms();
	bool stopping;

	if (now - atomic_load_explicit(&loop->last_turn_ms, memory_order_relaxed) > 2 * HEARTBEAT_MS)
		loop->steady_since_ms = now;
	atomic_store_explicit(&loop->last_turn_ms, now, memory_order_relaxed);
	tasks_expire(&loop->tasks, now);
	tasks_begin_turn(&loop->tasks);
	tasks_admit(&loop->tasks);
	for (int pass = 0; pass < PASSES; pass++) {
		stopping = atomic_load_explicit(&loop->stopping,
						memory_order_acquire); /* before what it follows is taken */
		deliver_all(loop);
		if (stopping)
			tasks_cancel_all(&loop->tasks);
		tasks_run(&loop->tasks);
		if (!has_work_in_this_turn(loop))
			break;
	}
	if (stopping && list_empty(&loop->tasks.all) && !has_jobs(loop) && !has_work(loop)) {
		loop->ended = true;
		uv_stop(&loop->uv);
	}
}

static void on_timer(uv_timer_t *timer)
{
	((struct loop *)timer->data)->timer_at_ms = INT64_MAX;
}

/* The turn after it does the work. */
static void on_wake(uv_poll_t *wake, int status __attribute__((unused)), int events __attribute__((unused)))
{
	struct loop *loop = wake->data;
	uint64_t n;

	(void)!read(loop->wake_fd, &n, sizeof n);
}

/* From any thread, also from a signal handler. */
static void wake_up(struct loop *loop)
{
	static const uint64_t one = 1;

	(void)!write(loop->wake_fd, &one, sizeof one);
}

static void on_busy(uv_idle_t *busy)
{
	(void)busy; /* that it is active is all */
}

static void set_timer(struct loop *loop)
{
	int64_t now = atomic_load_explicit(&loop->last_turn_ms, memory_order_relaxed);
	int64_t next = tasks_next_deadline(&loop->tasks);

	if (!loop->no_heartbeat && next > now + HEARTBEAT_MS)
		next = now + HEARTBEAT_MS;
	if (next >= loop->timer_at_ms)
		return; /* it fires earlier, and is set again then */
	loop->timer_at_ms = next;
	uv_timer_start(&loop->timer, on_timer, next > now ? (uint64_t)(next - now) : 0, 0);
}

static void on_before(uv_prepare_t *before)
{
	struct loop *loop = before->data;

	turn(loop);
	set_timer(loop);
	atomic_store(&loop->sleeps, true);
	if (has_work(loop))
		uv_idle_start(&loop->busy, on_busy);
	else
		uv_idle_stop(&loop->busy);
}

static void on_after(uv_check_t *after)
{
	struct loop *loop = after->data;

	atomic_store(&loop->sleeps, false);
	turn(loop);
}

/* --- life --- */

/* Of libuv's starting calls: they fail for want of memory or descriptors only, before there is anything to serve. */
static void must(int status, const char *what)
{
	if (status == 0)
		return;
	fprintf(stderr, "%s: %s\n", what, uv_strerror(status));
	abort();
}

struct loop *loop_new_private(const char *name)
{
	struct loop *loop = xcalloc(1, sizeof *loop);
	int status;

	loop->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	status = loop->wake_fd < 0 ? -errno : uv_loop_init(&loop->uv);
	if (status != 0) {
		if (loop->wake_fd >= 0)
			close(loop->wake_fd);
		free(loop);
		errno = -status;
		return NULL;
	}
	list_init(&loop->link);
	snprintf(loop->name, sizeof loop->name, "%s", name);
	tasks_init(&loop->tasks);
	pthread_mutex_init(&loop->jobs_lock, NULL);
	pthread_cond_init(&loop->job_ended, NULL);
	must(uv_poll_init(&loop->uv, &loop->wake, loop->wake_fd), "uv_poll_init");
	uv_prepare_init(&loop->uv, &loop->before);
	uv_check_init(&loop->uv, &loop->after);
	uv_idle_init(&loop->uv, &loop->busy);
	uv_timer_init(&loop->uv, &loop->timer);
	loop->before.data = loop->after.data = loop->timer.data = loop->wake.data = loop;
	must(uv_poll_start(&loop->wake, UV_READABLE, on_wake), "uv_poll_start");
	uv_prepare_start(&loop->before, on_before);
	uv_check_start(&loop->after, on_after);
	loop->timer_at_ms = INT64_MAX;
	loop->last_turn_ms = loop->steady_since_ms = clock_mono_ms();
	return loop;
}

struct loop *loop_new(const char *name)
{
	struct loop *loop = loop_new_private(name);

	must(loop == NULL ? -errno : 0, "cannot create an event loop");
	signal(SIGPIPE, SIG_IGN);
	pthread_mutex_lock(&loops_lock);
	list_push(&loops, &loop->link);
	pthread_mutex_unlock(&loops_lock);
	return loop;
}

void loop_run(struct loop *loop)
{
	struct loop *outer = self;

	self = loop;
	atomic_store(&loop->last_turn_ms, clock_mono_ms());
	atomic_store(&loop->runs, true);
	while (!loop->ended)
		uv_run(&loop->uv, UV_RUN_DEFAULT);
	atomic_store(&loop->runs, false);
	self = outer;
}

struct root_task {
	void (*run)(void *arg);
	void *arg;
};

static void run_root_task(void *arg)
{
	const struct root_task *task = arg;

	task->run(task->arg);
	self->ended = true;
	uv_stop(&self->uv);
}

bool loop_run_task(struct loop *loop, void (*run)(void *arg), void *arg)
{
	struct root_task task = { run, arg };

	if (task_spawn(loop, loop->name, run_root_task, &task) == NULL)
		return false;
	loop_run(loop);
	loop->ended = false;
	return true;
}

static void *thread_main(void *arg)
{
	struct loop *loop = arg;

	pthread_setname_np(pthread_self(), loop->name);
	loop_run(loop);
	return NULL;
}

pthread_t xthread(void *(*run)(void *arg), void *arg)
{
	pthread_t thread;

	must(-pthread_create(&thread, NULL, run, arg),
	     "cannot create a thread (check free memory, TasksMax and ulimit -u)");
	return thread;
}

bool thread_start(pthread_t *thread, void *(*run)(void *arg), void *arg, bool essential)
{
	static const int faults[] = { SIGSEGV, SIGBUS, SIGFPE, SIGILL, SIGABRT, SIGTRAP, SIGSYS };
	sigset_t none, before;
	bool started = true;

	sigfillset(&none);
	for (size_t i = 0; i < sizeof faults / sizeof faults[0]; i++)
		sigdelset(&none, faults[i]);
	pthread_sigmask(SIG_SETMASK, &none, &before);
	if (essential)
		*thread = xthread(run, arg);
	else
		started = pthread_create(thread, NULL, run, arg) == 0;
	pthread_sigmask(SIG_SETMASK, &before, NULL);
	return started;
}

void loop_start(struct loop *loop)
{
	loop->has_thread = thread_start(&loop->thread, thread_main, loop, true);
}

void loop_stop(struct loop *loop)
{
	atomic_store_explicit(&loop->stopping, true, memory_order_release);
	wake_up(loop);
}

void loop_join(struct loop *loop)
{
	if (loop->has_thread)
		pthread_join(loop->thread, NULL);
	loop->has_thread = false;
}

static void close_handle(uv_handle_t *handle, void *arg)
{
	(void)arg;
	if (!uv_is_closing(handle))
		uv_close(handle, NULL);
}

/* Returns when the loop has something to do, or has no job left. */
static void await_jobs(struct loop *loop)
{
	pthread_mutex_lock(&loop->jobs_lock);
	while (loop->jobs > 0 && !has_work(loop))
		pthread_cond_wait(&loop->job_ended, &loop->jobs_lock);
	pthread_mutex_unlock(&loop->jobs_lock);
}

void loop_free(struct loop *loop)
{
	struct loop *outer = self;

	if (loop == NULL)
		return;
	assert(!loop->has_thread);
	pthread_mutex_lock(&loops_lock);
	list_remove(&loop->link);
	pthread_mutex_unlock(&loops_lock);
	self = loop;
	loop->stopping = true;
	do { /* what was posted since, and tasks that never ran: cancelled, they end */
		turn(loop);
		await_jobs(loop);
	} while (!list_empty(&loop->tasks.all) || has_work(loop));
	uv_walk(&loop->uv, close_handle, NULL);
	while (uv_loop_close(&loop->uv) == UV_EBUSY)
		uv_run(&loop->uv, UV_RUN_DEFAULT);
	close(loop->wake_fd);
	pthread_mutex_destroy(&loop->jobs_lock);
	pthread_cond_destroy(&loop->job_ended);
	tasks_done(&loop->tasks);
	self = outer;
	free(loop);
}

/* --- the rest --- */

uv_loop_t *loop_uv(struct loop *loop)
{
	return &loop->uv;
}

struct loop *loop_self(void)
{
	return self;
}

const char *loop_name(const struct loop *loop)
{
	return loop->name;
}

struct loop_tasks *loop_tasks(struct loop *loop)
{
	return &loop->tasks;
}

void loop_post(struct loop *loop, struct message *message)
{
	struct message *first = atomic_load_explicit(&loop->inbox, memory_order_relaxed);

	do
		message->next = first;
	while (!atomic_compare_exchange_weak(&loop->inbox, &first, message));
	if (self != loop && atomic_load(&loop->sleeps) && atomic_exchange(&loop->sleeps, false))
		wake_up(loop);
}

void loop_job_began(struct loop *loop)
{
	pthread_mutex_lock(&loop->jobs_lock);
	loop->jobs++;
	pthread_mutex_unlock(&loop->jobs_lock);
}

/* The lock keeps the loop from being freed while loop_post still uses it. */
void loop_job_ended(struct loop *loop, struct message *completion)
{
	pthread_mutex_lock(&loop->jobs_lock);
	loop->jobs--;
	loop_post(loop, completion);
	pthread_cond_signal(&loop->job_ended);
	pthread_mutex_unlock(&loop->jobs_lock);
}

int64_t loop_idle_ms(const struct loop *loop)
{
	return clock_mono_ms() - atomic_load_explicit(&loop->last_turn_ms, memory_order_relaxed);
}

void loop_disable_heartbeat(struct loop *loop)
{
	loop->no_heartbeat = true;
}

bool loops_are_stuck(int64_t ms, char name[LOOP_NAME])
{
	bool stuck = false;

	if (self != NULL && clock_mono_ms() - self->steady_since_ms < ms)
		return false;
	pthread_mutex_lock(&loops_lock);
	LIST_FOR(item, &loops) {
		struct loop *loop = LIST_ITEM(item, struct loop, link);

		assert(item != NULL);
		if (stuck || loop == self || !atomic_load(&loop->runs) || loop_idle_ms(loop) < ms)
			continue;
		stuck = true;
		memcpy(name, loop->name, LOOP_NAME);
	}
	pthread_mutex_unlock(&loops_lock);
	return stuck;
}

void loops_each(void (*each)(struct loop *loop, void *ctx), void *ctx)
{
	pthread_mutex_lock(&loops_lock);
	LIST_FOR(item, &loops)
		each(LIST_ITEM(item, struct loop, link), ctx);
	pthread_mutex_unlock(&loops_lock);
}

bool loop_turn(struct loop *loop)
{
	struct loop *outer = self;

	self = loop;
	uv_run(&loop->uv, UV_RUN_NOWAIT);
	self = outer;
	return has_work(loop);
}
