/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_CLUSTER_STATES_H
#define RAFT_CLUSTER_STATES_H

/* The states that status reports. The numbers are part of the API, and 0 stands for an unknown state.
 * The names are released, in JSON and in metrics. */

enum cluster_role {
	CLUSTER_LEADER = 1,
	CLUSTER_FOLLOWER,
	CLUSTER_CANDIDATE, /* known only of this node */
	CLUSTER_LEARNER,
	CLUSTER_SIGNER,
	CLUSTER_SPARE,
	CLUSTER_REMOVED,
};
enum cluster_state { STATE_UP = 1, STATE_LAGGING, STATE_UNHEALTHY, STATE_UNREACHABLE, STATE_REMOVED };
enum cluster_health { CLUSTER_HEALTHY = 1, CLUSTER_DEGRADED, CLUSTER_NO_QUORUM };

/* Indexed by the enums. Each ends with NULL. */
extern const char *const cluster_role_names[], *const cluster_state_names[], *const cluster_health_names[];

#endif
