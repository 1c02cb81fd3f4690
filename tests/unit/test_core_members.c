/* SPDX-License-Identifier: Apache-2.0 */
/* The core alone: changes of members and their rules (R7, R8, R10, R11, R12), one voter to two, leadership handed over and
 * given up. */
#include "lib/core_box.h"

static enum code change_code;
static unsigned changes_done;

static void change_done(struct core_change *change, enum code code, const char *why)
{
	(void)change, (void)why;
	change_code = code;
	changes_done++;
}

static enum code change(enum core_change_kind kind, uint64_t id, struct core_change *out)
{
	*out = (struct core_change){ .kind = kind, .id = id, .address = "new", .done = change_done };
	return core_change(box.core, out, &err);
}

TEST(full_disks_have_room_for_changes_of_members)
{
	struct peer_message full = { .kind = PEER_APPEND_RESULT };
	struct core_change add;

	min_capacity = 2;
	start_founder(3, 1);
	min_capacity = 0;
	win_election();
	store_all();
	full.term = box.term;
	full.append_result.last_index = 2;
	full.append_result.features = 1;
	full.append_result.capacity = 1;
	core_capacity(box.core, 1);
	receive(2, &full);
	CHECK_CODE(submit(1), CODE_RESOURCE_EXHAUSTED);
	CHECK_NUM(box.last, 2);
	CHECK_CODE(change(CORE_ADD, 4, &add), CODE_OK);
	tick(1);
	CHECK_NUM(box.last, 3);
	core_free(box.core);
}

/* The library appends a barrier of its own when it wins with entries that are not committed. */
TEST(a_node_with_a_full_disk_can_win_an_election)
{
	struct peer_message entry = append(2, 1, 1, 1, 2);
	struct peer_message vote = { .kind = PEER_VOTE_RESULT, .vote_result = { .granted = true, .features = 1 } };

	min_capacity = 2;
	start_founder(3, 1);
	min_capacity = 0;
	core_capacity(box.core, 1);
	receive(2, &entry);
	store_all();
	tick(700);
	vote.term = box.term;
	receive(3, &vote);
	CHECK_NUM(box.role.role, CORE_LEADER);
	CHECK_CODE(submit(1), CODE_RESOURCE_EXHAUSTED);
	core_free(box.core);
}

TEST(members_one_at_a_time)
{
	struct core_change add, other;
	struct core_status status;

	start_founder(3, 1);
	CHECK_CODE(change(CORE_ADD, 4, &add), CODE_UNAVAILABLE);
	CHECK_STR(err.text, "this node is not the leader");
	win_election();
	CHECK_CODE(change(CORE_ADD, 4, &add), CODE_UNAVAILABLE); /* R6 */
	store_all();
	acknowledge(2, 2);
	CHECK_CODE(change(CORE_ADD, 2, &add), CODE_ALREADY_EXISTS);
	CHECK_CODE(change(CORE_PROMOTE, 2, &add), CODE_FAILED_PRECONDITION);
	CHECK_CODE(change(CORE_PROMOTE, 7, &add), CODE_NOT_FOUND);
	changes_done = 0;
	CHECK_CODE(change(CORE_ADD, 4, &add), CODE_OK);
	CHECK_CODE(change(CORE_REMOVE, 3, &other), CODE_UNAVAILABLE);
	CHECK_STR(err.text, "another membership change is in progress");
	store_all();
	CHECK_NUM(changes_done, 0);
	acknowledge(2, 3);
	CHECK_NUM(changes_done, 1);
	CHECK_NUM(change_code, CODE_OK);
	core_status(box.core, &status);
	CHECK_NUM(status.conf.n, 4);
	CHECK_NUM(status.conf.servers[3].role, CONF_STANDBY);
	core_free(box.core);
}

TEST(a_leader_does_not_give_up_its_own_vote)
{
	struct core_change out;

	start_founder(3, 1);
	win_election();
	store_all();
	acknowledge(2, 2);
	acknowledge(3, 2);
	CHECK_CODE(change(CORE_DEMOTE, 1, &out), CODE_FAILED_PRECONDITION);
	CHECK(strstr(err.text, "transfer leadership first") != NULL);
	CHECK_CODE(change(CORE_REMOVE, 1, &out), CODE_FAILED_PRECONDITION);
	CHECK(strstr(err.text, "transfer leadership first") != NULL);
	core_free(box.core);
}

static uint64_t last_index_sent(uint64_t to)
{
	uint64_t last = 0;

	for (unsigned i = 0; i < box.n_sent; i++)
		if (box.to[i] == to && box.sent[i].kind == PEER_APPEND && box.sent[i].append.n > 0)
			last = box.sent[i].append.prev_index + box.sent[i].append.n;
	return last;
}

TEST(a_voter_receives_its_demotion_only_after_the_commit)
{
	struct core_change out;

	start_founder(3, 1);
	win_election();
	store_all();
	acknowledge(2, 2);
	CHECK_CODE(submit(1), CODE_OK);
	CHECK_CODE(change(CORE_DEMOTE, 3, &out), CODE_OK); /* index 4 */
	CHECK_CODE(submit(1), CODE_OK);
	store_all();
	acknowledge(2, 3);
	acknowledge(3, 2);
	tick(60);
	CHECK_NUM(last_index_sent(2), 5);
	CHECK_NUM(last_index_sent(3), 3);
	acknowledge(3, 3);
	CHECK_NUM(last_index_sent(3), 3);
	acknowledge(2, 4);
	tick(60);
	acknowledge(3, 3); /* the response to the heartbeat */
	CHECK_NUM(last_index_sent(3), 5);
	core_free(box.core);
}

/* Another voter may have an earlier leader's promotion of node 4, and need its vote. */
TEST(a_non_voter_receives_no_entry_before_the_leaders_first_commit)
{
	struct conf conf = conf_of(3, 1);
	struct entry *entry = core_founding_entry(&conf);
	struct core_recovered found = { .term = 1, .first = 1, .entries = &entry, .n = 1 };

	CHECK_CODE(start(&found, 1), CODE_OK);
	entry_unref(entry);
	win_election();
	store_all();
	acknowledge(4, 1);
	tick(60);
	CHECK_NUM(last_index_sent(2), 2);
	CHECK_NUM(last_index_sent(4), 0);
	acknowledge(2, 2);
	tick(60);
	acknowledge(4, 1);
	CHECK_NUM(last_index_sent(4), 2);
	core_free(box.core);
}

TEST(r10_r11_and_r12)
{
	struct core_change out;
	struct peer_message in;

	start_founder(3, 1);
	win_election();
	store_all();
	acknowledge(2, 2);
	/* {1, 3} would be left, and 3 has never been heard (R11). */
	CHECK_CODE(change(CORE_REMOVE, 2, &out), CODE_FAILED_PRECONDITION);
	CHECK(strstr(err.text, "would leave 2 voters, of which only 1") != NULL);
	changes_done = 0;
	CHECK_CODE(change(CORE_REMOVE, 3, &out), CODE_OK); /* {1, 2} are up to date */
	store_all();
	acknowledge(2, 3);
	CHECK_NUM(changes_done, 1);
	CHECK_NUM(change_code, CODE_OK);
	CHECK_CODE(change(CORE_REMOVE, 2, &out), CODE_FAILED_PRECONDITION); /* R10 */
	CHECK(strstr(err.text, "only one voter would remain") != NULL);
	CHECK_CODE(change(CORE_ADD, 3, &out), CODE_FAILED_PRECONDITION); /* R8 */
	CHECK(core_is_removed(box.core, 3));
	in = (struct peer_message){ .kind = PEER_VOTE, .term = 99 }; /* R12 */
	in.vote.candidate = 3;
	CHECK_CODE(core_receive(box.core, 3, &in, &err), CODE_PERMISSION_DENIED);
	CHECK_STR(err.text, "member 3 was removed from the cluster");
	CHECK_NUM(box.role.role, CORE_LEADER);
	core_free(box.core);
}

/* -- one voter to two, and another leader -- */

TEST(growth_from_one_to_two)
{
	struct position base;
	struct core_recovered found = { 0 };
	const uint64_t removed = 3;
	uint64_t term;

	start_founder(1, 1);
	CHECK_CODE(core_grow_base(box.core, &base, &err), CODE_UNAVAILABLE); /* not frozen */
	CHECK_CODE(submit(2), CODE_OK);
	core_freeze(box.core);
	CHECK_CODE(submit(1), CODE_UNAVAILABLE);
	CHECK_CODE(core_grow_base(box.core, &base, &err), CODE_UNAVAILABLE); /* not on disk yet */
	store_all();
	CHECK_CODE(core_grow_base(box.core, &base, &err), CODE_OK);
	CHECK_NUM(base.index, 3);
	CHECK_NUM(base.conf.n, 1);
	core_set_removed(box.core, &removed, 1);
	CHECK_CODE(core_grow(box.core, 3, "new", &term, &base, &err), CODE_FAILED_PRECONDITION); /* R8 */
	CHECK_CODE(core_grow(box.core, 2, "new", &term, &base, &err), CODE_OK);
	CHECK_NUM(term, 2);
	CHECK_NUM(base.conf.n, 2);
	CHECK_NUM(base.conf_index, 3);
	core_free(box.core);
	found.term = term;
	found.state = base;
	CHECK_CODE(start(&found, 2), CODE_OK);
	CHECK_NUM(box.role.role, CORE_FOLLOWER);
	CHECK_NUM(box.role.term, 2);
	core_free(box.core);
}

static struct {
	unsigned n;
	enum code code;
	char why[160];
} handed_over;

static void transferred(struct core_transfer *transfer, enum code code, const char *why)
{
	(void)transfer;
	handed_over.n++;
	handed_over.code = code;
	snprintf(handed_over.why, sizeof handed_over.why, "%s", why);
}

/* A heartbeat's answer of both others, so that this node goes on leading. */
static void go_on(uint64_t last)
{
	acknowledge(2, last);
	acknowledge(3, 1);
	tick(101);
}

static unsigned orders_to(uint64_t to)
{
	unsigned n = 0;

	for (unsigned i = 0; i < box.n_sent; i++)
		n += box.sent[i].kind == PEER_TIMEOUT_NOW && box.to[i] == to;
	return n;
}

TEST(a_transfer_is_ordered_again_while_writes_wait)
{
	static struct core_transfer order;

	start_founder(3, 1);
	win_election();
	store_all();
	acknowledge(2, 1); /* it lacks the barrier */
	memset(&handed_over, 0, sizeof handed_over);
	order = (struct core_transfer){ .id = 2, .done = transferred };
	CHECK_CODE(core_transfer(box.core, &order, &err), CODE_OK);
	CHECK_NUM(orders_to(2), 0);
	for (int i = 0; i < 4; i++)
		go_on(1);
	CHECK_NUM(handed_over.n, 0); /* an election timeout is over */
	CHECK_CODE(submit(1), CODE_UNAVAILABLE);
	go_on(2);
	CHECK_NUM(orders_to(2), 1); /* it has caught up; its answer is lost */
	for (int i = 0; i < 3; i++)
		go_on(2);
	CHECK_NUM(orders_to(2), 2);
	for (int i = 0; i < 5; i++)
		go_on(2);
	CHECK_NUM(handed_over.n, 1);
	CHECK_NUM(handed_over.code, CODE_UNAVAILABLE);
	CHECK_STR(handed_over.why, "the target did not become the leader within 3 election timeouts");
	CHECK_CODE(submit(1), CODE_OK);
	core_free(box.core);
}

TEST(transfer)
{
	static struct core_transfer order;
	struct peer_message in;

	start_founder(3, 1);
	win_election();
	store_all();
	acknowledge(2, 2);
	order = (struct core_transfer){ 0 };
	order.id = 1;
	CHECK_CODE(core_transfer(box.core, &order, &err), CODE_FAILED_PRECONDITION);
	order.id = 9;
	CHECK_CODE(core_transfer(box.core, &order, &err), CODE_FAILED_PRECONDITION);
	order.id = 2;
	order.done = NULL;
	CHECK_CODE(core_transfer(box.core, &order, &err), CODE_OK);
	CHECK(last_sent(PEER_TIMEOUT_NOW, 2) != NULL);
	CHECK_CODE(submit(1), CODE_UNAVAILABLE);
	in = (struct peer_message){ .kind = PEER_VOTE, .term = box.term + 1 };
	in.vote.candidate = 2;
	in.vote.last_index = 2;
	in.vote.last_term = box.term;
	in.vote.disrupt_leader = true;
	receive(2, &in);
	CHECK_NUM(box.role.role, CORE_FOLLOWER);
	CHECK_NUM(box.voted_for, 2);
	core_free(box.core);
}

TEST(who_waits_no_longer_is_not_told)
{
	static struct core_transfer order;
	static struct core_change add;

	start_founder(3, 1);
	win_election();
	store_all();
	acknowledge(2, 2);
	changes_done = 0;
	memset(&handed_over, 0, sizeof handed_over);
	order = (struct core_transfer){ .id = 2, .done = transferred };
	CHECK_CODE(change(CORE_ADD, 4, &add), CODE_OK);
	CHECK_CODE(core_transfer(box.core, &order, &err), CODE_OK);
	core_forget(box.core);
	store_all();
	acknowledge(2, 3);
	for (int i = 0; i < 15; i++)
		go_on(3);
	CHECK_NUM(changes_done, 0);
	CHECK_NUM(handed_over.n, 0);
	core_free(box.core);
}

/* As if somebody of a later term had spoken: an election follows, and nothing is lost for sure. */
TEST(step_down)
{
	uint64_t term;

	start_founder(1, 1);
	CHECK_CODE(core_step_down(box.core, &err), CODE_FAILED_PRECONDITION);
	core_free(box.core);
	start_founder(3, 1);
	CHECK_CODE(core_step_down(box.core, &err), CODE_UNAVAILABLE);
	win_election();
	store_all();
	CHECK_CODE(submit(1), CODE_OK);
	term = box.term;
	CHECK_CODE(core_step_down(box.core, &err), CODE_OK);
	CHECK_NUM(box.role.role, CORE_FOLLOWER);
	CHECK_NUM(box.role.leader, 0);
	CHECK_NUM(box.term, term + 1); /* in the vote record */
	CHECK_NUM(box.voted_for, 0);
	CHECK_NUM(box.fates[CORE_LOST] + box.fates[CORE_COMMITTED] + box.fates[CORE_UNKNOWN], 0);
	tick(601);
	CHECK_NUM(box.role.role, CORE_FOLLOWER); /* until what it wrote is stored */
	store_all();
	tick(601);
	CHECK_NUM(box.role.role, CORE_CANDIDATE);
	core_free(box.core);
}

/* The candidate's log has promoted node 4, and this node's log has not. */
TEST(r11_a_member_votes_whatever_its_own_log_says)
{
	struct conf conf = conf_of(3, 1);
	struct entry *entry = core_founding_entry(&conf);
	struct core_recovered found = { .term = 1, .first = 1, .entries = &entry, .n = 1 };
	struct peer_message pre_vote = { .kind = PEER_PRE_VOTE, .term = 2, .pre_vote = { 1, 2, 1 } };
	struct peer_message vote = { .kind = PEER_VOTE, .term = 2, .vote = { 2, 2, 1, true } };

	CHECK_CODE(start(&found, 4), CODE_OK);
	entry_unref(entry);
	tick(5000);
	set_links(CORE_LINK_UP);
	receive(2, &pre_vote);
	CHECK(last_sent(PEER_PRE_VOTE_RESULT, 2)->pre_vote_result.granted);
	receive(2, &vote);
	CHECK(last_sent(PEER_VOTE_RESULT, 2)->vote_result.granted);
	vote.vote.candidate = 3;
	receive(3, &vote);
	CHECK(!last_sent(PEER_VOTE_RESULT, 3)->vote_result.granted);
	tick(5000);
	CHECK(last_sent(PEER_PRE_VOTE, 2) == NULL); /* it does not campaign */
	core_free(box.core);
}

TEST(a_leader_overtakes_a_signers_term_late_and_in_bounded_steps)
{
	uint64_t term;

	start_founder(3, 1);
	win_election();
	store_all();
	term = box.term;
	for (int ms = 0; ms < 15000; ms += 100) {
		core_overtake_term(box.core, INT64_MAX);
		acknowledge(2, 2);
		box.n_sent = 0;
		tick(100);
	}
	CHECK_NUM(box.role.role, CORE_LEADER);
	CHECK_NUM(box.term, term);
	core_overtake_term(box.core, INT64_MAX);
	store_votes();
	CHECK_NUM(box.role.role, CORE_CANDIDATE);
	CHECK_NUM(box.term, term + 1001);
	CHECK(last_sent(PEER_VOTE, 2)->vote.disrupt_leader);
	core_free(box.core);
}
