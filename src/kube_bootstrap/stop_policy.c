/* SPDX-License-Identifier: Apache-2.0 */
#include "kube_bootstrap/stop_policy.h"

struct tally {
	const struct stop_member *self;
	unsigned voters, quorum;
	unsigned up; /* voters that answer, including this node */

	/* of the other members */
	unsigned running;       /* answer and are not stopping */
	unsigned joining;       /* answer and will get a vote */
	unsigned staying;       /* voters that can form a quorum after this node's exit */
	unsigned wanted;        /* voters that are not surplus */
	unsigned leaving;       /* surplus voters that answer and are stopping */
	unsigned leaving_first; /* those of them with a higher ordinal */
};

static void count_other(struct tally *t, const struct stop_member *member)
{
	bool leaves = member->voter && member->up && member->surplus && member->departure != DEPARTURE_NONE;

	t->running += member->up && member->departure == DEPARTURE_NONE;
	t->joining += member->up && member->joining && !member->surplus;
	t->staying += member->voter && member->up && member->replicates && member->departure != DEPARTURE_EXITING;
	t->wanted += member->voter && !member->surplus;
	t->leaving += leaves;
	t->leaving_first += leaves && member->ordinal > t->self->ordinal;
}

static struct stop_decision decide_surplus(const struct stop_cluster *cluster, const struct tally *t)
{
	if (!t->self->voter)
		return t->up < t->quorum ? (struct stop_decision){ STOP_EXIT, "this node is not a voter" }
					 : (struct stop_decision){ STOP_LEAVE, "the StatefulSet was scaled down" };
	if (cluster->changing)
		return (struct stop_decision){ STOP_WAIT, "a membership change is in progress" };
	/* Raft cannot shrink two voters to one (R10). The other voter recovers the cluster instead (scale_down.c). */
	if (t->voters <= 2)
		return t->wanted > 0 && t->joining == 0
			       ? (struct stop_decision){ STOP_EXIT, "the other voter will continue alone" }
			       : (struct stop_decision){ STOP_WAIT, "the remaining pods are not voters yet" };
	if (t->leaving_first > 0)
		return (struct stop_decision){ STOP_WAIT, "pods with higher ordinals leave the cluster first" };
	/* The leader would count exiting members as reachable. They must be removed first, with this node's vote. */
	if (!cluster->may_leave)
		return (struct stop_decision){ STOP_WAIT, "the other voters would have no quorum" };
	return (struct stop_decision){ STOP_LEAVE, "the StatefulSet was scaled down" };
}

static struct stop_decision decide_voter(const struct stop_cluster *cluster, const struct tally *t)
{
	if (t->up < t->quorum && !cluster->changing)
		return (struct stop_decision){ STOP_EXIT, "the cluster already has no quorum" };
	/* The votes of these members cannot be counted on, and their removal may need this node's vote. */
	if (cluster->changing || t->leaving > 0)
		return (struct stop_decision){ STOP_WAIT, "a membership change is in progress" };
	if (t->staying >= t->quorum)
		return (struct stop_decision){ STOP_EXIT, "the other voters have a quorum" };
	if (t->voters <= 2 && t->joining == 0)
		return (struct stop_decision){ STOP_EXIT, "fewer than three voters cannot tolerate a restart" };
	return (struct stop_decision){ STOP_WAIT, "the other voters would have no quorum" };
}

struct stop_decision stop_decide(const struct stop_cluster *cluster)
{
	struct tally t = { 0 };

	for (unsigned i = 0; i < cluster->n; i++) {
		const struct stop_member *member = &cluster->members[i];

		if (member->self)
			t.self = member;
		t.voters += member->voter;
		t.up += member->voter && member->up;
	}
	if (t.self == NULL)
		return (struct stop_decision){ STOP_EXIT, "this node is not a member" };
	t.quorum = t.voters / 2 + 1;
	for (unsigned i = 0; i < cluster->n; i++)
		if (!cluster->members[i].self)
			count_other(&t, &cluster->members[i]);

	if (cluster->set_stopped)
		return (struct stop_decision){ STOP_EXIT, "the StatefulSet is deleted or scaled to zero" };
	if (!cluster->set_known && t.running == 0)
		return (struct stop_decision){ STOP_EXIT, "all reachable members are stopping" };
	if (t.self->surplus)
		return decide_surplus(cluster, &t);
	if (!t.self->voter)
		return (struct stop_decision){ STOP_EXIT, "this node is not a voter" };
	return decide_voter(cluster, &t);
}
