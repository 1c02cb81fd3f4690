/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_LEADER_TRANSFER_H
#define RAFT_LEADER_TRANSFER_H

#include "raft/replica_inside.h"

/* In a task of the leader: transfers leadership, and waits for the result. The name "" selects the connected voter with
 * the longest log. Until shortly before the deadline (0: not at all), it waits for a target that may become ready. */
enum code leader_transfer(struct replica *replica, const char *name, int64_t deadline_ms, struct err *err);
void leader_transfer_before_stop(void *replica); /* a task for any node that stops; it spares the others an election */

#endif
