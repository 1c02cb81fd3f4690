/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_LEADER_REQUESTS_H
#define RAFT_LEADER_REQUESTS_H

#include "raft/peer_rpc.h"

/* In a task: METHOD_REMOVE, _PROMOTE, _DEMOTE, _REPLACE, _TRANSFER and _STEP_DOWN. */
enum code leader_requests_handle(struct replica *replica, struct peer_rpc *rpc, struct err *err);

#endif
