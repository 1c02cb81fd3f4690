/* SPDX-License-Identifier: Apache-2.0 */
/* The core alone: start, the single voter, the leader's life, and the rules that a directed test can show (R1 to R6,
 * R13, R18, R19; those of members: test_core_members.c). That all of them hold together is the simulator's business. */
#include "lib/core_box.h"

/* -- start
 * ---------------------------------------------------------------------------------------------------------------- */

TEST(a_single_voter_leads_at_once)
{
	struct core_status status;

	start_founder(1, 1);
	CHECK_NUM(box.role.role, CORE_LEADER);
	CHECK(box.role.ready);
	CHECK_NUM(box.n_applied, 1); /* the configuration at index 1 */
	CHECK_NUM(box.types[0], ENTRY_CHANGE);
	CHECK_CODE(submit(3), CODE_OK);
	CHECK_NUM(submissions[2].index, 4);
	CHECK_NUM(box.fates[CORE_COMMITTED], 0); /* not on disk yet */
	store_all();
	CHECK_NUM(box.fates[CORE_COMMITTED], 3);
	CHECK_NUM(box.n_applied, 4);
	core_status(box.core, &status);
	CHECK_NUM(status.commit, 4);
	CHECK_NUM(status.durable, 4);
	CHECK(status.conf_committed);
	CHECK(core_deadline(box.core) > box.now);
	core_free(box.core);
}

TEST(a_full_disk_refuses_writes_before_it_is_full)
{
	min_capacity = 2;
	start_founder(1, 1);
	min_capacity = 0;
	core_capacity(box.core, 1);
	CHECK_CODE(submit(1), CODE_RESOURCE_EXHAUSTED);
	CHECK_STR(err.text, "a majority of the voters have no disk space for the Raft log");
	CHECK_NUM(box.writes, 0);
	core_capacity(box.core, 2);
	CHECK_CODE(submit(1), CODE_OK);
	CHECK_NUM(box.last, 2);
	core_free(box.core);
}

static unsigned reads_done;
static uint64_t read_at;

static void read_done(struct core_read *read, enum code code, uint64_t index)
{
	(void)read;
	reads_done += code == CODE_OK;
	read_at = index;
}

TEST(a_single_voter_confirms_reads_itself)
{
	struct core_read read = { .done = read_done };

	start_founder(1, 1);
	list_init(&read.link);
	reads_done = 0;
	CHECK_CODE(core_read(box.core, &read, &err), CODE_OK);
	CHECK_NUM(reads_done, 0);
	core_flush(box.core);
	CHECK_NUM(reads_done, 1);
	CHECK_NUM(read_at, 1);
	core_free(box.core);
}

TEST(starts_from_the_state_files_own_index)
{
	struct core_recovered found = { .term = 4, .first = 3 };
	struct entry *log[6];
	struct core_status status;

	found.state = (struct position){ 5, 2, 1, conf_of(3, 0) };
	for (uint64_t i = 0; i < 6; i++)
		log[i] = entry_new(3 + i, i < 4 ? 2 : 4, ENTRY_COMMAND, "z", 1);
	found.entries = log;
	found.n = 6;
	CHECK_CODE(start(&found, 1), CODE_OK);
	core_status(box.core, &status);
	CHECK_NUM(status.commit, 5);
	CHECK_NUM(status.last, 8);
	CHECK_NUM(status.handed, 5);
	CHECK_NUM(box.n_applied, 0); /* what is above is not known to be committed */
	CHECK_NUM(box.reset_at, 0);
	core_free(box.core);
	found.state.term = 3; /* another history at 5: the log is a leftover of before a copy */
	CHECK_CODE(start(&found, 1), CODE_OK);
	CHECK_NUM(box.reset_at, 6);
	core_status(box.core, &status);
	CHECK_NUM(status.last, 5);
	core_free(box.core);
	for (int i = 0; i < 6; i++)
		entry_unref(log[i]);
}

TEST(refuses_what_does_not_fit)
{
	struct core_recovered found = { .term = 4, .first = 7 };
	struct conf lonely = conf_of(1, 1), three = conf_of(3, 0);
	struct entry *entry = entry_new(7, 2, ENTRY_COMMAND, "z", 1);

	found.state = (struct position){ 5, 2, 1, three };
	found.entries = &entry;
	found.n = 1;
	CHECK_CODE(start(&found, 1), CODE_DATA_LOSS);
	CHECK_STR(err.text, "the Raft log starts at index 7, but the state database is at index 5: the entries in "
			    "between are missing");
	entry->index = found.first = 6;
	found.term = 1;
	CHECK_CODE(start(&found, 1), CODE_DATA_LOSS);
	CHECK_STR(err.text, "the Raft log has entries from term 2, but the vote record is at term 1: the vote record "
			    "was lost or rolled back");
	found.n = 0;
	CHECK_CODE(start(&found, 1), CODE_DATA_LOSS);
	CHECK_STR(err.text, "the state database is at term 2, but the vote record is at term 1: the vote record was "
			    "lost or rolled back");
	found.term = 0;
	CHECK_CODE(start(&found, 1), CODE_DATA_LOSS);
	found.term = 4;
	found.state.conf = lonely; /* R10 */
	CHECK_CODE(start(&found, 1), CODE_FAILED_PRECONDITION);
	entry_unref(entry);
}

/* -- rules
 * ---------------------------------------------------------------------------------------------------------------- */

/* The first write ends when a later one is to replace its last entry: the leader must not count that one. */
TEST(r1_what_a_later_write_replaces_is_not_durable)
{
	struct peer_message in;
	struct core_status status;

	start_founder(3, 1);
	in = append(2, 1, 1, 2, 2);
	receive(2, &in);
	in = append(3, 2, 2, 1, 3);
	receive(3, &in);
	CHECK_NUM(box.writes, 2);
	core_stored(box.core);
	core_status(box.core, &status);
	CHECK_NUM(status.durable, 2);
	core_stored(box.core);
	core_status(box.core, &status);
	CHECK_NUM(status.durable, 3);
	core_free(box.core);
}

TEST(r2_stale_messages_get_a_neutral_answer)
{
	struct peer_message old = append(1, 0, 0, 1, 1), copy = { .kind = PEER_SNAPSHOT, .term = 1 };
	struct peer_message now;
	const struct peer_message *answer;

	start_founder(3, 1);
	now = append(5, 1, 1, 0, 0);
	receive(2, &now);
	CHECK_NUM(box.term, 5);
	receive(3, &old);
	answer = last_sent(PEER_APPEND_RESULT, 3);
	CHECK(answer != NULL);
	CHECK_NUM(answer->term, 5);
	CHECK_NUM(answer->append_result.rejected, 0);
	CHECK_NUM(answer->append_result.last_index, 0);
	box.n_sent = 0;
	copy.snapshot.index = 9;
	copy.snapshot.term = copy.snapshot.conf_index = 1;
	copy.snapshot.conf = conf_of(3, 0);
	receive(3, &copy);
	answer = last_sent(PEER_APPEND_RESULT, 3);
	CHECK(answer != NULL && answer->append_result.last_index == 0);
	CHECK(!box.installing);
	core_free(box.core);
}

/* Entries and a change in one message; the change alone is truncated later: the older configuration is back, and the
 * next change is possible. With the change noted at the wrong index it would not be. */
TEST(r3_a_change_in_the_middle_of_a_message)
{
	struct conf four = conf_of(3, 1), five = conf_of(3, 2);
	struct peer_message in;
	struct core_status status;

	start_founder(3, 1);
	in = append(2, 1, 1, 2, 2);
	in.append.entries[2] = change_at(4, 2, &four);
	in.append.n = 3;
	receive(2, &in);
	CHECK_NUM(box.writes, 2); /* two pieces */
	store_all();
	core_status(box.core, &status);
	CHECK_NUM(status.last, 4);
	CHECK_NUM(status.conf.n, 4);
	in = append(3, 3, 2, 1, 3); /* another leader: index 4 is a command */
	receive(3, &in);
	store_all();
	core_status(box.core, &status);
	CHECK_NUM(status.conf.n, 3);
	CHECK(status.conf_committed);
	in = append(3, 4, 3, 0, 0);
	in.append.entries[0] = change_at(5, 3, &five);
	in.append.n = 1;
	in.append.commit = 5;
	receive(3, &in);
	store_all();
	core_status(box.core, &status);
	CHECK_NUM(status.conf.n, 5);
	CHECK(status.conf_committed);
	core_free(box.core);
}

/* Two changes in one message, the second one truncated later: the first one holds, for it was committed before the
 * second could be made. Who campaigns then asks its voters. */
TEST(r3_a_change_behind_another_one)
{
	struct conf four = conf_of(4, 0), five = conf_of(4, 1);
	struct peer_message in = append(2, 1, 1, 0, 0);

	start_founder(3, 1);
	in.append.entries[0] = change_at(2, 2, &four);
	in.append.entries[1] = change_at(3, 2, &five);
	in.append.n = 2;
	receive(2, &in);
	store_all();
	in = append(3, 2, 2, 1, 3);
	receive(3, &in);
	store_all();
	tick(700);
	CHECK_NUM(box.role.role, CORE_CANDIDATE);
	CHECK(last_sent(PEER_VOTE, 4) != NULL);
	CHECK(last_sent(PEER_VOTE, 5) == NULL);
	core_free(box.core);
}

TEST(r4_what_is_not_on_the_disk_is_not_applied)
{
	struct peer_message in;

	start_founder(3, 1);
	in = append(2, 1, 1, 2, 2);
	in.append.commit = 3;
	receive(2, &in);
	in = append(2, 3, 2, 0, 0); /* a heartbeat overtakes the write */
	in.append.commit = 3;
	receive(2, &in);
	CHECK_NUM(box.n_applied, 1);
	store_all();
	CHECK_NUM(box.n_applied, 3);
	core_free(box.core);
}

TEST(r5_a_late_duplicate_below_the_commit_index)
{
	struct position base = { 3, 2, 1, conf_of(3, 0) };
	struct peer_message in;
	struct core_status status;
	const struct peer_message *answer;

	start_founder(3, 1);
	in = append(2, 1, 1, 3, 2);
	in.append.commit = 4;
	receive(2, &in);
	store_all();
	CHECK_NUM(box.n_applied, 4);
	CHECK_NUM(core_snapshot(box.core, &base, 0), 4); /* the beginning is gone */
	in = append(2, 0, 0, 4, 2);
	in.append.entries[0]->term = 1;
	box.n_sent = 0;
	receive(2, &in);
	core_status(box.core, &status);
	CHECK_NUM(status.last, 4);
	CHECK_NUM(box.writes, 1);
	answer = last_sent(PEER_APPEND_RESULT, 2);
	CHECK(answer != NULL);
	CHECK_NUM(answer->append_result.rejected, 0);
	CHECK_NUM(answer->append_result.last_index, 4);
	core_free(box.core);
}

TEST(r6_a_new_leader_commits_a_barrier_first)
{
	start_founder(3, 1); /* fully committed: the library would append nothing */
	win_election();
	CHECK(!box.role.ready);
	CHECK_NUM(box.writes, 1);
	CHECK_NUM(box.last, 2);
	store_all();
	acknowledge(2, 2);
	CHECK(box.role.ready);
	CHECK_NUM(box.types[box.n_applied - 1], ENTRY_BARRIER);
	core_free(box.core);
}

TEST(r13_no_snapshot_above_what_is_committed)
{
	struct position base = { 3, 2, 1, conf_of(3, 0) };
	struct peer_message in;

	start_founder(3, 1);
	in = append(2, 1, 1, 3, 2);
	receive(2, &in);
	store_all();
	CHECK_NUM(core_snapshot(box.core, &base, 0), 0);
	in = append(2, 4, 2, 0, 0);
	in.append.commit = 4;
	receive(2, &in);
	CHECK_NUM(core_snapshot(box.core, &base, 1), 3);
	core_free(box.core);
}

TEST(r18_r19_what_would_hit_the_wrong_state)
{
	struct peer_message vote = { .kind = PEER_VOTE_RESULT, .term = 9 }, rival;

	start_founder(3, 1);
	receive(2, &vote); /* as a follower: dropped */
	CHECK_NUM(box.role.term, 1);
	win_election();
	store_all();
	rival = append(box.term, 1, 1, 0, 0);
	receive(3, &rival); /* of our own term */
	CHECK_NUM(box.role.role, CORE_LEADER);
	CHECK(last_sent(PEER_APPEND_RESULT, 3) == NULL);
	core_free(box.core);
}

TEST(an_answer_beyond_the_log_ends_the_connection)
{
	struct peer_message result = { .kind = PEER_APPEND_RESULT };

	start_founder(3, 1);
	win_election();
	result.term = box.term;
	result.append_result.last_index = 77;
	CHECK_CODE(core_receive(box.core, 2, &result, &err), CODE_INVALID_ARGUMENT);
	CHECK_STR(err.text, "member 2 reports that it has entry 77, but the leader's last entry is 2");
	core_free(box.core);
}

/* -- the leader's life
 * --------------------------------------------------------------------------------------------------- */

TEST(a_lost_leader_leaves_submissions_in_doubt)
{
	struct peer_message in;

	start_founder(3, 1);
	win_election();
	store_all();
	CHECK_CODE(submit(2), CODE_OK); /* at 3 and 4, seen by nobody else */
	in = append(box.term + 1, 1, 1, 0, 0);
	receive(2, &in);
	CHECK_NUM(box.role.role, CORE_FOLLOWER);
	CHECK_NUM(box.role.leader, 2);
	CHECK_NUM(box.fates[CORE_LOST] + box.fates[CORE_UNKNOWN] + box.fates[CORE_COMMITTED], 0);
	in = append(box.term, 1, 1, 3, box.term);
	in.append.commit = 3;
	receive(2, &in);
	store_all();
	CHECK_NUM(box.fates[CORE_LOST], 1); /* 3 is another entry now, 4 not decided yet */
	list_remove(&submissions[1].link);
	CHECK_CODE(submit(1), CODE_UNAVAILABLE);
	core_free(box.core);
}

TEST(reads_need_a_majority)
{
	struct core_read read = { .done = read_done };
	struct peer_message ack = { .kind = PEER_PROBE_ACK };
	const struct peer_message *probe;

	start_founder(3, 1);
	CHECK_CODE(core_read(box.core, &read, &err), CODE_UNAVAILABLE);
	win_election();
	list_init(&read.link);
	reads_done = 0;
	CHECK_CODE(core_read(box.core, &read, &err), CODE_OK);
	core_flush(box.core);
	CHECK(last_sent(PEER_PROBE, 2) == NULL); /* nothing of this term is committed yet */
	store_all();
	acknowledge(2, 2);
	core_flush(box.core);
	probe = last_sent(PEER_PROBE, 2);
	CHECK(probe != NULL);
	CHECK_NUM(reads_done, 0);
	ack.term = box.term;
	ack.probe.round = probe->probe.round;
	receive(3, &ack);
	CHECK_NUM(reads_done, 1);
	CHECK_NUM(read_at, 2);
	core_free(box.core);
}

TEST(followers_hear_soon_what_is_committed)
{
	start_founder(3, 1);
	win_election();
	store_all();
	acknowledge(2, 2);
	box.n_sent = 0;
	core_flush(box.core);
	CHECK_NUM(box.n_sent, 0); /* the next entries may tell it */
	CHECK_NUM(core_deadline(box.core), box.now + 2);
	core_tick(box.core, box.now += 2);
	core_flush(box.core);
	CHECK(last_sent(PEER_APPEND, 2) != NULL);
	CHECK_NUM(last_sent(PEER_APPEND, 2)->append.commit, 2);
	CHECK_NUM(last_sent(PEER_APPEND, 2)->append.n, 0);
	CHECK_NUM(last_sent(PEER_APPEND, 2)->append.prev_index, 2);
	CHECK(last_sent(PEER_APPEND, 3) == NULL); /* has never been heard */
	box.n_sent = 0;
	core_flush(box.core);
	CHECK_NUM(box.n_sent, 0);
	core_free(box.core);
}

TEST(followers_on_which_somebody_waits_hear_at_once_what_is_committed)
{
	start_founder(3, 1);
	win_election();
	store_all();
	core_hurry(box.core, 2);
	core_hurry(box.core, 9); /* no member: nothing happens */
	acknowledge(2, 2);
	box.n_sent = 0;
	core_flush(box.core);
	CHECK(last_sent(PEER_APPEND, 2) != NULL);
	CHECK_NUM(last_sent(PEER_APPEND, 2)->append.commit, 2);
	box.n_sent = 0;
	core_flush(box.core);
	CHECK_NUM(box.n_sent, 0);
	core_free(box.core);
}

TEST(long_logs_go_in_pieces) /* R17 */
{
	unsigned pieces = 0;

	start_founder(3, 1);
	win_election();
	store_all();
	acknowledge(2, 2);
	for (int i = 0; i < 4; i++) {
		used = 0; /* nobody looks at these again */
		CHECK_CODE(submit(20), CODE_OK);
		for (unsigned j = 0; j < 20; j++)
			list_remove(&submissions[j].link);
	}
	tick(60);
	for (unsigned i = 0; i < box.n_sent; i++)
		if (box.to[i] == 3 && box.sent[i].kind == PEER_APPEND && box.sent[i].append.n > 0) {
			CHECK_NUM(box.sent[i].append.n, PEER_ENTRIES_MAX);
			pieces++;
		}
	CHECK_NUM(pieces, 1); /* one until it has answered: it may have to reject it */
	tick(60);
	CHECK_NUM(last_sent(PEER_APPEND, 3)->append.n, 0); /* not again, but a heartbeat behind it */
	CHECK_NUM(last_sent(PEER_APPEND, 3)->append.prev_index, 65);
	acknowledge(3, 65);
	CHECK_NUM(last_sent(PEER_APPEND, 3)->append.n, 17);
	CHECK_NUM(last_sent(PEER_APPEND, 3)->append.prev_index, 65);
	core_free(box.core);
}

/* The disk keeps whole segments, so it can return entries that a snapshot has dropped from the mirror. */
TEST(a_snapshot_overtakes_the_stream_to_a_follower) /* R17 */
{
	struct position base = { 22, 2, 1, conf_of(3, 0) };
	struct entry *dropped = entry_new(13, 2, ENTRY_COMMAND, "x", 1);

	start_founder(3, 1);
	win_election();
	store_all();
	acknowledge(2, 2);
	acknowledge(3, 2);
	core_link_changed(box.core, 3); /* the new stream sends one piece, while the library counts both as sent */
	for (int i = 0; i < 2; i++) {
		CHECK_CODE(submit(10), CODE_OK);
		tick(1);
	}
	store_all();
	acknowledge(2, 22);
	CHECK_NUM(core_snapshot(box.core, &base, 2), 21);
	acknowledge(3, 12);
	CHECK_NUM(box.read_from, 13);
	core_read_log(box.core, 3, &dropped, 1);
	for (int i = 0; i < 20 && box.copy_for == 0; i++) {
		const struct peer_message *sent;

		box.n_sent = 0;
		acknowledge(2, 22);
		tick(60);
		sent = last_sent(PEER_APPEND, 3);
		if (sent != NULL && sent->append.prev_index > 12) {
			struct peer_message rejection = { .kind = PEER_APPEND_RESULT, .term = box.term };

			rejection.append_result.rejected = sent->append.prev_index;
			rejection.append_result.last_index = 12;
			receive(3, &rejection);
		}
	}
	CHECK_NUM(box.copy_for, 3);
	entry_unref(dropped);
	core_free(box.core);
}

TEST(a_paused_leader_asks_itself_first) /* R21 */
{
	start_founder(3, 1);
	win_election();
	tick(10000);
	tick(700);
	CHECK(box.role.role != CORE_LEADER);
	core_free(box.core);
}

TEST(a_dead_leader_is_replaced_at_once)
{
	struct peer_message in;

	start_founder(3, 1);
	in = append(2, 1, 1, 0, 0);
	receive(2, &in);
	CHECK_NUM(box.role.leader, 2);
	core_leader_died(box.core, 3); /* does not lead */
	tick(1);
	CHECK_NUM(box.role.role, CORE_FOLLOWER);
	core_leader_died(box.core, 2);
	tick(101);
	CHECK_NUM(box.role.role, CORE_CANDIDATE);
	CHECK(last_sent(PEER_VOTE, 3)->vote.disrupt_leader);
	core_free(box.core);
}

TEST(the_first_candidate_after_a_silent_leader_gets_the_vote)
{
	struct peer_message in, ask = { .kind = PEER_VOTE, .term = 3, .vote = { .candidate = 3, .last_index = 1, .last_term = 1 } };

	start_founder(3, 1);
	in = append(2, 1, 1, 0, 0);
	receive(2, &in);
	tick(200);
	receive(3, &ask);
	CHECK_NUM(box.role.leader, 2);
	tick(99); /* its own timeout is yet to come */
	receive(3, &ask);
	CHECK_NUM(box.voted_for, 3);
	core_free(box.core);
}

TEST(reads_end_before_their_core)
{
	struct core_read read = { .done = read_done };

	start_founder(3, 1);
	win_election();
	list_init(&read.link);
	reads_done = 0;
	CHECK_CODE(core_read(box.core, &read, &err), CODE_OK);
	read_at = UINT64_MAX;
	core_end_reads(box.core);
	CHECK_NUM(read_at, 0); /* it is told, and has failed */
	CHECK_NUM(reads_done, 0);
	core_free(box.core);
}

/* A signer: it never campaigns, and yet does not believe in its leader for ever. */
TEST(one_without_a_vote_notices_that_its_leader_is_silent)
{
	struct conf conf = conf_of(2, 1);
	struct entry *entry = core_founding_entry(&conf);
	struct core_recovered found = { .term = 1, .first = 1, .entries = &entry, .n = 1 };
	struct peer_message in = append(2, 1, 1, 0, 0), again;

	CHECK_CODE(start(&found, 3), CODE_OK);
	entry_unref(entry);
	receive(2, &in);
	CHECK_NUM(box.role.leader, 2);
	CHECK(core_deadline(box.core) <= box.now + 601);
	tick(500);
	CHECK_NUM(box.role.leader, 2);
	tick(101);
	CHECK_NUM(box.role.leader, 0);
	CHECK_NUM(box.role.role, CORE_FOLLOWER);
	again = append(2, 1, 1, 0, 0);
	receive(2, &again);
	CHECK_NUM(box.role.leader, 2);
	core_free(box.core);
}

TEST(a_copy_is_taken_over)
{
	struct peer_message copy = { .kind = PEER_SNAPSHOT, .term = 3 }, in;
	struct core_recovered found = { 0 };
	struct core_status status;

	CHECK_CODE(start(&found, 4), CODE_OK); /* a joiner that knows nothing */
	copy.snapshot.index = 20;
	copy.snapshot.term = 2;
	copy.snapshot.conf_index = 10;
	copy.snapshot.conf = conf_of(3, 1);
	receive(1, &copy);
	CHECK(!box.installing); /* R15: the file is not here */
	box.has_copy = true;
	receive(1, &copy);
	CHECK(box.installing);
	box.installing = false;
	receive(1, &copy); /* R9 */
	CHECK(!box.installing);
	in = append(3, 20, 2, 1, 3);
	in.append.commit = 21;
	receive(1, &in); /* R14: has to wait */
	CHECK_NUM(box.writes, 0);
	CHECK_NUM(box.n_applied, 0);
	core_installed(box.core);
	core_status(box.core, &status);
	CHECK_NUM(status.handed, 20);
	CHECK_NUM(status.conf.n, 4);
	CHECK_NUM(last_sent(PEER_APPEND_RESULT, 1)->append_result.last_index, 20);
	in = append(3, 20, 2, 1, 3);
	in.append.commit = 21;
	receive(1, &in);
	store_all();
	CHECK_NUM(box.n_applied, 1);
	CHECK_NUM(box.applied[0], 21);
	core_free(box.core);
}
