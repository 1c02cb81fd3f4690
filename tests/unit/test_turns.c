/* SPDX-License-Identifier: Apache-2.0 */
/* Turns, between the tasks of two loops: never more at a time than there are, in order, and none is lost by who gives up. */
#include "base/clock.h"
#include "base/task.h"
#include "base/turns.h"
#include "lib/test.h"

#include <stdatomic.h>
#include <stdlib.h>

enum { AT_A_TIME = 3, TASKS = 200, LOOPS = 2 };

static struct turns turns;
static struct loop *loops[LOOPS];
static atomic_int at_it, most, served, refused, ended;

static void work(void *arg)
{
	int number = (int)(intptr_t)arg;
	enum code rc;

	task_set_owner((struct owner){ { (uint64_t)number % 3, (uint64_t)number % 7 } });
	rc = turns_take(&turns, number % 5 == 0 ? clock_mono_ms() + 1 : INT64_MAX); /* a fifth will not wait */
	if (rc == CODE_OK) {
		int now = atomic_fetch_add(&at_it, 1) + 1;

		if (now > most)
			most = now;
		task_sleep(1);
		atomic_fetch_sub(&at_it, 1);
		turns_give(&turns);
		served++;
	} else {
		refused += rc == CODE_DEADLINE_EXCEEDED;
	}
	if (atomic_fetch_add(&ended, 1) + 1 == TASKS)
		for (int i = 0; i < LOOPS; i++)
			loop_stop(loops[i]);
}

TEST(turns_are_taken_and_given_back)
{
	turns_init(&turns, AT_A_TIME);
	for (int i = 0; i < LOOPS; i++)
		loops[i] = loop_new("turns");
	for (int i = 0; i < TASKS; i++)
		CHECK(task_spawn(loops[i % LOOPS], "work", work, (void *)(intptr_t)i) != NULL);
	for (int i = 0; i < LOOPS; i++)
		loop_start(loops[i]);
	for (int i = 0; i < LOOPS; i++)
		loop_join(loops[i]);
	CHECK_NUM(served + refused, TASKS);
	CHECK(served >= TASKS * 4 / 5);
	CHECK(most <= AT_A_TIME);
	CHECK_NUM(turns.queue.root.held, 0);
	CHECK(turns.queue.root.children == NULL);
	turns_done(&turns);
	for (int i = 0; i < LOOPS; i++)
		loop_free(loops[i]);
}

static int order[4], n_order;

static void note(void *arg)
{
	enum code rc = turns_take(&turns, INT64_MAX);

	if (rc == CODE_OK) {
		order[n_order++] = (int)(intptr_t)arg;
		task_sleep(1);
		turns_give(&turns);
	}
	if (n_order == 4 || rc == CODE_CANCELLED)
		loop_stop(loop_self());
}

TEST(who_comes_first_is_first)
{
	struct loop *loop = loop_new("turns");

	turns_init(&turns, 1);
	for (int i = 0; i < 4; i++)
		task_spawn(loop, "note", note, (void *)(intptr_t)i);
	loop_run(loop);
	loop_free(loop);
	turns_done(&turns);
	for (int i = 0; i < 4; i++)
		CHECK_NUM(order[i], i);
}

static void cancel_a_request(void *arg __attribute__((unused)))
{
	CHECK(turns_take(&turns, INT64_MAX) == CODE_OK);
	turns_give_after_request(&turns);
	CHECK_NUM(turns.queue.root.held, 0);
	CHECK(turns_take(&turns, INT64_MAX) == CODE_OK);
	task_cancel(task_self());
	turns_give_after_request(&turns);
	CHECK_NUM(turns.queue.root.held, 1);
}

static void take_after_it(void *arg __attribute__((unused)))
{
	CHECK(turns_take(&turns, INT64_MAX) == CODE_OK);
	turns_give(&turns);
	loop_stop(loop_self());
}

TEST(the_turn_of_a_cancelled_request_comes_back_later)
{
	struct loop *loop = loop_new("turns");

	turns_init(&turns, 1);
	task_spawn(loop, "cancel", cancel_a_request, NULL);
	task_spawn(loop, "take", take_after_it, NULL);
	loop_run(loop);
	loop_free(loop);
	CHECK_NUM(turns.queue.root.held, 0);
	turns_done(&turns);
}
