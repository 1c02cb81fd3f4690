/* SPDX-License-Identifier: Apache-2.0 */
/* Leader election with PreVote: see election.h. Rules kept here: R11, R18, R20.
 *
 * Nothing here makes a vote valid: the library checks the term and the log, and promise.c stores the vote. This file
 * only withholds votes and chooses the moment to ask for them. */
#include "raft/consensus/core_inside.h"

#include "base/rand.h"

enum { YIELD_PAUSE = 6 }; /* election timeouts */
enum { OVERTAKE_AFTER_MS = 15 * 1000, OVERTAKE_TERMS = 1000 };

static uint64_t term_now(const struct core *core)
{
	return raft_current_term(&core->raft);
}

static bool is_voter(const struct core *core, uint64_t id)
{
	return conf_is_voter(core_newest_conf(core), id);
}

/* -- the timer -- */

/* Voters take turns in the order of their ids, so that two of them seldom ask at once. */
static unsigned rank(const struct core *core)
{
	unsigned before = 0;

	for (unsigned i = 0; i < core->n_peers; i++) {
		uint64_t id = core->peers[i].id;

		before += id < core->id && id != core->campaign.last_leader && is_voter(core, id);
	}
	return before;
}

static int64_t ranked_timeout(const struct core *core)
{
	if (!is_voter(core, core->id))
		return CORE_SILENCE * (int64_t)core->election + 1;
	return core->election + (int64_t)(rank(core) + 1) * core->election / conf_voters(core_newest_conf(core));
}

/* For later attempts: a fixed order could repeat the same failure for ever. */
static int64_t random_timeout(const struct core *core)
{
	return core->election + (int64_t)(rand_u64() % core->election);
}

/* The first candidate may have had its last heartbeat one interval earlier than this node. */
static void stay_loyal(struct core *core)
{
	core->campaign.loyal_until_ms = core->now + core->election - core->heartbeat;
}

void election_start(struct core *core)
{
	core->campaign.round = rand_u64() >> 2; /* an answer to an earlier process must not count */
	core->campaign.due_ms = core->now + ranked_timeout(core);
}

/* It has probably lost the lead for a reason, so its turn comes last. */
void election_stepped_down(struct core *core)
{
	if (election_leader(core) == 0)
		core->campaign.due_ms = core->now + CORE_SILENCE * (int64_t)core->election;
}

uint64_t election_leader(const struct core *core)
{
	return core->campaign.leader_term == term_now(core) ? core->campaign.leader : 0;
}

static bool has_live_leader(const struct core *core)
{
	return core_is_leader(core) || (election_leader(core) != 0 && core->now < core->campaign.loyal_until_ms);
}

void election_heard_leader(struct core *core, uint64_t from, uint64_t term)
{
	struct election *election = &core->campaign;

	if (election->state != ELECTION_PREPARING || !election->ordered)
		election->state = ELECTION_IDLE;
	election->leader = election->last_leader = from;
	election->leader_term = term;
	election->leader_died = false;
	election->due_ms = core->now + ranked_timeout(core);
	stay_loyal(core);
}

void election_voted(struct core *core)
{
	if (election_leader(core) != 0)
		return;
	core->campaign.state = ELECTION_IDLE;
	core->campaign.due_ms = core->now + random_timeout(core);
	stay_loyal(core);
}

/* The short delay lets the other voters notice the death, too. */
void core_leader_died(struct core *core, uint64_t peer)
{
	struct election *election = &core->campaign;

	if (core_is_leader(core) || election_leader(core) != peer)
		return;
	election->leader = 0;
	election->leader_died = true;
	election->loyal_until_ms = 0;
	election->due_ms = core->now + core->heartbeat / 10 + (int64_t)rank(core) * core->heartbeat;
	core_settle(core);
}

/* -- campaigning -- */

/* R11: the role in this node's log does not matter, because the candidate's log may have a later one. */
static bool may_vote(const struct core *core, uint64_t term)
{
	return !core->installing && rollback_may_vote(core, term);
}

static bool may_campaign(const struct core *core)
{
	return is_voter(core, core->id) && may_vote(core, term_now(core) + 1) && !core->promises.busy &&
	       core->durable == mirror_last(core->mirror);
}

static void begin_round(struct core *core)
{
	struct election *election = &core->campaign;

	election->leader = 0;
	election->due_ms = core->now + random_timeout(core);
	if (election->state == ELECTION_PREPARING)
		return;
	election->state = ELECTION_POLLING;
	election->term = term_now(core);
	election->round++;
	election->asked_ms = -1;
	election->ask_ms = core->now;
	for (unsigned i = 0; i < core->n_peers; i++)
		core->peers[i].answer = ELECTION_UNANSWERED;
}

/* Asks again and again within a round, because a voter refuses until it has lost the leader, too. */
static void ask(struct core *core)
{
	struct election *election = &core->campaign;
	struct peer_message out = { .kind = PEER_PRE_VOTE, .term = term_now(core) + 1 };

	out.pre_vote.round = election->round;
	out.pre_vote.last_index = mirror_last(core->mirror);
	out.pre_vote.last_term = mirror_last_term(core->mirror);
	for (unsigned i = 0; i < core->n_peers; i++)
		if (is_voter(core, core->peers[i].id) && core->peers[i].answer != ELECTION_GRANTED)
			core_send(core, core->peers[i].id, &out);
	if (election->asked_ms < 0)
		election->asked_ms = core->now;
	election->ask_ms = core->now + (election->leader_died ? core->heartbeat / 2 : core->heartbeat);
}

static void prepare(struct core *core, uint64_t last_index, uint64_t last_term, bool ordered)
{
	struct election *election = &core->campaign;

	election->state = ELECTION_PREPARING;
	election->term = term_now(core);
	election->until_ms = core->now + CORE_SILENCE * (int64_t)core->election;
	election->last_index = last_index;
	election->last_term = last_term;
	election->ordered = ordered;
}

static void tally(struct core *core)
{
	unsigned granted = 1;

	for (unsigned i = 0; i < core->n_peers; i++)
		if (is_voter(core, core->peers[i].id))
			granted += core->peers[i].answer == ELECTION_GRANTED || !core_rule(core, 20);
	if (granted > conf_voters(core_newest_conf(core)) / 2 && rollback_may_lead(core))
		prepare(core, mirror_last(core->mirror), mirror_last_term(core->mirror), false);
}

static void campaign(struct core *core)
{
	struct raft_event event = { .type = RAFT_TIMEOUT };

	libraft_expire_election_timer(&core->raft);
	core->elections++;
	core->campaign.leader = 0;
	core->campaign.leader_died = false;
	election_voted(core);
	core_step(core, &event, NULL, 0);
}

void election_check(struct core *core)
{
	struct election *election = &core->campaign;

	if (core_is_leader(core)) { /* late votes may have elected it during its next round */
		election->state = ELECTION_IDLE;
		return;
	}
	if (election->term != term_now(core) ||
	    (election->state == ELECTION_PREPARING && core->now > election->until_ms))
		election->state = ELECTION_IDLE;
	if (core->now >= election->due_ms)
		begin_round(core);
	if (election->state == ELECTION_POLLING && may_campaign(core)) {
		if (core->now >= election->ask_ms)
			ask(core);
		tally(core);
	}
	if (election->state == ELECTION_PREPARING && may_campaign(core) &&
	    mirror_last(core->mirror) == election->last_index &&
	    mirror_last_term(core->mirror) == election->last_term && promise_prepare_campaign(core))
		campaign(core);
}

int64_t election_deadline(const struct core *core)
{
	const struct election *election = &core->campaign;
	int64_t at = election->due_ms;

	if (election->state != ELECTION_IDLE && is_voter(core, core->id)) {
		bool asks = election->state == ELECTION_POLLING && election->ask_ms > core->now;
		int64_t next = asks ? election->ask_ms : core->now + core->heartbeat;

		if (next < at)
			at = next;
	}
	return at;
}

/* If another leader had that term, this node would lose its quorum during the delay. The delay and the bound also
 * limit what a false term costs. */
void core_overtake_term(struct core *core, uint64_t term)
{
	struct election *election = &core->campaign;
	uint64_t own = term_now(core);

	if (!core_is_leader(core) || term <= own)
		return;
	if (election->behind_in != own) {
		election->behind_in = own;
		election->behind_since_ms = core->now;
	}
	if (core->now - election->behind_since_ms < OVERTAKE_AFTER_MS || core->member.transfer != NULL)
		return;
	core_adopt_term(core, term - own < OVERTAKE_TERMS ? term : own + OVERTAKE_TERMS);
	prepare(core, mirror_last(core->mirror), mirror_last_term(core->mirror), true);
	core_settle(core);
}

/* -- messages -- */

/* Above 0: the candidate's log is more complete than this node's. */
static int compare_log(const struct core *core, uint64_t last_index, uint64_t last_term)
{
	uint64_t own_index = mirror_last(core->mirror), own_term = mirror_last_term(core->mirror);

	if (last_term != own_term)
		return last_term > own_term ? 1 : -1;
	return (last_index > own_index) - (last_index < own_index);
}

/* This node has refused a candidate with a shorter log, so it does not wait for its own turn. */
static void campaign_instead(struct core *core)
{
	if (core->campaign.state == ELECTION_IDLE || core->campaign.term != term_now(core))
		core->campaign.due_ms = core->now;
}

/* Of two nodes that poll at once, the one with the longer log continues, or else the one with the lower id. A node
 * yields only now and then, because the other node may be unable to reach a majority. */
static void yield_to(struct core *core, uint64_t from, int order)
{
	struct election *election = &core->campaign;
	struct core_peer *peer = core_peer_get(core, from);
	int64_t resume_ms = core->now + (core->election + (int64_t)rank(core) * core->heartbeat) / 2;
	bool polls = election->state == ELECTION_POLLING;

	election->leader = 0;
	if (peer == NULL || core->now < peer->yield_again_ms ||
	    (polls && election->asked_ms >= 0 && order == 0 && core->id < from))
		return;
	if (polls || election->due_ms < resume_ms)
		election->due_ms = resume_ms;
	election->state = ELECTION_IDLE;
	election->backed = from;
	election->backed_until_ms = core->now + core->heartbeat;
	peer->yield_again_ms = core->now + YIELD_PAUSE * (int64_t)core->election;
}

/* Among five voters, two candidates could otherwise both collect a majority of pre-votes. */
static bool is_taken(const struct core *core, uint64_t candidate)
{
	const struct election *election = &core->campaign;

	return core_is_leader(core) || core->now < election->loyal_until_ms ||
	       (core->now < election->backed_until_ms && election->backed != candidate);
}

/* A yes from a node that cannot store its vote would make the candidate raise its term in vain. */
static bool would_vote(const struct core *core, uint64_t term)
{
	return may_vote(core, term) && core->campaign.state != ELECTION_PREPARING && !core->promises.busy &&
	       core_oldest_write_ms(core) < core->election;
}

static void receive_pre_vote(struct core *core, uint64_t from, const struct peer_message *message)
{
	struct peer_message out = { .kind = PEER_PRE_VOTE_RESULT, .term = term_now(core) };
	int order = compare_log(core, message->pre_vote.last_index, message->pre_vote.last_term);

	if (out.term == 0) /* a new member that has had no contact with a leader yet */
		return;
	if (from == election_leader(core) && message->term > out.term) /* it has stepped down */
		core->campaign.loyal_until_ms = 0;
	out.pre_vote_result.round = message->pre_vote.round;
	out.pre_vote_result.has_leader = has_live_leader(core);
	if (message->term > out.term && !is_taken(core, from)) {
		out.pre_vote_result.granted = order >= 0 && would_vote(core, message->term);
		if (out.pre_vote_result.granted)
			yield_to(core, from, order);
		else if (order < 0)
			campaign_instead(core);
	}
	core_send(core, from, &out);
}

static void receive_pre_vote_result(struct core *core, uint64_t from, const struct peer_message *message)
{
	struct election *election = &core->campaign;
	struct core_peer *peer = core_peer_get(core, from);

	if (election->state != ELECTION_POLLING || core_is_leader(core) || !is_voter(core, from) ||
	    message->pre_vote_result.round != election->round)
		return;
	if (message->term > term_now(core)) {
		core_adopt_term(core, message->term);
		if (!message->pre_vote_result.has_leader)
			election->due_ms = core->now + core->heartbeat; /* asks again, for the right term */
	} else if (message->pre_vote_result.granted) {
		peer->answer = ELECTION_GRANTED;
	} else {
		peer->answer = ELECTION_REFUSED;
	}
}

static void receive_vote(struct core *core, uint64_t from, const struct peer_message *message)
{
	struct raft_message in = { .type = RAFT_REQUEST_VOTE };
	bool is_newer = message->term > term_now(core);
	int role;

	in.request_vote.version = 2;
	in.request_vote.term = message->term;
	in.request_vote.candidate_id = message->vote.candidate;
	in.request_vote.disrupt_leader = message->vote.disrupt_leader || !has_live_leader(core);
	if (may_vote(core, message->term)) { /* otherwise the library sees an empty log, and refuses */
		in.request_vote.last_log_index = message->vote.last_index;
		in.request_vote.last_log_term = message->vote.last_term;
	}
	role = libraft_swap_own_role(&core->raft, RAFT_VOTER);
	core_step_message(core, from, &in, NULL, 0);
	libraft_swap_own_role(&core->raft, role);
	if (message->term != term_now(core))
		return;
	if (raft_voted_for(&core->raft) == from)
		election_voted(core);
	else if (is_newer && compare_log(core, message->vote.last_index, message->vote.last_term) < 0)
		campaign_instead(core);
}

static void receive_vote_result(struct core *core, uint64_t from, const struct peer_message *message)
{
	struct raft_message in = { .type = RAFT_REQUEST_VOTE_RESULT };

	if (raft_state(&core->raft) != RAFT_CANDIDATE) /* R18: it reads a candidate's union member */
		return;
	in.request_vote_result.version = 2;
	in.request_vote_result.term = message->term;
	in.request_vote_result.vote_granted = message->vote_result.granted && rollback_may_lead(core); /* R24 */
	in.request_vote_result.features = message->vote_result.features;
	in.request_vote_result.capacity = message->vote_result.capacity;
	core_step_message(core, from, &in, NULL, 0);
}

void election_receive(struct core *core, uint64_t from, const struct peer_message *message)
{
	switch (message->kind) {
	case PEER_PRE_VOTE:
		receive_pre_vote(core, from, message);
		break;
	case PEER_PRE_VOTE_RESULT:
		receive_pre_vote_result(core, from, message);
		break;
	case PEER_VOTE:
		receive_vote(core, from, message);
		break;
	case PEER_VOTE_RESULT:
		receive_vote_result(core, from, message);
		break;
	case PEER_TIMEOUT_NOW: /* the order may arrive before the last entries are stored */
		if (message->term == term_now(core) && from == election_leader(core))
			prepare(core, message->timeout_now.last_index, message->timeout_now.last_term, true);
		break;
	default:
		break;
	}
}
