/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_SNAPSHOT_SEND_H
#define RAFT_SNAPSHOT_SEND_H

#include "raft/replica_inside.h"

void snapshot_send_init(struct replica *replica);

/* Sends a Raft snapshot in the background, unless one is already being sent to that member. `for_core`: the core has
 * asked for it, and is notified when it has arrived. */
void snapshot_send_start(struct replica *replica, uint64_t peer, bool for_core);
bool snapshot_send_is_active(const struct replica *replica, uint64_t peer);
/* How many entries up to `index` the log must keep for the members that are catching up from a snapshot. */
uint64_t snapshot_send_trailing(struct replica *replica, uint64_t index);

/* In a task. After OK, the member has the file on its disk. The first sends the frozen state to the second voter. */
enum code snapshot_send_initial(struct replica *replica, uint64_t peer, const struct position *base, struct err *err);
enum code snapshot_send_file(struct replica *replica, uint64_t peer, const char *path, const Pb__CopyAbout *about,
			     struct err *err);

Pb__Triple *snapshot_send_encode_position(const struct position *position, struct arena *arena);

#endif
