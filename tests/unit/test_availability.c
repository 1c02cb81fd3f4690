/* SPDX-License-Identifier: Apache-2.0 */
/* The rules of a node's state (availability.md V1 to V3), under a simulated clock. */
#include "availability/address_check.h"
#include "availability/availability.h"
#include "availability/leader_poll.h"
#include "lib/test.h"

enum { S = 1000 };

/* A machine that is stepped every 200 ms; each step with a leader is a confirmed round too. */
struct course {
	struct availability_machine machine;
	struct availability_facts facts;
	bool lags;    /* no round is confirmed */
	bool all_lag; /* nor is a round of another member */
};

static struct course begin(int64_t staleness_s, int64_t fresh_wall_ms)
{
	struct course course = { .facts = { .mono_ms = 50 * S,
					    .boot_ms = 70 * S,
					    .wall_ms = 1000000 * (int64_t)S,
					    .hears_leader = true,
					    .can_sign = true } };

	availability_machine_init(&course.machine, staleness_s * S, fresh_wall_ms);
	return course;
}

static void pass(struct course *course, int64_t ms)
{
	for (; ms >= 200; ms -= 200) {
		course->facts.mono_ms += 200;
		course->facts.boot_ms += 200;
		course->facts.wall_ms += 200;
		if (course->facts.hears_leader && !course->lags)
			availability_machine_fresh(&course->machine, course->facts.boot_ms, course->facts.wall_ms);
		else if (course->facts.hears_leader && !course->all_lag)
			course->facts.others_led_ms = course->facts.mono_ms;
		availability_machine_step(&course->machine, &course->facts);
	}
}

#define CHECK_IN(course, want, want_open)                                                                              \
	do {                                                                                                           \
		CHECK_NUM((course).machine.state, want);                                                               \
		CHECK_NUM((course).machine.open, want_open);                                                           \
	} while (0)

TEST(a_joiner_is_out_until_it_is_led_and_confirmed)
{
	struct course course = begin(3600, 0);

	course.facts.hears_leader = false;
	pass(&course, 60 * S);
	CHECK_IN(course, NODE_OUT, false); /* never led: no budget, however long it waits */
	course.facts.hears_leader = true;
	availability_machine_step(&course.machine, &course.facts);
	CHECK_IN(course, NODE_OUT, false); /* nobody has confirmed anything */
	pass(&course, 200);
	CHECK_IN(course, NODE_LED, true);
}

TEST(without_an_authority_it_is_out_from_the_start)
{
	struct course course = begin(3600, 0);

	course.facts.can_sign = false;
	pass(&course, 30 * S);
	CHECK_IN(course, NODE_OUT, false);
	CHECK_STR(course.machine.why, "its authorities have not propagated to agents yet, or a signing plugin fails");
	course.facts.can_sign = true;
	pass(&course, 200);
	CHECK_IN(course, NODE_LED, true);
	course.facts.can_sign = false; /* later it has 10 s to get one */
	pass(&course, 9 * S);
	CHECK_IN(course, NODE_LED, true);
	pass(&course, 2 * S);
	CHECK_IN(course, NODE_OUT, false);
}

TEST(V1_it_is_out_while_it_takes_a_copy)
{
	struct course course = begin(3600, 0);

	pass(&course, 1 * S);
	CHECK_IN(course, NODE_LED, true);
	course.facts.installing = true;
	pass(&course, 200);
	CHECK_IN(course, NODE_OUT, false);
	CHECK_STR(course.machine.why, "it is installing a Raft snapshot");
	course.facts.installing = false;
	pass(&course, 200);
	CHECK_IN(course, NODE_LED, true);
	course.facts.installing = true; /* out and back once in 30 s: calls are refused, the port stays */
	pass(&course, 200);
	CHECK_IN(course, NODE_OUT, true);
}

TEST(V1_it_is_out_for_good_once_it_is_removed)
{
	struct course course = begin(3600, 0);

	pass(&course, 1 * S);
	course.facts.installing = true;
	pass(&course, 200);
	course.facts.installing = false;
	pass(&course, 200);
	CHECK_IN(course, NODE_LED, true);
	course.facts.removed = true; /* the second time in 30 s: it does not come back */
	pass(&course, 200);
	CHECK_IN(course, NODE_OUT, false);
	CHECK_STR(course.machine.why, "it is no longer a member of the cluster");
}

TEST(a_leader_that_has_gone_is_waited_for)
{
	struct course course = begin(3600, 0);

	pass(&course, 1 * S);
	course.facts.hears_leader = false;
	pass(&course, 9 * S);
	CHECK_IN(course, NODE_LED, true);
	CHECK(!course.machine.leaderless);
	pass(&course, 1 * S);
	CHECK_IN(course, NODE_ALONE, true);
	CHECK(course.machine.leaderless);
	course.facts.hears_leader = true;
	pass(&course, 200);
	CHECK_IN(course, NODE_LED, true);
	CHECK(!course.machine.leaderless);
}

TEST(the_budget_ends)
{
	struct course course = begin(60, 0);

	pass(&course, 1 * S);
	course.facts.hears_leader = false;
	pass(&course, 59 * S);
	CHECK_IN(course, NODE_ALONE, true);
	CHECK_NUM(availability_machine_age_ms(&course.machine, course.facts.boot_ms, course.facts.wall_ms), 59 * S);
	pass(&course, 8 * S); /* over: calls wait, the port stays for 10 s */
	CHECK_IN(course, NODE_ALONE, true);
	pass(&course, 4 * S);
	CHECK_IN(course, NODE_OUT, false);
	CHECK_STR(course.machine.why,
		  "it has no contact with the leader, and its signing budget (max_staleness) is used up");
	pass(&course, 600 * S);
	CHECK_IN(course, NODE_OUT, false);
	course.facts.hears_leader = true;
	pass(&course, 200);
	CHECK_IN(course, NODE_LED, true);
}

TEST(no_budget_at_all_is_no_state_alone)
{
	struct course course = begin(0, 0);

	pass(&course, 1 * S);
	CHECK_IN(course, NODE_LED, true);
	course.facts.hears_leader = false;
	pass(&course, 9 * S);
	CHECK_IN(course, NODE_LED, true); /* and calls wait: nothing may be said */
	pass(&course, 2 * S);
	CHECK_IN(course, NODE_OUT, false);
}

TEST(the_budget_counts_over_a_restart_and_not_backwards)
{
	struct course course = begin(60, 1000000 * (int64_t)S - 30 * S);

	course.facts.hears_leader = false;
	pass(&course, 9 * S);
	CHECK_IN(course, NODE_OUT, false); /* a leader may come: it is not alone at once */
	pass(&course, 2 * S);
	CHECK_IN(course, NODE_ALONE, true);
	pass(&course, 31 * S);
	CHECK_IN(course, NODE_OUT, false);

	course = begin(60, 1000000 * (int64_t)S + 30 * S); /* written in the future: the clock went back */
	course.facts.hears_leader = false;
	pass(&course, 20 * S);
	CHECK_IN(course, NODE_OUT, false);
}

TEST(the_longer_clock_counts)
{
	struct course course = begin(60, 0);

	pass(&course, 1 * S);
	course.facts.hears_leader = false;
	course.facts.boot_ms += 40 * S; /* the machine slept, and its wall clock was set back by as much */
	CHECK_NUM(availability_machine_age_ms(&course.machine, course.facts.boot_ms, course.facts.wall_ms), 40 * S);
	course.facts.wall_ms += 50 * S;
	CHECK_NUM(availability_machine_age_ms(&course.machine, course.facts.boot_ms, course.facts.wall_ms), 50 * S);
	availability_machine_fresh(&course.machine, course.facts.boot_ms - 60 * S,
			    course.facts.wall_ms); /* an older round, late */
	CHECK_NUM(availability_machine_age_ms(&course.machine, course.facts.boot_ms, course.facts.wall_ms), 50 * S);
}

static bool is_stale(const struct course *course, int64_t later_ms)
{
	return availability_machine_is_stale(&course->machine, course->facts.boot_ms + later_ms,
					     course->facts.wall_ms + later_ms);
}

TEST(a_node_that_lags_stops_signing_and_then_is_out)
{
	struct course course = begin(3600, 0);

	pass(&course, 1 * S);
	course.lags = true;
	pass(&course, 8 * S);
	CHECK(!is_stale(&course, 0));
	pass(&course, 1 * S);
	CHECK(is_stale(&course, 0));
	CHECK_IN(course, NODE_LED, true);
	pass(&course, 2 * S);
	CHECK_IN(course, NODE_OUT, false);
	CHECK_STR(course.machine.why, "it lags behind the leader");
}

TEST(a_node_is_stale_even_if_its_main_loop_is_blocked)
{
	struct course course = begin(3600, 0);

	pass(&course, 1 * S);
	CHECK(!is_stale(&course, 8 * S));
	CHECK(is_stale(&course, 9 * S));
}

TEST(a_node_that_hears_its_leader_only_now_and_then_is_stale)
{
	struct course course = begin(3600, 0);

	pass(&course, 1 * S);
	course.lags = true;
	for (int i = 0; i < 4; i++) {
		course.facts.hears_leader = true;
		pass(&course, 200);
		course.facts.hears_leader = false;
		pass(&course, 3 * S);
	}
	CHECK(is_stale(&course, 0));
	CHECK_IN(course, NODE_OUT, false);
}

TEST(a_node_without_a_leader_is_not_stale)
{
	struct course course = begin(3600, 0);

	pass(&course, 1 * S);
	course.facts.hears_leader = false;
	for (int i = 0; i < 100; i++) {
		pass(&course, 200);
		CHECK(!is_stale(&course, 0));
	}
	course.facts.hears_leader = course.lags = true; /* a leader is back, and has not confirmed anything yet */
	pass(&course, 1 * S);
	CHECK(is_stale(&course, 0));
	CHECK_IN(course, NODE_LED, true);
}

TEST(a_pause_or_a_jump_of_the_wall_clock_closes_no_port)
{
	struct course course = begin(100 * 3600, 0);

	pass(&course, 1 * S);
	course.lags = true;
	course.facts.wall_ms += 24 * 3600 * S;
	pass(&course, 2 * S);
	CHECK(!is_stale(&course, 0));
	course.facts.mono_ms += 60 * S;
	course.facts.boot_ms += 60 * S;
	pass(&course, 1 * S);
	CHECK(is_stale(&course, 0));
	CHECK_IN(course, NODE_LED, true);
}

TEST(a_node_that_wakes_from_a_pause_does_not_go_on_alone_at_once)
{
	struct course course = begin(3600, 0);

	pass(&course, 1 * S);
	course.facts.mono_ms += 60 * S;
	course.facts.boot_ms += 60 * S;
	course.facts.hears_leader = false;
	pass(&course, 1 * S);
	CHECK(is_stale(&course, 0) && !course.machine.leaderless);
	pass(&course, 10 * S);
	CHECK_IN(course, NODE_ALONE, true);
}

TEST(a_node_with_a_stalled_disk_is_out)
{
	struct course course = begin(3600, 0);

	pass(&course, 1 * S);
	course.facts.stalled = true;
	pass(&course, 200);
	CHECK_IN(course, NODE_OUT, false);
	CHECK_STR(course.machine.why, "its disk has stalled");
}

TEST(the_port_goes_out_and_back_once_in_30_s)
{
	struct course course = begin(3600, 0);

	pass(&course, 1 * S);
	course.facts.stalled = true;
	pass(&course, 200);
	CHECK_IN(course, NODE_OUT, false);
	course.facts.stalled = false;
	pass(&course, 200);
	CHECK_IN(course, NODE_LED, true);
	course.facts.stalled = true;
	pass(&course, 20 * S);
	CHECK_IN(course, NODE_OUT, true); /* it refuses calls, and keeps the port */
	pass(&course, 11 * S);
	CHECK_IN(course, NODE_OUT, false);
}

TEST(v3_another_member_that_hears_a_leader_makes_it_out)
{
	struct course course = begin(3600, 0);

	pass(&course, 1 * S);
	course.facts.others_led_ms = course.facts.mono_ms + 900; /* said of a moment at which it heard its leader, near enough */
	course.facts.hears_leader = false;
	pass(&course, 3 * S);
	CHECK_IN(course, NODE_LED, true);
	course.facts.others_led_ms = course.facts.mono_ms - S; /* the leader was there for the other 2 s after it had gone for us */
	pass(&course, 200);
	CHECK_IN(course, NODE_OUT, false);
	CHECK_STR(course.machine.why, "it is partitioned from the leader, which another member can still reach");
	pass(&course, 8 * S);
	CHECK_IN(course, NODE_OUT, false); /* the last word of it counts for 10 s */
	pass(&course, 1 * S);
	CHECK_IN(course, NODE_ALONE, true); /* nobody has said so since: it may be alone again... */
	course.facts.others_led_ms = course.facts.mono_ms;
	pass(&course, 5 * S);
	CHECK_IN(course, NODE_OUT, true); /* ...and keeps the port it has just opened: once in 30 s */
	course.facts.hears_leader = true;
	pass(&course, 200);
	CHECK_IN(course, NODE_LED, true);
}

/* The node wakes without a leader, and then reads the reports that the other members sent during the pause. */
static void wake_after(struct course *course, int64_t pause_ms)
{
	course->facts.mono_ms += pause_ms;
	course->facts.boot_ms += pause_ms;
	course->facts.wall_ms += pause_ms;
	course->facts.hears_leader = false;
	course->facts.others_led_ms = course->facts.mono_ms;
	availability_machine_step(&course->machine, &course->facts);
}

TEST(v3_a_pause_is_not_a_partition)
{
	for (int64_t pause_ms = 200; pause_ms <= 2800; pause_ms += 100) {
		struct course course = begin(3600, 0);

		pass(&course, 1 * S);
		for (int i = 0; i < 3; i++) {
			wake_after(&course, pause_ms);
			CHECK_IN(course, NODE_LED, true);
		}
		course.facts.hears_leader = true;
		pass(&course, 200);
		wake_after(&course, pause_ms);
		CHECK_IN(course, NODE_LED, true);
	}
}

TEST(v3_a_slow_node_still_detects_a_partition)
{
	for (int64_t step_ms = 200; step_ms <= 1400; step_ms += 100) {
		struct course course = begin(3600, 0);

		pass(&course, 1 * S);
		for (int i = 0; i < 6; i++)
			wake_after(&course, step_ms);
		CHECK_IN(course, NODE_OUT, false);
		CHECK_STR(course.machine.why,
			  "it is partitioned from the leader, which another member can still reach");
	}
}

TEST(a_known_partition_is_reported_instead_of_the_lag)
{
	struct course course = begin(3600, 0);

	pass(&course, 1 * S);
	course.lags = true;
	pass(&course, 11 * S);
	course.facts.hears_leader = false;
	pass(&course, 2 * S);
	CHECK_STR(course.machine.why, "it lags behind the leader");
	course.facts.others_led_ms = course.facts.mono_ms;
	pass(&course, 200);
	CHECK(is_stale(&course, 0));
	CHECK_STR(course.machine.why, "it is partitioned from the leader, which another member can still reach");
}

TEST(v3_what_was_said_before_its_own_leader_went_does_not_count)
{
	struct course course = begin(3600, 0);

	pass(&course, 20 * S);
	course.facts.others_led_ms = course.facts.mono_ms - 3 * S; /* of an earlier time without a leader */
	course.facts.hears_leader = false;
	pass(&course, 12 * S);
	CHECK_IN(course, NODE_ALONE, true);
}

TEST(v3_a_node_that_starts_cut_off_opens_no_port)
{
	struct course course = begin(3600, 1000000 * (int64_t)S - 30 * S);

	course.facts.hears_leader = false;
	for (int i = 0; i < 30; i++) {
		pass(&course, 2 * S);
		course.facts.others_led_ms = course.facts.mono_ms;
		CHECK_IN(course, NODE_OUT, false);
	}
}

/* Steps every 5 s for so long; each try that is due fails, or does not. -> how many there were. */
static unsigned try_for(struct address_check_member *watch, bool open, const char *why, int64_t *now_ms, int64_t ms)
{
	unsigned tries = 0;

	for (; ms >= 5 * S; ms -= 5 * S) {
		*now_ms += 5 * S;
		if (!address_check_step(watch, "h:1", open, *now_ms))
			continue;
		tries++;
		address_check_record(watch, why, *now_ms);
	}
	return tries;
}

TEST(v3_an_address_that_is_right_is_seldom_tried)
{
	struct address_check_member watch = { .member = 2 };
	int64_t now_ms = 1000 * S;

	CHECK_NUM(try_for(&watch, false, "closed", &now_ms, 60 * S), 0);
	CHECK_NUM(try_for(&watch, true, NULL, &now_ms, 15 * S), 1);
	CHECK_NUM(try_for(&watch, true, NULL, &now_ms, 3600 * S), 4);
	CHECK(!watch.unreachable);
	address_check_step(&watch, "h:2", true, now_ms);
	CHECK(address_check_step(&watch, "h:2", true, now_ms + 5 * S)); /* another address */
}

TEST(v3_an_address_is_wrong_when_its_member_holds_the_port_all_the_time)
{
	struct address_check_member watch = { .member = 2 };
	int64_t now_ms = 1000 * S;

	for (int i = 0; i < 10; i++) { /* it comes and goes: what fails meanwhile counts for nothing */
		CHECK(try_for(&watch, true, "refused", &now_ms, 30 * S) <= 3);
		CHECK(!watch.unreachable);
		try_for(&watch, false, "refused", &now_ms, 5 * S);
	}
	try_for(&watch, true, "refused", &now_ms, 40 * S);
	CHECK(watch.unreachable);
	CHECK_STR(watch.why, "refused");
	CHECK(try_for(&watch, true, "refused", &now_ms, 600 * S) <= 10);
	try_for(&watch, true, NULL, &now_ms, 60 * S);
	CHECK(!watch.unreachable);
}

TEST(v3_whose_word_counts)
{
	const struct replica_cluster here = { .cluster_id = "c", .epoch = 2, .applied = 100 };
	Pb__ClusterLed answer = PB__CLUSTER_LED__INIT;
	char text[MEMBER_PROBE_TEXT];

	answer.cluster_id = "c";
	answer.epoch = 2;
	answer.led = true;
	answer.confirmed_ms = 300;
	answer.revision = 100;
	CHECK_NUM(leader_poll_evaluate(&here, &answer, 5000, text), 4700);
	CHECK_STR(text, "it has contact with a leader");
	answer.revision = 99;
	CHECK_NUM(leader_poll_evaluate(&here, &answer, 5000, text), 0);
	CHECK_STR(text, "it has contact with a leader, but its state is older than this node's (epoch 2, revision 99)");
	answer.epoch = 3; /* the cluster has been recovered without this node */
	CHECK_NUM(leader_poll_evaluate(&here, &answer, 5000, text), 4700);
	answer.epoch = 1;
	answer.revision = 1000;
	CHECK_NUM(leader_poll_evaluate(&here, &answer, 5000, text), 0);
	answer.epoch = 2;
	answer.confirmed_ms = -1; /* nothing of the future */
	CHECK_NUM(leader_poll_evaluate(&here, &answer, 5000, text), 0);
	answer.confirmed_ms = 0;
	answer.led = false;
	CHECK_NUM(leader_poll_evaluate(&here, &answer, 5000, text), 0);
	CHECK_STR(text, "it has no contact with a leader");
	answer.led = true;
	answer.cluster_id = "d";
	CHECK_NUM(leader_poll_evaluate(&here, &answer, 5000, text), 0);
	CHECK_STR(text, "it belongs to another cluster (d)");
}

TEST(a_leader_that_confirms_no_member_counts_as_absent)
{
	for (int flaps = 0; flaps < 2; flaps++) {
		struct course course = begin(3600, 0);

		pass(&course, S);
		course.lags = course.all_lag = true;
		for (int i = 0; i < 300; i++) {
			course.facts.hears_leader = !flaps || i % 10 < 3;
			pass(&course, 200);
			CHECK(course.machine.open);
			CHECK(!availability_machine_is_stale(&course.machine, course.facts.boot_ms,
							     course.facts.wall_ms));
		}
		CHECK_IN(course, NODE_ALONE, true);
		course.facts.hears_leader = true;
		course.all_lag = false;
		pass(&course, 2 * S);
		CHECK_IN(course, NODE_OUT, false);
		course.lags = false;
		pass(&course, 200);
		CHECK_IN(course, NODE_LED, true);
	}
}
