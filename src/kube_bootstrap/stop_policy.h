/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KUBE_BOOTSTRAP_STOP_POLICY_H
#define KUBE_BOOTSTRAP_STOP_POLICY_H

#include "raft/membership/membership.h"

/* Decides what a terminating pod does next (docs/design/peers.md "Stopping a pod"). This module is pure. It orders the
 * pods, and leaves all questions of the quorum to membership_decide. */

struct stop_cluster {
	const struct membership_state *membership;
	const struct member_state *self; /* NULL: this node is not a member */

	/* sets of members */
	unsigned terminating;
	unsigned surplus; /* a scale-down excludes them, and they may be removed */
	unsigned higher;  /* their ordinals are higher than this pod's */

	bool set_known;   /* the StatefulSet could be read */
	bool set_stopped; /* the StatefulSet is deleted, or scaled to zero */
};

struct stop_decision {
	enum {
		STOP_EXIT,
		STOP_ASK, /* exit if the leader agrees */
		STOP_WAIT,
		STOP_LEAVE, /* remove this node from the cluster */
	} step;
	const char *reason; /* a constant, for the log */
};

/* Sets `obstacle` if membership_decide is the reason to wait. */
struct stop_decision stop_decide(const struct stop_cluster *cluster, struct err *obstacle);

#endif
