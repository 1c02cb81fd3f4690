/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_CLUSTER_STATUS_H
#define API_CLUSTER_STATUS_H

#include "api/call.h"
#include "cluster.pb-c.h"
#include "raft/replica.h"

/* What the handlers of the Cluster service share. */

int64_t cluster_deadline_ms(const struct call *call);
enum code cluster_survey(struct call *call, struct replica_cluster *out); /* asks every connected member */
const char *cluster_leader_name(const struct replica_cluster *cluster);   /* "" without a leader */
const char *cluster_pin_text(struct call *call, const struct pin *pin);
Pb__ClusterMember *cluster_describe_member(struct call *call, const struct replica_cluster *cluster,
					   const struct replica_member *from);

/* A ClusterProblem of cluster.proto. The strings must live as long as the call. */
struct cluster_problem {
	const char *code;
	const char *member, *other_member; /* either may be NULL */
	const char *text, *remedy;
	bool degrades;
};
void cluster_add_problem(struct call *call, Pb__ClusterStatus *status, const struct cluster_problem *problem);

#endif
