/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_AWAIT_MEMBERS_H
#define RAFT_AWAIT_MEMBERS_H

#include "raft/peer_rpc.h"

enum code await_members_handle(struct replica *replica, struct peer_rpc *rpc, struct err *err); /* METHOD_HOLDS */

#endif
