/* SPDX-License-Identifier: Apache-2.0 */
/* The decisions of the autopilot (docs/operate/autopilot.md). A swap has three steps, and any leader can continue it:
 *
 *   1. STEP_PLAN        the old voter is marked as a spare, and its successor's row names it in `replaces`
 *   2. STEP_TAKE_VOTE   the old voter loses its vote, but only while the successor works
 *   3. STEP_GIVE_VOTE   the successor gets its vote
 *
 * If step 2 becomes impossible, the plan is rolled back. If the successor fails before step 3, it is replaced like a
 * voter. The old voter goes first because R11 forbids a fourth voter while one of three is down. */
#include "raft/membership/membership_inside.h"

#include <string.h>

enum {
	GAP_MAX_MS = 1000,
	SUCCESSOR_FAILED_MS = 3000, /* shorter than replace_after, because the cluster lacks a voter meanwhile */
	VOTERS_MIN = 3,
};

void member_timers_advance(struct member_timers *timers, enum member_condition condition, int64_t silent_ms,
			   bool receives_snapshot, int64_t elapsed_ms)
{
	int64_t step_ms = elapsed_ms < GAP_MAX_MS ? elapsed_ms : GAP_MAX_MS;

	if (condition >= CONDITION_UNHEALTHY)
		timers->failed_ms = 0;
	else if (!receives_snapshot)
		timers->failed_ms += step_ms;
	timers->healthy_ms = condition == CONDITION_HEALTHY ? timers->healthy_ms + step_ms : 0;
	timers->silent_ms = receives_snapshot ? 0 : timers->silent_ms + step_ms;
	if (timers->silent_ms > silent_ms)
		timers->silent_ms = silent_ms;
}

static bool votes(const struct member_state *member)
{
	return member->seat == SEAT_VOTER;
}

static bool is_successor(const struct member_state *member)
{
	return member->role == ROLE_VOTER && !votes(member) && member->replaces != 0;
}

static bool is_outgoing(const struct member_state *member)
{
	return member->role == ROLE_SPARE && votes(member);
}

static bool is_candidate(const struct membership_state *state, const struct member_state *member, bool stable)
{
	int64_t healthy_ms = member->timers.healthy_ms;

	return member->role != ROLE_SIGNER && !votes(member) && !is_successor(member) && member_works(member) &&
	       (!stable || (healthy_ms > 0 && healthy_ms >= state->settings.stable_for_ms));
}

static bool share_zone(const struct member_state *a, const struct member_state *b)
{
	return a->zone[0] != '\0' && strcmp(a->zone, b->zone) == 0;
}

/* The working voters in the zone of `peer`, except `out`. */
static unsigned voters_beside(const struct membership_state *state, const struct member_state *peer,
			      const struct member_state *out)
{
	unsigned n = 0;

	EACH_MEMBER (member, state)
		n += member != out && votes(member) && member_works(member) && share_zone(member, peer);
	return n;
}

/* Lower is better. A waiting learner goes before a spare, because it would otherwise become an additional voter. */
static unsigned rank(const struct membership_state *state, const struct member_state *candidate,
		     const struct member_state *out)
{
	bool lacks_link = (candidate->cut_from & quorum_voters(state) & ~membership_failed_voters(state)) != 0;

	return 4 * CONF_MAX * lacks_link + 4 * voters_beside(state, candidate, out) +
	       2 * (candidate->role == ROLE_SPARE) + (candidate->zone[0] == '\0');
}

const struct member_state *autopilot_candidate(const struct membership_state *state, const struct member_state *out,
					       bool stable)
{
	const struct member_state *best = NULL;

	EACH_MEMBER (member, state)
		if (member != out && is_candidate(state, member, stable) &&
		    (best == NULL || rank(state, member, out) < rank(state, best, out)))
			best = member;
	return best;
}

const struct member_state *autopilot_successor(const struct membership_state *state, const struct member_state *old)
{
	EACH_MEMBER (member, state)
		if (old->role == ROLE_SPARE && member->role == ROLE_VOTER && member->replaces == old->id)
			return member;
	return NULL;
}

bool autopilot_is_swapping(const struct membership_state *state)
{
	EACH_MEMBER (member, state)
		if (is_outgoing(member) || (is_successor(member) && member->timers.failed_ms < SUCCESSOR_FAILED_MS))
			return true;
	return false;
}

/* One more voter beside an odd number raises the quorum, and so leaves the tolerance as low as it is. */
bool autopilot_holds_promotion(const struct membership_state *state)
{
	return !state->paused && state->settings.replace_after_ms > 0 && quorum_count_voters(state) % 2 == 1 &&
	       membership_failed_voters(state) != 0;
}

/* Another voter has failed, and `old` cannot lose its vote for as long as that lasts. */
static bool demotion_is_stuck(const struct membership_state *state, const struct member_state *old)
{
	struct membership_step step = quorum_guard_without(state, old, STEP(STEP_DONE));

	EACH_MEMBER (member, state)
		if (step.kind != STEP_PROBE && (step.blamed & member_bit(state, member)) != 0 &&
		    member->timers.failed_ms >= SUCCESSOR_FAILED_MS)
			return true;
	return step.cause == CAUSE_TOO_FEW_VOTERS;
}

static struct membership_step repair_swap(const struct membership_state *state)
{
	EACH_MEMBER (old, state) {
		const struct member_state *successor = autopilot_successor(state, old);

		if (!is_outgoing(old))
			continue;
		if (successor == NULL || votes(successor))
			return STEP(STEP_PLAN, CAUSE_ROLL_BACK, old);
		if (successor->timers.failed_ms >= SUCCESSOR_FAILED_MS || demotion_is_stuck(state, old))
			return STEP(STEP_PLAN, CAUSE_ROLL_BACK, old, successor);
		return STEP(STEP_DONE);
	}
	EACH_MEMBER (successor, state) {
		bool has_failed = is_successor(successor) && successor->timers.failed_ms >= SUCCESSOR_FAILED_MS;
		const struct member_state *next = has_failed ? autopilot_candidate(state, successor, true) : NULL;

		if (next != NULL)
			return STEP(STEP_PLAN, CAUSE_FAILED, next, successor);
	}
	return STEP(STEP_DONE);
}

/* --- new changes, in the order of their urgency --- */

/* A swap that the quorum does not allow yet must not hold up the later rules. */
static struct membership_step begin_swap(const struct membership_state *state, enum step_cause cause,
					 const struct member_state *in, const struct member_state *out)
{
	struct membership_step step = quorum_guard_without(state, out, STEP(STEP_PLAN, cause, in, out));

	step = quorum_guard_tolerance(state, in, out, step);
	return step.kind == STEP_PLAN || step.kind == STEP_PROBE ? step : STEP(STEP_DONE);
}

static struct membership_step replace_failed(const struct membership_state *state)
{
	const struct member_state *worst = NULL, *candidate;

	EACH_MEMBER (member, state)
		if (votes(member) && member->role == ROLE_VOTER && member != state->leader &&
		    (worst == NULL || member->timers.failed_ms > worst->timers.failed_ms))
			worst = member;
	if (state->settings.replace_after_ms == 0 || worst == NULL ||
	    worst->timers.failed_ms < state->settings.replace_after_ms)
		return STEP(STEP_DONE);
	candidate = autopilot_candidate(state, worst, true);
	return candidate == NULL ? STEP(STEP_DONE) : begin_swap(state, CAUSE_FAILED, candidate, worst);
}

/* A learner counts as a voter unless it has failed: it gets its vote as soon as it has caught up. */
static struct membership_step fill_vacancy(const struct membership_state *state)
{
	int64_t replace_after_ms = state->settings.replace_after_ms;
	unsigned wanted = state->settings.voters != 0 ? state->settings.voters : VOTERS_MIN, planned = 0;
	const struct member_state *candidate = autopilot_candidate(state, NULL, true), *failed = NULL;

	EACH_MEMBER (member, state) {
		if (member->role != ROLE_VOTER)
			continue;
		planned++;
		if (!votes(member) && replace_after_ms > 0 && member->timers.failed_ms >= replace_after_ms)
			failed = member;
	}
	if (candidate == NULL || candidate->role != ROLE_SPARE || quorum_count_voters(state) >= wanted)
		return STEP(STEP_DONE);
	if (planned < wanted)
		return STEP(STEP_PLAN, CAUSE_VACANCY, candidate);
	return failed == NULL ? STEP(STEP_DONE) : STEP(STEP_PLAN, CAUSE_FAILED, candidate, failed);
}

static bool may_rebalance_to(const struct membership_state *state, const struct member_state *member)
{
	return member->role == ROLE_SPARE && member->zone[0] != '\0' && is_candidate(state, member, true);
}

/* Whether the voters and the stable spares can be arranged so that no zone holds a majority. */
static bool can_spread(const struct membership_state *state, unsigned voters)
{
	unsigned seats = 0;

	EACH_MEMBER (member, state) {
		unsigned earlier = 0;

		for (const struct member_state *other = state->members; other < member; other++)
			earlier += share_zone(other, member) && (votes(other) || may_rebalance_to(state, other));
		seats += (votes(member) || may_rebalance_to(state, member)) && earlier < voters / 2;
	}
	return seats >= voters;
}

static struct membership_step rebalance(const struct membership_state *state)
{
	const struct member_state *out = NULL;
	unsigned voters = quorum_count_voters(state);

	if (state->settings.replace_after_ms == 0 || voters < VOTERS_MIN || membership_failed_voters(state) != 0 ||
	    !can_spread(state, voters))
		return STEP(STEP_DONE);
	EACH_MEMBER (member, state)
		if (votes(member) && member->role == ROLE_VOTER && member != state->leader &&
		    voters_beside(state, member, NULL) > voters / 2)
			out = member;
	EACH_MEMBER (member, state)
		if (out != NULL && may_rebalance_to(state, member) && voters_beside(state, member, NULL) < voters / 2)
			return begin_swap(state, CAUSE_ZONE_MAJORITY, member, out);
	return STEP(STEP_DONE);
}

static struct membership_step remove_silent(const struct membership_state *state)
{
	int64_t remove_after_ms = state->settings.remove_after_ms;

	EACH_MEMBER (member, state)
		if (remove_after_ms > 0 && member->role != ROLE_REMOVED && !votes(member) &&
		    !member_replicates(member) && member->timers.silent_ms >= remove_after_ms)
			return STEP(STEP_MARK_REMOVED, CAUSE_SILENT, member);
	return STEP(STEP_DONE);
}

struct membership_step autopilot_decide(const struct membership_state *state)
{
	static struct membership_step (*const rules[])(
		const struct membership_state *state) = { replace_failed, fill_vacancy, rebalance, remove_silent };
	struct membership_step step = repair_swap(state); /* also during a pause */

	if (state->paused || autopilot_is_swapping(state))
		return step;
	for (size_t i = 0; i < sizeof rules / sizeof rules[0] && step.kind == STEP_DONE; i++)
		step = rules[i](state);
	return step;
}
