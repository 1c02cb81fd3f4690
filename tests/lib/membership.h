/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_LIB_MEMBERSHIP_H
#define TESTS_LIB_MEMBERSHIP_H

#include "raft/membership/membership.h"

#include <string.h>

enum { REPLACE_MS = 60000, STABLE_MS = 10000, LONG_MS = 3600 * 1000 };

/* One letter for each member, whose IDs count from 1: Voter, Spare, Learner, siGner. Member 1 leads, and all are
 * stable. `zones` has one of "abc-" for each member, or is NULL. The next call overwrites the result. */
static inline struct membership_state *cluster_of(const char *roles, const char *zones)
{
	static const char *const zone_names[] = { "a", "b", "c" };
	static const char *const names[] = { "n1", "n2", "n3", "n4", "n5", "n6", "n7" };
	static struct membership_state state;

	state = (struct membership_state){ .n = (unsigned)strlen(roles), .leader = &state.members[0] };
	state.settings = (struct config_autopilot){ .replace_after_ms = REPLACE_MS, .stable_for_ms = STABLE_MS };
	for (unsigned i = 0; i < state.n; i++) {
		struct member_state *member = &state.members[i];

		*member = (struct member_state){ .id = i + 1, .name = names[i], .may_recover = true };
		member->zone = zones == NULL || zones[i] == '-' ? "" : zone_names[zones[i] - 'a'];
		member->role = roles[i] == 'G' ? ROLE_SIGNER : roles[i] == 'S' ? ROLE_SPARE : ROLE_VOTER;
		member->seat = roles[i] == 'V' ? SEAT_VOTER : SEAT_NONVOTER;
		member->condition = CONDITION_HEALTHY;
		member->timers.healthy_ms = LONG_MS;
	}
	return &state;
}

static inline void take_down(struct membership_state *state, uint64_t id, int64_t for_ms)
{
	struct member_state *member = &state->members[id - 1];

	member->condition = CONDITION_UNREACHABLE;
	member->problem = "it is down";
	member->may_recover = for_ms < STABLE_MS;
	member->timers = (struct member_timers){ .failed_ms = for_ms, .silent_ms = for_ms };
}

#endif
