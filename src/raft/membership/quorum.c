/* SPDX-License-Identifier: Apache-2.0 */
/* Counts votes. A set of voters is a quorum if one of them can reach a majority, and so can be elected and commit. */
#include "raft/membership/membership_inside.h"

static unsigned count(unsigned set)
{
	return (unsigned)__builtin_popcount(set);
}

const struct member_state *membership_find(const struct membership_state *state, uint64_t id)
{
	EACH_MEMBER (member, state)
		if (member->id == id)
			return member;
	return NULL;
}

unsigned quorum_voters(const struct membership_state *state)
{
	unsigned set = 0;

	EACH_MEMBER (member, state)
		if (member->seat == SEAT_VOTER)
			set |= member_bit(state, member);
	return set;
}

unsigned quorum_count_voters(const struct membership_state *state)
{
	return count(quorum_voters(state));
}

unsigned membership_failed_voters(const struct membership_state *state)
{
	unsigned set = 0;

	EACH_MEMBER (member, state)
		if (member->seat == SEAT_VOTER && !member_works(member))
			set |= member_bit(state, member);
	return set;
}

bool membership_is_majority(const struct membership_state *state, unsigned set)
{
	return count(set & quorum_voters(state)) > quorum_count_voters(state) / 2;
}

static bool is_quorum(const struct membership_state *state, unsigned alive, unsigned voters, bool confirmed_links)
{
	EACH_MEMBER (member, state) {
		unsigned cut = member->cut_from | (confirmed_links ? member->unconfirmed_links : 0);

		if ((alive & member_bit(state, member)) != 0 && count(alive & voters & ~cut) > count(voters) / 2)
			return true;
	}
	return false;
}

/* Tries every set of failures. There are at most 512. */
static unsigned survives(const struct membership_state *state, unsigned voters, bool confirmed)
{
	unsigned working = 0, fewest_fatal;

	EACH_MEMBER (member, state)
		if (member_works(member) && !(confirmed && member->unconfirmed))
			working |= voters & member_bit(state, member);
	fewest_fatal = count(working);
	for (unsigned alive = working; alive != 0; alive = (alive - 1) & working)
		if (count(working & ~alive) < fewest_fatal && !is_quorum(state, alive, voters, confirmed))
			fewest_fatal = count(working & ~alive);
	return fewest_fatal > 0 ? fewest_fatal - 1 : 0;
}

unsigned membership_survives(const struct membership_state *state)
{
	return survives(state, quorum_voters(state), false);
}

struct membership_step quorum_guard_tolerance(const struct membership_state *state, const struct member_state *in,
					      const struct member_state *out, struct membership_step step)
{
	unsigned others = quorum_voters(state) & ~(out != NULL ? member_bit(state, out) : 0);
	unsigned voters = others | member_bit(state, in), now, between, needed;

	if (!step_is_action(step) && step.kind != STEP_PROBE)
		return step;
	now = membership_survives(state);
	between = survives(state, others, false);
	needed = now > between ? now : between;
	if (survives(state, voters, false) < needed)
		return STEP(STEP_WAIT, CAUSE_TOLERANCE, in);
	return survives(state, voters, true) < needed ? STEP(STEP_PROBE, CAUSE_TOLERANCE, in) : step;
}

struct membership_step quorum_guard(const struct membership_state *state, unsigned voters, unsigned counted,
				    struct membership_step step)
{
	unsigned working = counted & ~membership_failed_voters(state), confirmed = working, hopeful = working;

	EACH_MEMBER (member, state) {
		if (member->unconfirmed)
			confirmed &= ~member_bit(state, member);
		if (member->may_recover)
			hopeful |= counted & member_bit(state, member);
	}
	if (is_quorum(state, confirmed, voters, true))
		return step;
	if (is_quorum(state, working, voters, false))
		return STEP(STEP_PROBE, CAUSE_QUORUM, .blamed = counted & ~confirmed);
	return STEP(count(hopeful) > count(voters) / 2 ? STEP_WAIT : STEP_REFUSE, CAUSE_QUORUM,
		    .blamed = counted & ~working);
}

struct membership_step quorum_guard_without(const struct membership_state *state, const struct member_state *member,
					    struct membership_step step)
{
	unsigned others = quorum_voters(state) & ~member_bit(state, member);

	if (count(others) < 2) /* R10 */
		return STEP(STEP_REFUSE, CAUSE_TOO_FEW_VOTERS);
	return quorum_guard(state, others, others, step);
}
