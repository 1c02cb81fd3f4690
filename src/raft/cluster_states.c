/* SPDX-License-Identifier: Apache-2.0 */
#include "raft/cluster_states.h"

#include <string.h>

const char *const cluster_role_names[] = { "",       "leader", "follower", "candidate", "learner",
					   "signer", "spare",  "removed",  NULL };
const char *const cluster_state_names[] = { "", "up", "lagging", "unhealthy", "unreachable", "removed", NULL };
const char *const cluster_health_names[] = { "", "healthy", "degraded", "no quorum", NULL };

unsigned cluster_decode_state(unsigned number, const char *name, const char *const *names)
{
	for (unsigned i = 1; number == 0 && names[i] != NULL; i++)
		if (strcmp(name, names[i]) == 0)
			return i;
	return number;
}
