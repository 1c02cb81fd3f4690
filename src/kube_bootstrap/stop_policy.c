/* SPDX-License-Identifier: Apache-2.0 */
#include "kube_bootstrap/stop_policy.h"

/* Sets of members. */
struct sets {
	unsigned self, connected, voters, joining;
	unsigned leaving; /* the other voters that are connected, surplus and terminating */
};

static struct stop_decision ask(const struct stop_cluster *cluster, enum request_kind kind,
				struct stop_decision if_accepted, struct err *obstacle)
{
	struct membership_request request = { kind, cluster->self->id, .accepts_outage = true };
	struct membership_step step = membership_decide(cluster->membership, request);

	if (step.kind == STEP_DONE || step_is_action(step))
		return if_accepted;
	membership_error(cluster->membership, request, step, obstacle);
	return (struct stop_decision){ STOP_WAIT, step.cause == CAUSE_CHANGING
							  ? "a membership change is in progress"
							  : "the other voters would have no quorum" };
}

static struct stop_decision decide_surplus(const struct stop_cluster *cluster, const struct sets *sets,
					   struct err *obstacle)
{
	const struct stop_decision leave = { STOP_LEAVE, "the StatefulSet was scaled down" };

	if (cluster->self->seat != SEAT_VOTER)
		return membership_is_majority(cluster->membership, sets->connected)
			       ? leave
			       : (struct stop_decision){ STOP_EXIT, "this node is not a voter" };
	if (cluster->membership->changing)
		return (struct stop_decision){ STOP_WAIT, "a membership change is in progress" };
	/* Raft cannot shrink two voters to one (R10). The other voter recovers the cluster instead (scale_down.c). */
	if (__builtin_popcount(sets->voters) <= 2)
		return (sets->voters & ~cluster->surplus) != 0 && (sets->joining & ~cluster->surplus) == 0
			       ? (struct stop_decision){ STOP_EXIT, "the other voter will continue alone" }
			       : (struct stop_decision){ STOP_WAIT, "the remaining pods are not voters yet" };
	if ((sets->leaving & cluster->higher) != 0)
		return (struct stop_decision){ STOP_WAIT, "pods with higher ordinals leave the cluster first" };
	return ask(cluster, REQUEST_REMOVE, leave, obstacle);
}

struct stop_decision stop_decide(const struct stop_cluster *cluster, struct err *obstacle)
{
	const struct membership_state *state = cluster->membership;
	struct sets sets = { 0 };

	if (cluster->self == NULL)
		return (struct stop_decision){ STOP_EXIT, "this node is not a member" };
	EACH_MEMBER (member, state) {
		unsigned bit = member_bit(state, member),
			 connected = member->condition != CONDITION_UNREACHABLE ? bit : 0;

		sets.connected |= connected;
		sets.voters |= member->seat == SEAT_VOTER ? bit : 0;
		sets.joining |= member->role == ROLE_VOTER && member->seat != SEAT_VOTER ? connected : 0;
	}
	sets.self = member_bit(state, cluster->self);
	sets.leaving = sets.voters & sets.connected & cluster->surplus & cluster->terminating & ~sets.self;

	if (cluster->set_stopped)
		return (struct stop_decision){ STOP_EXIT, "the StatefulSet is deleted or scaled to zero" };
	if (!cluster->set_known && (sets.connected & ~cluster->terminating & ~sets.self) == 0)
		return (struct stop_decision){ STOP_EXIT, "all reachable members are stopping" };
	if ((cluster->surplus & sets.self) != 0)
		return decide_surplus(cluster, &sets, obstacle);
	if (cluster->self->seat != SEAT_VOTER)
		return (struct stop_decision){ STOP_EXIT, "this node is not a voter" };
	if (!membership_is_majority(state, sets.connected) && !state->changing)
		return (struct stop_decision){ STOP_EXIT, "the cluster already has no quorum" };
	/* The votes of these members cannot be counted on, and their removal may need this node's vote. */
	if (sets.leaving != 0)
		return (struct stop_decision){ STOP_WAIT, "a membership change is in progress" };
	return ask(cluster, REQUEST_STOP,
		   (struct stop_decision){ STOP_ASK, __builtin_popcount(sets.voters) > 2
							     ? "the other voters have a quorum"
							     : "fewer than three voters cannot tolerate a restart" },
		   obstacle);
}
