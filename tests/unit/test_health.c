/* SPDX-License-Identifier: Apache-2.0 */
/* The health model and the leader's decision to hand over, on made-up reports. Member 0 is the observer, and leads. */
#include "base/progress.h"
#include "lib/test.h"
#include "raft/health_samples.h"
#include "raft/health_text.h"
#include "raft/leadership.h"
#include "raft/membership/membership.h"

#include <string.h>

enum { S = 1000 };

static struct health health;

static void set_link(unsigned a, unsigned b, int64_t silent_ms, int64_t rtt_ms, int64_t peak_ms)
{
	struct health_link link = { .member = b + 1, .silent_ms = silent_ms, .rtt_ms = rtt_ms, .rtt_peak_ms = peak_ms };

	health.members[a].report.links[b] = link;
	link.member = a + 1;
	health.members[b].report.links[a] = link;
	if (a == 0 || b == 0)
		health.members[a + b].silent_ms = silent_ms;
}

static void delay_link(unsigned a, unsigned b, int64_t rtt_ms)
{
	set_link(a, b, 100, rtt_ms, rtt_ms + 2);
}

static void cut_link(unsigned a, unsigned b, int64_t for_ms)
{
	set_link(a, b, for_ms, 1, 3);
}

static void begin(unsigned voters, int64_t rtt_ms)
{
	health = (struct health){ .election_ms = 300, .voters = voters, .n = voters };
	for (unsigned i = 0; i < voters; i++) {
		health.members[i] = (struct health_member){ .id = i + 1, .self = i == 0, .voter = true };
		health.members[i].connected = true;
		health.members[i].report = (struct health_report){ .sync_ms = 2, .handed_over_ms = HEALTH_NEVER_MS };
		health.members[i].report.n_links = voters; /* the entry for itself names no member */
		for (unsigned other = 0; other < i; other++)
			delay_link(i, other, rtt_ms);
	}
}

static int64_t now_ms = 1000 * S;

/* Assesses the same reports again and again, as the monitor does. */
static void watch(int64_t ms)
{
	for (; ms > 0; ms -= HEALTH_REPORT_MS) {
		health_assess(&health);
		now_ms += HEALTH_REPORT_MS;
		for (unsigned i = 0; i < health.n; i++)
			slowness_update(&health.members[i].slowness, &health.suspicions[i], now_ms);
	}
	health_assess(&health);
}

static unsigned survives(void)
{
	static struct membership_state state;

	state.n = health.n;
	for (unsigned i = 0; i < health.n; i++)
		state.members[i] = (struct member_state){
			.seat = health.members[i].voter ? SEAT_VOTER : SEAT_NONVOTER,
			.condition = health.verdicts[i].replicates ? CONDITION_HEALTHY : CONDITION_STALLED,
			.cut_from = health_cut_from(&health, i),
		};
	return membership_survives(&state);
}

/* The lasting problems as "2:disk_stalled 0-1:link_down", followed by `survives`. */
static const char *assessed(void)
{
	static char text[512];
	int at = 0;

	watch(4 * S);
	for (unsigned a = 0; a < health.n; a++) {
		if (health.verdicts[a].problem != HEALTH_OK)
			at += sprintf(text + at, "%u:%s ", a, health_code(health.verdicts[a].problem));
		for (unsigned b = a + 1; b < health.n; b++)
			if (health.links[a][b].problem != HEALTH_OK)
				at += sprintf(text + at, "%u-%u:%s ", a, b, health_code(health.links[a][b].problem));
	}
	sprintf(text + at, "survives %u", survives());
	return text;
}

TEST(healthy_clusters_have_no_problem)
{
	begin(3, 1);
	CHECK_STR(assessed(), "survives 1");
	begin(5, 1);
	CHECK_STR(assessed(), "survives 2");
	begin(9, 1);
	CHECK_STR(assessed(), "survives 4");
	begin(1, 1);
	CHECK_STR(assessed(), "survives 0");
}

TEST(a_cluster_that_is_slow_everywhere_has_no_sick_member)
{
	begin(3, 160);
	for (unsigned i = 0; i < 3; i++) {
		health.members[i].report.sync_ms = 300 + 100 * i;
		health.members[i].report.cpu_delay_ms = 30 + 20 * i;
	}
	CHECK_STR(assessed(), "survives 1");
}

TEST(each_symptom_names_its_member)
{
	struct health_member *sick = &health.members[2];
	const struct {
		int64_t *field, value;
		const char *want;
	} cases[] = {
		{ &sick->report.disk_wait_ms, 1900, "survives 1" },
		{ &sick->report.disk_wait_ms, 2 * S, "2:disk_stalled survives 0" },
		{ &sick->report.apply_wait_ms, 2 * S, "2:apply_stalled survives 1" },
		{ &sick->report.sign_wait_ms, 2 * S, "2:signing_stalled survives 1" },
		{ &sick->report.sync_ms, 90, "survives 1" },
		{ &sick->report.sync_ms, 200, "2:slow_disk survives 1" },
		{ &sick->report.cpu_delay_ms, 35, "2:slow_cpu survives 1" },
		{ &sick->unled_ms, 600, "survives 1" },
		{ &sick->unled_ms, 2 * S, "2:not_following survives 0" },
		{ &sick->lag_ms, 2 * S, "2:lagging survives 1" },
	};

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		begin(3, 1);
		*cases[i].field = cases[i].value;
		CHECK_STR(assessed(), cases[i].want);
	}
	begin(3, 1);
	sick->lag_ms = sick->store_lag_ms = 3 * S;
	CHECK_STR(assessed(), "2:lagging survives 0");
	begin(3, 1);
	sick->report.recovering = true;
	CHECK_STR(assessed(), "2:rolled_back survives 0");
	begin(3, 1);
	strcpy(sick->report.out_of_service, "it is starting");
	CHECK_STR(assessed(), "2:out_of_service survives 1");
	begin(3, 1);
	sick->report.log_stalled = true;
	CHECK_STR(assessed(), "2:log_stalled survives 1");
}

TEST(slowness_neither_appears_nor_disappears_at_once)
{
	begin(3, 1);
	health.members[1].report.sync_ms = 200;
	watch(1 * S);
	CHECK(health.verdicts[1].healthy);
	watch(2 * S);
	CHECK_NUM(health.verdicts[1].problem, HEALTH_SLOW_DISK);
	health.members[1].report.sync_ms = 2;
	watch(2 * S);
	CHECK_NUM(health.verdicts[1].problem, HEALTH_SLOW_DISK);
	CHECK_STR(assessed(), "survives 1");
}

TEST(the_cause_is_named_rather_than_its_symptoms)
{
	OWN_STRUCT(arena) arena = arena_new();

	begin(3, 1);
	health.members[1].report.disk_wait_ms = health.members[1].lag_ms = 4200;
	strcpy(health.members[1].report.out_of_service, "it lags behind the leader");
	CHECK_STR(assessed(), "1:disk_stalled survives 0");
	CHECK_STR(health_member_text(&health, 1, "n2", arena),
		  "n2 has a stalled disk: a write has been waiting for 4.2 s, and it does not serve agents");
	for (int problem = HEALTH_OK + 1; problem < HEALTH_PROBLEMS; problem++)
		CHECK(problem_remedy(health_kind(problem))[0] != '\0');
}

TEST(a_longer_election_timeout_raises_the_limits)
{
	begin(3, 1);
	health.election_ms = 3 * S;
	health.members[1].report.disk_wait_ms = 5 * S;
	delay_link(2, 0, 150);
	delay_link(2, 1, 150);
	CHECK_STR(assessed(), "survives 1");
}

TEST(a_silent_member_is_unreachable_although_its_connection_is_open)
{
	begin(3, 1);
	cut_link(2, 0, 2100);
	cut_link(2, 1, 1900); /* the witness is a moment behind */
	CHECK_STR(assessed(), "2:unreachable survives 0");
}

TEST(a_cut_link_names_both_ends)
{
	begin(3, 1);
	cut_link(1, 2, 3 * S);
	CHECK_STR(assessed(), "1-2:link_down survives 0"); /* without the leader, these two cannot elect another */
	CHECK(health.verdicts[1].healthy && health.verdicts[2].healthy);
	begin(3, 1);
	cut_link(0, 2, 3 * S);
	CHECK_STR(assessed(), "0-2:link_down survives 0");
	CHECK(!health.verdicts[2].replicates);
	begin(5, 1);
	cut_link(3, 4, 3 * S);
	CHECK_STR(assessed(), "3-4:link_down survives 2");
}

/* With a broken MTU, only the connection that carries log entries hangs. */
TEST(a_witness_says_what_is_wrong_with_a_member_that_the_observer_cannot_hear)
{
	begin(3, 1);
	cut_link(0, 2, 3 * S);
	health.members[1].report.links[2].problem = HEALTH_NOT_FOLLOWING;
	CHECK_STR(assessed(), "2:not_following survives 0");
}

TEST(a_link_that_one_end_has_just_reopened_is_not_cut)
{
	begin(3, 1);
	health.members[1].report.links[2].silent_ms = HEALTH_NEVER_MS;
	CHECK_STR(assessed(), "survives 1");
}

TEST(a_slow_cpu_explains_slow_links_even_if_it_also_delays_the_disk)
{
	begin(3, 1);
	delay_link(1, 0, 150);
	health.members[1].report.sync_ms = 1000;
	CHECK_STR(assessed(), "0-1:link_slow 1:slow_disk survives 1");
	health.members[1].report.cpu_delay_ms = 100;
	CHECK_STR(assessed(), "1:slow_disk survives 1");
	health.members[1].report.cpu_delay_ms = 500;
	CHECK_STR(assessed(), "1:slow_cpu survives 1");
}

TEST(slow_links_are_blamed_on_the_member_that_they_share)
{
	begin(3, 1);
	delay_link(1, 0, 150);
	CHECK_STR(assessed(), "0-1:link_slow survives 1");
	delay_link(1, 2, 150);
	CHECK_STR(assessed(), "1:slow_network survives 1");
	set_link(1, 2, 100, 40, 600); /* packet loss: this link happens to be fast now */
	CHECK_STR(assessed(), "1:slow_network survives 1");
	delay_link(1, 2, 1);
	CHECK_STR(assessed(), "1:slow_network survives 1");
	delay_link(1, 0, 1);
	CHECK_STR(assessed(), "survives 1");
}

TEST(one_bad_link_does_not_keep_a_recovered_member_unhealthy)
{
	for (int is_cut = 0; is_cut <= 1; is_cut++) {
		begin(3, 1);
		set_link(1, 2, is_cut ? 60 * S : 100, 150, 152);
		delay_link(1, 0, 150);
		watch(60 * S);
		CHECK_NUM(health.verdicts[1].problem, HEALTH_SLOW_NETWORK);
		delay_link(1, 0, 1);
		watch(20 * S);
		CHECK_STR(assessed(), is_cut ? "1-2:link_down survives 0" : "1-2:link_slow survives 1");
	}
}

TEST(a_member_stays_slow_while_its_better_link_varies)
{
	begin(3, 1);
	delay_link(1, 2, 150);
	for (int round = 0; round < 10; round++) {
		delay_link(1, 0, 150);
		watch(round == 0 ? 3 * S : 1 * S);
		delay_link(1, 0, 1);
		watch(10 * S);
		CHECK_NUM(health.verdicts[1].problem, HEALTH_SLOW_NETWORK);
	}
}

/* The leader's links carry five times as many packets as the link between the followers. */
static void lose(int64_t lost_01, int64_t lost_02, int64_t lost_12, unsigned seconds)
{
	begin(3, 1);
	health.members[0].report.links[1].loss = (struct health_loss){ 1000, lost_01, seconds };
	health.members[0].report.links[2].loss = (struct health_loss){ 1000, lost_02, seconds };
	health.members[2].report.links[1].loss = (struct health_loss){ 200, lost_12, seconds };
}

TEST(light_packet_loss_is_blamed_on_the_member_or_the_link_that_has_it)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct {
		int64_t lost_01, lost_02, lost_12;
		unsigned seconds;
		const char *want;
	} cases[] = {
		{ 50, 50, 0, 10, "0:packet_loss survives 1" },
		{ 50, 0, 10, 10, "1:packet_loss survives 1" },
		{ 50, 0, 0, 10, "0-1:link_lossy survives 1" },
		{ 0, 0, 10, 10, "1-2:link_lossy survives 1" },
		{ 50, 2, 1, 10, "0-1:link_lossy survives 1" }, /* every network loses a few packets */
		{ 15, 0, 0, 3, "1:packet_loss survives 1" },   /* the quiet link has not cleared member 1 yet */
		{ 50, 50, 10, 10, "survives 1" },              /* lossy everywhere */
		{ 9, 0, 0, 9, "survives 1" },                  /* below 1 % */
		{ 0, 0, 4, 4, "survives 1" },                  /* too few packets */
		{ 50, 50, 0, 2, "survives 1" },                /* one short outage */
	};

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		lose(cases[i].lost_01, cases[i].lost_02, cases[i].lost_12, cases[i].seconds);
		CHECK_STR(assessed(), cases[i].want);
	}
	lose(50, 50, 0, 10);
	health_assess(&health);
	CHECK_STR(health_member_text(&health, 0, "n1", arena),
		  "n1 has a lossy network: 50 of 1000 packets were lost in the last 15 s");
}

TEST(a_new_connection_clears_a_lossy_member_only_if_the_loss_continues)
{
	lose(0, 0, 10, 10);
	health.members[0].report.links[1].loss.missed_s = 12;
	CHECK_STR(assessed(), "1:packet_loss survives 1");
	health.members[0].report.links[1].loss.missed_s = 7;
	CHECK_STR(assessed(), "1-2:link_lossy survives 1");
}

TEST(the_loss_window_forgets_old_seconds_and_old_connections)
{
	struct loss_window window = { 0 };
	struct tcp_packets total = { 5000, 500 }; /* from before the first sample */
	int64_t at_ms = 1000 * S;

	loss_window_add(&window, total, at_ms);
	for (int second = 0; second < 2 * LOSS_WINDOW_S; second++) {
		total.sent += 100;
		total.lost += second < LOSS_WINDOW_S + 4 ? 2 : 0;
		loss_window_add(&window, total, at_ms += S);
	}
	CHECK_NUM(loss_window_sum(&window).sent, 100 * LOSS_WINDOW_S);
	CHECK_NUM(loss_window_sum(&window).lost, 8);
	CHECK_NUM(loss_window_sum(&window).seconds, 4);
	CHECK_NUM(loss_window_sum(&window).missed_s, 0);
	total.lost -= 9; /* the peer reports these retransmissions as duplicates */
	loss_window_add(&window, total, at_ms);
	CHECK_NUM(loss_window_sum(&window).lost, 0);
	loss_window_add(&window, (struct tcp_packets){ 10, 3 }, at_ms);
	CHECK_NUM(loss_window_sum(&window).sent, 0);
	loss_window_add(&window, (struct tcp_packets){ 20, 3 }, at_ms + 2 * S);
	CHECK_NUM(loss_window_sum(&window).missed_s, LOSS_WINDOW_S - 3);
}

TEST(members_of_an_older_release_report_no_links)
{
	begin(3, 1);
	health.members[1].report = health.members[2].report = (struct health_report){ 0 };
	health.members[0].report.sync_ms = 500;
	CHECK_STR(assessed(), "survives 1");
}

TEST(a_member_without_a_vote_does_not_count)
{
	begin(4, 1);
	health.voters = 3;
	health.members[3].voter = false;
	health.members[2].report.disk_wait_ms = 3 * S;
	CHECK_STR(assessed(), "2:disk_stalled survives 0");
}

TEST(a_stalled_member_withdraws_only_if_another_is_healthy)
{
	begin(3, 1);
	health.members[0].report.disk_wait_ms = 3 * S;
	health_assess(&health);
	CHECK(!health_should_withdraw(&health, 0));
	health.members[0].report.disk_wait_ms = 5 * S;
	health_assess(&health);
	CHECK(health_should_withdraw(&health, 0));
	health.members[1].report.disk_wait_ms = health.members[2].report.disk_wait_ms = 5 * S;
	health_assess(&health);
	CHECK(!health_should_withdraw(&health, 0));
}

/* --- leadership --- */

static struct leadership leader;

/* Decides four times a second. Returns the index of the successor, or -1. */
static int successor_within(int64_t ms)
{
	for (; ms > 0; ms -= HEALTH_REPORT_MS) {
		struct handover handover;

		watch(HEALTH_REPORT_MS);
		handover = leadership_decide(&leader, &health, now_ms);
		if (handover.to != 0)
			return health_index(&health, handover.to);
	}
	return -1;
}

static void begin_leading(unsigned voters, int64_t rtt_ms)
{
	begin(voters, rtt_ms);
	leader = (struct leadership){ 0 };
}

TEST(a_sick_leader_hands_over_to_a_healthy_voter)
{
	struct health_report *own = &health.members[0].report;
	const struct {
		int64_t *field, value, within_ms;
	} cases[] = {
		{ &own->disk_wait_ms, 1 * S, HEALTH_REPORT_MS },
		{ &own->apply_wait_ms, 2 * S, 1 * S },
		{ &own->sync_ms, 200, 3 * S },
		{ &own->cpu_delay_ms, 35, 3 * S },
	};

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		begin_leading(3, 1);
		health.members[1].lag_ms = 5 * S;
		CHECK_NUM(successor_within(60 * S), -1);
		*cases[i].field = cases[i].value;
		CHECK_NUM(successor_within(cases[i].within_ms), 2);
	}
	begin_leading(3, 1);
	strcpy(own->out_of_service, "its API port is not open");
	CHECK_NUM(successor_within(2 * S), -1);
	CHECK_NUM(successor_within(1 * S), 1);
	CHECK_NUM(successor_within(2 * S), -1); /* the transfer has failed */
	CHECK_NUM(successor_within(2 * S), 1);
}

TEST(a_leader_with_a_slow_network_hands_over)
{
	begin_leading(3, 1);
	delay_link(0, 1, 40);
	delay_link(0, 2, 40);
	CHECK_NUM(successor_within(500), -1);
	CHECK_NUM(successor_within(500), 1);
}

TEST(a_bad_link_of_the_leader_moves_leadership_to_the_voter_that_reaches_both_ends)
{
	begin_leading(3, 1);
	cut_link(0, 1, 1100);
	health.members[1].report.links[0].silent_ms = 100; /* its last report is from before the cut */
	CHECK_NUM(successor_within(1 * S), 2);
	begin_leading(3, 1);
	delay_link(0, 2, 150);
	CHECK_NUM(successor_within(1 * S), 1);
}

/* A log collector that hangs on every machine must not take away the successors of a sick leader. */
TEST(minor_problems_neither_move_leadership_nor_prevent_a_handover)
{
	begin_leading(3, 1);
	health.members[0].report.log_stalled = true;
	CHECK_NUM(successor_within(20 * S), -1);
	health.members[1].report.log_stalled = health.members[2].report.log_stalled = true;
	health.members[0].report.disk_wait_ms = 1500;
	CHECK(successor_within(1 * S) > 0);
}

TEST(a_healthy_leader_stays)
{
	begin_leading(3, 80);
	CHECK_NUM(successor_within(60 * S), -1);
	begin_leading(3, 1);
	cut_link(1, 2, 5 * S);
	CHECK_NUM(successor_within(60 * S), -1);
	begin_leading(3, 1); /* a frozen follower, which the leader notices first */
	cut_link(2, 0, 1100);
	cut_link(2, 1, 800);
	CHECK_NUM(successor_within(60 * S), -1);
	begin_leading(3, 1); /* a lossy follower, whose other link happens to be fast now */
	set_link(2, 0, 100, 300, 900);
	set_link(2, 1, 100, 2, 400);
	CHECK_NUM(successor_within(60 * S), -1);
	begin_leading(5, 1);
	for (unsigned i = 0; i < 4; i++)
		delay_link(4, i, 150);
	CHECK_NUM(successor_within(60 * S), -1);
}

TEST(a_leader_stays_if_all_disks_are_slow_or_no_voter_is_healthy)
{
	begin_leading(3, 1);
	for (unsigned i = 0; i < 3; i++)
		health.members[i].report.sync_ms = 1500;
	health.members[0].report.disk_wait_ms = 1400;
	CHECK_NUM(successor_within(60 * S), -1);
	begin_leading(4, 1);
	health.voters = 3;
	health.members[3].voter = false;
	for (unsigned i = 0; i < 3; i++)
		health.members[i].report.disk_wait_ms = 10 * S;
	CHECK_NUM(successor_within(60 * S), -1);
}

TEST(overload_moves_leadership_only_once)
{
	begin_leading(3, 1);
	health.members[0].report.cpu_delay_ms = 50;
	health.members[1].report.handed_over_ms = 3 * S;
	CHECK_NUM(successor_within(5 * S), -1);
	health.members[1].report.handed_over_ms = 60 * S;
	CHECK_NUM(successor_within(9 * 60 * S), -1);
	health.members[0].report.disk_wait_ms = 1 * S; /* a stall is another matter */
	CHECK_NUM(successor_within(HEALTH_REPORT_MS), 1);
	health.members[0].report.disk_wait_ms = health.members[0].report.cpu_delay_ms = 0;
	CHECK_NUM(successor_within(30 * S), -1);
	health.members[0].report.cpu_delay_ms = 50;
	CHECK_NUM(successor_within(3 * S), 1);
}

/* --- statistics --- */

TEST(one_pause_does_not_change_the_typical_duration)
{
	struct samples samples = { 0 };

	for (int i = 0; i < 7; i++)
		samples_add(&samples, 2);
	CHECK_NUM(samples_peak_ms(&samples), HEALTH_NEVER_MS);
	for (int64_t ms = 750; ms > 0; ms -= 250)
		samples_add(&samples, ms);
	CHECK_NUM(samples_typical_ms(&samples), 2);
	CHECK_NUM(samples_upper_quartile_ms(&samples), 2);
	CHECK_NUM(samples_peak_ms(&samples), 500);
	for (int i = 0; i < SAMPLES_KEPT; i++)
		samples_add(&samples, 150);
	CHECK_NUM(samples_typical_ms(&samples), 150);
	CHECK_NUM(samples_peak_ms(&samples), 150);
}

TEST(lag_is_measured_in_time_however_long_it_lasts)
{
	const int64_t day = 4 * 24 * 3600; /* reports */
	struct commit_times times = { 0 };

	CHECK_NUM(commit_times_lag_ms(&times, 0, 5 * S), 0);
	for (int64_t index = 1; index <= day; index++)
		commit_times_add(&times, (uint64_t)index, index * HEALTH_REPORT_MS);
	CHECK_NUM(commit_times_lag_ms(&times, (uint64_t)day, 2 * day * HEALTH_REPORT_MS), 0); /* an idle cluster */
	for (int64_t behind = 8; behind < day; behind *= 3) {
		int64_t lag_ms = commit_times_lag_ms(&times, (uint64_t)(day - behind - 1), day * HEALTH_REPORT_MS);

		CHECK(lag_ms <= behind * HEALTH_REPORT_MS && lag_ms >= behind * HEALTH_REPORT_MS * 2 / 3);
	}
}

TEST(the_oldest_unfinished_operation_counts)
{
	struct progress first, second;

	progress_begin(&first, PROGRESS_SIGNATURE);
	progress_begin(&second, PROGRESS_SIGNATURE);
	first.began_ms -= 3600 * S;
	CHECK(progress_oldest_ms(PROGRESS_SIGNATURE) >= 3600 * S);
	CHECK_NUM(progress_oldest_ms(PROGRESS_DISK), 0);
	CHECK(progress_end(&first) >= 3600 * S);
	CHECK(progress_oldest_ms(PROGRESS_SIGNATURE) < 3600 * S);
	CHECK_NUM(progress_typical_ms(PROGRESS_SIGNATURE), 0); /* one slow operation is not typical */
	progress_end_untimed(&second);
	CHECK_NUM(progress_oldest_ms(PROGRESS_SIGNATURE), 0);
}
