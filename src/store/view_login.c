/* SPDX-License-Identifier: Apache-2.0 */
#include "store/login.h"

#include "base/gotime.h"
#include "store/reader.h"
#include "store/state.h"

#include <string.h>

#define CALLER_PREFIX "login:"
#define NEW_TOKEN "; create a new token with `" NAME " login token` on a server"

enum code login_read(struct db *db, const char *id, struct arena *arena, Pb__Login **out, struct err *err)
{
	bool has_table;

	*out = NULL;
	TRY(table_exists(db, TABLE_LOGIN, &has_table, err));
	return has_table ? query_message(db, SQL_LOGIN_GET, TEXT(id), &pb__login__descriptor, "login", arena, out, err)
			 : CODE_OK;
}

enum code logins_read(struct db *db, struct arena *arena, Pb__Login ***out, size_t *n, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	*out = NULL;
	*n = 0;
	TRY(table_exists(db, TABLE_LOGIN, &row, err));
	if (row)
		TRY(query_first(db, SQL_LOGIN_ALL, NULL, &q, &row, err));
	while (row) {
		Pb__Login *login = message_unpack(&pb__login__descriptor, column_blob(&q, 0), arena);

		if (login == NULL)
			return err_set(err, CODE_DATA_LOSS, "a login in '%s' is damaged", db->path);
		ARENA_PUSH(arena, *out, *n, login);
		TRY(query_step(&q, &row, err));
	}
	return CODE_OK;
}

enum code view_login(struct view *view, const char *id, struct arena *arena, Pb__Login **out, struct err *err)
{
	return login_read(view->db, id, arena, out, err);
}

enum code view_logins(struct view *view, struct arena *arena, Pb__Login ***out, size_t *n, struct err *err)
{
	return logins_read(view->db, arena, out, n, err);
}

bool login_has_ended(const Pb__Login *login, int64_t now_s)
{
	return login->revoked_at != 0 || login->expires_at <= now_s;
}

bool login_matches(const Pb__Login *login, const char *which)
{
	return which[0] == '\0' || strcmp(login->id, which) == 0 || strcmp(login->name, which) == 0;
}

static enum code check_end(const Pb__Login *login, int64_t now_s, struct err *err)
{
	const char *what = login != NULL && login->used_at == 0 ? "login token" : "login";
	char time[GO_TIME_MAX];

	if (login == NULL)
		return err_set(err, CODE_UNAUTHENTICATED, "this cluster does not know the login" NEW_TOKEN);
	if (login->revoked_at != 0)
		return err_set(err, CODE_UNAUTHENTICATED, "the %s '%s' was revoked at %s by %s" NEW_TOKEN, what,
			       login->name, go_time_rfc3339(login->revoked_at, time), login->revoked_by);
	if (login->expires_at <= now_s)
		return err_set(err, CODE_UNAUTHENTICATED, "the %s '%s' expired at %s" NEW_TOKEN, what, login->name,
			       go_time_rfc3339(login->expires_at, time));
	return CODE_OK;
}

enum code login_check(const Pb__Login *login, int64_t now_s, struct err *err)
{
	return check_end(login != NULL && login->used_at != 0 ? login : NULL, now_s, err);
}

enum code login_check_redeem(const Pb__Login *login, struct span key_hash, int64_t now_s, struct err *err)
{
	char time[GO_TIME_MAX];

	TRY(check_end(login, now_s, err));
	if (login->used_at == 0 || (key_hash.len > 0 && key_hash.len == login->key_hash.len &&
				    memcmp(key_hash.data, login->key_hash.data, key_hash.len) == 0))
		return CODE_OK;
	return err_set(err, CODE_UNAUTHENTICATED,
		       "the login token was already used at %s by %s from %s; if that was not you, run `" NAME
		       " login revoke %s`" NEW_TOKEN,
		       go_time_rfc3339(login->used_at, time), login->client, login->address, login->id);
}

const char *login_caller(const Pb__Login *login, struct arena *arena)
{
	return arena_printf(arena, CALLER_PREFIX "%s/%s", login->name, login->id);
}

const char *login_id_of_caller(const char *caller)
{
	const char *slash = strncmp(caller, CALLER_PREFIX, strlen(CALLER_PREFIX)) == 0 ? strrchr(caller, '/') : NULL;

	return slash != NULL ? slash + 1 : NULL;
}
