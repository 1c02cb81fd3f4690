/* SPDX-License-Identifier: Apache-2.0 */
#include "raft/cluster_states.h"

#include <stddef.h>

const char *const cluster_role_names[] = { "",       "leader", "follower", "candidate", "learner",
					   "signer", "spare",  "removed",  NULL };
const char *const cluster_state_names[] = { "", "up", "lagging", "unhealthy", "unreachable", "removed", NULL };
const char *const cluster_health_names[] = { "", "healthy", "degraded", "no quorum", NULL };
