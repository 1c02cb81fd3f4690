/* SPDX-License-Identifier: Apache-2.0 */
/* Changes of members: see member.h. Rules kept here: R8 (one server a change, order kept), R10 (never fewer than two
 * voters beside others), R11 (who must vote afterwards holds today's configuration), and the growth from one voter to
 * two. */
#include "raft/consensus/core_inside.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>

enum { TRANSFER_TRIES = 3 };

static void end_change(struct core *core, enum code code, const char *why)
{
	struct member *member = &core->member;

	member->state = MEMBER_IDLE;
	member->ended = member->change;
	member->change = NULL;
	member->ended_code = code;
	snprintf(member->ended_why, sizeof(member->ended_why), "%.*s", (int)sizeof(member->ended_why) - 1, why);
}

static void end_transfer(struct core *core, enum code code, const char *why)
{
	core->member.transfer_ended = true;
	core->member.transfer_code = code;
	snprintf(core->member.transfer_why, sizeof(core->member.transfer_why), "%.*s",
		 (int)sizeof(core->member.transfer_why) - 1, why);
}

/* -- preconditions, checked at the request and again just before the change is submitted
 * --------------------------------- */

/* R11. A node cannot campaign while it is no voter in its own log, and up to release 0.5.0 it does not vote either. */
static enum code check_majority(struct core *core, const struct conf *next, struct err *err)
{
	const struct mirror_conf *now = mirror_conf_last(core->mirror);
	unsigned fit = 0, voters = conf_voters(next);

	for (unsigned i = 0; i < next->n; i++) {
		uint64_t id = next->servers[i].id;
		const struct core_peer *peer = core_peer_get(core, id);

		if (next->servers[i].role != CONF_VOTER || !conf_is_voter(&now->conf, id))
			continue;
		if (id != core->id && (peer == NULL || peer->contact_ms < 0 ||
				       core->now - peer->contact_ms > 2 * (int64_t)core->election))
			continue;
		fit += core_match(core, id) >= now->index;
	}
	if (core_rule(core, 11) && fit <= voters / 2)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the change would leave %u voters, of which only %u are already voting, reachable and "
			       "up to date: without such a majority, no leader could be elected if this node failed",
			       voters, fit);
	return CODE_OK;
}

static enum code check_ready(struct core *core, struct err *err)
{
	const struct mirror_conf *now = mirror_conf_last(core->mirror);

	if (!core_is_leader(core))
		return err_set(err, CODE_UNAVAILABLE, "this node is not the leader");
	if (!core_ready(core)) /* R6 */
		return err_set(err, CODE_UNAVAILABLE, "the leader has not committed an entry in its term yet");
	if (core->frozen || core->member.transfer != NULL || raft_transferee(&core->raft) != 0)
		return err_set(err, CODE_UNAVAILABLE, "a leadership transfer is in progress");
	if (now->index > core->given)
		return err_set(err, CODE_UNAVAILABLE, "another membership change is in progress");
	return CODE_OK;
}

static enum code check_add(const struct core *core, const struct conf *now, const struct core_change *change,
			   struct err *err)
{
	if (conf_voters(now) < 2) /* R10 */
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "a single voter can add a second member only by sending it a Raft snapshot");
	if (core_is_removed(core, change->id)) /* R8, R12 */
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "member %" PRIu64 " was removed earlier, and member IDs cannot be reused", change->id);
	return CODE_OK;
}

static enum code check_role(const struct conf *now, const struct core_change *change, struct err *err)
{
	const struct conf_server *server = conf_get(now, change->id);

	if (server == NULL)
		return err_set(err, CODE_NOT_FOUND, "there is no member %" PRIu64, change->id);
	if (change->kind == CORE_PROMOTE && server->role == CONF_VOTER)
		return err_set(err, CODE_FAILED_PRECONDITION, "member %" PRIu64 " is already a voter", change->id);
	if (change->kind == CORE_DEMOTE && server->role != CONF_VOTER)
		return err_set(err, CODE_FAILED_PRECONDITION, "member %" PRIu64 " is not a voter", change->id);
	return CODE_OK;
}

/* The configuration that the change leads to, if it may be made now. */
static enum code next_conf(struct core *core, const struct core_change *change, struct conf *next, struct err *err)
{
	const struct conf *now = core_newest_conf(core);

	*next = *now;
	TRY(check_ready(core, err));
	if (change->kind == CORE_ADD) {
		TRY(check_add(core, now, change, err));
		TRY(conf_add(next, change->id, change->address, CONF_STANDBY, err));
	} else {
		TRY(check_role(now, change, err));
		if (change->id == core->id) /* R11: if the entry stayed uncommitted, this node could not campaign */
			return err_set(err, CODE_FAILED_PRECONDITION,
				       "member %" PRIu64 " is the leader: transfer leadership first", change->id);
		if (change->kind == CORE_REMOVE)
			TRY(conf_remove(next, change->id, err));
		else
			TRY(conf_set_role(next, change->id, change->kind == CORE_PROMOTE ? CONF_VOTER : CONF_STANDBY,
					  err));
	}
	if (conf_voters(next) < 2) /* R10 */
		return err_set(
			err, CODE_FAILED_PRECONDITION,
			"only one voter would remain, which is unsafe because other members may have conflicting log "
			"entries: add a member first");
	return check_majority(core, next, err);
}

/* -- doing it
 * ------------------------------------------------------------------------------------------------------------- */

static enum code submit_change(struct core *core, struct err *err)
{
	struct member *member = &core->member;
	OWN_BUF bytes = { 0 };
	struct entry *entry;
	struct conf next;
	int rv;

	TRY(next_conf(core, member->change, &next, err));
	conf_encode(&next, &bytes);
	entry = entry_new(mirror_last(core->mirror) + 1, raft_current_term(&core->raft), ENTRY_CHANGE, bytes.data,
			  bytes.len);
	member->index = entry->index;
	member->state = MEMBER_COMMITTING;
	rv = core_submit_entries(core, &entry, 1);
	entry_unref(entry);
	if (rv != 0) {
		member->state = MEMBER_IDLE;
		return err_set(err, CODE_UNAVAILABLE, "the membership change was rejected: %s", raft_strerror(rv));
	}
	return CODE_OK;
}

static uint64_t submit_noop(struct core *core)
{
	static const uint8_t zeros[8];
	uint64_t index = mirror_last(core->mirror) + 1;
	struct entry *entry = entry_new(index, raft_current_term(&core->raft), ENTRY_BARRIER, zeros, sizeof(zeros));
	int rv = core_submit_entries(core, &entry, 1);

	entry_unref(entry);
	return rv == 0 ? index : 0;
}

static void begin_catch_up(struct core *core)
{
	struct raft_event event = { .type = RAFT_CATCH_UP };
	uint64_t id = core->member.change->id;

	core->member.state = MEMBER_CATCHING_UP;
	event.catch_up.server_id = id;
	core_step(core, &event, NULL, 0);
	/* The library checks the progress only when the peer's log grows, so an idle cluster needs a new entry. */
	if (core->member.state == MEMBER_CATCHING_UP && core_match(core, id) >= mirror_last(core->mirror))
		submit_noop(core);
}

static void check_catch_up(struct core *core)
{
	struct err err = { 0 };
	enum code rc;
	int status;

	if (raft_catch_up(&core->raft, core->member.change->id, &status) != 0) {
		end_change(core, CODE_UNAVAILABLE, "the member is no longer in the cluster");
	} else if (status == RAFT_CATCH_UP_FINISHED) {
		rc = submit_change(core, &err);
		if (rc != CODE_OK)
			end_change(core, rc, err.text);
	} else if (status != RAFT_CATCH_UP_RUNNING) {
		/* No retry here: it would block every other change. The caller decides whom to promote next. */
		end_change(core, CODE_UNAVAILABLE, "the member is not catching up with the Raft log");
	}
}

static int order_transfer(struct core *core, uint64_t id)
{
	struct raft_event event = { .type = RAFT_TRANSFER };

	event.transfer.server_id = id;
	core->member.transfer_tries++;
	return core_step(core, &event, NULL, 0);
}

/* The library gives up after one election timeout: the one that is to lead lags behind the log, or its order was lost
 * on the way, or its disk has not stored its vote yet. It is tried again while no writes are let in: those would have it
 * lag once more. */
static void transfer_again(struct core *core)
{
	uint64_t id = core->member.transfer->id, behind = mirror_last(core->mirror) - core_match(core, id);
	char why[160];

	if (core->member.transfer_tries < TRANSFER_TRIES && order_transfer(core, id) == 0)
		return;
	if (behind > 0)
		snprintf(why, sizeof(why),
			 "the target did not become the leader within %u election timeouts: it is %" PRIu64
			 " log entries behind",
			 core->member.transfer_tries, behind);
	else
		snprintf(why, sizeof(why), "the target did not become the leader within %u election timeouts",
			 core->member.transfer_tries);
	end_transfer(core, CODE_UNAVAILABLE, why);
}

static void check_transfer(struct core *core)
{
	struct member *member = &core->member;

	if (member->transfer == NULL || member->transfer_ended)
		return;
	if (core_is_leader(core)) {
		if (raft_transferee(&core->raft) == 0)
			transfer_again(core);
	} else if (core->role.leader != 0) {
		end_transfer(core, CODE_OK, "");
	} else if (core->now - member->transfer_ms > (TRANSFER_TRIES + 3) * (int64_t)core->election) {
		end_transfer(core, CODE_UNKNOWN, "the leader stepped down, but no new leader is known yet");
	}
}

void member_check(struct core *core)
{
	struct member *member = &core->member;

	if (member->state == MEMBER_CATCHING_UP)
		check_catch_up(core);
	else if (member->state == MEMBER_COMMITTING && core->given >= member->index)
		end_change(core, CODE_OK, "");
	check_transfer(core);
}

void member_lost(struct core *core)
{
	struct member *member = &core->member;

	if (member->state == MEMBER_COMMITTING)
		/* A committed change has succeeded, even if this node no longer leads. */
		end_change(core, core->given >= member->index ? CODE_OK : CODE_UNKNOWN,
			   core->given >= member->index
				   ? ""
				   : "leadership was lost: the membership change may or may not take effect");
	else if (member->state == MEMBER_CATCHING_UP)
		end_change(core, CODE_UNAVAILABLE, "leadership was lost");
}

void member_tell(struct core *core)
{
	struct member *member = &core->member;
	struct core_change *change = member->ended;
	struct core_transfer *transfer = member->transfer;

	member->ended = NULL;
	if (change != NULL)
		change->done(change, member->ended_code, member->ended_why);
	if (transfer != NULL && member->transfer_ended) {
		member->transfer = NULL;
		member->transfer_ended = false;
		transfer->done(transfer, member->transfer_code, member->transfer_why);
	}
}

/* -- what the replica asks for
 * -------------------------------------------------------------------------------------------- */

enum code core_change(struct core *core, struct core_change *change, struct err *err)
{
	struct member *member = &core->member;
	struct conf next;

	if (member->state != MEMBER_IDLE || member->ended != NULL)
		return err_set(err, CODE_UNAVAILABLE, "another membership change is in progress");
	TRY(next_conf(core, change, &next, err));
	member->change = change;
	if (change->kind == CORE_PROMOTE) {
		begin_catch_up(core);
	} else {
		enum code rc = submit_change(core, err);

		if (rc != CODE_OK) {
			member->change = NULL;
			return rc;
		}
	}
	core_settle(core);
	return CODE_OK;
}

uint64_t core_append_noop(struct core *core)
{
	uint64_t index = check_ready(core, NULL) == CODE_OK ? submit_noop(core) : 0;

	core_settle(core);
	return index;
}

enum code core_transfer(struct core *core, struct core_transfer *transfer, struct err *err)
{
	uint64_t id = transfer->id;
	int rv;

	if (!core_is_leader(core))
		return err_set(err, CODE_UNAVAILABLE, "this node is not the leader");
	if (core->member.transfer != NULL || core->frozen)
		return err_set(err, CODE_UNAVAILABLE, "a leadership transfer is already in progress");
	if (id == core->id)
		return err_set(err, CODE_FAILED_PRECONDITION, "member %" PRIu64 " is already the leader", id);
	if (!conf_is_voter(core_newest_conf(core), id))
		return err_set(err, CODE_FAILED_PRECONDITION, "member %" PRIu64 " is not a voter", id);
	core->member.transfer_tries = 0;
	rv = order_transfer(core, id);
	if (rv != 0)
		return err_set(err, CODE_UNAVAILABLE, "cannot transfer leadership: %s", raft_strerror(rv));
	core->member.transfer = transfer;
	core->member.transfer_ms = core->now;
	core_settle(core);
	return CODE_OK;
}

void core_forget(struct core *core)
{
	struct member *member = &core->member;

	member->state = MEMBER_IDLE;
	member->change = member->ended = NULL;
	member->transfer = NULL;
	member->transfer_ended = false;
}

enum code core_step_down(struct core *core, struct err *err)
{
	if (!core_is_leader(core))
		return err_set(err, CODE_UNAVAILABLE, "this node is not the leader");
	if (core->member.transfer != NULL || core->frozen)
		return err_set(err, CODE_UNAVAILABLE, "a leadership transfer is already in progress");
	if (conf_voters(core_newest_conf(core)) < 2)
		return err_set(err, CODE_FAILED_PRECONDITION, "there is no other voter");
	core_adopt_term(core, raft_current_term(&core->raft) + 1);
	core_settle(core);
	return CODE_OK;
}

/* -- one voter to two (R10, V18)
 * -------------------------------------------------------------------------------------------- */

void core_freeze(struct core *core)
{
	core->frozen = true;
}

void core_thaw(struct core *core)
{
	core->frozen = false;
}

enum code core_grow_base(struct core *core, struct position *out, struct err *err)
{
	const struct mirror_conf *conf = mirror_conf_last(core->mirror);
	uint64_t last = mirror_last(core->mirror);

	if (!core_ready(core))
		return err_set(err, CODE_UNAVAILABLE, "this node is not the leader");
	if (conf->conf.n != 1)
		return err_set(err, CODE_FAILED_PRECONDITION, "the cluster already has %u members", conf->conf.n);
	if (!core->frozen || core->handed < last || core->durable < last || core->n_writes > 0 || conf->index > last)
		return err_set(err, CODE_UNAVAILABLE, "writes are still in progress");
	out->index = last;
	out->term = mirror_term_of(core->mirror, last);
	out->conf_index = conf->index;
	out->conf = conf->conf;
	return CODE_OK;
}

enum code core_grow(struct core *core, uint64_t id, const char *address, uint64_t *term, struct position *out,
		    struct err *err)
{
	struct position state;

	TRY(core_grow_base(core, &state, err));
	if (core_is_removed(core, id))
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "member %" PRIu64 " was removed earlier, and member IDs cannot be reused", id);
	TRY(conf_add(&state.conf, id, address, CONF_VOTER, err));
	/* The raised term keeps what the single voter, which leads without a vote, wrote in its own term apart from
	 * what either of the two will write. */
	state.conf_index = state.index;
	*term = raft_current_term(&core->raft) + 1;
	*out = state;
	return CODE_OK;
}
