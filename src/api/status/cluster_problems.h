/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_STATUS_CLUSTER_PROBLEMS_H
#define API_STATUS_CLUSTER_PROBLEMS_H

#include "api/status/cluster_decode.h"
#include "base/arena.h"
#include "base/problem.h"
#include "config/config.h"

#include <stdbool.h>

/* The problems and the verdict of a ClusterStatus. Strings must live as long as the arena. */

struct cluster_problem { /* see ClusterProblem in cluster.proto */
	enum problem_kind kind;
	const char *member, *other_member; /* either may be NULL */
	const char *text, *remedy;         /* a remedy may have several lines; NULL: that of the kind */
	bool degrades;                     /* even if its kind does not always do so */
	struct strings members; /* instead of the two above */
	const char *subject;    /* may be NULL */
	int64_t deadline_s;
	bool is_critical; /* whatever its kind */
};
#define AGENTS_SUBJECT "agents" /* of the problems that agents report, which never degrade the cluster */

/* Problems that degrade the cluster come first, and then the more severe ones. */
void cluster_add_problem(struct arena *arena, Pb__ClusterStatus *status, const struct cluster_problem *problem);
/* For a problem that explains the others, and so comes first. */
void cluster_add_root_cause(struct arena *arena, Pb__ClusterStatus *status, const struct cluster_problem *problem);
/* The problem of a single server that cannot serve. */
void cluster_add_unhealthy_server(struct arena *arena, Pb__ClusterStatus *status, const char *reason);
/* These add nothing if all is well. `failure` may be empty. `member` is NULL for a single server. */
void cluster_check_log(struct arena *arena, Pb__ClusterStatus *status, bool is_stalled, const char *failure);
void cluster_check_disk(struct arena *arena, Pb__ClusterStatus *status, const char *member, uint64_t free_mb,
			int64_t state_bytes);
void cluster_check_ca(struct arena *arena, Pb__ClusterStatus *status, const char *member, int64_t issued_s,
		      int64_t expires_s);
size_t cluster_count_problems(const Pb__ClusterStatus *status); /* without notes, which need no action */

/* Adds the problems that the other fields of `status` show, finds their causes, and sets the verdict.
 * `may_remove_voter`: the leader would accept the removal of any one voter. */
void cluster_conclude(struct arena *arena, Pb__ClusterStatus *status, bool may_remove_voter);

const char *cluster_unreachable_text(struct arena *arena, const Pb__ClusterMember *member);

Pb__NodeCa *cluster_add_ca(struct arena *arena, Pb__ClusterStatus *status, const char *node); /* an empty one */

#endif
