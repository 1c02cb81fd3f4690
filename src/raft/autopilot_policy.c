/* SPDX-License-Identifier: Apache-2.0 */
/* A swap has three steps, and any leader can continue it from the table of members:
 *
 *   1. MemberPlan   the old voter is marked as a spare, and its successor's row names it in `replaces`
 *   2. demotion     the old voter loses its vote, but only while the successor replicates (reconcile.c)
 *   3. promotion    the successor gets its vote
 *
 * If step 2 becomes impossible, the plan is rolled back. If the successor fails before step 3, it is replaced like a
 * voter. The old voter goes first because R11 forbids a fourth voter while one of three is down. */
#include "raft/autopilot_policy.h"

#include <string.h>

enum {
	GAP_MAX_MS = 1000,
	SUCCESSOR_FAILED_MS = 3000, /* shorter than replace_after, because the cluster lacks a voter meanwhile */
	VOTERS_MIN = 3,
};

#define EACH_MEMBER(member, cluster)                                                                                   \
	for (const struct policy_member *member = (cluster)->members; member < (cluster)->members + (cluster)->n;      \
	     member++)

void member_timers_advance(struct member_timers *timers, const struct member_health *health, bool receives_snapshot,
			   int64_t elapsed_ms)
{
	int64_t step_ms = elapsed_ms < GAP_MAX_MS ? elapsed_ms : GAP_MAX_MS;

	if (health->replicates)
		timers->failed_ms = 0;
	else if (!receives_snapshot)
		timers->failed_ms += step_ms;
	timers->healthy_ms = health->healthy && health->replicates ? timers->healthy_ms + step_ms : 0;
	timers->silent_ms = receives_snapshot ? 0 : timers->silent_ms + step_ms;
	if (timers->silent_ms > health->silent_ms)
		timers->silent_ms = health->silent_ms;
}

static bool should_vote(const struct policy_member *member)
{
	return !member->signer && !member->spare;
}

static bool is_successor(const struct policy_member *member)
{
	return should_vote(member) && !member->votes && member->replaces != 0;
}

static bool is_candidate(const struct policy_cluster *cluster, const struct policy_member *member, bool stable)
{
	int64_t healthy_ms = member->timers.healthy_ms;

	return !member->signer && !member->votes && !is_successor(member) && member->replicates &&
	       (!stable || (healthy_ms > 0 && healthy_ms >= cluster->settings.stable_for_ms));
}

static unsigned count_voters(const struct policy_cluster *cluster)
{
	unsigned n = 0;

	EACH_MEMBER(member, cluster)
		n += member->votes;
	return n;
}

static bool all_voters_replicate(const struct policy_cluster *cluster)
{
	EACH_MEMBER(member, cluster)
		if (member->votes && !member->replicates)
			return false;
	return true;
}

static bool share_zone(const struct policy_member *a, const struct policy_member *b)
{
	return a->zone[0] != '\0' && strcmp(a->zone, b->zone) == 0;
}

/* The live voters in the zone of `peer`, except `out`. */
static unsigned voters_beside(const struct policy_cluster *cluster, const struct policy_member *peer,
			      const struct policy_member *out)
{
	unsigned n = 0;

	EACH_MEMBER(member, cluster)
		n += member != out && member->votes && member->replicates && share_zone(member, peer);
	return n;
}

/* Lower is better. A waiting learner goes before a spare, because it would otherwise become an additional voter. */
static unsigned rank(const struct policy_cluster *cluster, const struct policy_member *candidate,
		     const struct policy_member *out)
{
	return 4 * voters_beside(cluster, candidate, out) + 2 * candidate->spare + (candidate->zone[0] == '\0');
}

const struct policy_member *policy_candidate(const struct policy_cluster *cluster, const struct policy_member *out,
					     bool stable)
{
	const struct policy_member *best = NULL;

	EACH_MEMBER(member, cluster)
		if (member != out && is_candidate(cluster, member, stable) &&
		    (best == NULL || rank(cluster, member, out) < rank(cluster, best, out)))
			best = member;
	return best;
}

bool policy_swap_in_progress(const struct policy_cluster *cluster)
{
	EACH_MEMBER(member, cluster)
		if (is_successor(member) || (member->spare && member->votes))
			return true;
	return false;
}

/* One more voter beside an odd number raises the quorum, and so leaves the tolerance as low as it is. */
bool policy_holds_promotion(const struct policy_cluster *cluster)
{
	return !cluster->paused && cluster->settings.replace_after_ms > 0 && count_voters(cluster) % 2 == 1 &&
	       !all_voters_replicate(cluster);
}

static struct policy_decision decision(enum policy_action action, const struct policy_member *out,
				       const struct policy_member *in)
{
	return (struct policy_decision){ action, out == NULL ? 0 : out->id, in == NULL ? 0 : in->id };
}

static const struct policy_decision nothing = { POLICY_NOTHING, 0, 0 };

/* --- a swap that has begun --- */

static const struct policy_member *successor_of(const struct policy_cluster *cluster, const struct policy_member *old)
{
	EACH_MEMBER(member, cluster)
		if (is_successor(member) && member->replaces == old->id)
			return member;
	return NULL;
}

/* Another voter has failed, and the demotion of `old` is refused for as long as that lasts. */
static bool demotion_is_stuck(const struct policy_cluster *cluster, const struct policy_member *old)
{
	if (count_voters(cluster) < VOTERS_MIN)
		return true;
	EACH_MEMBER(member, cluster)
		if (member != old && member->votes && member->timers.failed_ms >= SUCCESSOR_FAILED_MS)
			return !old->quorum_without;
	return false;
}

static struct policy_decision repair_swap(const struct policy_cluster *cluster)
{
	EACH_MEMBER(old, cluster) {
		const struct policy_member *successor = successor_of(cluster, old);

		if (!old->spare || !old->votes)
			continue;
		if (successor == NULL || successor->timers.failed_ms >= SUCCESSOR_FAILED_MS ||
		    demotion_is_stuck(cluster, old))
			return decision(POLICY_ROLL_BACK, successor, old);
		return nothing;
	}
	EACH_MEMBER(successor, cluster) {
		const struct policy_member *next = policy_candidate(cluster, successor, true);

		if (is_successor(successor) && successor->timers.failed_ms >= SUCCESSOR_FAILED_MS && next != NULL)
			return decision(POLICY_REPLACE, successor, next);
	}
	return nothing;
}

/* --- new changes, in the order of their urgency --- */

static struct policy_decision replace_failed(const struct policy_cluster *cluster)
{
	const struct policy_member *worst = NULL, *candidate;

	EACH_MEMBER(member, cluster)
		if (member->votes && should_vote(member) && !member->leader &&
		    (worst == NULL || member->timers.failed_ms > worst->timers.failed_ms))
			worst = member;
	if (cluster->settings.replace_after_ms == 0 || worst == NULL ||
	    worst->timers.failed_ms < cluster->settings.replace_after_ms || !worst->quorum_without)
		return nothing;
	candidate = policy_candidate(cluster, worst, true);
	return candidate == NULL ? nothing : decision(POLICY_REPLACE, worst, candidate);
}

/* A learner counts as a voter unless it has failed: it gets its vote as soon as it has caught up. */
static struct policy_decision fill_vacancy(const struct policy_cluster *cluster)
{
	int64_t replace_after_ms = cluster->settings.replace_after_ms;
	unsigned wanted = cluster->settings.voters != 0 ? cluster->settings.voters : VOTERS_MIN, planned = 0;
	const struct policy_member *candidate = policy_candidate(cluster, NULL, true), *failed = NULL;

	EACH_MEMBER(member, cluster) {
		if (!should_vote(member))
			continue;
		planned++;
		if (!member->votes && replace_after_ms > 0 && member->timers.failed_ms >= replace_after_ms)
			failed = member;
	}
	if (candidate == NULL || !candidate->spare || count_voters(cluster) >= wanted)
		return nothing;
	if (planned < wanted)
		return decision(POLICY_FILL, NULL, candidate);
	return failed == NULL ? nothing : decision(POLICY_REPLACE, failed, candidate);
}

static bool may_rebalance_to(const struct policy_cluster *cluster, const struct policy_member *member)
{
	return member->spare && member->zone[0] != '\0' && is_candidate(cluster, member, true);
}

/* Whether the voters and the stable spares can be arranged so that no zone holds a majority. */
static bool can_spread(const struct policy_cluster *cluster, unsigned voters)
{
	unsigned seats = 0;

	EACH_MEMBER(member, cluster) {
		unsigned earlier = 0;

		for (const struct policy_member *other = cluster->members; other < member; other++)
			earlier += share_zone(other, member) && (other->votes || may_rebalance_to(cluster, other));
		seats += (member->votes || may_rebalance_to(cluster, member)) && earlier < voters / 2;
	}
	return seats >= voters;
}

static struct policy_decision rebalance(const struct policy_cluster *cluster)
{
	const struct policy_member *out = NULL;
	unsigned voters = count_voters(cluster);

	if (cluster->settings.replace_after_ms == 0 || voters < VOTERS_MIN || !all_voters_replicate(cluster) ||
	    !can_spread(cluster, voters))
		return nothing;
	EACH_MEMBER(member, cluster)
		if (member->votes && should_vote(member) && !member->leader &&
		    voters_beside(cluster, member, NULL) > voters / 2)
			out = member;
	EACH_MEMBER(member, cluster)
		if (out != NULL && may_rebalance_to(cluster, member) &&
		    voters_beside(cluster, member, NULL) < voters / 2)
			return decision(POLICY_REBALANCE, out, member);
	return nothing;
}

static struct policy_decision remove_silent(const struct policy_cluster *cluster)
{
	int64_t remove_after_ms = cluster->settings.remove_after_ms;

	EACH_MEMBER(member, cluster)
		if (remove_after_ms > 0 && !member->votes && !member->replicates &&
		    member->timers.silent_ms >= remove_after_ms)
			return decision(POLICY_REMOVE, member, NULL);
	return nothing;
}

struct policy_decision policy_decide(const struct policy_cluster *cluster)
{
	static struct policy_decision (*const rules[])(const struct policy_cluster *cluster) = {
		replace_failed, fill_vacancy, rebalance, remove_silent
	};
	struct policy_decision decided = repair_swap(cluster); /* also during a pause */

	if (decided.action != POLICY_NOTHING || cluster->paused)
		return decided;
	EACH_MEMBER(member, cluster)
		if ((member->spare && member->votes) ||
		    (is_successor(member) && member->timers.failed_ms < SUCCESSOR_FAILED_MS))
			return nothing; /* one swap at a time */
	for (size_t i = 0; i < sizeof rules / sizeof rules[0] && decided.action == POLICY_NOTHING; i++)
		decided = rules[i](cluster);
	return decided;
}
