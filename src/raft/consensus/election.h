/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_CONSENSUS_ELECTION_H
#define RAFT_CONSENSUS_ELECTION_H

#include "raft/consensus/codec.h"

struct core;

/* Decides when this node campaigns: the election timer, pre-vote (R20) and the leader's order to take over. The
 * library's own election timer never fires. The library only counts the real votes.
 *
 *     IDLE --timeout, or the leader died--> POLLING --a majority would vote--> PREPARING --vote stored--> IDLE
 *     IDLE --the leader hands over--------------------------------------------> PREPARING   (library: candidate)
 *
 * A new term or a heartbeat leads back to IDLE. The term rises only in the last step, so a node that cannot win, or
 * whose disk hangs, can still follow the current leader. */
struct election {
	enum { ELECTION_IDLE, ELECTION_POLLING, ELECTION_PREPARING } state;
	uint64_t term; /* the library's term when the state left IDLE */

	uint64_t leader, leader_term; /* leader 0: this node has given up on it */
	uint64_t last_leader;         /* has no rank among the candidates */
	bool leader_died;
	int64_t due_ms;         /* the election timer */
	int64_t loyal_until_ms; /* supports no other candidate before this time */
	uint64_t backed;        /* it has yielded to this candidate, and supports no other before `backed_until_ms` */
	int64_t backed_until_ms;

	/* core_overtake_term */
	uint64_t behind_in; /* the last term in which this leader has seen a later term */
	int64_t behind_since_ms;

	/* POLLING */
	uint64_t round;
	int64_t asked_ms; /* the first request of this round; -1: not sent yet */
	int64_t ask_ms;   /* the next request */

	/* PREPARING */
	int64_t until_ms;
	uint64_t last_index, last_term; /* the log that this node must have */
	bool ordered;                   /* by the leader */
};

/* A peer's latest answer in the current pre-vote round. */
enum election_answer { ELECTION_UNANSWERED, ELECTION_GRANTED, ELECTION_REFUSED };

void election_start(struct core *core);
void election_stepped_down(struct core *core);
void election_check(struct core *core); /* after anything may have changed */
int64_t election_deadline(const struct core *core);
uint64_t election_leader(const struct core *core); /* the leader that this node follows; 0: none */

/* Call this before the library sees an append or a snapshot of the current term or a later one. */
void election_heard_leader(struct core *core, uint64_t from, uint64_t term);
void election_voted(struct core *core);
/* Votes, pre-votes, their answers, and the order to take over. */
void election_receive(struct core *core, uint64_t from, const struct peer_message *message);

#endif
