/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_FORWARDING_H
#define RAFT_FORWARDING_H

#include "raft/replica_inside.h"

void forwarding_init(struct replica *replica);
/* Sends an encoded batch to the leader. False: there is no connection to a leader. */
bool forwarding_send(struct replica *replica, uint64_t sequence, struct span batch);
void forwarding_receive(struct replica *replica, struct link_request *request); /* METHOD_BATCH */

#endif
