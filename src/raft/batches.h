/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_BATCHES_H
#define RAFT_BATCHES_H

#include "raft/proposal.h"
#include "raft/replica_inside.h"

void batches_init(struct replica *replica);
void batches_fail_all(struct replica *replica, const char *why); /* after all threads have stopped */
void batches_close(struct replica *replica);

/* From any thread: */
enum code batches_enqueue(struct replica *replica, struct proposal *proposal, struct err *err); /* takes a reference */
/* Blocks a thread that has no loop until the proposal is done or the deadline passes. */
enum code batches_wait_blocking(struct replica *replica, struct proposal *proposal, int64_t deadline_ms);
/* For a caller that gives up. True: none of the commands is in any log, and none will be. */
bool batches_withdraw(struct replica *replica, struct proposal *proposal);

/* In each iteration of the Raft loop: */
void batches_flush(struct replica *replica);  /* packs the queued proposals, and submits or forwards the batches */
void batches_expire(struct replica *replica); /* fails the batches that have waited too long for a leader */
int64_t batches_deadline(struct replica *replica);

void batches_entry_decided(void *replica, struct core_submission *submission, enum core_fate fate); /* core_io.fate */
void batches_resend_all(struct replica *replica);
/* Schedules another attempt after forwarding has failed. If the leader has rejected the batch permanently and no
 * earlier attempt may have succeeded, the batch fails instead. */
void batches_forward_failed(struct replica *replica, uint64_t sequence, const struct link_answer *answer);

/* On the leader: queues a follower's batch. Takes over `bytes`, and answers `request` later. */
void batches_add_forwarded(struct replica *replica, struct link_request *request, struct buf bytes, bool alone);
void batches_reject_forwarded(struct replica *replica, const char *why);

/* Under the lock: */
void batches_applied(struct replica *replica, const struct store_parcel *applied); /* any node's batch */
bool batches_in_flight(const struct replica *replica);   /* a batch of this node waits for its outcomes */
bool batches_are_drained(const struct replica *replica); /* no batch and no proposal waits */

#endif
