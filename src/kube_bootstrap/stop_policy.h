/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KUBE_BOOTSTRAP_STOP_POLICY_H
#define KUBE_BOOTSTRAP_STOP_POLICY_H

#include "raft/departure.h"

/* Decides what a terminating pod does next (docs/design/peers.md "Stopping a pod"). This module is pure. */

struct stop_member {
	int64_t ordinal;
	bool self, voter;
	bool joining;    /* it is meant to vote, but has not been promoted yet */
	bool up;         /* it answers */
	bool replicates; /* it follows the leader and stores the log */
	bool surplus;    /* a scale-down excludes it, and it may be removed */
	enum departure departure;
};

struct stop_cluster {
	struct stop_member members[CONF_MAX]; /* including this node */
	unsigned n;
	bool changing;    /* a change of the voters is not complete */
	bool may_leave;   /* health_has_quorum_without this node and the members that are exiting */
	bool set_known;   /* the StatefulSet could be read */
	bool set_stopped; /* the StatefulSet is deleted, or scaled to zero */
};

struct stop_decision {
	enum { STOP_EXIT, STOP_WAIT, STOP_LEAVE } step; /* STOP_LEAVE: remove this node from the cluster */
	const char *reason;                             /* a constant, for the log */
};

struct stop_decision stop_decide(const struct stop_cluster *cluster);

#endif
