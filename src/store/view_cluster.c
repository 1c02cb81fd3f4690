/* SPDX-License-Identifier: Apache-2.0 */
/* Reading the cluster and its members. */
#include "store/reader.h"
#include "store/state.h"

#include "base/gotime.h"

enum code cluster_read(struct db *db, struct arena *arena, const char **id, uint64_t *epoch, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	TRY(query_first(db, SQL_CLUSTER_GET, NULL, &q, &row, err));
	if (!row)
		return err_set(err, CODE_DATA_LOSS, "state database '%s' is damaged: the cluster record is missing",
			       db->path);
	*id = arena_strdup(arena, column_text(&q, 0));
	*epoch = (uint64_t)column_int(&q, 1);
	return CODE_OK;
}

enum code view_cluster(struct view *view, struct arena *arena, const char **id, uint64_t *epoch, struct err *err)
{
	return cluster_read(view->db, arena, id, epoch, err);
}

enum code members_read(struct db *db, struct arena *arena, Pb__Member ***out, size_t *n, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	*out = NULL;
	*n = 0;
	TRY(query_first(db, SQL_MEMBER_ALL, NULL, &q, &row, err));
	while (row) {
		Pb__Member *member = message_unpack(&pb__member__descriptor, column_blob(&q, 1), arena);

		if (member == NULL)
			return err_set(err, CODE_DATA_LOSS, "a member record in '%s' is damaged", db->path);
		ARENA_PUSH(arena, *out, *n, member);
		TRY(query_step(&q, &row, err));
	}
	return CODE_OK;
}

enum code view_members(struct view *view, struct arena *arena, Pb__Member ***out, size_t *n, struct err *err)
{
	return members_read(view->db, arena, out, n, err);
}

enum code join_read(struct db *db, struct span hash, struct arena *arena, Pb__Join **out, struct err *err)
{
	return query_message(db, SQL_JOIN_GET, BLOB(hash), &pb__join__descriptor, "a cluster token record", arena, out,
			     err);
}

enum code view_join(struct view *view, struct span hash, struct arena *arena, Pb__Join **out, struct err *err)
{
	return join_read(view->db, hash, arena, out, err);
}

enum code join_check(const Pb__Join *join, int64_t now_ms, bool let_in, struct err *err)
{
	char expired[GO_TIME_MAX], now[GO_TIME_MAX];

	if (join == NULL)
		return err_set(err, CODE_NOT_FOUND,
			       "this cluster does not recognize the cluster token: create a new one with "
			       "`" NAME " cluster token` on any member");
	if (join->expires_at * 1000 <= now_ms)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the cluster token expired at %s (the cluster's time is %s): create a new one with "
			       "`" NAME " cluster token` on any member",
			       go_time_rfc3339(join->expires_at, expired), go_time_rfc3339(now_ms / 1000, now));
	if (join->uses == 0 && !let_in)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the cluster token has already been used: create a new one with `" NAME
			       " cluster token` on any member");
	return CODE_OK;
}
