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
unsigned membership_survives(const struct membership_state *state)
{
	unsigned voters = quorum_voters(state), working = voters & ~membership_failed_voters(state);
	unsigned fewest_fatal = count(working);

	for (unsigned alive = working; alive != 0; alive = (alive - 1) & working)
		if (count(working & ~alive) < fewest_fatal && !is_quorum(state, alive, voters, false))
			fewest_fatal = count(working & ~alive);
	return fewest_fatal > 0 ? fewest_fatal - 1 : 0;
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
