/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_STATUS_CLUSTER_DECODE_H
#define API_STATUS_CLUSTER_DECODE_H

#include "cluster.pb-c.h"
#include "raft/cluster_states.h"
#include <stdbool.h>

/* The states in a ClusterStatus. Its strings are only for printing. */

static inline enum cluster_state member_state_of(const Pb__ClusterMember *member)
{
	return (enum cluster_state)member->state_number;
}

static inline enum cluster_role member_role_of(const Pb__ClusterMember *member)
{
	return (enum cluster_role)member->role_number;
}

static inline enum cluster_health cluster_health_of(const Pb__ClusterStatus *status)
{
	return (enum cluster_health)status->health_number;
}

static inline bool member_is_present(const Pb__ClusterMember *member)
{
	return member_state_of(member) != STATE_REMOVED;
}

#endif
