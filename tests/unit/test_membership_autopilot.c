/* SPDX-License-Identifier: Apache-2.0 */
/* The decisions of the autopilot. */
#include "lib/membership.h"
#include "lib/test.h"
#include "raft/membership/membership_inside.h"

/* Three voters and two spares, after the plan to replace member 3 with member 4. */
static struct membership_state *planned_swap(void)
{
	struct membership_state *cluster = cluster_of("VVVLS", NULL);

	cluster->members[2].role = ROLE_SPARE;
	cluster->members[3].replaces = 3;
	return cluster;
}

#define CHECK_DECISION(cluster, cause_, out, in)                                                                       \
	do {                                                                                                           \
		struct membership_step step = autopilot_decide(cluster);                                               \
		CHECK_NUM(step.cause, cause_);                                                                         \
		CHECK_NUM(step.other == NULL ? 0 : step.other->id, out);                                               \
		CHECK_NUM(step.member == NULL ? 0 : step.member->id, in);                                              \
	} while (0)
#define CHECK_NOTHING(cluster) CHECK_DECISION(cluster, CAUSE_NONE, 0, 0)

TEST(a_failed_voter_is_replaced_after_both_delays)
{
	struct membership_state *cluster = cluster_of("VVVS", NULL);

	CHECK_NOTHING(cluster);
	take_down(cluster, 3, REPLACE_MS - 1);
	CHECK_NOTHING(cluster);
	take_down(cluster, 3, REPLACE_MS);
	CHECK_DECISION(cluster, CAUSE_FAILED, 3, 4);
	cluster->members[3].timers.healthy_ms = STABLE_MS - 1;
	CHECK_NOTHING(cluster);
}

TEST(nothing_is_replaced_when_paused_or_off)
{
	struct membership_state *cluster = cluster_of("VVVS", NULL);

	take_down(cluster, 3, LONG_MS);
	cluster->paused = true;
	CHECK_NOTHING(cluster);
	cluster->paused = false;
	cluster->settings.replace_after_ms = 0;
	CHECK_NOTHING(cluster);
}

TEST(a_signer_or_a_failed_spare_is_no_candidate)
{
	struct membership_state *cluster = cluster_of("VVVGS", NULL);

	take_down(cluster, 3, LONG_MS);
	take_down(cluster, 5, 1);
	CHECK_NOTHING(cluster);
}

TEST(a_swap_needs_a_quorum_of_the_other_voters)
{
	struct membership_state *cluster = cluster_of("VVVS", NULL);

	take_down(cluster, 3, LONG_MS);
	take_down(cluster, 2, 1);
	CHECK_NOTHING(cluster);
	cluster = cluster_of("VVVVVSS", NULL);
	take_down(cluster, 4, REPLACE_MS);
	take_down(cluster, 5, LONG_MS);
	CHECK_DECISION(cluster, CAUSE_FAILED, 5, 6);
}

TEST(the_zone_with_the_fewest_live_voters_is_preferred)
{
	struct membership_state *cluster = cluster_of("VVVLSS", "abca-c");

	take_down(cluster, 3, LONG_MS);
	CHECK_DECISION(cluster, CAUSE_FAILED, 3, 6);
	cluster = cluster_of("VVVSL", NULL);
	take_down(cluster, 3, LONG_MS);
	CHECK_DECISION(cluster, CAUSE_FAILED, 3, 5);
}

TEST(a_healthy_voter_is_swapped_only_to_end_the_majority_of_a_zone)
{
	static const struct {
		const char *roles, *zones;
		uint64_t out, in;
	} cases[] = {
		{ "VVVS", "aabc", 2, 4 },   { "VVVS", "abca", 0, 0 },       { "VVVS", "aabb", 0, 0 },
		{ "VVVS", "aaab", 0, 0 },   { "VVVS", "aab-", 0, 0 },       { "VVVS", "---c", 0, 0 },
		{ "VVVSS", "aaabc", 3, 4 }, { "VVVVVSS", "aaabbbc", 3, 7 }, { "VVVG", "aabc", 0, 0 },
	};

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		struct membership_state *cluster = cluster_of(cases[i].roles, cases[i].zones);

		CHECK_DECISION(cluster, cases[i].out != 0 ? CAUSE_ZONE_MAJORITY : CAUSE_NONE, cases[i].out,
			       cases[i].in);
	}
}

TEST(one_swap_at_a_time)
{
	struct membership_state *cluster = cluster_of("VVVVSLS", NULL);

	cluster->members[5].replaces = 5;
	take_down(cluster, 4, LONG_MS);
	CHECK(autopilot_is_swapping(cluster));
	CHECK_NOTHING(cluster);
}

TEST(a_swap_that_cannot_begin_is_rolled_back)
{
	struct membership_state *cluster = planned_swap();

	CHECK_NOTHING(cluster);
	take_down(cluster, 4, STABLE_MS); /* the successor */
	CHECK_DECISION(cluster, CAUSE_ROLL_BACK, 4, 3);
	cluster = planned_swap();
	take_down(cluster, 2, STABLE_MS); /* a voter that the demotion needs */
	CHECK_DECISION(cluster, CAUSE_ROLL_BACK, 4, 3);
	cluster = planned_swap();
	cluster->n = 3; /* the successor was removed */
	CHECK_DECISION(cluster, CAUSE_ROLL_BACK, 0, 3);
}

TEST(a_successor_that_fails_between_the_steps_is_replaced_even_in_a_pause)
{
	struct membership_state *cluster = planned_swap();

	cluster->paused = true;
	cluster->members[2].seat = SEAT_NONVOTER;
	take_down(cluster, 4, STABLE_MS);
	CHECK_DECISION(cluster, CAUSE_FAILED, 4, 3);
	take_down(cluster, 3, LONG_MS);
	CHECK_DECISION(cluster, CAUSE_FAILED, 4, 5);
	take_down(cluster, 5, 1);
	CHECK_NOTHING(cluster);
}

TEST(a_spare_fills_a_vacancy)
{
	struct membership_state *cluster = cluster_of("VVS", NULL);

	CHECK_DECISION(cluster, CAUSE_VACANCY, 0, 3);
	cluster = cluster_of("VVVS", NULL);
	cluster->settings.voters = 5;
	CHECK_DECISION(cluster, CAUSE_VACANCY, 0, 4);
	cluster = cluster_of("VVLS", NULL);
	take_down(cluster, 3, REPLACE_MS - 1);
	CHECK_NOTHING(cluster);
	take_down(cluster, 3, REPLACE_MS);
	CHECK_DECISION(cluster, CAUSE_FAILED, 3, 4);
	cluster = cluster_of("VVVVV", NULL);
	cluster->settings.voters = 3;
	CHECK_NOTHING(cluster); /* a cluster never shrinks automatically */
}

TEST(only_silent_members_without_a_vote_are_removed)
{
	struct membership_state *cluster = cluster_of("VVVS", NULL);

	take_down(cluster, 3, LONG_MS);
	take_down(cluster, 4, LONG_MS);
	CHECK_NOTHING(cluster);
	cluster->settings.remove_after_ms = LONG_MS;
	CHECK_DECISION(cluster, CAUSE_SILENT, 0, 4);
	cluster->members[3].timers.silent_ms = 0; /* it answers, but its disk hangs */
	CHECK_NOTHING(cluster);
}

TEST(a_learner_is_kept_for_a_failed_voter)
{
	struct membership_state *cluster = cluster_of("VVVVVL", NULL);

	CHECK(!autopilot_holds_promotion(cluster));
	take_down(cluster, 5, 1);
	CHECK(autopilot_holds_promotion(cluster));
	cluster->paused = true;
	CHECK(!autopilot_holds_promotion(cluster));
	cluster = cluster_of("VVVVL", NULL);
	take_down(cluster, 4, 1);
	CHECK(!autopilot_holds_promotion(cluster)); /* a fifth voter raises the tolerance */
}

TEST(timers_count_only_what_the_leader_has_seen)
{
	struct member_timers timers = { 0 };

	member_timers_advance(&timers, CONDITION_UNREACHABLE, LONG_MS, false, 100);
	CHECK_NUM(timers.failed_ms, 100);
	CHECK_NUM(timers.silent_ms, 100);
	member_timers_advance(&timers, CONDITION_UNREACHABLE, LONG_MS, false, LONG_MS); /* the leader was frozen */
	CHECK_NUM(timers.failed_ms, 1100);
	member_timers_advance(&timers, CONDITION_STALLED, LONG_MS, true, 100); /* the member receives a snapshot */
	CHECK_NUM(timers.failed_ms, 1100);
	CHECK_NUM(timers.silent_ms, 0);
	member_timers_advance(&timers, CONDITION_HEALTHY, 0, false, 100);
	CHECK_NUM(timers.failed_ms, 0);
	CHECK_NUM(timers.healthy_ms, 100);
	member_timers_advance(&timers, CONDITION_UNREACHABLE, LONG_MS, false, 100);
	CHECK_NUM(timers.healthy_ms, 0);
}
