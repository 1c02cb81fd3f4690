/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_STATUS_H
#define RAFT_STATUS_H

#include "raft/replica_inside.h"

void status_init(struct replica *replica);
/* Copies the status of the core and the links for other threads, if the last copy is old or was invalidated. */
void status_publish(struct replica *replica);
void status_invalidate(struct replica *replica);
bool status_mark_removed(struct replica *replica); /* true the first time */

/* As last published. On the Raft loop, or under the lock. */
const struct core_status *status_core(const struct replica *replica);
bool status_link_is_up(const struct replica *replica, uint64_t member);

#endif
