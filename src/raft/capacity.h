/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_CAPACITY_H
#define RAFT_CAPACITY_H

#include "base/offload.h"

#include <stdatomic.h>
#include <stdint.h>

struct replica;

/* The last measurement of the data directory. A worker thread measures, so the numbers are old while the disk hangs. */
struct capacity {
	struct offload_job job;
	bool measuring;
	int64_t told_ms;
	_Atomic int64_t free_bytes, state_bytes; /* -1: unknown */
};

/* Blocks on the disk. Call it once before the raft loop starts. */
void capacity_measure(struct replica *replica);

/* From any thread. -1: unknown. */
int64_t capacity_free_bytes(const struct replica *replica);
int64_t capacity_state_bytes(const struct replica *replica);

#endif
