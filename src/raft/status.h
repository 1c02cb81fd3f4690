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
struct link_status status_link(const struct replica *replica, uint64_t member); /* all zeros if there is none */
const char *status_unknown_peer(const struct replica *replica);

/* cluster_view.c. On the Raft loop of a member: publishes the status, and returns the view. */
struct replica_cluster status_current(struct replica *replica, struct arena *arena);

#endif
