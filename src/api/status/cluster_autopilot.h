/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_STATUS_CLUSTER_AUTOPILOT_H
#define API_STATUS_CLUSTER_AUTOPILOT_H

#include "api/call/call.h"
#include "cluster.pb-c.h"
#include "raft/replica.h"

/* Adds the problems about learners, zones and the autopilot to the status of a cluster. */
void cluster_add_autopilot_problems(struct call *call, const struct replica_cluster *cluster,
				    Pb__ClusterStatus *status);

#endif
