/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_CHECKPOINTS_H
#define RAFT_CHECKPOINTS_H

#include "raft/replica_inside.h"

void checkpoints_init(struct replica *replica);

/* For pipeline.c, which opens the state database and runs both threads: */
enum code checkpoints_open(struct replica *replica, const char *path, struct err *err);
void checkpoints_close(struct replica *replica);
void checkpoints_start(struct replica *replica);
void checkpoints_stop(struct replica *replica);

/* From any thread, under the lock: */
void checkpoints_note(struct replica *replica, uint32_t frames); /* the WAL's length; may request a checkpoint */
void checkpoints_request(struct replica *replica);
bool checkpoints_is_running(const struct replica *replica);

#endif
