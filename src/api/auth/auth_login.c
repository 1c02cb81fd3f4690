/* SPDX-License-Identifier: Apache-2.0 */
/* A login works without a leader, because operators need it most when the quorum is lost. That is as safe as it is for
 * a ban: a revocation returns only when every member in service has it on disk (V6). */
#include "api/auth/auth_login.h"

#include "ca/login_keys.h"
#include "server/server.h"
#include "store/login.h"

#include <string.h>

int64_t auth_login_now_s(const struct server *server)
{
	int64_t now_ms = replica_now_ms(server->replica), steady_ms = replica_steady_ms(server->replica);

	return (now_ms < steady_ms ? now_ms : steady_ms) / 1000;
}

/* A failure is only a TLS alert, but the client has learned the cause from LoginHello. */
enum code auth_login_identify(struct api_loop *api, const char *id, X509 *leaf, struct arena *arena,
			      struct auth_peer *out, struct err *err)
{
	EVP_PKEY *key = X509_get0_pubkey(leaf);
	OWN_STRUCT(view) view = NULL;
	uint8_t hash[LOGIN_KEY_LEN];
	Pb__Login *login;

	TRY(view_open(api->reader, &view, err));
	TRY(view_login(view, id, arena, &login, err));
	TRY(login_check(login, auth_login_now_s(api->server), err));
	if (key == NULL || login_key_hash(key, hash, err) != CODE_OK || login->key_hash.len != sizeof hash ||
	    memcmp(login->key_hash.data, hash, sizeof hash) != 0)
		return err_set(err, CODE_UNAUTHENTICATED, "the certificate does not have the key of login '%s'", id);
	*out = (struct auth_peer){ .id = login_caller(login, arena),
				   .not_before_s = login->used_at,
				   .not_after_s = login->expires_at };
	return CODE_OK;
}

bool auth_is_login(const struct caller *caller)
{
	return caller->id != NULL && login_id_of_caller(caller->id) != NULL;
}

enum code auth_login_check(struct call *call, bool *has_role)
{
	OWN_STRUCT(view) view = NULL;
	OWN_STRUCT(arena) arena = arena_new(); /* a stream is checked many times */
	Pb__Login *login;
	enum code rc;

	TRY(call_view(call, &view));
	TRY(view_login(view, login_id_of_caller(call->caller->id), arena, &login, call->err));
	rc = login_check(login, auth_login_now_s(call->server), call->err);
	call->hang_up |= rc != CODE_OK;
	*has_role = rc != CODE_OK || login->role[0] != '\0';
	return rc;
}
