/* SPDX-License-Identifier: Apache-2.0 */
/* Members that this node knows only from other members. The links accept them until the state has their rows. They
 * never override a row of the state. There are three sources:
 *
 * - The response to a join. These rows are also saved in a file, in case the node exits before it has caught up.
 * - A member that follows an unknown leader. That leader joined while this node was down. This node would reject the
 *   leader's key, and so never receive the log entry with the leader's row.
 * - A member that is ahead of this node and has no leader. The only candidate that can win may be unknown here, and may
 *   need this node's vote. */
#include "raft/learned_members.h"

#include "base/file.h"
#include "base/file_later.h"
#include "proto/pb.h"
#include "raft/member_table.h"

enum { ASK_MS = 900 };

struct learned_members {
	const char *path;   /* the file holds a MembersAnswer */
	struct buf encoded; /* Raft loop: a MembersAnswer; empty: none */
};

void learned_members_init(struct replica *r)
{
	r->learned = arena_zalloc(r->arena, sizeof *r->learned);
	r->learned->path = arena_printf(r->arena, "%s/introduced", r->raft_dir);
}

void learned_members_close(struct replica *r)
{
	buf_done(&r->learned->encoded);
}

bool learned_members_exist(const struct replica *r)
{
	return r->learned->encoded.len > 0;
}

static void encode(Pb__Member **members, size_t n, struct buf *out)
{
	Pb__MembersAnswer all = PB__MEMBERS_ANSWER__INIT;

	all.n_members = n;
	all.members = members;
	out->len = 0;
	pb_encode(&all, out);
}

enum code learned_members_save(struct replica *r, Pb__Member **members, size_t n, struct err *err)
{
	encode(members, n, &r->learned->encoded);
	return file_replace(r->learned->path, buf_span(&r->learned->encoded), NULL, err);
}

void learned_members_load(struct replica *r)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct span saved;

	if (file_read(r->learned->path, arena, &saved, NULL) == CODE_OK)
		buf_append(&r->learned->encoded, saved.data, saved.len);
}

enum code learned_members_handle(struct replica *r, struct peer_rpc *rpc, struct err *err __attribute__((unused)))
{
	encode(r->members->rows, r->members->n, &rpc->response);
	return CODE_OK;
}

static void answered(struct replica *r, const struct peer_call *call, const struct link_answer *answer)
{
	OWN_STRUCT(arena) arena = arena_new();
	const Pb__MembersAnswer *table = peer_rpc_decode(answer, &pb__members_answer__descriptor, arena);

	/* Rows are never deleted, so only a longer table has a new member. */
	if (table == NULL || table->n_members <= r->members->n)
		return;
	log_info("Learned of members that joined in this node's absence", KV("subsystem_name", "raft"),
		 KV("source", member_table_name(r, call->member)));
	r->learned->encoded.len = 0;
	buf_append(&r->learned->encoded, answer->body.data, answer->body.len);
	member_table_reload(r);
}

static bool may_know_more(struct replica *r, const Pb__AboutAnswer *report)
{
	struct replica_view view;

	if (report->leader != 0)
		return report->leader != r->id && member_table_get(r, report->leader) == NULL;
	replica_view(r, &view);
	return report->applied > view.applied;
}

void learned_members_request(struct replica *r, uint64_t member, const Pb__AboutAnswer *report)
{
	if (r->members->n == 0 || !may_know_more(r, report))
		return;
	peer_rpc_start(r, member, METHOD_MEMBERS, (struct span){ 0 }, clock_mono_ms() + ASK_MS,
		       (struct peer_call){ answered });
}

void learned_members_merge(struct replica *r, struct arena *arena, Pb__Member ***members, size_t *n)
{
	const Pb__MembersAnswer *heard =
		message_unpack(&pb__members_answer__descriptor, buf_span(&r->learned->encoded), arena);
	size_t known = *n;
	Pb__Member **all;

	if (heard == NULL || heard->n_members == 0)
		return;
	all = arena_alloc(arena, (known + heard->n_members) * sizeof *all);
	for (size_t i = 0; i < known; i++)
		all[i] = (*members)[i];
	for (size_t i = 0; i < heard->n_members; i++) {
		bool missing = heard->members[i]->id != 0;

		for (size_t k = 0; k < *n; k++)
			missing = missing && all[k]->id != heard->members[i]->id;
		if (missing)
			all[(*n)++] = heard->members[i];
	}
	*members = all;
	if (*n == known) {
		r->learned->encoded.len = 0;
		file_remove_later(r->learned->path);
	}
}
