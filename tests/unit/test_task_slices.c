/* SPDX-License-Identifier: Apache-2.0 */
/* The time slices of task owners, on a clock that only the tasks advance. */
#include "base/clock.h"
#include "base/loop.h"
#include "base/owner.h"
#include "base/task.h"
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
