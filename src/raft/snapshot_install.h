/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_SNAPSHOT_INSTALL_H
#define RAFT_SNAPSHOT_INSTALL_H

#include "raft/peer_rpc.h"

/* The last Raft snapshot that this node has received. */
struct received_snapshot {
	bool ready; /* it is complete and synced, and has not been used or discarded */
	struct position position;
	uint64_t attempt; /* of the last initial snapshot (second_voter.c) */
};

void snapshot_install_init(struct replica *replica);
const struct received_snapshot *snapshot_install_received(const struct replica *replica);
const char *snapshot_install_path(const struct replica *replica, struct arena *arena); /* of the received file */
bool snapshot_install_is_busy(const struct replica *replica); /* a snapshot is being received or installed */
void snapshot_install_discard(struct replica *replica);
void snapshot_install_resume_initial(struct replica *replica); /* treats a nonempty state as the initial snapshot */

/* The links' copy_begin, copy_judge (on a worker thread) and copy_end callbacks. */
enum code snapshot_install_receive_begin(void *replica, struct link_copy_in *copy, struct buf *path, struct err *err);
enum code snapshot_install_verify(void *replica, const struct link_copy_in *copy, struct err *err);
enum code snapshot_install_receive_end(void *replica, struct link_copy_in *copy, enum code code,
				       const uint8_t sha256[32], struct err *err);

/* The core's copy_ready and install callbacks. */
bool snapshot_install_is_ready(void *replica, const struct position *state);
void snapshot_install_start(void *replica, const struct position *state);
/* Installs the received snapshot without involving the core. The log is kept. */
void snapshot_install_keeping_log(struct replica *replica);
/* For the owner of the store, while no checkpoint runs: makes the received file the state database. When it returns,
 * the change is durable and new read transactions use that file. Unless `diverged_at` is 0, the former file is kept. */
enum code snapshot_install_replace_state(struct replica *replica, uint64_t index, uint64_t diverged_at,
					 struct err *err);

/* In a task: asks each connected member in turn for a snapshot at `at_least` or later, until `accept` returns OK for
 * the received snapshot. CANCELLED: the node is stopping, or is installing another snapshot. */
typedef enum code snapshot_accept_fn(struct replica *replica, uint64_t at_least, void *ctx, struct err *err);
enum code snapshot_install_fetch(struct replica *replica, enum peer_method method, uint64_t at_least,
				 snapshot_accept_fn *accept, void *ctx, struct err *err);

enum code snapshot_install_decode_position(const Pb__Triple *from, struct position *out, struct err *err);

#endif
