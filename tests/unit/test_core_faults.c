/* SPDX-License-Identifier: Apache-2.0 */
/* The core alone, beside a sick disk or a sick peer: the vote record in the background (R23), pre-vote (R20), the pace
 * of a leader, and rolled-back members (R24). */
#include "lib/core_box.h"

static struct core_status status_now(void)
{
	struct core_status status;

	core_status(box.core, &status);
	return status;
}

static struct core_peer_status peer_now(uint64_t id)
{
	struct core_status status = status_now();
	unsigned i = 0;

	while (status.peers[i].id != id)
		i++;
	return status.peers[i];
}

static void heartbeat(uint64_t from, uint64_t term)
{
	struct peer_message in = append(term, 1, 1, 0, 0);

	receive(from, &in);
}

static void watermark_from(uint64_t from, struct watermark mark)
{
	struct peer_message in = { .kind = PEER_WATERMARKS, .term = 1, .watermarks = { .n = 1, .of = { mark } } };

	receive(from, &in);
}

/* A voter whose peers all know pre-vote, and have sent their watermarks. */
static void start_current(unsigned voters, uint64_t id)
{
	start_founder(voters, id);
	set_links(CORE_LINK_UP);
	for (uint64_t from = 1; from <= voters; from++)
		if (from != id)
			watermark_from(from, (struct watermark){ .id = id });
	core_flush(box.core);
	box.n_sent = 0;
}

/* Returns the answer; NULL: none has left. */
static const struct peer_message *ask_vote(uint64_t from, uint64_t term, uint64_t last_index, uint64_t last_term)
{
	struct peer_message in = { .kind = PEER_VOTE, .term = term, .vote = { from, last_index, last_term, true } };

	box.n_sent = 0;
	receive(from, &in);
	return last_sent(PEER_VOTE_RESULT, from);
}

static bool grants_pre_vote(uint64_t from, uint64_t term, uint64_t last_index, uint64_t last_term)
{
	struct peer_message in = { .kind = PEER_PRE_VOTE, .term = term, .pre_vote = { 1, last_index, last_term } };

	receive(from, &in);
	return last_sent(PEER_PRE_VOTE_RESULT, from)->pre_vote_result.granted;
}

static void answer_pre_vote(uint64_t from, uint64_t term, bool granted, bool has_leader)
{
	struct peer_message in = { .kind = PEER_PRE_VOTE_RESULT, .term = term };

	in.pre_vote_result.round = last_sent(PEER_PRE_VOTE, from)->pre_vote.round;
	in.pre_vote_result.granted = granted;
	in.pre_vote_result.has_leader = has_leader;
	receive(from, &in);
}

static void disk_answers(void)
{
	box.disk_hangs = false;
	store_votes();
}

static void lead_three(void)
{
	start_founder(3, 1);
	win_election();
	store_all();
	acknowledge(2, 2);
	acknowledge(3, 2);
}

static bool sent_entries(uint64_t to)
{
	for (unsigned i = 0; i < box.n_sent; i++)
		if (box.to[i] == to && box.sent[i].kind == PEER_APPEND && box.sent[i].append.n > 0)
			return true;
	return false;
}

/* -- the vote record -- */

TEST(r23_a_vote_leaves_when_it_is_stored)
{
	start_founder(3, 1);
	box.disk_hangs = true;
	CHECK(ask_vote(2, 2, 1, 1) == NULL);
	CHECK_NUM(box.voted_for, 2);
	disk_answers();
	CHECK(last_sent(PEER_VOTE_RESULT, 2)->vote_result.granted);
	core_free(box.core);
}

TEST(r23_a_vote_that_a_later_term_overtakes_never_leaves)
{
	start_founder(3, 1);
	box.disk_hangs = true;
	ask_vote(2, 2, 1, 1);
	ask_vote(3, 3, 1, 1);
	CHECK_NUM(box.term, 2); /* one write at a time */
	box.vote_pending = false;
	core_vote_stored(box.core);
	CHECK_NUM(box.term, 3);
	CHECK_NUM(box.n_sent, 0);
	disk_answers();
	CHECK(last_sent(PEER_VOTE_RESULT, 2) == NULL);
	CHECK(last_sent(PEER_VOTE_RESULT, 3)->vote_result.granted);
	core_free(box.core);
}

TEST(r23_entries_and_answers_wait_for_the_term)
{
	struct peer_message in;

	start_founder(3, 1);
	in = append(1, 1, 1, 1, 1);
	receive(3, &in);
	store_all();
	box.disk_hangs = true;
	box.n_sent = 0;
	in = append(2, 2, 1, 2, 2);
	in.append.commit = 3;
	receive(2, &in);
	for (int i = 0; i < 100; i++) {
		tick(50);
		heartbeat(2, 2);
	}
	CHECK_NUM(box.role.leader, 2);
	CHECK_NUM(box.writes, 1);
	CHECK_NUM(box.n_applied, 1); /* entry 2 is on the disk, but only the new term has committed it */
	CHECK_NUM(box.n_sent, 0);
	disk_answers();
	CHECK_NUM(box.writes, 2);
	CHECK_NUM(box.n_applied, 2);
	store_all();
	CHECK_NUM(last_sent(PEER_APPEND_RESULT, 2)->append_result.last_index, 4);
	core_free(box.core);
}

TEST(r23_a_snapshot_waits_for_the_term)
{
	struct peer_message copy = { .kind = PEER_SNAPSHOT, .term = 3, .snapshot = { 20, 3, 1, conf_of(3, 0) } };

	start_founder(3, 1);
	box.has_copy = box.disk_hangs = true;
	receive(2, &copy);
	CHECK(!box.installing);
	disk_answers();
	receive(2, &copy);
	CHECK(box.installing);
	core_free(box.core);
}

TEST(a_campaign_that_hangs_in_the_disk_disturbs_nobody)
{
	start_founder(3, 1);
	heartbeat(2, 1);
	box.disk_hangs = true;
	box.n_sent = 0;
	tick(700);
	CHECK(box.term == 2 && box.voted_for == 1);
	CHECK(box.role.term == 1 && box.role.leader == 0 && box.n_sent == 0);
	heartbeat(2, 1);
	CHECK_NUM(box.role.leader, 2);
	disk_answers();
	CHECK_NUM(box.role.term, 1);
	CHECK(last_sent(PEER_VOTE, 3) == NULL);
	CHECK(ask_vote(3, 2, 1, 1)->vote_result.granted); /* its vote for itself was never sent */
	CHECK_NUM(box.voted_for, 3);
	core_free(box.core);
}

/* -- a leader with a sick disk or a silent follower -- */

TEST(a_leader_commits_and_hands_over_without_its_disk)
{
	static struct core_transfer order = { .id = 2 };
	struct peer_message in;

	lead_three();
	box.disk_hangs = true;
	CHECK_CODE(submit(2), CODE_OK);
	acknowledge(2, 4);
	CHECK_NUM(core_uncommitted(box.core), 2);
	acknowledge(3, 3);
	CHECK_NUM(core_uncommitted(box.core), 1);
	acknowledge(3, 4);
	CHECK_NUM(core_uncommitted(box.core), 0);
	CHECK_NUM(box.n_applied, 2); /* R4 */
	CHECK_CODE(core_transfer(box.core, &order, &err), CODE_OK);
	core_forget(box.core);
	CHECK_NUM(last_sent(PEER_TIMEOUT_NOW, 2)->timeout_now.last_index, 4);
	in = append(3, 4, 2, 1, 3);
	receive(2, &in);
	CHECK(box.role.role == CORE_FOLLOWER && box.role.leader == 2);
	box.n_sent = 0;
	for (int i = 0; i < 10; i++)
		tick(700);
	CHECK(box.role.leader == 0 && box.role.term == 3 && box.n_sent == 0);
	core_free(box.core);
}

TEST(a_successor_takes_over_when_it_has_stored_the_log)
{
	struct peer_message in = append(1, 1, 1, 1, 1);
	struct peer_message order = { .kind = PEER_TIMEOUT_NOW, .term = 1, .timeout_now = { 2, 1 } };

	start_current(3, 1);
	receive(2, &in);
	receive(2, &order);
	heartbeat(2, 1);
	CHECK_NUM(box.role.role, CORE_FOLLOWER);
	store_all();
	CHECK(last_sent(PEER_VOTE, 3)->vote.disrupt_leader);
	CHECK(last_sent(PEER_PRE_VOTE, 3) == NULL);
	core_free(box.core);
}

TEST(a_follower_with_a_hung_disk_takes_a_bounded_amount)
{
	start_founder(3, 1);
	for (uint64_t index = 2; index < 100; index++) {
		struct peer_message in = append(1, index - 1, 1, 0, 0);

		in.append.entries[in.append.n++] = entry_new(index, 1, ENTRY_COMMAND, NULL, 1 << 20);
		box.n_sent = 0;
		tick(50);
		receive(2, &in);
	}
	CHECK_NUM(box.writes, 64);
	CHECK_NUM(box.role.leader, 2);
	CHECK_NUM(last_sent(PEER_APPEND_RESULT, 2)->append_result.rejected, 0);
	core_free(box.core);
}

TEST(a_silent_follower_neither_slows_the_other_nor_gets_entries)
{
	uint64_t last = 2;

	lead_three();
	for (int i = 0; i < 50; i++) {
		for (int ms = 0; ms < 113; ms++) { /* the heartbeats of the two followers drift apart */
			box.n_sent = 0;
			tick(1);
			if (last_sent(PEER_APPEND, 2) != NULL)
				acknowledge(2, last);
		}
		CHECK_CODE(submit(1), CODE_OK);
		CHECK(sent_entries(2));
		CHECK(i < 6 || !sent_entries(3));
		store_all();
		acknowledge(2, ++last);
	}
	tick(50);
	CHECK(last_sent(PEER_APPEND, 3) != NULL);
	acknowledge(3, 2);
	tick(50);
	CHECK(sent_entries(3));
	core_free(box.core);
}

/* -- pre-vote -- */

TEST(r20_a_node_that_cannot_win_keeps_its_term)
{
	start_current(3, 1);
	heartbeat(2, 1);
	for (int i = 0; i < 20; i++) {
		box.n_sent = 0;
		tick(700);
		CHECK_NUM(last_sent(PEER_PRE_VOTE, 3)->term, 2);
		answer_pre_vote(3, 1, false, true);
	}
	CHECK(box.role.role == CORE_FOLLOWER && box.role.leader == 0 && box.role.term == 1);
	CHECK_NUM(box.term, 0); /* nothing was written */
	heartbeat(2, 1);
	answer_pre_vote(3, 1, true, false); /* too late */
	CHECK(box.role.leader == 2 && box.term == 0);
	tick(700);
	answer_pre_vote(3, 1, true, false);
	CHECK(box.role.role == CORE_CANDIDATE && box.role.term == 2);
	core_free(box.core);
}

TEST(r20_when_a_pre_vote_is_granted)
{
	struct peer_message in = append(1, 1, 1, 1, 1);

	start_current(3, 1);
	receive(2, &in);
	CHECK(!grants_pre_vote(3, 2, 2, 1));
	CHECK(last_sent(PEER_PRE_VOTE_RESULT, 3)->pre_vote_result.has_leader);
	tick(300);
	CHECK(!grants_pre_vote(3, 2, 2, 1)); /* its disk hangs */
	store_all();
	CHECK(grants_pre_vote(3, 2, 2, 1));
	CHECK(box.role.term == 1 && box.term == 0);
	core_free(box.core);
}

TEST(r20_a_stale_pre_vote_teaches_the_term)
{
	start_current(3, 1);
	heartbeat(2, 9);
	tick(300);
	CHECK(!grants_pre_vote(3, 2, 1, 1));
	CHECK_NUM(last_sent(PEER_PRE_VOTE_RESULT, 3)->term, 9);
	tick(400);
	answer_pre_vote(3, 15, false, false);
	CHECK(box.role.role == CORE_FOLLOWER && box.role.term == 15);
	tick(50);
	CHECK_NUM(last_sent(PEER_PRE_VOTE, 3)->term, 16);
	core_free(box.core);
}

TEST(voters_take_turns_after_the_leader_died)
{
	for (uint64_t id = 2; id <= 3; id++) {
		start_current(3, id);
		heartbeat(1, 1);
		core_leader_died(box.core, 1);
		CHECK_NUM(box.role.leader, 0);
		CHECK_NUM(core_deadline(box.core) - box.now, id == 2 ? 5 : 55);
		tick(55);
		CHECK(last_sent(PEER_PRE_VOTE, 5 - id) != NULL && box.role.term == 1);
		core_free(box.core);
	}
}

TEST(of_two_that_poll_at_once_the_lower_id_goes_on)
{
	for (uint64_t id = 2; id <= 3; id++) {
		start_current(3, id);
		tick(700);
		CHECK(grants_pre_vote(5 - id, 2, 1, 1));
		answer_pre_vote(5 - id, 1, true, false);
		CHECK_NUM(box.role.role, id == 2 ? CORE_CANDIDATE : CORE_FOLLOWER);
		core_free(box.core);
	}
}

TEST(a_voter_backs_one_candidate_at_a_time)
{
	start_current(5, 5);
	CHECK(grants_pre_vote(3, 2, 1, 1));
	CHECK(!grants_pre_vote(2, 2, 1, 1));
	tick(50);
	CHECK(grants_pre_vote(3, 2, 1, 1)); /* a candidate that never wins does not keep the voter */
	CHECK(grants_pre_vote(2, 2, 1, 1));
	core_free(box.core);
}

TEST(the_longer_log_goes_at_once)
{
	struct peer_message in = append(1, 1, 1, 1, 1);

	start_current(3, 3);
	receive(1, &in);
	store_all();
	core_leader_died(box.core, 1);
	CHECK(!grants_pre_vote(2, 2, 1, 1));
	CHECK(last_sent(PEER_PRE_VOTE, 2) != NULL);
	core_free(box.core);
}

/* -- rollbacks -- */

TEST(r24_a_leader_sends_lost_entries_again)
{
	struct peer_message rejection = { .kind = PEER_APPEND_RESULT, .term = 2, .append_result = { 7, 3 } };

	lead_three();
	CHECK_CODE(submit(5), CODE_OK);
	store_all();
	acknowledge(3, 7);
	box.n_sent = 0;
	receive(3, &rejection);
	CHECK_NUM(last_sent(PEER_APPEND, 3)->append.prev_index, 3);
	CHECK_NUM(last_sent(PEER_APPEND, 3)->append.n, 4);
	CHECK_NUM(peer_now(3).match, 0);
	CHECK_NUM(peer_now(2).match, 2);
	CHECK_NUM(peer_now(3).acknowledged, 7);
	acknowledge(3, 7);
	CHECK_NUM(peer_now(3).match, 7);
	core_free(box.core);
}

TEST(r24_watermarks_are_committed_shared_and_outlast_the_leadership)
{
	const struct peer_message *shared;

	lead_three();
	CHECK_CODE(submit(2), CODE_OK);
	acknowledge(2, 4);
	CHECK_NUM(peer_now(2).acknowledged, 2); /* 3 and 4 may still be replaced */
	store_all();
	set_links(CORE_LINK_UP);
	tick(100);
	shared = last_sent(PEER_WATERMARKS, 3);
	CHECK(shared->watermarks.n == 3 && shared->watermarks.of[0].id == 2 && shared->watermarks.of[0].index == 4);
	ask_vote(3, 5, 2, 2);
	CHECK_NUM(box.role.role, CORE_FOLLOWER);
	CHECK(peer_now(2).acknowledged == 4 && peer_now(2).acknowledged_term == 2 && peer_now(2).active_term == 2);
	CHECK_NUM(peer_now(3).active_term, 5);
	core_link_changed(box.core, 2);
	ask_vote(2, 6, 2, 2);
	CHECK_NUM(box.sent[0].kind, PEER_WATERMARKS); /* first on a new connection */
	core_free(box.core);
}

TEST(r24_no_vote_until_it_has_caught_up)
{
	struct peer_message in = append(3, 1, 1, 2, 1);

	start_current(3, 1);
	watermark_from(2, (struct watermark){ 1, 1, 1, 1 });
	CHECK(!status_now().recovering && box.lost.index == 0);
	watermark_from(2, (struct watermark){ 1, 3, 1, 1 });
	CHECK(status_now().recovering && box.lost.index == 3);
	CHECK(!grants_pre_vote(3, 2, 9, 1));
	CHECK(!ask_vote(3, 2, 9, 1)->vote_result.granted);
	tick(700);
	CHECK(last_sent(PEER_PRE_VOTE, 3) == NULL && last_sent(PEER_VOTE, 3) == NULL);
	receive(2, &in);
	CHECK(status_now().recovering);
	store_all();
	CHECK(!status_now().recovering);
	CHECK(ask_vote(3, 4, 9, 1)->vote_result.granted);
	core_free(box.core);
}

TEST(r24_no_second_vote_in_a_lost_term)
{
	start_current(3, 1);
	core_lost_data(box.core, 1, 1, 5);
	CHECK(status_now().recovering);
	store_votes();
	CHECK(box.term == 5 && !status_now().recovering);
	CHECK(!ask_vote(3, 5, 1, 1)->vote_result.granted);
	CHECK(ask_vote(3, 6, 1, 1)->vote_result.granted);
	core_free(box.core);
}

TEST(r24_a_restarted_node_waits_briefly_for_the_watermarks)
{
	start_founder(3, 1);
	set_links(CORE_LINK_UP);
	box.links[3] = CORE_LINK_DOWN;
	watermark_from(2, (struct watermark){ .id = 1 });
	CHECK(!grants_pre_vote(2, 2, 1, 1));
	tick(300);
	CHECK(grants_pre_vote(2, 2, 1, 1));
	core_free(box.core);
}

/* Voter 3 holds the connection while it checks for a clone, which takes longer than an election timeout. */
TEST(r24_a_restarted_node_waits_longer_for_a_voter_that_runs)
{
	start_founder(3, 1);
	set_links(CORE_LINK_UP);
	box.links[3] = CORE_LINK_OPENING;
	watermark_from(2, (struct watermark){ .id = 1 });
	tick(2000);
	CHECK(!grants_pre_vote(2, 2, 1, 1));
	box.links[3] = CORE_LINK_UP;
	tick(200);
	CHECK(last_sent(PEER_WATERMARKS, 3)->watermarks.wants_reply);
	CHECK(!grants_pre_vote(2, 2, 1, 1));
	tick(1800); /* the watermarks never arrive */
	CHECK(grants_pre_vote(2, 2, 1, 1));
	core_free(box.core);
}

TEST(r24_the_watermarks_of_a_leader_suffice_after_its_death)
{
	start_founder(3, 1);
	set_links(CORE_LINK_UP);
	watermark_from(2, (struct watermark){ .id = 1 });
	heartbeat(2, 1);
	core_leader_died(box.core, 2);
	CHECK(grants_pre_vote(3, 2, 1, 1));
	core_free(box.core);
}

/* Voter 3 has lost entries 2 and 3, and does not know it: it takes this node for a learner. */
TEST(r24_a_node_that_knows_of_a_missing_entry_does_not_take_the_lead)
{
	struct peer_message in = append(1, 1, 1, 2, 1);

	start_current(3, 1);
	watermark_from(2, (struct watermark){ 3, 3, 1, 1 });
	tick(700);
	answer_pre_vote(3, 1, true, false);
	CHECK(box.role.role == CORE_FOLLOWER && box.role.term == 1);
	CHECK(grants_pre_vote(2, 2, 3, 1));
	receive(2, &in);
	store_all();
	tick(700);
	answer_pre_vote(3, 1, true, false);
	CHECK_NUM(box.role.role, CORE_CANDIDATE);
	core_free(box.core);
}

TEST(r24_a_candidate_that_learns_of_a_missing_entry_does_not_win)
{
	struct peer_message vote = { .kind = PEER_VOTE_RESULT, .term = 2, .vote_result.granted = true };

	start_current(3, 1);
	tick(700);
	answer_pre_vote(3, 1, true, false);
	watermark_from(3, (struct watermark){ 2, 3, 1, 1 });
	receive(3, &vote);
	CHECK_NUM(box.role.role, CORE_CANDIDATE);
	core_free(box.core);
}

/* The follower ignored the first watermarks if its old log does not show the leader as a voter. */
TEST(r24_a_rejection_is_answered_with_the_watermarks)
{
	struct peer_message rejection = { .kind = PEER_APPEND_RESULT, .term = 2, .append_result = { 2, 1 } };

	lead_three();
	set_links(CORE_LINK_UP);
	tick(100);
	box.n_sent = 0;
	receive(3, &rejection);
	core_flush(box.core);
	CHECK(last_sent(PEER_WATERMARKS, 3) != NULL);
	core_free(box.core);
}

TEST(r24_a_signer_is_not_believed)
{
	start_current(3, 1);
	watermark_from(4, (struct watermark){ 1, 99, 9, 9 });
	CHECK(!status_now().recovering && box.role.term == 1);
	core_free(box.core);
}

TEST(r24_a_new_leader_steps_down_unless_it_has_committed)
{
	start_founder(3, 1);
	win_election();
	core_lost_data(box.core, 9, 1, 1);
	CHECK(box.role.role == CORE_FOLLOWER && status_now().recovering);
	core_free(box.core);
	lead_three();
	core_lost_data(box.core, 9, 1, 1);
	CHECK(box.role.role == CORE_LEADER && !status_now().recovering);
	core_free(box.core);
}

/* The conflict lies below the commit index, where R5 would skip it. */
TEST(r24_a_node_with_entries_that_the_cluster_has_lost_stops)
{
	static struct peer_message in;
	static jmp_buf stopped;

	start_founder(3, 1);
	in = append(1, 1, 1, 5, 1);
	in.append.commit = 6;
	receive(2, &in);
	store_all();
	in = append(2, 2, 1, 1, 2);
	diverged = &stopped;
	if (setjmp(stopped) == 0)
		receive(3, &in);
	diverged = NULL;
	CHECK_NUM(box.diverged_at, 3);
	peer_message_done(&in);
	core_free(box.core);
}
