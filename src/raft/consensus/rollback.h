/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_CONSENSUS_ROLLBACK_H
#define RAFT_CONSENSUS_ROLLBACK_H

#include "raft/consensus/codec.h"

struct core;
struct core_peer;

/* Detects that this node's data directory was replaced by an older copy (R24). Its own files do not show that, so the
 * members keep a watermark for each other (struct watermark) and exchange the watermarks. A node that is behind its
 * own watermark does not vote until it has caught up. */
struct rollback {
	struct watermark own; /* the highest that any member has reported for this node */
	bool recovering;
	int64_t started_ms;     /* after a start, votes wait a limited time for the other voters' watermarks */
	bool leader_has_shared; /* a leader's watermarks are the most recent ones, so that wait is over */
	uint64_t warned_index;  /* the missing entry that rollback_may_lead has logged */
	int64_t shared_ms;      /* leader: when it last sent the watermarks to all followers */
	bool changed;           /* leader: since then */
};

bool rollback_may_vote(const struct core *core, uint64_t term);
/* False if this node knows of a committed entry that its log lacks. Only a rolled-back voter could elect it. */
bool rollback_may_lead(struct core *core);
void rollback_check(struct core *core); /* after anything may have changed */
void rollback_flush(struct core *core); /* at the end of a turn */
/* Sends the watermarks if the peer is due to get them. They precede every other message on a new connection. */
void rollback_share(struct core *core, struct core_peer *peer);
/* Call this for every message, before the library sees it. */
void rollback_receive(struct core *core, uint64_t from, const struct peer_message *message);

/* Leader: forgets what a follower had acknowledged, if this rejection shows that the follower has lost it. */
void rollback_rejected(struct core *core, uint64_t from, uint64_t rejected, uint64_t last_index);
/* Follower: does not return if the leader's entry contradicts what this node knows to be committed. */
void rollback_check_entry(struct core *core, uint64_t leader, uint64_t index, uint64_t term);

#endif
