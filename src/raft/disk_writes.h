/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_DISK_WRITES_H
#define RAFT_DISK_WRITES_H

#include "raft/replica_inside.h"

/* The core's vote, write and log_reset callbacks. */
void disk_writes_vote(void *ctx, uint64_t term, uint64_t voted_for);
void disk_writes_append(void *ctx, uint64_t first, struct entry *const *entries, size_t n);
void disk_writes_reset(void *ctx, uint64_t next);

/* In a task, while no core writes the vote record. Returns when the term is durable. */
enum code disk_writes_store_term(struct replica *replica, uint64_t term, struct err *err);
/* Empties the log, which continues after `index`. Delivers `done`, if it is not NULL, when that is durable. */
void disk_writes_discard_log(struct replica *replica, uint64_t index, uint64_t term, struct message *done);

#endif
