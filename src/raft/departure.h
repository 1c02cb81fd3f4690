/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_DEPARTURE_H
#define RAFT_DEPARTURE_H

#include "peer.pb-c.h"
#include "raft/replica.h"

/* How a node stops without costing the quorum (docs/design/membership.md). All functions are thread-safe. */

/* Every later health report of this node contains the state. After any announcement, this node's removal from the
 * cluster is not a fatal error: the caller must watch replica_is_removed, or stop the process anyway. */
void departure_announce(struct replica *replica, enum departure state);

/* In a task: succeeds if this node may stop now, and otherwise names the cause. After a success, the node counts as
 * exiting for `reserve_ms`, so that no other stop or removal relies on its vote. */
enum code departure_request(struct replica *replica, bool accepts_outage, int64_t reserve_ms, int64_t deadline_ms,
			    struct err *err);
void departure_cancel(struct replica *replica); /* releases the reservation */

enum departure departure_now(const struct replica *replica); /* including a reservation */
/* An announced state as the reason for which this node is out of service; NULL without an announcement. */
const char *departure_reason(const struct replica *replica);

#endif
