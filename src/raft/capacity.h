/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_CAPACITY_H
#define RAFT_CAPACITY_H

#include <stdint.h>

struct replica;

enum { CAPACITY_MIN = 128 }; /* units of 64 KiB: one segment of the log */

void capacity_init(struct replica *replica);
/* Blocks on the disk. Call it once before the raft loop starts. */
void capacity_measure(struct replica *replica);
/* On the Raft loop, before it submits entries: passes the last measurement to the core, and starts the next one. */
void capacity_report(struct replica *replica);

/* From any thread. -1: unknown. */
int64_t capacity_free_bytes(const struct replica *replica);
int64_t capacity_state_bytes(const struct replica *replica);
uint64_t capacity_free_mb(const struct replica *replica); /* 0: unknown */

#endif
