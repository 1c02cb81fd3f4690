/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_PIPELINE_H
#define RAFT_PIPELINE_H

#include "raft/replica_inside.h"

/* For the thread that starts or stops the replica: */
void pipeline_init(struct replica *replica);
void pipeline_start(struct replica *replica); /* starts the apply thread and the checkpoint thread */
void pipeline_stop(struct replica *replica);  /* applies the queued entries first */

/* For the owner of the store, while no checkpoint runs: open and close the state database. */
enum code pipeline_open_state(struct replica *replica, const char *path, struct position *out, struct err *err);
void pipeline_close(struct replica *replica);

void pipeline_push(void *replica, struct entry *const *entries, size_t n); /* core_io.apply; takes references */
/* After the queued entries, calls snapshot_install_replace_state and posts `done` to the Raft loop. One at a time. */
void pipeline_install(struct replica *replica, uint64_t index, struct message *done);
/* The index of the restore for which the apply thread needs a Raft snapshot; 0: none. */
uint64_t pipeline_stalled_at(struct replica *replica);

/* From any thread, under the lock: */
void pipeline_publish_state(struct replica *replica); /* a state was opened: updates the status, and wakes waiters */
void pipeline_hold(struct replica *replica); /* pauses the apply thread; releases the lock while it waits for that */
void pipeline_release(struct replica *replica);
void pipeline_wake(struct replica *replica); /* a checkpoint has ended */
bool pipeline_install_is_pending(const struct replica *replica);
size_t pipeline_backlog(const struct replica *replica); /* committed entries that are not applied yet */

/* Without a replica. `stamp_ms` is the state's time, for entries that carry none. */
void pipeline_step(const struct entry *entry, int64_t stamp_ms, struct store_step *out, struct arena *arena);
enum code pipeline_position(struct store *store, struct position *out, struct err *err);

#endif
