/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_PEER_DISPATCH_H
#define RAFT_PEER_DISPATCH_H

#include "raft/replica_inside.h"

void peer_dispatch_init(struct replica *replica);
bool peer_dispatch_handles(uint8_t method);
void peer_dispatch_request(void *replica, struct link_request *request); /* link_events.request */

#endif
