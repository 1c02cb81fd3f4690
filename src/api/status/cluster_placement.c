/* SPDX-License-Identifier: Apache-2.0 */
/* Pods on one Kubernetes node fail together. A member that has not reported its node counts as alone on a node. The
 * warning does not degrade the cluster, because a development cluster has only one node. */
#include "api/status/cluster_placement.h"

#include "base/sort.h"
#include "proto/pb.h"
#include "raft/membership/membership.h"

#include <string.h>
#include <sys/param.h>

struct node_voters {
	const struct replica_member *first, *last;
	unsigned n;
};

static void add_shared_node(struct arena *arena, const struct replica_cluster *cluster, const struct node_voters *node,
			    Pb__ClusterStatus *status)
{
	struct cluster_problem problem = { PROBLEM_SHARED_NODE, node->first->name, node->last->name };

	problem.text = arena_printf(
		arena, "Kubernetes node %s runs %u of %u voters, so the cluster loses its quorum if that node fails",
		node->first->kubernetes_node, node->n, cluster->voters);
	problem.remedy = "Repair the other problems first. Moving a pod now could break the quorum.";
	if (cluster->survives > 0 && membership_failed_voters(cluster->membership) == 0)
		problem.remedy = arena_printf(arena,
					      "Add or uncordon a Kubernetes node that runs no server. Then move %s "
					      "(docs/kubernetes/operations.md#spread-the-servers).",
					      node->last->name);
	cluster_add_problem(arena, status, &problem);
}

static bool share_node(const struct replica_member *a, const struct replica_member *b)
{
	return a->kubernetes_node[0] != '\0' && strcmp(a->kubernetes_node, b->kubernetes_node) == 0;
}

/* `working` has the number of working voters on each node. In the worst case, the fullest nodes fail first. */
static unsigned count_tolerated_failures(int64_t *working, size_t n, unsigned voters)
{
	int64_t left = 0;
	size_t needed = 0;

	sort_numbers(working, n);
	while (needed < n && left <= voters / 2)
		left += working[needed++];
	return (unsigned)(n - needed);
}

void cluster_add_placement(struct arena *arena, const struct replica_cluster *cluster, Pb__ClusterStatus *status)
{
	struct node_voters nodes[CONF_MAX] = { 0 };
	int64_t working[CONF_MAX] = { 0 };
	unsigned tolerated;
	size_t n = 0;

	for (const struct replica_member *member = cluster->members; member < cluster->members + cluster->n; member++) {
		size_t at = 0;

		if (!member->voter || member->health_index < 0)
			continue;
		while (at < n && !share_node(member, nodes[at].first))
			at++;
		if (at == n)
			nodes[n++].first = member;
		nodes[at].last = member;
		nodes[at].n++;
		working[at] += member_works(&cluster->membership->members[member->health_index]);
	}
	for (size_t i = 0; i < n; i++)
		if (cluster->voters >= 3 && 2 * nodes[i].n >= cluster->voters)
			add_shared_node(arena, cluster, &nodes[i], status);
	tolerated = count_tolerated_failures(working, n, cluster->voters);
	status->kubernetes = pb_new(&pb__kubernetes_status__descriptor, arena);
	status->kubernetes->survives_nodes = MIN(tolerated, cluster->survives);
}
