/* SPDX-License-Identifier: Apache-2.0 */
/* The decisions of a terminating pod. tests/e2e/kubernetes/t_pod_stop.py runs them in real clusters. */
#include "kube_bootstrap/statefulset.h"
#include "kube_bootstrap/stop_policy.h"

#include "lib/membership.h"
#include "lib/test.h"

enum { UNKNOWN = -1 };

/* One letter for each ordinal. Voters: R runs, H holds, X exits, B is behind, D is down, * is this node.
 * Others: J joins, S is a spare, + is this node without a vote, and a space is no member. */
static struct stop_decision decide(const char *members, int first, int replicas, bool changing)
{
	const struct statefulset set = { replicas > 0 ? STATEFULSET_RUNNING : STATEFULSET_UNKNOWN, first, replicas };
	struct membership_state *state = cluster_of("VVVVVVV", NULL);
	struct stop_cluster cluster = { state, .set_known = replicas != UNKNOWN, .set_stopped = replicas == 0 };

	state->n = 0;
	state->changing = changing;
	for (int i = 0; members[i] != '\0'; i++) {
		struct member_state *member = &state->members[state->n];
		unsigned bit = 1u << state->n;
		char c = members[i];

		if (c == ' ')
			continue;
		state->n++;
		member->role = c == 'S' || c == '+' ? ROLE_SPARE : ROLE_VOTER;
		member->seat = strchr("RHXBD*", c) != NULL ? SEAT_VOTER : SEAT_NONVOTER;
		member->condition = c == 'D' ? CONDITION_UNREACHABLE : c == 'B' ? CONDITION_STALLED : CONDITION_HEALTHY;
		member->stopping = c == 'X';
		cluster.terminating |= c == 'H' || c == 'X' ? bit : 0;
		cluster.surplus |= statefulset_excludes(&set, i) ? bit : 0;
		cluster.higher |= cluster.self != NULL ? bit : 0;
		cluster.self = c == '*' || c == '+' ? member : cluster.self;
	}
	return stop_decide(&cluster, NULL);
}

TEST(a_terminating_pod_exits_waits_or_leaves)
{
	static const struct {
		const char *members;
		int first, replicas;
		unsigned step;
	} cases[] = {
		/* a rollout, an eviction, or `kubectl delete pod` */
		{ "RR*", 0, 3, STOP_ASK },
		{ "DR*", 0, 3, STOP_WAIT },
		{ "BR*", 0, 3, STOP_WAIT },
		{ "BB*", 0, 3, STOP_WAIT }, /* an election */
		{ "RX*", 0, 3, STOP_WAIT },
		{ "RH*", 0, 3, STOP_ASK },
		{ "HH*", 0, 3, STOP_ASK },
		{ "HX*", 0, 3, STOP_WAIT },
		{ "DD*", 0, 3, STOP_EXIT },
		{ "DR*S", 0, 4, STOP_WAIT },
		{ "DRR+", 0, 4, STOP_EXIT },
		{ "DRRR*", 0, 5, STOP_ASK },
		{ "DDRR*", 0, 5, STOP_WAIT },
		{ "DRR*", 0, 4, STOP_WAIT },
		{ "JR*", 0, 3, STOP_WAIT }, /* a pod has lost its volume */
		{ "R*", 0, 2, STOP_ASK },
		{ "*", 0, 1, STOP_ASK },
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
		struct stop_decision decision = decide(cases[i].members, cases[i].first, cases[i].replicas, false);

		if (decision.step != cases[i].step)
			fail_msg("%s of %d replicas: %s", cases[i].members, cases[i].replicas, decision.reason);
	}
}

TEST(voters_wait_for_a_configuration_change)
{
	for (int replicas = 3; replicas <= 4; replicas++)
		CHECK_NUM(decide("RRR*", 0, replicas, true).step, STOP_WAIT);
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
