/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_STATUS_CLUSTER_PLACEMENT_H
#define API_STATUS_CLUSTER_PLACEMENT_H

#include "api/status/cluster_problems.h"
#include "raft/replica.h"

/* For a cluster of pods: sets status->kubernetes, and warns of each Kubernetes node on which the quorum depends. */
void cluster_add_placement(struct arena *arena, const struct replica_cluster *cluster, Pb__ClusterStatus *status);

#endif
