/* SPDX-License-Identifier: Apache-2.0 */
/* The steps of each request. tests/unit/test_membership_explore.c checks these invariants in every state:
 *
 * - A vote is given or taken only if the resulting voters have a quorum.
 * - A vote or a swap never lowers the number of failures that the cluster survives.
 * - A voter loses its vote before its row says "removed" or "signer". The other members reject a removed member at
 *   once, so the opposite order would leave a voter that cannot vote.
 * - All refusals come before a request's first change.
 * - The state alone determines the next step, so any leader can continue, and a request can be repeated. */
#include "raft/membership/membership_inside.h"

static unsigned count_role_voters(const struct membership_state *state)
{
	unsigned n = 0;

	EACH_MEMBER (member, state)
		n += member->role == ROLE_VOTER;
	return n;
}

static bool learner_is_coming(const struct membership_state *state)
{
	EACH_MEMBER (member, state)
		if (member->role == ROLE_VOTER && member->seat != SEAT_VOTER && member->may_recover)
			return true;
	return false;
}

static struct membership_step unfit(const struct member_state *member)
{
	return STEP(member->may_recover ? STEP_WAIT : STEP_REFUSE, CAUSE_UNFIT, member);
}

/* --- leadership --- */

/* Returns the transfer to `to`, or why that voter cannot lead. */
static struct membership_step transfer_to(const struct membership_state *state, const struct member_state *to)
{
	unsigned voters = quorum_voters(state), counted = voters & ~to->cut_from;

	if (to->seat != SEAT_VOTER || to->role != ROLE_VOTER) /* it may have just joined */
		return STEP(to->role == ROLE_VOTER && to->may_recover ? STEP_WAIT : STEP_REFUSE, CAUSE_NOT_VOTER, to);
	if (!member_works(to))
		return unfit(to);
	if (to->unconfirmed)
		return STEP(STEP_PROBE, CAUSE_UNFIT, to, .blamed = member_bit(state, to));
	/* A leader that is about to exit or has a stalled disk must hand over in any case. */
	if (!member_works(state->leader))
		return STEP(STEP_TRANSFER, CAUSE_NONE, to);
	return quorum_guard(state, voters, counted, STEP(STEP_TRANSFER, CAUSE_NONE, to));
}

/* Prefers a healthy voter, also if another one has answered the probe first. */
static struct membership_step transfer_to_best(const struct membership_state *state)
{
	struct membership_step best = STEP(STEP_REFUSE, CAUSE_UNFIT, .blamed = membership_failed_voters(state));
	unsigned best_rank = 0;

	best.blamed &= ~member_bit(state, state->leader);
	EACH_MEMBER (member, state) {
		struct membership_step step = transfer_to(state, member);
		bool is_viable = step.kind == STEP_TRANSFER || step.kind == STEP_PROBE;
		unsigned rank = is_viable ? 2 * member->condition + (step.kind == STEP_TRANSFER) : 0;

		if (member == state->leader)
			continue;
		if (rank > best_rank) {
			best = step;
			best_rank = rank;
		} else if (best_rank == 0 && step.kind == STEP_WAIT && !state->leader->stopping) {
			best.kind = STEP_WAIT;
		}
	}
	return best;
}

/* Returns `action` if the other voters have a quorum. Only another leader can take the leader's vote. */
static struct membership_step take_vote(const struct membership_state *state, const struct member_state *member,
					struct membership_step action)
{
	struct membership_step step = quorum_guard_without(state, member, action);

	EACH_MEMBER (other, state) /* a swap that has begun may need this vote */
		if (other != member && other->role == ROLE_SPARE && other->seat == SEAT_VOTER)
			return STEP(STEP_WAIT, CAUSE_SWAPPING, member, other);
	if (member->role == ROLE_VOTER && count_role_voters(state) <= 2) /* another voter is about to lose its vote */
		step = STEP(STEP_REFUSE, CAUSE_TOO_FEW_VOTERS);
	if (step.cause == CAUSE_TOO_FEW_VOTERS && learner_is_coming(state))
		step.kind = STEP_WAIT;
	return step_is_action(step) && member == state->leader ? transfer_to_best(state) : step;
}

/* --- the Raft configuration follows the member table --- */

static struct membership_step give_vote(const struct membership_state *state, const struct member_state *member,
					bool by_operator)
{
	const struct member_state *old = membership_find(state, member->replaces);
	unsigned voters = quorum_voters(state) | member_bit(state, member), answering = 0;

	if (!member_works(member))
		return unfit(member);
	if (old != NULL && old->role == ROLE_SPARE && old->seat == SEAT_VOTER)
		return STEP(STEP_WAIT, CAUSE_SWAPPING, member, old);
	if (member->replaces == 0 && !by_operator && autopilot_holds_promotion(state))
		return STEP(STEP_WAIT, CAUSE_RESERVED, member);
	EACH_MEMBER (voter, state)
		answering += voter->seat == SEAT_VOTER && voter->condition != CONDITION_UNREACHABLE;
	if (answering <= (quorum_count_voters(state) + 1) / 2)
		return STEP(STEP_WAIT, CAUSE_VOTER_DOWN, member, .blamed = membership_failed_voters(state));
	return quorum_guard_tolerance(state, member, NULL,
				      quorum_guard(state, voters, voters, STEP(STEP_GIVE_VOTE, CAUSE_NONE, member)));
}

static struct membership_step next_seat(const struct membership_state *state, const struct member_state *member,
					bool by_operator)
{
	const struct member_state *successor = autopilot_successor(state, member);

	if (member->role == ROLE_REMOVED) /* it has a vote only if a leader of release 0.3.0 or older removed it */
		return STEP(member->seat == SEAT_NONE ? STEP_DONE : STEP_DROP, CAUSE_NONE, member);
	if (member->seat == SEAT_NONE && quorum_count_voters(state) > 1)
		return STEP(STEP_ADD, CAUSE_NONE, member);
	if ((member->role == ROLE_VOTER) == (member->seat == SEAT_VOTER))
		return STEP(STEP_DONE);
	if (member->seat == SEAT_NONE) /* writes wait during the attempt, so the member must be connected */
		return member->condition != CONDITION_UNREACHABLE && !member->stopping
			       ? STEP(STEP_GROW, CAUSE_NONE, member)
			       : unfit(member);
	if (member->role == ROLE_VOTER)
		return give_vote(state, member, by_operator);
	/* A spare keeps its vote until its successor is ready to take it. */
	if (member->role == ROLE_SPARE &&
	    (successor == NULL || successor->seat != SEAT_NONVOTER || !member_works(successor)))
		return STEP(STEP_WAIT, CAUSE_SWAPPING, member);
	return take_vote(state, member, STEP(STEP_TAKE_VOTE, CAUSE_NONE, member));
}

/* An action that keeps failing must not hold up the other members, nor fill the log with probes. */
static struct membership_step unless_retrying(const struct member_state *member, struct membership_step step)
{
	if ((step_is_action(step) || step.kind == STEP_PROBE) && member != NULL && member->error != NULL)
		return STEP(STEP_PENDING, CAUSE_RETRYING, member);
	return step;
}

/* The table has accepted the change, so an obstacle only delays it. */
static struct membership_step align(const struct membership_state *state, const struct member_state *member,
				    bool by_operator)
{
	struct membership_step step = unless_retrying(member, next_seat(state, member, by_operator));

	if (step.kind == STEP_REFUSE || step.kind == STEP_WAIT)
		step.kind = STEP_PENDING;
	return step;
}

static struct membership_step maintain(const struct membership_state *state)
{
	struct membership_step step, idle = STEP(STEP_DONE);

	EACH_MEMBER (member, state) {
		step = align(state, member, false);
		if (step_is_action(step))
			return step;
		if (step.kind != STEP_DONE && idle.kind != STEP_PROBE)
			idle = step;
	}
	step = autopilot_decide(state);
	step = unless_retrying(step.member, step);
	return step_is_action(step) || step.kind == STEP_PROBE ? step : idle;
}

/* --- an operator's requests --- */

/* A write without a quorum would stay in the log, and take effect at some later time. */
static struct membership_step mark(const struct membership_state *state, enum step_kind kind,
				   const struct member_state *member)
{
	unsigned failed = membership_failed_voters(state);

	return membership_is_majority(state, ~failed) ? STEP(kind, CAUSE_NONE, member)
						      : STEP(STEP_WAIT, CAUSE_NO_QUORUM, .blamed = failed);
}

static struct membership_step remove_member(const struct membership_state *state, const struct member_state *member)
{
	if (member->role == ROLE_REMOVED)
		return member->seat == SEAT_VOTER ? align(state, member, true) : STEP(STEP_DONE);
	if (member->seat == SEAT_VOTER)
		return take_vote(state, member, STEP(STEP_TAKE_VOTE, CAUSE_NONE, member));
	return mark(state, STEP_MARK_REMOVED, member);
}

static struct membership_step demote(const struct membership_state *state, const struct member_state *member)
{
	struct membership_step step;

	if (member->role == ROLE_SIGNER && member->seat != SEAT_VOTER)
		return STEP(STEP_DONE);
	if (member->role == ROLE_VOTER && count_role_voters(state) <= 2) /* the table would refuse */
		return STEP(STEP_REFUSE, CAUSE_TOO_FEW_VOTERS);
	if (member->seat != SEAT_VOTER)
		return mark(state, STEP_MARK_SIGNER, member);
	step = take_vote(state, member, STEP(STEP_TAKE_VOTE, CAUSE_NONE, member));
	return step.kind == STEP_TRANSFER ? STEP(STEP_REFUSE, CAUSE_IS_LEADER, member) : step;
}

static struct membership_step promote(const struct membership_state *state, const struct member_state *member,
				      bool started)
{
	if (member->role == ROLE_VOTER)
		return align(state, member, true);
	if (started)
		return STEP(STEP_ABORT);
	return member_works(member) ? mark(state, STEP_MARK_VOTER, member) : unfit(member);
}

static struct membership_step check_successor(const struct membership_state *state,
					      const struct member_state *successor)
{
	bool has_spare = false;

	EACH_MEMBER (member, state)
		has_spare |= member->role <= ROLE_SPARE && member->seat != SEAT_VOTER && member->may_recover;
	if (successor == NULL)
		return STEP(has_spare ? STEP_WAIT : STEP_REFUSE, CAUSE_NO_SPARE);
	if (successor->role == ROLE_SIGNER)
		return STEP(STEP_REFUSE, CAUSE_IS_SIGNER, successor);
	if (successor->seat == SEAT_VOTER)
		return STEP(STEP_REFUSE, CAUSE_IS_VOTER, successor);
	return member_works(successor) ? STEP(STEP_DONE) : unfit(successor);
}

/* Only writes the plan. REQUEST_MAINTAIN moves the vote. */
static struct membership_step replace(const struct membership_state *state, const struct member_state *old,
				      struct membership_request request)
{
	const struct member_state *successor = autopilot_successor(state, old);
	struct membership_step step;

	if (successor != NULL && (request.successor == 0 || request.successor == successor->id))
		return STEP(successor->seat == SEAT_VOTER ? STEP_DONE : STEP_PENDING, CAUSE_SWAPPING, successor);
	if (request.started)
		return STEP(STEP_ABORT);
	if (old->seat != SEAT_VOTER || old->role == ROLE_SIGNER)
		return STEP(STEP_REFUSE, CAUSE_NOT_VOTER, old);
	if (autopilot_is_swapping(state))
		return STEP(STEP_WAIT, CAUSE_SWAPPING);
	successor = request.successor == 0 ? autopilot_candidate(state, old, false)
					   : membership_find(state, request.successor);
	if (request.successor != 0 && (successor == NULL || successor->role == ROLE_REMOVED))
		return STEP(STEP_REFUSE, CAUSE_UNKNOWN_MEMBER);
	step = check_successor(state, successor);
	if (step.kind != STEP_DONE)
		return step;
	return quorum_guard_tolerance(state, successor, old,
				      take_vote(state, old, STEP(STEP_PLAN, CAUSE_NONE, successor, old)));
}

/* Two members that ask at the same time each see that the other is stopping, so neither may wait for the other. */
static struct membership_step stop(const struct membership_state *state, const struct member_state *member,
				   bool accepts_outage)
{
	unsigned voters = quorum_voters(state);
	struct membership_step step;

	if (state->changing)
		return STEP(STEP_REFUSE, CAUSE_CHANGING);
	if (member == NULL || member->seat != SEAT_VOTER)
		return STEP(STEP_DONE);
	if (quorum_count_voters(state) <= 2 && learner_is_coming(state))
		return STEP(STEP_REFUSE, CAUSE_CHANGING);
	if (quorum_count_voters(state) <= 2)
		return accepts_outage ? STEP(STEP_DONE) : STEP(STEP_REFUSE, CAUSE_TOO_FEW_VOTERS);
	step = quorum_guard(state, voters, voters & ~member_bit(state, member), STEP(STEP_DONE));
	if (step.kind == STEP_WAIT)
		step.kind = STEP_REFUSE;
	return step;
}

struct membership_step membership_decide(const struct membership_state *state, struct membership_request request)
{
	const struct member_state *member = membership_find(state, request.member);

	if (request.kind == REQUEST_STOP)
		return stop(state, member, request.accepts_outage);
	if (state->leader == NULL || state->changing)
		return STEP(STEP_WAIT, state->leader == NULL ? CAUSE_NO_QUORUM : CAUSE_CHANGING);
	if (request.kind == REQUEST_MAINTAIN)
		return maintain(state);
	if (request.kind == REQUEST_STEP_DOWN)
		return quorum_guard(state, quorum_voters(state), quorum_voters(state), STEP(STEP_STEP_DOWN));
	if (request.kind == REQUEST_TRANSFER && request.member == 0)
		return transfer_to_best(state);
	if (request.kind == REQUEST_REMOVE)
		return member == NULL ? STEP(STEP_DONE) : remove_member(state, member);
	if (request.kind == REQUEST_ALIGN)
		return member == NULL ? STEP(STEP_DONE) : align(state, member, false);
	if (member == NULL || member->role == ROLE_REMOVED)
		return request.started ? STEP(STEP_ABORT) : STEP(STEP_REFUSE, CAUSE_UNKNOWN_MEMBER);
	if (request.kind == REQUEST_PROMOTE)
		return promote(state, member, request.started);
	if (request.kind == REQUEST_DEMOTE)
		return demote(state, member);
	if (request.kind == REQUEST_REPLACE)
		return replace(state, member, request);
	return member == state->leader ? STEP(STEP_DONE) : transfer_to(state, member);
}

bool membership_accepts(const struct membership_state *state, struct membership_request request)
{
	struct membership_step step = membership_decide(state, request);

	return step.kind == STEP_DONE || step.kind == STEP_PROBE || step_is_action(step);
}
