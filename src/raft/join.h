/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_JOIN_H
#define RAFT_JOIN_H

#include "raft/peer_rpc.h"

/* In a task of a new node, before its core starts: redeems the cluster token, and fills in the replica's ID, member
 * record and member table. */
enum code join_cluster(struct replica *replica, const struct replica_options *options, struct err *err);
enum code join_handle(struct replica *replica, struct peer_rpc *rpc, struct err *err); /* in a task: METHOD_JOIN */

#endif
