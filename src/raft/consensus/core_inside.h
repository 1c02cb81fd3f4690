/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_CONSENSUS_CORE_INSIDE_H
#define RAFT_CONSENSUS_CORE_INSIDE_H

/* What the files of this directory share; nobody else includes this: it is the only door to <raft.h>.
 *
 * One call from outside runs one or more steps of the library (core_step) and ends with core_settle, which draws the
 * consequences: a barrier of a new leader, changes that are committed now, entries to apply, reads, member changes. */
#include "base/list.h"
#include "raft/consensus/core.h"
#include "raft/consensus/election.h"
#include "raft/consensus/libraft_private.h"
#include "raft/consensus/member.h"
#include "raft/consensus/promise.h"
#include "raft/consensus/reads.h"
#include "raft/consensus/rollback.h"

/* A write that is under way. */
struct core_write {
	uint64_t first, last;
	bool stale;          /* a copy was installed since: says nothing any more */
	struct entry **held; /* references, while the write waits for the vote record (R23) */
	int64_t began_ms;
	size_t bytes;
};

/* What this node, as the leader, is about to send to a peer: the library says "all from prev on", this cuts it (R17).
 */
struct core_peer {
	uint64_t id;
	int64_t contact_ms; /* -1: never */
	bool streaming, probed, reading;
	uint64_t begin, next, end; /* [begin, next) sent and not acknowledged, [next, end] to be sent */
	int64_t moved_ms;          /* when the stream began or an answer moved it */
	uint64_t told;             /* the commit index that was last sent to it */
	uint64_t hurry;            /* somebody there waits for the commit of this index */
	int64_t answered_ms;       /* its last answer to an append, or when it became a peer */
	enum election_answer answer;
	int64_t yield_again_ms; /* this node does not step back for its pre-votes before this time */
	struct watermark watermark;
	bool share_due, has_shared; /* it is to get this node's watermarks; it has sent its own */
};

struct core {
	struct raft raft;
	const struct core_io *io;
	void *ctx;
	uint64_t id;
	uint32_t without;
	int64_t now;
	unsigned election, heartbeat;
	uint16_t capacity, min_capacity;
	bool stepping, started;

	struct mirror *mirror;
	struct core_write *writes; /* a queue: [front, front + n) modulo cap */
	size_t writes_front, n_writes, cap_writes;
	size_t writes_bytes;
	uint64_t durable; /* the highest index that is durable and still current: what the library was told (R1) */
	uint64_t given;   /* changes up to here were given to the library as committed (R13) */
	uint64_t handed;  /* to io->apply */
	bool installing;
	struct position install;

	struct core_role role;
	int64_t leads_since_ms;
	bool barrier_due; /* R6 */
	bool frozen;
	uint64_t elections;
	struct link submissions; /* of this leadership, by index */
	struct link doubtful;    /* of earlier ones */

	struct core_peer peers[CONF_MAX];
	unsigned n_peers;
	uint64_t *removed;
	size_t n_removed, cap_removed;

	struct {
		uint64_t commit; /* that it grew to */
		int64_t since_ms, due_ms; /* due: INT64_MAX, nobody is to be told */
	} tell;

	struct promises promises;
	struct election campaign;
	struct rollback rollback;
	struct reads reads;
	struct member member;
};

enum {
	CORE_QUEUE_BYTES = 1 << 20, /* R17 */
	CORE_OPEN_ENTRIES = 20000,  /* backpressure */
	CORE_OPEN_BYTES = 64 << 20,
	CORE_SILENCE = 2, /* election timeouts: the longest that a voter waits before it asks for votes */
	CORE_TELL_MS = 2,
};

static inline bool core_rule(const struct core *core, int rule)
{
	return (core->without >> rule & 1) == 0;
}

/* core.c */
/* Runs one event through the library and carries out what it wants. `pending` are the entries behind event's own, for
 * those that come back to be written. Answers 0 or an error that the client made (NOTLEADER, NOSPACE, CANTCHANGE,
 * BADID, NOTFOUND); all others end in io->fatal. */
int core_step(struct core *core, struct raft_event *event, struct entry *const *pending, unsigned n_pending);
void core_settle(struct core *core);
void core_fatal(struct core *core, const char *fmt, ...) __attribute__((format(printf, 2, 3), noreturn));
void core_step_message(struct core *core, uint64_t from, struct raft_message *message, struct entry *const *pending,
		       unsigned n_pending);
void core_adopt_term(struct core *core, uint64_t term); /* a later one; this node becomes a follower without a leader */
int core_submit_entries(struct core *core, struct entry *const *entries, unsigned n);
bool core_is_leader(const struct core *core);
bool core_ready(const struct core *core);
uint64_t core_commit(const struct core *core);
const struct conf *core_newest_conf(const struct core *core);
void core_raft_conf(const struct conf *conf, struct raft_configuration *out);
struct core_peer *core_peer_get(struct core *core, uint64_t id); /* NULL: no other member */
void core_peers_sync(struct core *core);

/* core_update.c */
void core_update(struct core *core, const struct raft_update *update, struct entry *const *pending, unsigned n_pending);
void core_notice_role(struct core *core);
void core_release_writes(struct core *core); /* those that waited for the vote record */
void core_free_writes(struct core *core);
int64_t core_oldest_write_ms(const struct core *core); /* the age of the oldest unfinished log write; 0: none */

/* core_send.c */
bool core_send(struct core *core, uint64_t to, const struct peer_message *message); /* every message leaves here */
void core_send_message(struct core *core, const struct raft_message *message);
void core_streams_reset(struct core *core);
void core_stream_reset(struct core_peer *peer);
void core_tell_commit(struct core *core);
void core_stream_answer(struct core *core, uint64_t from, uint64_t rejected, uint64_t last_index);

#endif
