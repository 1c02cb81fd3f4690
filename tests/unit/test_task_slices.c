/* SPDX-License-Identifier: Apache-2.0 */
/* The time slices of task owners, on a clock that only the tasks advance. */
#include "base/clock.h"
#include "base/loop.h"
#include "base/owner.h"
#include "base/task.h"
#include "base/urgency.h"
#include "lib/test.h"

static int64_t now_ms = 1000;
static char trace[64];

static int64_t read_clock(void *ctx __attribute__((unused)))
{
	return now_ms;
}

/* The argument is the task's letter in the trace, its owner, and the number of its steps of 2 ms. */
static void compute(void *arg)
{
	const char *job = arg;

	task_set_owner((struct owner){ { (uint64_t)(job[1] - '0') } });
	for (char step = '0'; step < job[2]; step++) {
		task_yield_slice();
		trace[strlen(trace)] = job[0];
		now_ms += 2;
	}
}

TEST(an_owner_whose_slice_is_over_waits_for_the_others)
{
	static const struct clock clock = { read_clock, read_clock };
	static const struct {
		const char *jobs[6], *trace;
	} cases[] = {
		{ { "a11", "b11", "c11", "x21" }, "axbc" },         /* many short tasks */
		{ { "a13", "x22" }, "axaxa" },                      /* one long task */
		{ { "a12", "b12", "x21" }, "axabb" },               /* an owner's tasks finish in order */
		{ { "a11", "b11", "x21", "y21", "m31" }, "axmby" }, /* round-robin */
		{ { "a02", "b01", "x21" }, "aabx" },                /* the program has no slice */
	};

	clock_use(&clock);
	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		struct loop *loop = loop_new("slices");

		memset(trace, 0, sizeof trace);
		for (const char *const *job = cases[i].jobs; *job != NULL; job++)
			task_spawn(loop, "compute", compute, (void *)*job);
		while (loop_turn(loop))
			;
		CHECK_STR(trace, cases[i].trace);
		loop_free(loop);
	}
	clock_use(NULL);
}

/* The argument is the task's letter in the trace, and its urgency. '!' stands for an administrator. */
static void serve(void *arg)
{
	const char *job = arg;

	if (job[1] != '!')
		task_await_admission((unsigned)(job[1] - '0'));
	trace[strlen(trace)] = job[0];
	now_ms += 2;
}

TEST(a_backlog_serves_administrators_then_urgent_agents_and_starves_nobody)
{
	static const struct clock clock = { read_clock, read_clock };
	static const struct {
		const char *jobs[9], *trace;
	} cases[] = {
		{ { "a0", "b0", "c0", "d0" }, "abcd" },
		{ { "a0", "b0", "x1", "y5", "z3", "A!" }, "aAyzxb" },
		{ { "a0", "b0", "c0", "v5", "w5", "x5", "y5", "z5" }, "avwxbyzc" },
	};

	clock_use(&clock);
	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		struct loop *loop = loop_new("backlog");

		memset(trace, 0, sizeof trace);
		for (const char *const *job = cases[i].jobs; *job != NULL; job++)
			task_spawn(loop, "serve", serve, (void *)*job);
		CHECK(loop_turn(loop)); /* the loop polls for events before the backlog is done */
		loop_free(loop);
		CHECK_STR(trace, cases[i].trace);
	}
	clock_use(NULL);
}

TEST(urgency_rises_until_the_svid_expires)
{
	static const struct clock clock = { read_clock, read_clock };
	static const int cases[][2] = { { 961, 0 }, { 960, 1 }, { 480, 2 }, { 61, 4 }, { 60, 5 }, { 1, 5 }, { 0, 0 } };

	clock_use(&clock);
	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++)
		CHECK_NUM(urgency_of_expiry(clock_wall_s() + cases[i][0]), cases[i][1]);
	clock_use(NULL);
}
