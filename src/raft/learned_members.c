/* SPDX-License-Identifier: Apache-2.0 */
/* A member table that this node has from another member. A node that is behind would reject or ignore a leader or a
 * candidate that has joined or was promoted since, and so would never receive that change. The learned table therefore
 * overrides the state's rows until the state has reached its index. There are three sources:
 *
 * - The response to a join. It is also saved in a file, in case the node exits before it has caught up.
 * - A trusted member that is ahead of this node, and has no leader or another leader than this node.
 * - A member that has proved that it is trusted (introduction.c). */
#include "raft/learned_members.h"

#include "base/file.h"
#include "base/file_later.h"
#include "proto/pb.h"
#include "raft/member_table.h"
#include "raft/peer_policy.h"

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

static void encode(Pb__Member **members, size_t n, uint64_t index, struct buf *out)
{
	Pb__MembersAnswer all = PB__MEMBERS_ANSWER__INIT;

	all.n_members = n;
	all.members = members;
	all.index = index;
	out->len = 0;
	pb_encode(&all, out);
}

enum code learned_members_save(struct replica *r, const Pb__ClusterJoinAnswer *answer, struct err *err)
{
	encode(answer->members, answer->n_members, answer->index, &r->learned->encoded);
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
	encode(r->members->rows, r->members->n, r->members->index, &rpc->response);
	return CODE_OK;
}

/* Most changes of a row are restarts, which are not worth a log line. */
static bool changes_trust(const struct replica *r, const Pb__MembersAnswer *table)
{
	for (size_t i = 0; i < table->n_members; i++) {
		const Pb__Member *row = table->members[i], *known = member_table_get(r, row->id);

		if (known == NULL || known->removed != row->removed || known->signer != row->signer)
			return true;
	}
	return false;
}

/* An introduction lacks the removed members, so a table with the same index can still be news. */
void learned_members_take(struct replica *r, const Pb__MembersAnswer *table, const char *source)
{
	bool is_news = changes_trust(r, table);

	if (table->index < r->members->index || (table->index == r->members->index && !is_news))
		return;
	if (is_news)
		log_info("Learned of membership changes that this node has missed", KV("subsystem_name", "raft"),
			 KV("source", source));
	encode(table->members, table->n_members, table->index, &r->learned->encoded);
	member_table_reload(r);
}

static void answered(struct replica *r, const struct peer_call *call, const struct link_answer *answer)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__MembersAnswer *table = peer_rpc_decode(answer, &pb__members_answer__descriptor, arena);

	if (table == NULL || peer_policy_level(r, call->member) != PEER_TRUSTED)
		return;
	learned_members_take(r, table, member_table_name(r, call->member));
}

void learned_members_request(struct replica *r, uint64_t member, const Pb__AboutAnswer *report)
{
	struct replica_view view;

	if (r->members->n == 0 || (report->leader != 0 && report->leader == r->role.leader))
		return;
	replica_view(r, &view);
	if (report->applied > view.applied)
		peer_rpc_start(r, member, METHOD_MEMBERS, (struct span){ 0 }, clock_mono_ms() + ASK_MS,
			       (struct peer_call){ answered });
}

static Pb__Member **find_row(const Pb__MembersAnswer *table, uint64_t id)
{
	for (size_t i = 0; i < table->n_members; i++)
		if (table->members[i]->id == id)
			return &table->members[i];
	return NULL;
}

void learned_members_merge(struct replica *r, struct arena *arena, Pb__MembersAnswer *table)
{
	const Pb__MembersAnswer *learned =
		message_unpack(&pb__members_answer__descriptor, buf_span(&r->learned->encoded), arena);
	size_t known = table->n_members;
	Pb__Member **all;

	if (learned == NULL || learned->n_members == 0)
		return;
	all = arena_alloc(arena, (known + learned->n_members) * sizeof *all);
	for (size_t i = 0; i < known; i++)
		all[i] = table->members[i];
	table->members = all;
	for (size_t i = 0; i < learned->n_members; i++) {
		Pb__Member *row = learned->members[i], **own = find_row(table, row->id);

		if (own == NULL && row->id != 0)
			all[table->n_members++] = row;
		else if (own != NULL && !(*own)->removed && learned->index > table->index)
			*own = row;
	}
	if (learned->index > table->index) {
		table->index = learned->index;
	} else if (table->n_members == known) {
		r->learned->encoded.len = 0;
		file_remove_later(r->learned->path);
	}
}
