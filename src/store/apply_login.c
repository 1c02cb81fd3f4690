/* SPDX-License-Identifier: Apache-2.0 */
/* Logins: created with a token, redeemed once, and then valid until they expire or are revoked. After that, a login
 * stays in the table for a while, so that its owner can be told why. Each command can be repeated without effect. */
#include "base/span_text.h"
#include "proto/pb.h"
#include "store/history.h"
#include "store/login.h"
#include "store/role_inside.h"

#include "base/fault.h"

#include <string.h>

enum { ENDED_KEPT_S = 30 * 24 * 3600 };

static int64_t now_s(const struct apply *a)
{
	return a->store->now_ms / 1000;
}

static enum code put(struct apply *a, const Pb__Login *login, struct err *err)
{
	struct span blob = message_pack_arena(login, a->arena);

	a->out->changed = true;
	return row_replace(a->store, TABLE_LOGIN, CELLS(TEXT(login->id), BLOB(blob)), err);
}

static int64_t end_of(const Pb__Login *login)
{
	return login->revoked_at != 0 ? login->revoked_at : login->expires_at;
}

/* Deletes the logins that ended long ago, and the one that ended first if the table is full. */
static enum code make_room(struct apply *a, bool *has_room, struct err *err)
{
	const Pb__Login *first = NULL;
	Pb__Login **logins;
	size_t n, left = 0;

	TRY(logins_read(a->store->db, a->arena, &logins, &n, err));
	for (size_t i = 0; i < n; i++) {
		if (end_of(logins[i]) < now_s(a) - ENDED_KEPT_S) {
			TRY(row_drop(a->store, TABLE_LOGIN, CELLS(TEXT(logins[i]->id)), NULL, err));
			continue;
		}
		left++;
		if (login_has_ended(logins[i], now_s(a)) && (first == NULL || end_of(logins[i]) < end_of(first)))
			first = logins[i];
	}
	*has_room = left < (size_t)fault_number("logins.max", LIMIT_LOGINS);
	if (*has_room || first == NULL)
		return CODE_OK;
	*has_room = true;
	return row_drop(a->store, TABLE_LOGIN, CELLS(TEXT(first->id)), NULL, err);
}

static enum code record(struct apply *a, const Pb__Login *login, Pb__HistoryAction action, struct err *err)
{
	return history_event(a->store, PB__OBJECT_KIND__LOGIN, action,
			     arena_printf(a->arena, "%s/%s", login->name, login->id), err);
}

enum code apply_login_create(struct apply *a, struct err *err)
{
	const Pb__LoginCreate *in = a->command->login_create;
	Pb__Login login = PB__LOGIN__INIT, *known;
	Pb__Role *role;
	bool has_room;

	TRY(login_read(a->store->db, in->id, a->arena, &known, err));
	if (known != NULL && !span_equal(pb_span(known->token_public_key), pb_span(in->token_public_key)))
		return outcome_refuse(a, CODE_ALREADY_EXISTS, "another login has the ID '%s'; try again", in->id);
	if (known != NULL)
		return CODE_OK;
	TRY(role_read(a->store->db, in->role, a->arena, &role, err));
	if (in->role[0] != '\0' && role == NULL)
		return outcome_refuse(a, CODE_NOT_FOUND, "there is no role '%s'; `" NAME " role show` lists the roles",
				      in->role);
	TRY(make_room(a, &has_room, err));
	if (!has_room)
		return outcome_refuse(a, CODE_RESOURCE_EXHAUSTED, "there are too many valid logins; revoke some first");
	TRY(store_raise_format(a->store, FORMAT_LOGINS, err));
	login.id = in->id;
	login.name = in->name;
	login.role = in->role;
	login.created_at = now_s(a);
	login.expires_at = now_s(a) + in->token_ttl_s;
	login.lifetime_s = in->lifetime_s;
	login.token_public_key = in->token_public_key;
	login.token_proof_key = in->token_proof_key;
	TRY(record(a, &login, PB__HISTORY_ACTION__CREATED, err));
	return put(a, &login, err);
}

enum code apply_login_redeem(struct apply *a, struct err *err)
{
	const Pb__LoginRedeem *in = a->command->login_redeem;
	struct err why = { 0 };
	Pb__Login *login;

	TRY(login_read(a->store->db, in->id, a->arena, &login, err));
	if (login_check_redeem(login, (struct span){ in->key_hash.data, in->key_hash.len }, now_s(a), &why) != CODE_OK)
		return outcome_refuse(a, why.code, "%s", why.text);
	if (login->used_at != 0)
		return CODE_OK;
	login->used_at = now_s(a);
	login->expires_at = now_s(a) + login->lifetime_s;
	login->key_hash = in->key_hash;
	login->proof_key = in->proof_key;
	login->client = in->client;
	login->address = in->address;
	return put(a, login, err);
}

static enum code revoke_login(struct apply *a, Pb__Login *login, const char *by, struct err *err)
{
	if (login->revoked_at != 0)
		return CODE_OK;
	if (!login_has_ended(login, now_s(a)))
		TRY(record(a, login, PB__HISTORY_ACTION__DELETED, err));
	login->revoked_at = now_s(a);
	login->revoked_by = by;
	return put(a, login, err);
}

enum code apply_login_revoke(struct apply *a, struct err *err)
{
	const Pb__LoginRevoke *in = a->command->login_revoke;
	Pb__Login **logins;
	size_t n;

	TRY(logins_read(a->store->db, a->arena, &logins, &n, err));
	for (size_t i = 0; i < n; i++)
		if (login_matches(logins[i], in->which))
			TRY(revoke_login(a, logins[i], in->by, err));
	return CODE_OK;
}

enum code logins_revoke_role(struct apply *a, const char *role, struct err *err)
{
	const char *by = arena_printf(a->arena, "the deletion of role '%s'", role);
	Pb__Login **logins;
	size_t n;

	TRY(logins_read(a->store->db, a->arena, &logins, &n, err));
	for (size_t i = 0; i < n; i++)
		if (strcmp(logins[i]->role, role) == 0)
			TRY(revoke_login(a, logins[i], by, err));
	return CODE_OK;
}

enum code logins_drop_unused(struct store *store, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Login **logins;
	size_t n;

	TRY(logins_read(store->db, arena, &logins, &n, err));
	for (size_t i = 0; i < n; i++)
		if (logins[i]->used_at == 0)
			TRY(row_drop(store, TABLE_LOGIN, CELLS(TEXT(logins[i]->id)), NULL, err));
	return CODE_OK;
}
