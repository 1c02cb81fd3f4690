/* SPDX-License-Identifier: Apache-2.0 */
/* This node's row in the member table. The node writes the row at each start, and when it rotates its peer key
 * (availability.md V19):
 *
 *   row {old} -> the key file has the new key, signed by the old -> row {new, old} -> all have applied it -> row {new}
 *
 * A crash at any step is safe. A member accepts a key that is signed by a key it knows. Each start writes the row from
 * the key file, and keeps the previous key if the row has it. Only one task writes the row at a time. */
#include "raft/own_row.h"

#include "base/cond.h"
#include "base/fault.h"
#include "base/reason.h"
#include "base/string_list.h"
#include "raft/member_table.h"
#include "raft/peers.h"
#include "raft/raft_call.h"

#include <stdio.h>
#include <string.h>

enum {
	AGAIN_MS = 1000,
	POLL_MS = 50,
	LEADER_MS = 10 * 1000,
	RETIRE_MS = 5 * 1000,
	REPLY_MS = 200
};

struct pins {
	struct pin former;
	bool has_former;
	ProtobufCBinaryData encoded[2];
};

/* Raft loop. */
struct own_row {
	bool writing;  /* a task is writing the row */
	bool retiring; /* a task is waiting to remove the previous key */
};

void own_row_init(struct replica *r)
{
	r->own_row = arena_zalloc(r->arena, sizeof *r->own_row);
}

/* The previous key is the key in the row that differs from the current one. */
static void take_former(const struct replica *r, const Pb__Member *row, struct pins *pins)
{
	pins->has_former = false;
	for (size_t i = 0; row != NULL && i < row->n_pins && !pins->has_former; i++) {
		if (row->pins[i].len != PIN_LEN || memcmp(row->pins[i].data, peers_pin(r)->bytes, PIN_LEN) == 0)
			continue;
		memcpy(pins->former.bytes, row->pins[i].data, PIN_LEN);
		pins->has_former = true;
	}
}

static enum code put_row(struct replica *r, struct pins *pins, struct err *err)
{
	Pb__Command command = PB__COMMAND__INIT;
	Pb__MemberPut put = PB__MEMBER_PUT__INIT;
	const Pb__Member *known = member_table_get(r, r->id);
	Pb__Member self;

	peers_describe_self(r, &self, &pins->encoded[0]);
	self.pins = pins->encoded;
	if (pins->has_former)
		pins->encoded[self.n_pins++] = (ProtobufCBinaryData){ PIN_LEN, pins->former.bytes };
	self.signer = known != NULL && known->signer;
	put.member = &self;
	command.kind_case = PB__COMMAND__KIND_MEMBER_PUT;
	command.member_put = &put;
	TRY(member_table_propose(r, &command, 0, NULL, err));
	member_table_reload(r);
	return CODE_OK;
}

static enum code create_table(struct replica *r, struct err *err)
{
	Pb__Command command = PB__COMMAND__INIT;
	Pb__ClusterFound found = PB__CLUSTER_FOUND__INIT;
	ProtobufCBinaryData pin;
	Pb__Member self;

	peers_describe_self(r, &self, &pin);
	found.cluster_id = r->record.cluster_id;
	found.member = &self;
	command.kind_case = PB__COMMAND__KIND_CLUSTER_FOUND;
	command.cluster_found = &found;
	return member_table_propose(r, &command, 0, NULL, err);
}

static enum code begin_writing(struct replica *r, int64_t deadline_ms, struct err *err)
{
	while (r->own_row->writing) {
		if (clock_mono_ms() > deadline_ms)
			return err_set(
				err, CODE_UNAVAILABLE,
				"another update of this node's member record is in progress: nothing was changed");
		TRY(task_sleep(POLL_MS));
	}
	if (r->links == NULL)
		return err_set(err, CODE_CANCELLED, "this node is stopping");
	r->own_row->writing = true;
	return CODE_OK;
}

/* --- the end of a rotation --- */

/* The members that have not applied `index`, as in "n3,n4". NULL: none. */
static const char *behind(struct replica *r, uint64_t index, struct arena *arena)
{
	struct replica_member *facts;
	size_t n = replica_members(r, arena, &facts), n_names = 0;
	const char **names = arena_alloc(arena, n * sizeof *names);

	for (size_t i = 0; i < n; i++)
		if (!facts[i].self && facts[i].applied < index)
			names[n_names++] = facts[i].name;
	return n_names == 0 ? NULL : strings_join(arena, names, n_names, ",");
}

static bool has_former(const struct replica *r)
{
	const Pb__Member *row = member_table_get(r, r->id);

	return row != NULL && row->n_pins > 1;
}

static enum code drop_former(struct replica *r)
{
	struct pins pins = { 0 };
	struct err err = { 0 };
	enum code rc;

	TRY(begin_writing(r, INT64_MAX, &err));
	fault_at("rotate.drop");
	rc = has_former(r) ? put_row(r, &pins, &err) : CODE_OK;
	r->own_row->writing = false;
	if (rc == CODE_OK)
		log_info("This node's previous peer key is no longer accepted", KV("subsystem_name", "raft"));
	return rc;
}

static void retire(void *arg)
{
	struct replica *r = arg;
	struct replica_view view;

	replica_view(r, &view);
	while (has_former(r)) {
		OWN_STRUCT(arena) arena = arena_new();
		enum code rc = behind(r, view.applied, arena) == NULL ? drop_former(r) : CODE_UNAVAILABLE;

		if (rc == CODE_CANCELLED || (rc != CODE_OK && task_sleep(AGAIN_MS / 2) != CODE_OK))
			break;
	}
	r->own_row->retiring = false;
}

static void begin_retiring(struct replica *r)
{
	if (r->own_row->retiring || !has_former(r))
		return;
	r->own_row->retiring = true;
	raft_loop_spawn(r, "retire the previous peer key", retire, r);
}

/* --- at a start --- */

static enum code register_once(struct replica *r, struct err *err)
{
	struct pins pins;
	enum code rc;

	TRY(begin_writing(r, INT64_MAX, err));
	take_former(r, member_table_get(r, r->id), &pins);
	rc = member_table_get(r, r->id) == NULL ? create_table(r, err) : put_row(r, &pins, err);
	r->own_row->writing = false;
	return rc;
}

static void register_self(void *arg)
{
	struct replica *r = arg;
	bool known = member_table_get(r, r->id) != NULL;
	struct err err = { 0 };

	while (register_once(r, &err) != CODE_OK) {
		if (err.code == CODE_ALREADY_EXISTS && known)
			log_fatal("Cannot register this node as a member; exiting", KV("error", err.text));
		if (err.code == CODE_CANCELLED || err.code == CODE_ALREADY_EXISTS || task_sleep(AGAIN_MS) != CODE_OK)
			return;
	}
	begin_retiring(r);
}

void own_row_register(struct replica *r)
{
	raft_loop_spawn(r, "register this node", register_self, r);
}

/* --- rotate-key --- */

struct rotation {
	bool force;
	int64_t deadline_ms;
	struct replica_peer_key now;
};

/* Checks for a leader before the key file is changed. */
static enum code may_rotate(struct replica *r, struct err *err)
{
	int64_t latest_ms = clock_mono_ms() + LEADER_MS;
	struct err why = { 0 };

	if (r->core == NULL || member_table_get(r, r->id) == NULL)
		return err_set(err, CODE_UNAVAILABLE,
			       "this node is not in the member list yet: nothing was changed");
	if (replica_barrier(r, latest_ms, &why) != CODE_OK)
		return err_set(err, why.code,
			       "cannot add the new key to the member list: %s; nothing was changed",
			       why.text);
	return CODE_OK;
}

static enum code change_key(struct replica *r, bool force, struct replica_peer_key *now, struct err *err)
{
	struct pins pins = { .former = *peers_pin(r), .has_former = !force };
	struct err why = { 0 };

	TRY(may_rotate(r, err));
	if (r->links == NULL)
		return err_set(err, CODE_CANCELLED, "this node is stopping: nothing was changed");
	TRY(peers_rotate_key(r, err));
	now->pin = *peers_pin(r);
	if (put_row(r, &pins, &why) != CODE_OK) {
		own_row_register(r); /* retries, as after a restart */
		return err_because(err, CODE_UNAVAILABLE, REASON_IN_DOUBT,
				   "outcome unknown: this node uses its new key, but the member list has not been "
				   "updated yet (%s); the node keeps retrying",
				   why.text);
	}
	fault_at("rotate.row");
	return CODE_OK;
}

static enum code former_is_gone(struct replica *r, int64_t deadline_ms, struct err *err)
{
	struct replica_view view;

	replica_view(r, &view);
	while (has_former(r)) {
		OWN_STRUCT(arena) arena = arena_new();
		const char *names;

		if (member_table_await_change(r, deadline_ms) == CODE_OK)
			continue;
		names = behind(r, view.applied, arena);
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the previous key rotation is not complete (waiting for %s to apply the new key): "
			       "nothing was changed; follow the remedy that `" NAME " status` shows for each listed "
			       "member, or pass -force to stop accepting the previous key now",
			       names == NULL ? "this node" : names);
	}
	return CODE_OK;
}

static enum code rotate(struct replica *r, void *args, struct err *err)
{
	struct rotation *rotation = args;
	int64_t end_ms = rotation->deadline_ms;
	struct replica_view view;
	enum code rc;

	if (!rotation->force)
		TRY(former_is_gone(r, end_ms, err));
	if (raft_call_is_abandoned(args))
		return err_set(err, CODE_CANCELLED, "the caller has left");
	TRY(begin_writing(r, end_ms, err));
	rc = !rotation->force && has_former(r)
		     ? err_set(err, CODE_UNAVAILABLE, "another key rotation has just started: nothing was changed")
		     : change_key(r, rotation->force, &rotation->now, err);
	r->own_row->writing = false;
	TRY(rc);
	log_info("This node has a new peer key", KV("subsystem_name", "raft"));
	begin_retiring(r);
	replica_view(r, &view);
	end_ms = clock_sooner(end_ms, RETIRE_MS);
	while (has_former(r) && member_table_await_change(r, end_ms) == CODE_OK)
		;
	if (has_former(r)) {
		OWN_STRUCT(arena) arena = arena_new();
		const char *names = behind(r, view.applied, arena);

		snprintf(rotation->now.pending, sizeof rotation->now.pending, "%s",
			 names == NULL ? r->cluster->name : names);
	}
	return CODE_OK;
}

enum code replica_rotate_key(struct replica *r, bool force, int64_t deadline_ms, struct replica_peer_key *out,
			     struct err *err)
{
	struct rotation rotation = { .force = force, .deadline_ms = deadline_ms - REPLY_MS };

	TRY(replica_check_cluster(r, err));
	TRY(raft_call_task(r, "run a cluster operation", rotate, &rotation, sizeof rotation, deadline_ms, err));
	*out = rotation.now;
	return CODE_OK;
}
