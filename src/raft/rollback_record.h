/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_ROLLBACK_RECORD_H
#define RAFT_ROLLBACK_RECORD_H

#include "raft/consensus/codec.h"

struct replica;

/* The core's rolled_back callback. A worker thread writes the file; the process exits if that fails. */
void rollback_record_write(void *replica, const struct watermark *own);

/* Blocks, so call it only before a core starts. `own` is all zero if no record applies. DATA_LOSS: it is damaged. */
enum code rollback_record_read(const struct replica *replica, struct watermark *own, struct err *err);

#endif
