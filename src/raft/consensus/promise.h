/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_CONSENSUS_PROMISE_H
#define RAFT_CONSENSUS_PROMISE_H

#include "raft/consensus/codec.h"

struct core;

/* The vote record is written in the background, one write at a time. The library moves to a new term at once, and the
 * core holds back whatever a crash must not take back (R23):
 *
 *     until the term is stored: log writes, applying, installing a snapshot, answers to appends
 *     until the vote is stored: answers to vote requests
 *
 * A candidate stores its own vote before the library raises the term (election.h), so it has nothing to hold back. */
struct promise {
	uint64_t term, voted_for;
};

enum { PROMISE_HELD = 32 };

struct promises {
	struct promise stored, writing;
	bool busy; /* `writing` is on its way to the disk */
	unsigned n_held;
	struct {
		uint64_t to;
		struct peer_message message;
	} held[PROMISE_HELD];
};

bool promise_term_is_stored(const struct core *core);
/* Starts a write if the record on disk is behind the library. */
void promise_sync(struct core *core);
/* Returns true if this node's vote for itself in the next term is stored. Otherwise it starts that write. */
bool promise_prepare_campaign(struct core *core);
/* Returns true if the message must wait for the record. It is then sent later, or dropped. */
bool promise_hold(struct core *core, uint64_t to, const struct peer_message *message);

#endif
