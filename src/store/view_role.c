/* SPDX-License-Identifier: Apache-2.0 */
/* Reading roles. Their tables exist only from FORMAT_HISTORY on. */
#include "store/login.h"
#include "store/reader.h"
#include "store/role_inside.h"
#include "store/snapshot_token.h"

enum code role_read(struct db *db, const char *name, struct arena *arena, Pb__Role **out, struct err *err)
{
	bool has_table;

	*out = NULL;
	TRY(table_exists(db, TABLE_ROLE, &has_table, err));
	return has_table ? query_message(db, SQL_ROLE_GET, TEXT(name), &pb__role__descriptor, "role", arena, out, err)
			 : CODE_OK;
}

static enum code read_list(struct db *db, enum sql sql, const struct cell *cells, struct arena *arena, Pb__Role ***out,
			   size_t *n, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	*out = NULL;
	*n = 0;
	TRY(table_exists(db, TABLE_ROLE, &row, err));
	if (row)
		TRY(query_first(db, sql, cells, &q, &row, err));
	while (row) {
		Pb__Role *role = message_unpack(&pb__role__descriptor, column_blob(&q, 0), arena);

		if (role == NULL)
			return err_set(err, CODE_DATA_LOSS, "a role in '%s' is damaged", db->path);
		ARENA_PUSH(arena, *out, *n, role);
		TRY(query_step(&q, &row, err));
	}
	return CODE_OK;
}

enum code roles_read(struct db *db, struct arena *arena, Pb__Role ***out, size_t *n, struct err *err)
{
	return read_list(db, SQL_ROLE_ALL, NULL, arena, out, n, err);
}

enum code roles_read_of(struct db *db, const char *caller, struct arena *arena, struct roles *out, struct err *err)
{
	const char *login_id = login_id_of_caller(caller);
	Pb__Login *login;

	if (login_id == NULL)
		return read_list(db, SQL_ROLES_OF_MEMBER, CELLS(TEXT(caller)), arena, &out->items, &out->n, err);
	out->items = arena_zalloc(arena, sizeof *out->items);
	TRY(login_read(db, login_id, arena, &login, err));
	if (login != NULL && login->revoked_at == 0)
		TRY(role_read(db, login->role, arena, &out->items[0], err));
	out->n = out->items[0] != NULL;
	return CODE_OK;
}

enum code role_member_exists(struct db *db, const char *spiffe_id, bool *out, struct err *err)
{
	OWN_QUERY q = { 0 };

	TRY(table_exists(db, TABLE_ROLE, out, err));
	return *out ? query_first(db, SQL_ROLES_OF_MEMBER, CELLS(TEXT(spiffe_id)), &q, out, err) : CODE_OK;
}

enum code view_role(struct view *view, const char *name, struct arena *arena, Pb__Role **out, struct err *err)
{
	return role_read(view->db, name, arena, out, err);
}

enum code view_roles(struct view *view, struct arena *arena, Pb__Role ***out, size_t *n, struct err *err)
{
	return roles_read(view->db, arena, out, n, err);
}

enum code view_roles_of(struct view *view, const char *caller, struct arena *arena, struct roles *out, struct err *err)
{
	return roles_read_of(view->db, caller, arena, out, err);
}

enum code view_is_role_member(struct view *view, const char *spiffe_id, bool *out, struct err *err)
{
	return role_member_exists(view->db, spiffe_id, out, err);
}

enum code view_entry_for_roles(struct view *view, const struct roles *roles, Pb__Entry *entry, struct arena *arena,
			       Pb__Entry **out, struct err *err)
{
	struct span blob, shown;

	*out = roles == NULL ? entry : NULL;
	if (roles == NULL || entry == NULL || entry->spiffe_id == NULL ||
	    !roles_see(roles, PERMIT_ENTRIES_READ, spiffe_id_text(entry->spiffe_id, arena)))
		return CODE_OK;
	blob = message_pack_arena(entry, arena);
	TRY(snapshot_hide_token(view->db, blob, arena, &shown, err));
	*out = shown.data == blob.data ? entry : message_unpack(&pb__entry__descriptor, shown, arena);
	return CODE_OK;
}

enum code view_roles_decide(struct view *view, const struct roles *roles, const struct role_request *request,
			    struct arena *arena, struct role_decision *out, struct err *err)
{
	return roles_decide(view->db, roles, request, arena, out, err);
}

enum code view_roles_decide_write(struct view *view, const struct roles *roles, const Pb__ObjectWrite *write,
				  struct arena *arena, struct role_decision *out, struct err *err)
{
	return roles_decide_write(view->db, roles, write, arena, out, err);
}
