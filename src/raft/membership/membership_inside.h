/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_MEMBERSHIP_MEMBERSHIP_INSIDE_H
#define RAFT_MEMBERSHIP_MEMBERSHIP_INSIDE_H

#include "raft/membership/membership.h"

/* A step from its kind, and optionally its cause, member and other member. */
#define STEP(...) ((struct membership_step){ .kind = __VA_ARGS__ })

/* quorum.c */
unsigned quorum_voters(const struct membership_state *state); /* the set */
unsigned quorum_count_voters(const struct membership_state *state);
/* Returns `step` if the working members of the set `counted` are a quorum of the set `voters`, and have confirmed it.
 * Otherwise returns the probe, the wait or the refusal. */
struct membership_step quorum_guard(const struct membership_state *state, unsigned voters, unsigned counted,
				    struct membership_step step);
/* The same for the voters that remain if `member` loses its vote. */
struct membership_step quorum_guard_without(const struct membership_state *state, const struct member_state *member,
					    struct membership_step step);
/* Returns `step`, unless the cluster would survive fewer failures once `in` has a vote and `out` (or NULL) has none. */
struct membership_step quorum_guard_tolerance(const struct membership_state *state, const struct member_state *in,
					      const struct member_state *out, struct membership_step step);

/* autopilot.c */
struct membership_step autopilot_decide(const struct membership_state *state); /* STEP_DONE: nothing to do */
/* The best member to take the vote of `out` (NULL: an additional vote), or NULL. With `stable`, only members that have
 * been healthy for stable_for qualify; otherwise every member that works. */
const struct member_state *autopilot_candidate(const struct membership_state *state, const struct member_state *out,
					       bool stable);
/* The member that is taking, or has taken, the vote of the spare `old`; NULL if there is none. */
const struct member_state *autopilot_successor(const struct membership_state *state, const struct member_state *old);
bool autopilot_is_swapping(const struct membership_state *state);
/* Should a new learner wait and take the vote of a failed voter, instead of becoming an additional voter? */
bool autopilot_holds_promotion(const struct membership_state *state);

#endif
