/* SPDX-License-Identifier: Apache-2.0 */
/* The calls that create, redeem, list and revoke logins (docs/design/logins.md). They work on a single server too. */
#include "access.pb-c.h"
#include "api/access/api_addresses.h"
#include "api/auth/auth_login.h"
#include "api/handlers/svc.h"
#include "base/token_text.h"
#include "ca/login_keys.h"
#include "server/server.h"
#include "store/login.h"
#include "store/role.h"
#include "store/store.h"

#include <inttypes.h>
#include <string.h>

enum { DAY_S = 24 * 3600 };

static enum code read_login(struct call *call, const char *id, Pb__Login **out)
{
	OWN_STRUCT(view) view = NULL;

	TRY(call_view(call, &view));
	return view_login(view, id, call->arena, out, call->err);
}

static const char *state_of(const Pb__Login *login, int64_t now_s)
{
	if (login_has_ended(login, now_s))
		return login->revoked_at != 0 && login->revoked_at <= login->expires_at ? "revoked" : "expired";
	return login->used_at == 0 ? "unused" : "active";
}

static void summarize(struct call *call, const Pb__Login *login, Pb__LoginSummary *out)
{
	out->id = login->id;
	out->name = login->name;
	out->role = login->role;
	out->state = state_of(login, auth_login_now_s(call->server));
	out->created_at = login->created_at;
	out->used_at = login->used_at;
	out->expires_at = login->expires_at;
	out->lifetime_s = login->lifetime_s;
	out->client = login->client;
	out->address = login->address;
	out->revoked_at = login->revoked_at;
	out->revoked_by = login->revoked_by;
}

static enum code propose_and_summarize(struct call *call, Pb__Command *command, const char *id, Pb__LoginSummary *out)
{
	Pb__Outcome *outcome;
	Pb__Login *login;

	TRY(call_propose(call, command, &outcome));
	TRY(read_login(call, id, &login));
	if (login == NULL)
		return err_set(call->err, CODE_UNAVAILABLE, "the login was deleted meanwhile");
	summarize(call, login, out);
	return CODE_OK;
}

static enum code check_time(struct call *call, const char *what, int64_t seconds, int max_days)
{
	if (seconds >= 1 && seconds <= (int64_t)max_days * DAY_S)
		return CODE_OK;
	return err_set(call->err, CODE_INVALID_ARGUMENT,
		       "%s must be between 1 second and %d days (%dh), not %" PRId64 " s", what, max_days,
		       max_days * 24, seconds);
}

enum code login_create(struct call *call, const void *request, void *reply)
{
	const Pb__LoginCreateRequest *in = request;
	Pb__Command *command = call_command(call, PB__COMMAND__KIND_LOGIN_CREATE);
	Pb__LoginCreate *create = command->login_create = pb_new(&pb__login_create__descriptor, call->arena);

	CALL_AUDIT_ADD(call, KV("login_id", in->id), KV("name", in->name), KV_NUM("ttl", in->lifetime_s),
		       KV("login_role", in->role[0] != '\0' ? in->role : NULL));
	if (!login_is_name(in->name))
		return err_set(call->err, CODE_INVALID_ARGUMENT, "the name of a login must have " LOGIN_NAME_RULE);
	if (!login_is_id(in->id) || in->token_public_key.len != LOGIN_KEY_LEN ||
	    in->token_proof_key.len != LOGIN_KEY_LEN)
		return err_set(call->err, CODE_INVALID_ARGUMENT, "the ID or the keys of the login are malformed");
	TRY(check_time(call, "the lifetime of a login", in->lifetime_s, LIMIT_LOGIN_DAYS));
	TRY(check_time(call, "the lifetime of a login token", in->token_ttl_s, LIMIT_LOGIN_TOKEN_DAYS));
	if (in->role[0] != '\0')
		TRY(role_check_name(in->role, call->err));
	create->id = in->id;
	create->role = in->role;
	create->name = in->name;
	create->lifetime_s = in->lifetime_s;
	create->token_ttl_s = in->token_ttl_s;
	create->token_public_key = in->token_public_key;
	create->token_proof_key = in->token_proof_key;
	return propose_and_summarize(call, command, in->id, reply);
}

/* --- the calls that anybody can make --- */

typedef bool holds_key_fn(const Pb__Login *login, const void *request);

/* Finds the login if the caller proves that it holds one of its keys. A wrong proof and an unknown ID look the same,
 * and neither causes a write. The login may be too new for this node, so the leader confirms a failure. */
static enum code find_proven(struct call *call, const char *id, holds_key_fn *holds_key, const void *request,
			     Pb__Login **out)
{
	TRY(read_login(call, id, out));
	if (*out != NULL && holds_key(*out, request))
		return CODE_OK;
	TRY(call_limit(call, LIMITER_GUESS, 1, "rejecting request due to login rate limiting"));
	TRY(call_confirm(call, NULL));
	TRY(read_login(call, id, out));
	if (*out != NULL && holds_key(*out, request))
		return CODE_OK;
	return err_set(call->err, CODE_NOT_FOUND, "unknown login");
}

static struct span proof_key_of(const Pb__Login *login, const Pb__LoginHelloRequest *in)
{
	return pb_span(in->with_token ? login->token_proof_key : login->proof_key);
}

static bool holds_proof_key(const Pb__Login *login, const void *request)
{
	const Pb__LoginHelloRequest *in = request;

	return login_is_proven(LOGIN_CLIENT, proof_key_of(login, in), pb_span(in->nonce), (struct span){ 0 },
			       pb_span(in->proof));
}

static enum code collect_facts(struct call *call, const Pb__Login *login, Pb__LoginFacts *facts)
{
	Pb__ApiAddresses addresses = PB__API_ADDRESSES__INIT;
	int64_t now_s = auth_login_now_s(call->server);
	const struct span *roots;
	struct err why = { 0 };

	if (login_has_ended(login, now_s)) { /* only LoginRedeem can tell whether a used token is the caller's */
		login_check_redeem(login, (struct span){ 0 }, now_s, &why);
		facts->refusal = arena_strdup(call->arena, why.text);
		CALL_LOG(call, LOG_WARN, "Refused an expired or revoked login",
			 KV("login", login_caller(login, call->arena)), KV("state", state_of(login, now_s)));
		return CODE_OK;
	}
	TRY(call_roots(call, &roots, &facts->n_roots));
	facts->roots = arena_alloc(call->arena, facts->n_roots * sizeof *facts->roots);
	for (size_t i = 0; i < facts->n_roots; i++)
		facts->roots[i] = pb_bytes(roots[i]);
	TRY(api_addresses(call, &addresses));
	facts->addresses = addresses.addresses;
	facts->n_addresses = addresses.n_addresses;
	facts->seconds_left = login->expires_at - now_s;
	facts->lifetime_s = login->lifetime_s;
	facts->now = now_s;
	return CODE_OK;
}

enum code login_hello_answer(struct call *call, const void *request, void *reply)
{
	const Pb__LoginHelloRequest *in = request;
	Pb__LoginFacts facts = PB__LOGIN_FACTS__INIT;
	Pb__LoginHello *out = reply;
	OWN_BUF bytes = { 0 };
	Pb__Login *login;

	TRY(find_proven(call, in->id, holds_proof_key, in, &login));
	TRY(collect_facts(call, login, &facts));
	pb_encode(&facts, &bytes);
	out->facts = (ProtobufCBinaryData){ bytes.len, arena_memdup(call->arena, bytes.data, bytes.len) };
	out->proof = (ProtobufCBinaryData){ LOGIN_KEY_LEN, arena_alloc(call->arena, LOGIN_KEY_LEN) };
	login_prove(LOGIN_SERVER, proof_key_of(login, in).data, in->nonce.data, buf_span(&bytes), out->proof.data);
	return CODE_OK;
}

static bool holds_token_key(const Pb__Login *login, const void *request)
{
	const Pb__LoginRedeemRequest *in = request;

	return login_claim_is_signed(pb_span(login->token_public_key), pb_span(in->claim), pb_span(in->signature));
}

enum code login_redeem(struct call *call, const void *request, void *reply)
{
	const Pb__LoginRedeemRequest *in = request;
	Pb__Command *command = call_command(call, PB__COMMAND__KIND_LOGIN_REDEEM);
	Pb__LoginRedeem *redeem = command->login_redeem = pb_new(&pb__login_redeem__descriptor, call->arena);
	Pb__LoginClaim *claim;
	Pb__Login *login;

	if (pb_parse(&pb__login_claim__descriptor, pb_span(in->claim), call->arena, (void **)&claim, NULL) != CODE_OK ||
	    !login_is_id(claim->id) || claim->key_hash.len != LOGIN_KEY_LEN || claim->proof_key.len != LOGIN_KEY_LEN ||
	    !token_is_word(claim->client))
		return err_set(call->err, CODE_INVALID_ARGUMENT, "the claim is malformed");
	CALL_AUDIT_ADD(call, KV("login_id", claim->id), KV("client", claim->client));
	TRY(find_proven(call, claim->id, holds_token_key, in, &login));
	CALL_AUDIT_ADD(call, KV("name", login->name));
	TRY(login_check_redeem(login, pb_span(claim->key_hash), auth_login_now_s(call->server), call->err));
	if (login->used_at != 0) { /* a retry, or a replay, which must not fill the log */
		summarize(call, login, reply);
		return CODE_OK;
	}
	redeem->id = claim->id;
	redeem->key_hash = claim->key_hash;
	redeem->proof_key = claim->proof_key;
	redeem->client = claim->client;
	redeem->address = call->caller->local ? "the socket" : call->caller->ip;
	TRY(propose_and_summarize(call, command, claim->id, reply));
	CALL_LOG(call, LOG_INFO, "Administrator logged in", KV("login", login_caller(login, call->arena)),
		 KV("client", claim->client));
	return CODE_OK;
}

/* --- listing and revoking --- */

static enum code list_matching(struct call *call, const char *which, Pb__Logins *out)
{
	OWN_STRUCT(view) view = NULL;
	Pb__Login **logins;
	size_t n;

	TRY(call_view(call, &view));
	TRY(view_logins(view, call->arena, &logins, &n, call->err));
	out->logins = arena_alloc(call->arena, n * sizeof *out->logins);
	for (size_t i = 0; i < n; i++) {
		if (!login_matches(logins[i], which))
			continue;
		out->logins[out->n_logins] = pb_new(&pb__login_summary__descriptor, call->arena);
		summarize(call, logins[i], out->logins[out->n_logins++]);
	}
	return CODE_OK;
}

enum code login_list(struct call *call, const void *request __attribute__((unused)), void *reply)
{
	return list_matching(call, "", reply);
}

enum code login_revoke(struct call *call, const void *request, void *reply)
{
	const Pb__LoginRevokeRequest *in = request;
	const struct caller *caller = call->caller;
	Pb__Command *command = call_command(call, PB__COMMAND__KIND_LOGIN_REVOKE);
	Pb__LoginRevoke *revoke = command->login_revoke = pb_new(&pb__login_revoke__descriptor, call->arena);
	Pb__Logins *out = reply;
	Pb__Outcome *outcome;

	CALL_AUDIT_ADD(call, KV("login", in->all ? "*" : in->which));
	if (in->all ? in->which[0] != '\0' : !login_is_name(in->which))
		return err_set(call->err, CODE_INVALID_ARGUMENT, "expected the name or the ID of a login");
	/* The applier would refuse too, but a read-only login must not be able to fill the log. */
	if (caller->roles != NULL && strcmp(in->which, login_id_of_caller(caller->id) ?: "*") != 0)
		return err_set(call->err, CODE_PERMISSION_DENIED,
			       "a login with a role can revoke only itself, with `" NAME " logout`");
	revoke->which = in->which;
	revoke->by = caller->local ? arena_printf(call->arena, "uid %" PRId64 " on a server", caller->uid) : caller->id;
	TRY(call_propose(call, command, &outcome));
	TRY(list_matching(call, in->which, out));
	if (out->n_logins == 0 && !in->all)
		return err_set(call->err, CODE_NOT_FOUND,
			       "no login has the name or ID '%s'; `" NAME " login list` shows the logins", in->which);
	if (outcome->changed)
		CALL_LOG(call, LOG_INFO, "Login revoked", KV("login", in->all ? "*" : in->which));
	return call_await_members(call);
}
