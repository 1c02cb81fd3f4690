/* SPDX-License-Identifier: Apache-2.0 */
/* Watermarks and the detection of a rolled-back data directory: see rollback.h. Rule kept here: R24.
 *
 * A watermark is a lower bound that an intact disk can never fall below: the entry is committed and was stored there,
 * and the term was stored there. So an intact node is never held back, and any member may pass a watermark on. */
#include "raft/consensus/core_inside.h"

#include "base/log.h"

enum {
	SHARE_HEARTBEATS = 2,
	RUNNING_VOTER_MS = 4000, /* a member may hold a restarted node's connection for 2 s (link_clones.c) */
};

/* Returns true if `known` has risen. */
static bool merge(struct watermark *known, const struct watermark *other)
{
	bool later = other->term > known->term || (other->term == known->term && other->index > known->index);
	bool newer = other->active_term > known->active_term;

	if (later) {
		known->index = other->index;
		known->term = other->term;
	}
	if (newer)
		known->active_term = other->active_term;
	return later || newer;
}

/* -- this node -- */

/* If the cluster has committed another history, the entry is lost for good and there is nothing to wait for. */
static bool has_entry(const struct core *core, uint64_t index, uint64_t term)
{
	uint64_t commit = core_commit(core) < core->durable ? core_commit(core) : core->durable;

	return commit >= index || mirror_term_of(core->mirror, commit) > term ||
	       (core->durable >= index && mirror_term_of(core->mirror, index) == term);
}

static void lost_data(struct core *core, const struct watermark *held)
{
	struct rollback *rollback = &core->rollback;
	uint64_t term = raft_current_term(&core->raft);

	if (!merge(&rollback->own, held) || !core_rule(core, 24))
		return;
	if (rollback->own.active_term <= term && has_entry(core, rollback->own.index, rollback->own.term))
		return;
	if (!rollback->recovering)
		log_warn("The data directory was rolled back: this node has lost data that it had acknowledged, and "
			 "will not vote until it has caught up with a leader",
			 KV("subsystem_name", "raft"), KV_NUM("last_index", (int64_t)mirror_last(core->mirror)),
			 KV_NUM("acknowledged_index", (int64_t)rollback->own.index), KV_NUM("term", (int64_t)term),
			 KV_NUM("acknowledged_term", (int64_t)rollback->own.active_term));
	rollback->recovering = true;
	core->io->rolled_back(core->ctx, &rollback->own);
	if (rollback->own.active_term > term)
		core_adopt_term(core, rollback->own.active_term);
	else if (core_is_leader(core))
		core_adopt_term(core, term + 1);
}

void core_lost_data(struct core *core, uint64_t index, uint64_t term, uint64_t active_term)
{
	lost_data(core, &(struct watermark){ core->id, index, term, active_term > term ? active_term : term });
	core_settle(core);
}

static bool waits_for_watermarks(const struct core *core)
{
	int64_t waited_ms = core->now - core->rollback.started_ms;

	for (unsigned i = 0; !core->rollback.leader_has_shared && i < core->n_peers; i++) {
		const struct core_peer *peer = &core->peers[i];
		enum core_link link;

		if (peer->has_shared || !conf_is_voter(core_newest_conf(core), peer->id))
			continue;
		link = core->io->link(core->ctx, peer->id);
		if (waited_ms < core->election || (link != CORE_LINK_DOWN && waited_ms < RUNNING_VOTER_MS))
			return true;
	}
	return false;
}

bool rollback_may_vote(const struct core *core, uint64_t term)
{
	if (!core_rule(core, 24))
		return true;
	return !core->rollback.recovering && term > core->rollback.own.active_term && !waits_for_watermarks(core);
}

/* -- the watermarks of the others -- */

/* Every watermark is a committed entry. A majority of intact voters never elects a node that lacks one. */
bool rollback_may_lead(struct core *core)
{
	uint64_t index = mirror_last(core->mirror), term = mirror_last_term(core->mirror);

	for (unsigned i = 0; core_rule(core, 24) && i < core->n_peers; i++) {
		const struct watermark *mark = &core->peers[i].watermark;

		if (mark->term < term || (mark->term == term && mark->index <= index))
			continue;
		if (core->rollback.warned_index != mark->index)
			log_warn("This node cannot become the leader because it lacks committed log entries; waiting "
				 "for a voter that has them",
				 KV("subsystem_name", "raft"), KV_NUM("last_index", (int64_t)index),
				 KV_NUM("commit_index", (int64_t)mark->index));
		core->rollback.warned_index = mark->index;
		return false;
	}
	return !core->rollback.recovering;
}

static struct watermark watermark_at(const struct core *core, uint64_t id, uint64_t stored)
{
	uint64_t index = stored < core_commit(core) ? stored : core_commit(core);
	uint64_t term = mirror_term_of(core->mirror, index);

	return (struct watermark){ id, term > 0 ? index : 0, term, term };
}

void rollback_check(struct core *core)
{
	struct rollback *rollback = &core->rollback;
	const struct core_peer *leader = core_peer_get(core, election_leader(core));

	rollback->leader_has_shared |= leader != NULL && leader->has_shared;
	for (unsigned i = 0; core_is_leader(core) && i < core->n_peers; i++) {
		struct core_peer *peer = &core->peers[i];
		struct watermark now = watermark_at(core, peer->id, core_match(core, peer->id));

		rollback->changed |= merge(&peer->watermark, &now);
	}
	if (rollback->recovering && promise_term_is_stored(core) &&
	    has_entry(core, rollback->own.index, rollback->own.term)) {
		rollback->recovering = false;
		log_info("This node has caught up after the rollback and can vote again", KV("subsystem_name", "raft"),
			 KV_NUM("index", (int64_t)core->durable));
	}
}

void rollback_share(struct core *core, struct core_peer *peer)
{
	struct peer_message out;

	if (!peer->share_due || raft_current_term(&core->raft) == 0 ||
	    core->io->link(core->ctx, peer->id) != CORE_LINK_UP)
		return;
	out = (struct peer_message){ .kind = PEER_WATERMARKS, .term = raft_current_term(&core->raft) };
	out.watermarks.wants_reply = !peer->has_shared;
	for (unsigned i = 0; i < core->n_peers; i++) {
		out.watermarks.of[out.watermarks.n] = core->peers[i].watermark;
		out.watermarks.of[out.watermarks.n++].id = core->peers[i].id;
	}
	if (core_is_leader(core) && out.watermarks.n < CONF_MAX)
		out.watermarks.of[out.watermarks.n++] = watermark_at(core, core->id, core->durable);
	peer->share_due = !core->io->send(core->ctx, peer->id, &out);
}

/* Followers get the leader's watermarks now and then, so that they know them when the leader is gone. */
void rollback_flush(struct core *core)
{
	struct rollback *rollback = &core->rollback;
	bool periodic = core_is_leader(core) && rollback->changed &&
			core->now - rollback->shared_ms >= SHARE_HEARTBEATS * (int64_t)core->heartbeat;

	if (periodic) {
		rollback->changed = false;
		rollback->shared_ms = core->now;
	}
	for (unsigned i = 0; i < core->n_peers; i++) {
		core->peers[i].share_due |= periodic;
		rollback_share(core, &core->peers[i]);
	}
}

static void receive_watermarks(struct core *core, uint64_t from, const struct peer_message *message)
{
	struct core_peer *sender = core_peer_get(core, from);

	if (sender != NULL) {
		sender->has_shared = true;
		sender->share_due |= message->watermarks.wants_reply;
	}
	/* A signer must not be able to take the voters' votes away. */
	if (!conf_is_voter(core_newest_conf(core), from) && from != election_leader(core))
		return;
	for (unsigned i = 0; i < message->watermarks.n; i++) {
		const struct watermark *mark = &message->watermarks.of[i];
		struct core_peer *peer = core_peer_get(core, mark->id);

		if (mark->id == core->id)
			lost_data(core, mark);
		else if (peer != NULL)
			merge(&peer->watermark, mark);
	}
}

/* Has the sender voted in the message's term, or is that term's election over? Only then is the term stored there, and
 * only then does it cost nothing that the sender casts no further vote in it. */
static bool shows_active_term(const struct core *core, const struct peer_message *message)
{
	switch (message->kind) {
	case PEER_APPEND:
	case PEER_VOTE:
		return true;
	case PEER_VOTE_RESULT:
		return message->vote_result.granted;
	case PEER_APPEND_RESULT:
		return core_is_leader(core) && message->term == raft_current_term(&core->raft);
	default:
		return false;
	}
}

void rollback_receive(struct core *core, uint64_t from, const struct peer_message *message)
{
	struct core_peer *peer = core_peer_get(core, from);

	if (message->kind == PEER_WATERMARKS)
		receive_watermarks(core, from, message);
	else if (peer != NULL && shows_active_term(core, message))
		core->rollback.changed |= merge(&peer->watermark, &(struct watermark){ .active_term = message->term });
}

/* -- the leader of a follower that was rolled back -- */

void rollback_rejected(struct core *core, uint64_t from, uint64_t rejected, uint64_t last_index)
{
	struct core_peer *peer = core_peer_get(core, from);
	uint64_t match = core_match(core, from);

	/* An old log may not show this node as a voter. The follower accepts the watermarks now, from its leader. */
	if (peer != NULL)
		peer->share_due = true;
	if (last_index >= match || rejected > mirror_last(core->mirror) || !core_rule(core, 24))
		return;
	if (!libraft_reset_progress(&core->raft, from, rejected + 1)) /* so that the library acts on this rejection */
		core_fatal(core, "the Raft library stores a follower's progress in an unknown format");
	log_warn("Resending log entries that a member acknowledged and then lost; its data directory was probably "
		 "restored from an older copy",
		 KV("subsystem_name", "raft"), KV_NUM("member", (int64_t)from),
		 KV_NUM("last_index", (int64_t)last_index), KV_NUM("acknowledged_index", (int64_t)match));
}

/* -- a rollback that nobody could detect -- */

void rollback_check_entry(struct core *core, uint64_t leader, uint64_t index, uint64_t term)
{
	uint64_t commit = core_commit(core), own;

	if (index == 0 || index > commit)
		return;
	own = mirror_term_of(core->mirror, index);
	if (own != 0 ? own != term : term > mirror_term_of(core->mirror, commit))
		core->io->diverged(core->ctx, leader, index, commit);
}
