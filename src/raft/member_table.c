/* SPDX-License-Identifier: Apache-2.0 */
/* The in-memory copy of the member table: the rows of the replicated state, and newer rows that this node has
 * learned from other members. The Raft configuration follows this table (member_task.c). */
#include "raft/member_table.h"

#include "raft/admission.h"
#include "raft/learned_members.h"
#include "raft/peers.h"

#include <string.h>

enum { PROPOSE_MS = 30 * 1000 };

void member_table_init(struct replica *r)
{
	r->members = arena_zalloc(r->arena, sizeof *r->members);
	condition_init(&r->members->changed);
}

void member_table_close(struct replica *r)
{
	arena_free(r->members->arena);
}

const Pb__Member *member_table_get(const struct replica *r, uint64_t id)
{
	for (size_t i = 0; i < r->members->n; i++)
		if (r->members->rows[i]->id == id)
			return r->members->rows[i];
	return NULL;
}

const Pb__Member *member_table_find(const struct replica *r, const char *name)
{
	for (size_t i = 0; i < r->members->n; i++)
		if (!r->members->rows[i]->removed && strcmp(r->members->rows[i]->name, name) == 0)
			return r->members->rows[i];
	return NULL;
}

const char *member_table_name(const struct replica *r, uint64_t id)
{
	const Pb__Member *member = member_table_get(r, id);

	return member == NULL ? "" : member->name;
}

void member_table_set(struct replica *r, struct arena *arena, Pb__Member **rows, size_t n)
{
	struct arena *previous = r->members->arena;

	pthread_mutex_lock(&r->lock);
	r->members->arena = arena;
	r->members->rows = rows;
	r->members->n = n;
	pthread_mutex_unlock(&r->lock);
	arena_free(previous);
}

static enum code read_rows(struct replica *r, struct arena *arena, Pb__MembersAnswer *out, struct err *err)
{
	OWN_STRUCT(view) view = NULL;

	if (r->reader == NULL)
		TRY(reader_follow(r->seat, &r->reader, err));
	TRY(view_open(r->reader, &view, err));
	out->index = view_revision(view);
	return view_members(view, arena, &out->members, &out->n_members, err);
}

void member_table_reload(struct replica *r)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct err err = { 0 };
	Pb__MembersAnswer table = PB__MEMBERS_ANSWER__INIT;
	size_t n_removed = 0;
	uint64_t *removed;

	if (r->links == NULL)
		return;
	if (read_rows(r, arena, &table, &err) != CODE_OK)
		replica_fail("Cannot read the state database; exiting", &err);
	learned_members_merge(r, arena, &table);
	if (table.n_members == 0) /* the first member has not written its row yet */
		return;
	removed = arena_alloc(arena, table.n_members * sizeof *removed);
	for (size_t i = 0; i < table.n_members; i++)
		if (table.members[i]->removed)
			removed[n_removed++] = table.members[i]->id;
	member_table_set(r, TAKE(arena), table.members, table.n_members);
	r->members->index = table.index;
	if (r->core != NULL)
		core_set_removed(r->core, removed, n_removed);
	admission_check_version(r);
	peers_set_members(r);
	member_table_notify(r);
}

void member_table_reload_soon(struct replica *r)
{
	if (r->cluster != NULL)
		raft_loop_signal(r, &r->members->reload, member_table_reload);
}

void member_table_notify(struct replica *r)
{
	condition_wake(&r->members->changed);
}

enum code member_table_await_change(struct replica *r, int64_t deadline_ms)
{
	return condition_wait(&r->members->changed, deadline_ms);
}

enum code member_table_propose(struct replica *r, const Pb__Command *command, int64_t deadline_ms, uint64_t *id,
			       struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Outcome *out;

	TRY(propose(r, command, deadline_ms != 0 ? deadline_ms : clock_mono_ms() + PROPOSE_MS, arena, &out, err));
	if (out->code != CODE_OK)
		return err_set(err, (enum code)out->code, "%s", out->message);
	if (id != NULL)
		*id = out->member->id;
	return CODE_OK;
}
