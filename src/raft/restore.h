/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_RESTORE_H
#define RAFT_RESTORE_H

#include "raft/peer_rpc.h"

void restore_init(struct replica *replica);

/* Without a replica: */
const Pb__Restore *restore_of(const struct store_step *step); /* NULL: the step has no restore */
/* Sets step->snapshot to the verified staged file, if the step has a restore. Returns NULL, or the path of a file that
 * is missing or damaged. */
const char *restore_name_file(const char *raft_dir, struct store_step *step, struct arena *arena);

/* On the apply thread: the file for the restore at `index` is missing. Starts fetching a Raft snapshot instead. */
void restore_request_snapshot(struct replica *replica, uint64_t index);
void restore_applied(struct replica *replica, const struct store_step *step); /* any step; under the lock */
/* On the checkpoint thread: removes the staged files that are a day old. */
void restore_remove_files(const struct replica *replica);
void restore_remove_uploads(const struct replica *replica); /* at the start: those that a crash has left */

enum code restore_handle(struct replica *replica, struct peer_rpc *rpc, struct err *err); /* METHOD_STATE */
/* Receive a snapshot file from another member. The second runs on a worker thread, once the file is complete. */
enum code restore_receive_begin(struct replica *replica, uint64_t from, ProtobufCBinaryData digest, struct buf *path,
				struct err *err);
enum code restore_receive_end(struct replica *replica, uint64_t from, ProtobufCBinaryData digest, struct err *err);

#endif
