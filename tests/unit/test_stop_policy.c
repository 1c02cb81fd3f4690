/* SPDX-License-Identifier: Apache-2.0 */
/* The decisions of a terminating pod. tests/e2e/t_pod_stop.py runs them in real clusters. */
#include "kube_bootstrap/statefulset.h"
#include "kube_bootstrap/stop_policy.h"

#include "lib/test.h"

enum { UNKNOWN = -1 };

static bool may_leave(const struct stop_cluster *cluster)
{
	static struct health health;
	uint64_t self = 0;

	health = (struct health){ .n = cluster->n };
	for (unsigned i = 0; i < cluster->n; i++) {
		const struct stop_member *member = &cluster->members[i];

		health.members[i] = (struct health_member){ .id = i + 1, .voter = member->voter };
		health.verdicts[i].replicates = member->replicates && member->departure != DEPARTURE_EXITING;
		health.voters += member->voter;
		self = member->self ? i + 1 : self;
	}
	return health_has_quorum_without(&health, self, &(unsigned){ 0 });
}

/* One letter for each ordinal. Voters: R runs, H holds, X exits, B is behind, D is down, * is this node.
 * Others: J joins, S is a spare, + is this node without a vote, and a space is no member. */
static struct stop_cluster cluster_of(const char *members, int first, int replicas)
{
	const struct statefulset set = { replicas > 0 ? STATEFULSET_RUNNING : STATEFULSET_UNKNOWN, first, replicas };
	struct stop_cluster cluster = { .set_known = replicas != UNKNOWN, .set_stopped = replicas == 0 };

	for (int i = 0; members[i] != '\0'; i++) {
		char c = members[i];

		if (c == ' ')
			continue;
		cluster.members[cluster.n++] = (struct stop_member){
			.ordinal = i,
			.self = c == '*' || c == '+',
			.voter = strchr("RHXBD*", c) != NULL,
			.joining = c == 'J',
			.up = c != 'D',
			.replicates = c != 'D' && c != 'B',
			.surplus = statefulset_excludes(&set, i),
			.departure = c == 'H'   ? DEPARTURE_HOLDING
				     : c == 'X' ? DEPARTURE_EXITING
						: DEPARTURE_NONE,
		};
	}
	cluster.may_leave = may_leave(&cluster);
	return cluster;
}

TEST(a_terminating_pod_exits_waits_or_leaves)
{
	static const struct {
		const char *members;
		int first, replicas;
		unsigned step;
	} cases[] = {
		/* a rollout, an eviction, or `kubectl delete pod` */
		{ "RR*", 0, 3, STOP_EXIT },
		{ "DR*", 0, 3, STOP_WAIT },
		{ "BR*", 0, 3, STOP_WAIT },
		{ "BB*", 0, 3, STOP_WAIT }, /* an election */
		{ "RX*", 0, 3, STOP_WAIT },
		{ "RH*", 0, 3, STOP_EXIT },
		{ "HH*", 0, 3, STOP_EXIT },
		{ "HX*", 0, 3, STOP_WAIT },
		{ "DD*", 0, 3, STOP_EXIT },
		{ "DR*S", 0, 4, STOP_WAIT },
		{ "DRR+", 0, 4, STOP_EXIT },
		{ "DRRR*", 0, 5, STOP_EXIT },
		{ "DDRR*", 0, 5, STOP_WAIT },
		{ "DRR*", 0, 4, STOP_WAIT },
		{ "JR*", 0, 3, STOP_WAIT }, /* a pod has lost its volume */
		{ "R*", 0, 2, STOP_EXIT },
		{ "*", 0, 1, STOP_EXIT },
		/* the whole cluster stops */
		{ "DR*", 0, 0, STOP_EXIT },
		{ "HX*", 0, UNKNOWN, STOP_EXIT },
		{ "DH*", 0, UNKNOWN, STOP_EXIT },
		{ "DR*", 0, UNKNOWN, STOP_WAIT },
		{ "RRRXXX*", 0, UNKNOWN, STOP_WAIT },
		/* a scale-down */
		{ "RRRHHH*", 0, 3, STOP_LEAVE },
		{ "RRRHH*H", 0, 3, STOP_WAIT },
		{ "RRRHH*D", 0, 3, STOP_LEAVE },
		{ "RRRHH*R", 0, 3, STOP_LEAVE }, /* the last pod's kubelet is late */
		{ "DDR*DDD", 0, 3, STOP_WAIT },
		{ "RRXX*", 0, 2, STOP_WAIT }, /* two pods run release 0.2.0 */
		{ "RRX*", 0, 2, STOP_LEAVE },
		{ "RRR+", 0, 3, STOP_LEAVE },
		{ "DDR+", 0, 3, STOP_EXIT },
		{ "RR*HH", 0, 3, STOP_WAIT }, /* a rollout at the same time */
		{ "RH*", 0, 1, STOP_LEAVE },
		{ "R*", 0, 1, STOP_EXIT },
		/* spec.ordinals.start moves all pods */
		{ "H*", 3, 3, STOP_WAIT },
		{ "*  RJ", 3, 3, STOP_WAIT },
		{ "*  RR", 3, 3, STOP_LEAVE },
	};

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		struct stop_cluster cluster = cluster_of(cases[i].members, cases[i].first, cases[i].replicas);
		struct stop_decision decision = stop_decide(&cluster);

		if (decision.step != cases[i].step)
			fail_msg("%s of %d replicas: %s", cases[i].members, cases[i].replicas, decision.reason);
	}
}

TEST(voters_wait_for_a_configuration_change)
{
	for (int replicas = 3; replicas <= 4; replicas++) {
		struct stop_cluster cluster = cluster_of("RRR*", 0, replicas);

		cluster.changing = true;
		CHECK_NUM(stop_decide(&cluster).step, STOP_WAIT);
	}
}

TEST(only_pods_of_the_same_statefulset_have_ordinals)
{
	static const char *const others[] = { "trefoil",     "trefoil-", "trefoil-a",         "trefoil-1-2",
					      "trefoil-b-1", "other-1",  "trefoil-1234567890" };

	CHECK_NUM(statefulset_ordinal("trefoil-0", "trefoil-12"), 12);
	CHECK_NUM(statefulset_ordinal("spire-server-3", "spire-server-0"), 0);
	CHECK_NUM(statefulset_ordinal("vm", "vm"), -1);
	for (size_t i = 0; i < sizeof others / sizeof others[0]; i++)
		CHECK_NUM(statefulset_ordinal("trefoil-0", others[i]), -1);
}
