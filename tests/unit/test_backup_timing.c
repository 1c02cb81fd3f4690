/* SPDX-License-Identifier: Apache-2.0 */
/* When backups are due. */
#include "backup/timing.h"
#include "lib/test.h"

enum { HOUR = 3600, START = 500000 * HOUR };

struct node {
	struct timing timing;
	struct timing_facts facts;
	bool fails;
	int takes_s; /* the duration of a backup */
	int64_t begun[64];
	const char *reason;
	size_t n;
};

static struct node node_new(size_t rank, size_t members)
{
	return (struct node){ { HOUR, 30 * 1000, 10 * 1000 }, { 0, START, rank, members, 1 } };
}

static void pass(struct node *node, int64_t seconds)
{
	node->facts.mono_ms += seconds * 1000;
	node->facts.now_s += seconds;
}

/* Polls once a second, as the worker does. */
static void run(struct node *node, int64_t seconds)
{
	for (int64_t end_ms = node->facts.mono_ms + seconds * 1000; node->facts.mono_ms < end_ms; pass(node, 1)) {
		const char *reason = timing_due(&node->timing, &node->facts);

		if (reason == NULL)
			continue;
		CHECK(node->n < 64);
		node->reason = reason;
		node->begun[node->n++] = node->facts.now_s - START;
		if (!node->fails) {
			node->facts.taken_at_s = node->facts.now_s;
			node->facts.taken_authorities = node->facts.authorities;
		}
		pass(node, node->takes_s);
		timing_attempted(&node->timing, node->facts.authorities, !node->fails, node->facts.mono_ms);
	}
}

static void restart(struct node *node, int64_t down_s)
{
	pass(node, down_s);
	node->timing = node_new(0, 1).timing;
}

TEST(slow_backups_do_not_make_the_schedule_drift)
{
	struct node node = node_new(0, 1);

	node.takes_s = 200;
	run(&node, 10 * HOUR);
	CHECK_NUM(node.n, 10);
	for (size_t i = 0; i < node.n; i++)
		CHECK_NUM(node.begun[i], (int64_t)i * HOUR);
}

TEST(members_take_turns)
{
	for (size_t rank = 0; rank < 3; rank++) {
		struct node node = node_new(rank, 3);

		run(&node, 3 * HOUR);
		CHECK_NUM(node.begun[node.n - 1], 2 * HOUR + (int64_t)rank * HOUR / 3);
	}
}

TEST(a_start_takes_a_backup_only_if_one_is_overdue)
{
	struct node node = node_new(0, 1);

	run(&node, 60);
	restart(&node, 600);
	run(&node, 60);
	CHECK_NUM(node.n, 1);
	restart(&node, 5 * HOUR);
	run(&node, 60);
	CHECK_NUM(node.n, 2);
	node.facts.authorities++;
	restart(&node, 1);
	run(&node, 60);
	CHECK_NUM(node.n, 3);
	CHECK_STR(node.reason, "authorities changed");
}

TEST(failures_back_off_up_to_the_interval)
{
	static const int64_t delays[] = { 30, 60, 120, 240, 480, 960, 1920, 3600, 3600 };
	struct node node = node_new(0, 1);

	node.fails = true;
	run(&node, 4 * HOUR);
	for (size_t i = 0; i < sizeof delays / sizeof delays[0]; i++)
		CHECK_NUM(node.begun[i + 1] - node.begun[i], delays[i]);
	node.fails = false;
	run(&node, HOUR);
	CHECK_NUM(node.timing.failures, 0);
}

TEST(a_new_authority_does_not_wait_for_a_retry)
{
	struct node node = node_new(0, 1);
	size_t before;

	node.fails = true;
	run(&node, 2 * HOUR + 600);
	before = node.n;
	node.facts.authorities++;
	run(&node, 5);
	CHECK_NUM(node.n, before + 1);
}

TEST(authorities_that_change_all_the_time_cause_a_bounded_number_of_backups)
{
	struct node node = node_new(0, 1);

	for (int i = 0; i < 100; i++) {
		node.facts.authorities++;
		run(&node, 1);
	}
	CHECK_NUM(node.n, 10);
	run(&node, 60);
	CHECK_NUM(node.facts.taken_authorities, node.facts.authorities);
}

TEST(a_clock_jump_causes_one_backup)
{
	static const int64_t jumps[] = { 365 * 24 * HOUR, -365 * 24 * HOUR, -2 * HOUR };
	struct node node = node_new(0, 1);

	run(&node, 60);
	for (size_t i = 0; i < sizeof jumps / sizeof jumps[0]; i++) {
		node.facts.now_s += jumps[i];
		run(&node, 60);
		CHECK_NUM(node.n, i + 2);
	}
}
