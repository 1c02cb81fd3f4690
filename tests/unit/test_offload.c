/* SPDX-License-Identifier: Apache-2.0 */
/* Offloaded jobs: isolation between kinds, order, cancellation, and the end of a loop. */
#include "base/offload.h"
#include "base/task.h"
#include "lib/test.h"

#include <semaphore.h>
#include <stdatomic.h>

enum { JOBS = 20 };

static struct offload_job jobs[JOBS];
static sem_t began, gate;
static atomic_int running, n_done;

static void run_task(void (*run)(void *arg))
{
	struct loop *loop = loop_new("offload");

	sem_init(&began, 0, 0);
	sem_init(&gate, 0, 0);
	running = n_done = 0;
	task_spawn(loop, "test", run, NULL);
	loop_run(loop);
	loop_free(loop);
}

static void hang(struct offload_job *job __attribute__((unused)))
{
	running++;
	sem_post(&began);
	sem_wait(&gate);
}

static void count_done(struct offload_job *job __attribute__((unused)))
{
	n_done++;
}

static void await_four(void *seen)
{
	for (int i = 0; i < 4; i++)
		sem_wait(&began);
	*(int *)seen = running;
}

static int running_beside;

static void hang_many(void *arg __attribute__((unused)))
{
	for (int i = 0; i < JOBS; i++)
		offload_start(&jobs[i], hang, count_done);
	offload_wait(await_four, &running_beside);
	loop_stop(loop_self());
	for (int i = 0; i < JOBS; i++)
		sem_post(&gate);
}

TEST(hung_jobs_take_four_threads_and_delay_no_other_kind)
{
	run_task(hang_many);
	CHECK_NUM(running_beside, 4);
	CHECK_NUM(n_done, JOBS); /* the loop has waited for them */
}

static long order[JOBS];

static void note_order(struct offload_job *job)
{
	order[running++] = job - jobs;
}

static void start_ordered(void *arg __attribute__((unused)))
{
	for (int i = 0; i < JOBS; i++)
		offload_start_in_order(&jobs[i], note_order, count_done);
	loop_stop(loop_self());
}

TEST(ordered_jobs_keep_their_order)
{
	run_task(start_ordered);
	CHECK_NUM(n_done, JOBS);
	for (int i = 0; i < JOBS; i++)
		CHECK_NUM(order[i], i);
}

static void pass_gate(void *passed)
{
	sem_wait(&gate);
	*(bool *)passed = true;
}

static void cancel_then_open(void *task)
{
	task_cancel(task);
	task_sleep(0);
	sem_post(&gate);
}

static bool passed_at_return, passed_later;
static enum code result;

static void wait_in_spite_of_cancellation(void *arg __attribute__((unused)))
{
	bool passed = false;

	task_spawn(loop_self(), "cancel", cancel_then_open, task_self());
	offload_wait(pass_gate, &passed);
	passed_at_return = passed && task_cancelled();
	loop_stop(loop_self());
}

TEST(offload_wait_outlasts_a_cancellation)
{
	run_task(wait_in_spite_of_cancellation);
	CHECK(passed_at_return);
}

static void release(void *passed)
{
	n_done += *(bool *)passed;
}

static void abandon(void *arg __attribute__((unused)))
{
	loop_stop(loop_self());
	result = offload(pass_gate, release, &passed_later);
	sem_post(&gate);
}

TEST(abandoned_work_is_released_after_its_end)
{
	run_task(abandon);
	CHECK_NUM(result, CODE_CANCELLED);
	CHECK_NUM(n_done, 1);
}

static void count_run(void *ctx)
{
	if (ctx == NULL)
		sem_wait(&gate);
	running++;
}

static void count_release(void *ctx __attribute__((unused)))
{
	n_done++;
}

static int released_while_hung;

static void abandon_many(void *arg __attribute__((unused)))
{
	task_limit(0);
	for (int i = 0; i < JOBS; i++)
		result = offload(count_run, count_release, i < 4 ? NULL : &jobs[i]);
	task_sleep(0);
	released_while_hung = n_done;
	loop_stop(loop_self());
	for (int i = 0; i < 4; i++)
		sem_post(&gate);
}

TEST(abandoned_jobs_do_not_pile_up_behind_hung_ones)
{
	run_task(abandon_many);
	CHECK_NUM(result, CODE_CANCELLED);
	CHECK_NUM(released_while_hung, JOBS - 4);
	CHECK_NUM(running, 4);
	CHECK_NUM(n_done, JOBS);
}
