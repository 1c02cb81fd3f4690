/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_STATUS_AGENT_CENSUS_H
#define API_STATUS_AGENT_CENSUS_H

#include "api/call/call.h"
#include "cluster.pb-c.h"

/* Compares the agents' records with the connections of all members. A task does that in the background, so that
 * Cluster.Status neither scans the records nor waits for a member. */

enum { LARGE_FLEET = 10000 }; /* from this size on, the status also takes the reattestable agents from the census */

struct agent_census {
	uint64_t expected;          /* agents that are not banned, replaced, or part of an earlier loss */
	uint64_t missing;           /* of those, the ones that have had no connection for a minute or more */
	uint64_t returned, awaited; /* after a restore or a recovery */
	uint64_t reattestable;      /* these two: as view_reattestable returns them */
	int64_t reattestable_end_s;
	uint64_t enrolled,
		expired; /* of the missing agents: those with a join token and a name; without a valid SVID */
	char names[512]; /* of the first missing agents */
};

void agent_census_start(struct api_loop *api); /* before the loop runs */
struct agent_census agent_census_last(void);   /* thread-safe; zeros while this node has no leader */
/* Adds the problem of missing agents to the status, and the restored agents to its totals. */
void agent_census_report(struct agent_census census, struct arena *arena, Pb__ClusterStatus *status);

#endif
