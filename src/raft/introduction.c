/* SPDX-License-Identifier: Apache-2.0 */
/* Brings back a node that trusts none of the running voters, because it has missed their joins or promotions.
 *
 *   leader  --ENDORSE (its own chain, extended to the member, and the members)-->  a member that is about to get a vote
 *   that member  --INTRODUCE (the chain, and the present members)-->  a node that rejects or ignores it
 *
 * A chain proves that its holder once was trusted, but not that it still is. A member that the node already trusts
 * also knows the removals, so the node first waits for such a member (learned_members.c). */
#include "raft/introduction.h"

#include "base/file.h"
#include "proto/pb.h"
#include "raft/endorsement.h"
#include "raft/learned_members.h"
#include "raft/member_reports.h"
#include "raft/member_table.h"
#include "raft/peers.h"

#include <string.h>
#include <sys/param.h>

enum {
	ENDORSE_MS = 3000,
	ROUND_MS = 2000,
	LEADERLESS_MS = 3000, /* before a node accepts an introduction */
	VERIFY_PAUSE_MS = 250 /* anyone can send a chain, and the Raft loop verifies it */
};

/* Raft loop. */
struct introduction {
	const char *path;   /* the file holds `stored` */
	struct buf stored;  /* the Introduction that the leader has given this node; empty: none */
	bool storing;       /* a task is writing the file */
	int64_t checked_ms; /* the last verification */
};

void introduction_init(struct replica *r)
{
	r->introduction = arena_zalloc(r->arena, sizeof *r->introduction);
	r->introduction->path = arena_printf(r->arena, "%s/endorsements", r->raft_dir);
}

void introduction_close(struct replica *r)
{
	buf_done(&r->introduction->stored);
}

static struct endorsement_table own_table(const struct replica *r)
{
	return (struct endorsement_table){ r->record.cluster_id, r->record.epoch, r->members->index, r->members->rows,
					   r->members->n };
}

/* The chain is empty in the first two voters, and after a promotion by release 0.5.0 or earlier. */
static Pb__Introduction *own_introduction(const struct replica *r, struct arena *arena)
{
	Pb__Introduction *own = message_unpack(&pb__introduction__descriptor, buf_span(&r->introduction->stored), arena)
					?: pb_new(&pb__introduction__descriptor, arena);

	if (own->endorsements == NULL)
		own->endorsements = pb_new(&pb__endorsements__descriptor, arena);
	return own;
}

/* The result points into the member table, so it must be encoded before the next wait. */
static Pb__MembersAnswer *present_members(const struct replica *r, struct arena *arena)
{
	Pb__MembersAnswer *present = pb_new(&pb__members_answer__descriptor, arena);

	present->index = r->members->index;
	present->members = arena_alloc(arena, r->members->n * sizeof *present->members);
	for (size_t i = 0; i < r->members->n; i++)
		if (!r->members->rows[i]->removed)
			present->members[present->n_members++] = r->members->rows[i];
	return present;
}

static size_t pins_of(const Pb__Member *row, struct pin pins[2])
{
	size_t n = 0;

	for (size_t i = 0; i < row->n_pins && n < 2; i++)
		if (row->pins[i].len == PIN_LEN)
			memcpy(pins[n++].bytes, row->pins[i].data, PIN_LEN);
	return n;
}

/* --- a promotion --- */

enum code introduction_endorse(struct replica *r, uint64_t member, struct err *err)
{
	const struct endorsement_table table = own_table(r);
	const Pb__Member *row = member_table_get(r, member);
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Introduction *given = own_introduction(r, arena);
	struct span ignored;
	struct pin pins[2];
	enum code rc;

	if (r->links == NULL || row == NULL || pins_of(row, pins) == 0)
		return err_set(err, CODE_UNAVAILABLE, "the member is not connected");
	TRY(endorsement_append(given->endorsements, peers_key(r), &pins[0], &table, arena, err));
	given->table = present_members(r, arena);
	rc = peer_rpc_ask(r, member, METHOD_ENDORSE, given, clock_mono_ms() + ENDORSE_MS, arena, &ignored, err);
	if (rc == CODE_OK)
		return CODE_OK;
	return err_set(err, CODE_UNAVAILABLE, "the member has not stored the leader's endorsement: %s",
		       arena_strdup(arena, err->text));
}

enum code introduction_store(struct replica *r, struct peer_rpc *rpc, struct err *err)
{
	struct introduction *self = r->introduction;
	enum code rc;

	if (self->storing)
		return err_set(err, CODE_UNAVAILABLE, "its disk is still writing an earlier one");
	self->storing = true;
	rc = file_replace(self->path, rpc->request->body, NULL, err);
	self->storing = false;
	TRY(rc);
	self->stored.len = 0;
	buf_append(&self->stored, rpc->request->body.data, rpc->request->body.len);
	return CODE_OK;
}

/* --- the node that returns --- */

enum code introduction_handle(struct replica *r, struct peer_rpc *rpc, struct err *err)
{
	const struct endorsement_table table = own_table(r);
	const Pb__Introduction *in = rpc->in;
	struct replica_view view;

	replica_view(r, &view);
	if (r->role.leader != 0 || clock_mono_ms() - MAX(view.leader_heard_ms, r->began_ms) < LEADERLESS_MS ||
	    !log_is_due(&r->introduction->checked_ms, VERIFY_PAUSE_MS))
		return err_set(err, CODE_UNAVAILABLE, "this node needs no introduction at present");
	if (in->table == NULL || rpc->request->joining == NULL ||
	    !endorsement_proves(in->endorsements, &rpc->request->pin, &table))
		return err_set(err, CODE_PERMISSION_DENIED, "no member that this node trusts has endorsed the key");
	learned_members_take(r, in->table, rpc->request->joining->name);
	return CODE_OK;
}

/* --- the member that introduces itself --- */

/* The member rejects this node's key, or may still take this node for a signer. */
static bool needs_introduction(const struct replica *r, uint64_t member, uint64_t endorsed_at)
{
	const struct member_report *report = member_reports_get(r, member);
	struct link_status link;

	if (!peers_is_up(r, member, &link))
		return link.rejects_key;
	return report != NULL && report->connected && report->leader == 0 && report->applied < endorsed_at;
}

/* The last endorsement is this node's own. It links the endorsed key to the current one.
 * After a power cut, this node's table can lack its own promotion, and only an election would let the node apply the
 * promotion again. The table that came with the endorsement has it. */
static enum code encode_introduction(struct replica *r, Pb__Introduction *own, struct arena *arena, struct span *out)
{
	struct endorsement_table table = own_table(r);

	if (own->table == NULL || own->table->index <= table.index)
		own->table = present_members(r, arena);
	table.index = own->table->index;
	TRY(endorsement_append(own->endorsements, peers_key(r), peers_pin(r), &table, arena, NULL));
	*out = message_pack_arena(own, arena);
	return CODE_OK;
}

/* The request uses a joining node's connection, because the member does not accept this node's key yet. */
static void introduce_if_needed(struct replica *r, const Pb__Member *row)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Introduction *own = own_introduction(r, arena);
	const Pb__Endorsements *chain = own->endorsements;
	const char *address = arena_strdup(arena, row->address);
	const struct link_self self = peers_hello(r);
	struct pin pins[2];
	struct link_stranger request = { &address, 1, pins, pins_of(row, pins), &self, METHOD_INTRODUCE };
	struct link_answer answer;
	struct link_peer peer;

	if (row->removed || row->id == r->id || chain->n_items == 0 ||
	    !needs_introduction(r, row->id, chain->items[chain->n_items - 1]->index) ||
	    encode_introduction(r, own, arena, &request.body) != CODE_OK)
		return;
	request.deadline_ms = clock_mono_ms() + ROUND_MS;
	link_join(r->links, &request, arena, &peer, &answer, NULL); /* the next round shows whether it has helped */
}

static void run(void *replica)
{
	struct replica *r = replica;
	struct introduction *self = r->introduction;
	OWN_STRUCT(arena) arena = arena_new();
	struct span stored;

	if (file_read(self->path, arena, &stored, NULL) == CODE_OK && self->stored.len == 0)
		buf_append(&self->stored, stored.data, stored.len);
	while (task_sleep(ROUND_MS) == CODE_OK)
		for (size_t i = 0; i < r->members->n && r->links != NULL; i++)
			introduce_if_needed(r, r->members->rows[i]);
}

void introduction_start(struct replica *r)
{
	raft_loop_spawn(r, "introduce this node", run, r);
}
