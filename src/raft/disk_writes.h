/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_DISK_WRITES_H
#define RAFT_DISK_WRITES_H

#include "raft/consensus/entry.h"

/* The core's vote, write and log_reset callbacks (struct core_io). On the raft loop. */
void disk_write_vote(void *ctx, uint64_t term, uint64_t voted_for);
void disk_write_log(void *ctx, uint64_t first, struct entry *const *entries, size_t n);
void disk_reset_log(void *ctx, uint64_t next);

#endif
