/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_AUTOPILOT_POLICY_H
#define RAFT_AUTOPILOT_POLICY_H

#include "config/config.h"
#include "raft/consensus/conf.h"
#include "raft/health.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* The decisions of the autopilot, as pure functions: no clock, state or network. */

/* How long the leader has seen a member in its present condition. All zero when a leader's term begins. */
struct member_timers {
	int64_t failed_ms;  /* unable to replicate without interruption */
	int64_t healthy_ms; /* healthy without interruption */
	int64_t silent_ms;
};

/* Adds an observation, `elapsed_ms` after the previous one. A long gap counts only in part, because the leader may have
 * been frozen. The time in which the member receives a snapshot does not count as failed. */
void member_timers_advance(struct member_timers *timers, const struct member_health *health, bool receives_snapshot,
			   int64_t elapsed_ms);

struct policy_member {
	uint64_t id, replaces;
	const char *zone;   /* "": none */
	bool signer, spare; /* by the table of members */
	bool votes;         /* by the Raft configuration */
	bool leader, replicates;
	bool quorum_without; /* health_has_quorum_without */
	struct member_timers timers;
};

struct policy_cluster {
	struct config_autopilot settings;
	bool paused; /* no new change may begin */
	struct policy_member members[CONF_MAX]; /* without removed members */
	size_t n;
};

enum policy_action {
	POLICY_NOTHING,
	POLICY_REPLACE,   /* `out` has failed, and `in` takes its vote */
	POLICY_REBALANCE, /* the same, because the zone of `out` holds a majority */
	POLICY_ROLL_BACK, /* a swap cannot begin: `in` keeps its vote, and `out` (0: nobody) becomes a spare */
	POLICY_FILL,      /* there are too few voters, so the spare `in` gets a vote */
	POLICY_REMOVE,    /* `out` has no vote and has been silent for too long */
};

struct policy_decision {
	enum policy_action action;
	uint64_t out, in;
};

struct policy_decision policy_decide(const struct policy_cluster *cluster);

/* The best member to take the vote of `out` (NULL: an additional vote), or NULL. With `stable`, only members that have
 * been healthy for stable_for qualify; else every member that replicates. */
const struct policy_member *policy_candidate(const struct policy_cluster *cluster, const struct policy_member *out,
					     bool stable);

bool policy_swap_in_progress(const struct policy_cluster *cluster);

/* Whether a new learner should wait and take the vote of a failed voter, instead of becoming an additional voter. */
bool policy_holds_promotion(const struct policy_cluster *cluster);

#endif
