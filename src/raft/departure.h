/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_DEPARTURE_H
#define RAFT_DEPARTURE_H

#include "raft/replica.h"

/* Members that stop at the same time tell each other whether they still count toward the quorum. All functions are
 * thread-safe. */
enum departure {
	DEPARTURE_NONE,
	DEPARTURE_HOLDING, /* it is stopping, but keeps voting until it announces DEPARTURE_EXITING */
	DEPARTURE_EXITING,
};

/* Every later health report of this node contains the state. After any announcement, this node's removal from the
 * cluster is not a fatal error: the caller must watch replica_is_removed, and stop the process. */
void departure_announce(struct replica *replica, enum departure state);

/* The state in the member's last report. Release 0.2.0 always reports DEPARTURE_NONE. */
enum departure departure_of(const struct replica_cluster *cluster, const struct replica_member *member);

/* This node's state as the reason for which it is out of service; NULL for DEPARTURE_NONE. */
const char *departure_reason(const struct replica *replica);

/* Does this node know that its newest Raft configuration is committed? */
bool departure_voters_are_final(struct replica *replica);

#endif
