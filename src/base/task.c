/* SPDX-License-Identifier: Apache-2.0 */
/* Tasks: straight-line code that gives way.
 *
 *                task_spawn                 tasks_run                    `run` returns
 *     (spare) ----------------> ready ---------------------> running ------------------> (spare)
 *                                 ^                             |
 *              resolve: event,    |                             | task_wait
 *              deadline, cancel   +---------- waiting <---------+
 *
 * A task is in `ready` or waiting or running, never in two of them. While it waits, its wait points at it and it at its
 * wait; resolve() undoes both, so what comes second (an event after a deadline) finds nobody. Its struct lies above its
 * stack. */
#include "base/task.h"

#include "base/arena.h"
#include "base/clock.h"
#include "base/limits.h"
#include "base/loop_task.h"
#include "base/owner.h"

#include <assert.h>
#include <stdatomic.h>
#include <stdlib.h>

enum { SPARE_MAX = 512, NOT_IN_HEAP = -1, SLICE_US = 2000 };

struct task {
	struct link all, ready;
	struct urgency_item backlog;
	struct task *next_spare;
	struct stack *stack;
	struct loop *loop;
	const char *name;
	void (*run)(void *arg);
	void *arg;
	struct wait *wait; /* NULL: it does not wait */
	enum code result;  /* of its last wait */
	int64_t deadline_ms, since_ms, limit_ms;
	struct owner owner;
	ptrdiff_t heap_at;
	int pins;
	bool cancelled;
};

static _Atomic unsigned tasks_in_process; /* begun and not ended; spare ones are few */

static _Thread_local struct task *self;

/* --- deadlines: a heap that knows where each task lies --- */

static void heap_set(struct loop_tasks *t, size_t at, struct task *task)
{
	t->heap[at] = task;
	task->heap_at = (ptrdiff_t)at;
}

static void heap_up(struct loop_tasks *t, size_t at, struct task *task)
{
	while (at > 0 && t->heap[(at - 1) / 2]->deadline_ms > task->deadline_ms) {
		heap_set(t, at, t->heap[(at - 1) / 2]);
		at = (at - 1) / 2;
	}
	heap_set(t, at, task);
}

static void heap_down(struct loop_tasks *t, size_t at, struct task *task)
{
	for (;;) {
		size_t child = 2 * at + 1;

		if (child + 1 < t->n_heap && t->heap[child + 1]->deadline_ms < t->heap[child]->deadline_ms)
			child++;
		if (child >= t->n_heap || t->heap[child]->deadline_ms >= task->deadline_ms)
			break;
		heap_set(t, at, t->heap[child]);
		at = child;
	}
	heap_set(t, at, task);
}

static void heap_add(struct loop_tasks *t, struct task *task)
{
	if (t->n_heap == t->cap_heap) {
		t->cap_heap = t->cap_heap > 0 ? 2 * t->cap_heap : 64;
		t->heap = xrealloc(t->heap, t->cap_heap * sizeof *t->heap);
	}
	heap_up(t, t->n_heap++, task);
}

static void heap_remove(struct loop_tasks *t, struct task *task)
{
	size_t at = (size_t)task->heap_at;
	struct task *last;

	if (task->heap_at == NOT_IN_HEAP)
		return;
	task->heap_at = NOT_IN_HEAP;
	last = t->heap[--t->n_heap];
	if (last == task)
		return;
	if (at > 0 && t->heap[(at - 1) / 2]->deadline_ms > last->deadline_ms)
		heap_up(t, at, last);
	else
		heap_down(t, at, last);
}

/* --- spare ones --- */

static struct task *task_get(struct loop_tasks *t)
{
	struct task *task = t->spare;
	struct stack *stack;
	void *top;

	if (task != NULL) {
		t->spare = task->next_spare;
		t->n_spare--;
		return task;
	}
	stack = stack_new(sizeof *task, &top);
	if (stack == NULL)
		return NULL;
	task = top;
	task->stack = stack;
	return task;
}

static void task_put(struct loop_tasks *t, struct task *task)
{
	if (t->n_spare == SPARE_MAX) {
		stack_free(task->stack); /* the task with it */
		return;
	}
	task->next_spare = t->spare;
	t->spare = task;
	t->n_spare++;
}

/* --- time slices --- */

static uint64_t slice_key(const struct task *task)
{
	uint64_t key = 0;

	for (size_t level = 0; level < OWNER_LEVELS; level++)
		key = key * 31 + task->owner.keys[level];
	return key;
}

/* Returns NULL for a task of the program. A full table forgets the owner that has run for the shortest time. */
static struct slice *slice_of(struct loop_tasks *t, const struct task *task)
{
	uint64_t key = slice_key(task);
	struct slice *spare = t->slices;

	if (key == 0)
		return NULL;
	for (struct slice *slice = t->slices; slice < t->slices + t->n_slices; slice++) {
		if (slice->owner == key)
			return slice;
		if (slice->used_us < spare->used_us)
			spare = slice;
	}
	if (t->n_slices < SLICE_OWNERS)
		spare = &t->slices[t->n_slices++];
	*spare = (struct slice){ .owner = key };
	return spare;
}

bool task_slice_is_over(void)
{
	struct loop_tasks *t = self != NULL ? loop_tasks(self->loop) : NULL;
	const struct slice *slice = t != NULL ? slice_of(t, self) : NULL;

	return slice != NULL && slice->used_us + clock_mono_us() - t->entered_us >= SLICE_US;
}

void task_yield_slice(void)
{
	if (!task_slice_is_over() || self->pins > 0)
		return;
	list_push(&loop_tasks(self->loop)->deferred, &self->ready);
	stack_switch(self->stack, &loop_tasks(self->loop)->home, false);
}

bool tasks_are_backlogged(void)
{
	return !list_empty(&loop_tasks(loop_self())->backlog.all);
}

void task_await_admission(unsigned urgency)
{
	struct loop_tasks *t = loop_tasks(self->loop);

	if (list_empty(&t->backlog.all) && t->entered_us - t->turn_began_us < SLICE_US)
		return;
	urgency_queue_add(&t->backlog, &self->backlog, urgency);
	stack_switch(self->stack, &t->home, false);
}

/* The deferred tasks go first, so that the later tasks of their owners do not overtake them. */
void tasks_begin_turn(struct loop_tasks *t)
{
	t->n_slices = 0;
	t->turn_began_us = clock_mono_us();
	list_move_all(&t->ready, &t->deferred);
	list_move_all(&t->deferred, &t->ready);
}

/* --- running --- */

/* The first and last code on a task's stack. */
static void task_main(void)
{
	struct task *task = self;

	task->run(task->arg);
	assert(task->pins == 0);
	task->run = NULL; /* enter() sees that it ended */
	stack_switch(task->stack, &loop_tasks(task->loop)->home, true);
}

static void enter(struct loop_tasks *t, struct task *task)
{
	struct slice *slice = slice_of(t, task);

	if (slice != NULL && slice->used_us >= SLICE_US) {
		list_push(&t->deferred, &task->ready);
		return;
	}
	self = task;
	t->entered_us = clock_mono_us();
	stack_switch(&t->home, task->stack, false);
	self = NULL;
	slice = slice_of(t, task); /* the task may have set its owner */
	if (slice != NULL)
		slice->used_us += clock_mono_us() - t->entered_us;
	if (task->run == NULL) {
		list_remove(&task->all);
		stack_ended(task->stack);
		task_put(t, task);
		atomic_fetch_sub_explicit(&tasks_in_process, 1, memory_order_relaxed);
	}
}

void tasks_run(struct loop_tasks *t)
{
	struct link *last = t->ready.prev, *next;

	assert(self == NULL);
	if (list_empty(&t->ready))
		return;
	stack_home(&t->home);
	do {
		next = t->ready.next;
		list_remove(next);
		enter(t, LIST_ITEM(next, struct task, ready));
	} while (next != last);
}

void tasks_admit(struct loop_tasks *t)
{
	if (list_empty(&t->backlog.all))
		return;
	stack_home(&t->home);
	do
		enter(t, LIST_ITEM(urgency_queue_take(&t->backlog, false), struct task, backlog));
	while (!list_empty(&t->backlog.all) && clock_mono_us() - t->turn_began_us < SLICE_US);
}

struct task *task_spawn(struct loop *loop, const char *name, void (*run)(void *arg), void *arg)
{
	struct loop_tasks *t = loop_tasks(loop);
	struct task *task = NULL;

	if (atomic_fetch_add_explicit(&tasks_in_process, 1, memory_order_relaxed) < LIMIT_TASKS)
		task = task_get(t);
	if (task == NULL) {
		atomic_fetch_sub_explicit(&tasks_in_process, 1, memory_order_relaxed);
		return NULL;
	}
	*task = (struct task){ .stack = task->stack, .loop = loop, .name = name, .run = run, .arg = arg };
	task->heap_at = NOT_IN_HEAP;
	task->limit_ms = INT64_MAX;
	task->cancelled = t->cancelled;
	stack_prepare(task->stack, task_main);
	list_push(&t->all, &task->all);
	list_push(&t->ready, &task->ready);
	return task;
}

struct task *task_self(void)
{
	return self;
}

void task_set_owner(struct owner owner)
{
	self->owner = owner;
}

struct owner task_owner(void)
{
	return self != NULL ? self->owner : (struct owner){ 0 };
}

/* --- waiting --- */

/* The wait of a task ends: it will run. */
static void resolve(struct task *task, enum code result)
{
	struct loop_tasks *t = loop_tasks(task->loop);

	assert(task->wait != NULL);
	task->wait->waiter = NULL;
	task->wait = NULL;
	task->result = result;
	heap_remove(t, task);
	list_push(&t->ready, &task->ready);
}

enum code task_wait(struct wait *wait, int64_t deadline_ms)
{
	struct task *task = self;
	struct loop_tasks *t;
	int64_t now;

	assert(task != NULL && task->pins == 0);
	assert(wait->waiter == NULL);
	if (task->cancelled)
		return CODE_CANCELLED;
	if (wait->done)
		return CODE_OK;
	now = clock_mono_ms();
	if (task->limit_ms < deadline_ms)
		deadline_ms = task->limit_ms;
	if (deadline_ms <= now)
		return CODE_DEADLINE_EXCEEDED;
	t = loop_tasks(task->loop);
	task->wait = wait;
	wait->waiter = task;
	task->since_ms = now;
	task->deadline_ms = deadline_ms;
	if (deadline_ms != INT64_MAX)
		heap_add(t, task);
	stack_switch(task->stack, &t->home, false);
	return task->result;
}

void task_wait_uncancelled(struct wait *wait)
{
	struct task *task = self;

	assert(task != NULL && task->pins == 0);
	while (!wait->done) { /* a cancellation wakes the task, which then waits again */
		task->wait = wait;
		wait->waiter = task;
		task->since_ms = clock_mono_ms();
		task->deadline_ms = INT64_MAX;
		stack_switch(task->stack, &loop_tasks(task->loop)->home, false);
	}
}

int64_t task_limit(int64_t deadline_ms)
{
	int64_t former_ms = self->limit_ms;

	self->limit_ms = deadline_ms;
	return former_ms;
}

void wait_done(struct wait *wait)
{
	wait->done = true;
	if (wait->waiter != NULL) {
		assert(loop_self() == wait->waiter->loop || loop_self() == NULL); /* NULL: who drives loop_turn */
		resolve(wait->waiter, CODE_OK);
	}
}

enum code task_sleep(int64_t ms)
{
	struct wait never = { 0 };
	enum code rc;

	assert(self != NULL && self->pins == 0);
	if (ms <= 0) { /* to the end of the queue */
		if (!self->cancelled) {
			list_push(&loop_tasks(self->loop)->ready, &self->ready);
			stack_switch(self->stack, &loop_tasks(self->loop)->home, false);
		}
		return self->cancelled ? CODE_CANCELLED : CODE_OK;
	}
	rc = task_wait(&never, clock_mono_ms() + ms);
	return rc == CODE_DEADLINE_EXCEEDED ? CODE_OK : rc;
}

void task_cancel(struct task *task)
{
	task->cancelled = true;
	if (task->wait != NULL)
		resolve(task, CODE_CANCELLED);
}

bool task_cancelled(void)
{
	return self != NULL && self->cancelled;
}

void task_pin(void)
{
	if (self != NULL)
		self->pins++;
}

void task_unpin(void)
{
	if (self != NULL) {
		assert(self->pins > 0);
		self->pins--;
	}
}

void task_each(struct loop *loop, void (*each)(const char *name, int64_t waiting_ms, void *ctx), void *ctx)
{
	int64_t now = clock_mono_ms();

	LIST_FOR (item, &loop_tasks(loop)->all) {
		const struct task *task = LIST_ITEM(item, struct task, all);

		each(task->name, task->wait != NULL ? now - task->since_ms : -1, ctx);
	}
}

/* --- the loop's side --- */

void tasks_init(struct loop_tasks *t)
{
	*t = (struct loop_tasks){ 0 };
	list_init(&t->all);
	list_init(&t->ready);
	list_init(&t->deferred);
	urgency_queue_init(&t->backlog);
}

void tasks_done(struct loop_tasks *t)
{
	assert(list_empty(&t->all));
	while (t->spare != NULL) {
		struct task *task = t->spare;

		t->spare = task->next_spare;
		stack_free(task->stack); /* the task with it */
	}
	stack_home_done(&t->home);
	free(t->heap);
	tasks_init(t);
}

void tasks_expire(struct loop_tasks *t, int64_t now_ms)
{
	while (t->n_heap > 0 && t->heap[0]->deadline_ms <= now_ms)
		resolve(t->heap[0], CODE_DEADLINE_EXCEEDED);
}

int64_t tasks_next_deadline(const struct loop_tasks *t)
{
	return t->n_heap > 0 ? t->heap[0]->deadline_ms : INT64_MAX;
}

void tasks_cancel_all(struct loop_tasks *t)
{
	t->cancelled = true;
	LIST_FOR (item, &t->all)
		task_cancel(LIST_ITEM(item, struct task, all));
}
