/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_REBUILD_H
#define RAFT_REBUILD_H

#include "raft/peer_rpc.h"

void rebuild_init(struct replica *replica);
/* Compares this node's digests with those in the members' reports. If this node has diverged, the process exits. */
void rebuild_compare(struct replica *replica);
enum code rebuild_handle(struct replica *replica, struct peer_rpc *rpc, struct err *err); /* METHOD_COPY */

/* Whether an earlier process exited because its state had diverged. */
bool rebuild_is_pending(const struct replica *replica);
/* In a task, before the core starts: replaces the state with a snapshot from a member that agrees with a majority.
 * Raises the term in `vote` to that of the state. CANCELLED: the node is stopping. */
enum code rebuild_run(struct replica *replica, struct vote_state *vote, struct err *err);

#endif
