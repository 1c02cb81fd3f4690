/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_STATUS_CLUSTER_STATUS_H
#define API_STATUS_CLUSTER_STATUS_H

#include "api/call/call.h"
#include "api/status/cluster_problems.h"
#include "cluster.pb-c.h"
#include "raft/replica.h"

/* What the handlers of the Cluster service share. */

int64_t cluster_deadline_ms(const struct call *call);
const char *cluster_pin_text(struct call *call, const struct pin *pin);
Pb__ClusterMember *cluster_describe_member(struct call *call, const struct replica_cluster *cluster,
					   const struct replica_member *from);

/* What `status` shows, from the members' last reports. It never waits. */
enum code cluster_known_status(struct call *call, Pb__ClusterStatus *out);

#endif
