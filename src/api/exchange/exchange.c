/* SPDX-License-Identifier: Apache-2.0 */
/* A token is a bearer credential that third parties issue, so it never yields an administrator or a downstream CA. An
 * issuer's `path` yields only IDs to which nothing else gives a meaning. */
#include "api/exchange/exchange.h"

#include "api/auth/auth.h"
#include "api/auth/may_sign.h"
#include "api/handlers/convert.h"
#include "api/handlers/svc.h"
#include "authority/sign.h"
#include "availability/availability.h"
#include "base/clock.h"
#include "base/log_queue.h"
#include "base/pem_text.h"
#include "base/string_list.h"
#include "base/utf8.h"
#include "ca/csr.h"
#include "server/admin_ids.h"
#include "server/holder_table.h"
#include "store/expiry.h"
#include "store/object.h"
#include "store/role.h"

#include <string.h>

#define DENY(call, ...) err_set((call)->err, CODE_PERMISSION_DENIED, __VA_ARGS__)

enum { LISTED_MAX = 8, RSA_BITS_MIN = 2048 };

/* --- the decision --- */

struct matches {
	struct call *call;
	const struct config_issuer *issuer;
	const char *wanted;
	Pb__Entry *first; /* the oldest */
	const char *ids[LISTED_MAX];
	size_t n_ids;
};

static bool names_customer(const struct config_issuer *issuer, const Pb__Entry *entry, struct arena *arena)
{
	for (size_t i = 0; i < entry->n_selectors; i++) {
		char *value = arena_strdup(arena, entry->selectors[i]->value);
		const char *claim = strsep(&value, ":");

		if (value != NULL && issuer_claim_names_customer(issuer, claim, value, arena))
			return true;
	}
	return false;
}

static enum code add_match(const struct entry_row *row, void *ctx, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct matches *m = ctx;
	Pb__Entry *entry;

	TRY(pb_parse(&pb__entry__descriptor, row->blob, arena, (void **)&entry, err));
	if (entry_has_expired(entry, call_now_s(m->call)))
		return CODE_OK;
	if (m->issuer->flaw != NULL && !names_customer(m->issuer, entry, arena))
		return CODE_OK;
	if ((m->wanted != NULL && strcmp(m->wanted, row->spiffe_id) != 0) || m->n_ids == LISTED_MAX ||
	    strings_have(&(struct strings){ m->ids, m->n_ids }, row->spiffe_id))
		return CODE_OK;
	m->ids[m->n_ids++] = arena_strdup(m->call->arena, row->spiffe_id);
	return m->n_ids > 1 ? CODE_OK
			    : pb_parse(&pb__entry__descriptor, row->blob, m->call->arena, (void **)&m->first, err);
}

static enum code use_template(struct call *call, struct view *view, const struct oidc_token *token,
			      struct exchange_grant *out)
{
	const char *path, *agents = call->server->config->attesting_path;
	uint64_t n_entries;
	bool has_role;

	if (token->issuer->flaw != NULL)
		return DENY(call, "no matching entry names the customer, and %s", token->issuer->flaw);
	if (token->issuer->path == NULL)
		return DENY(call, "no entry matches the token's claims and any requested SPIFFE ID");
	TRY(oidc_path(token, call->arena, &path, call->err));
	TRY(id_from_parts(call->server->td, path, call->arena, &out->id, call->err));
	TRY(view_is_role_member(view, out->id.text, &has_role, call->err));
	TRY(view_entry_count(view, &(struct entry_filter){ .spiffe_id = out->id.text }, &n_entries, call->err));
	if (has_role || n_entries > 0 || (agents != NULL && strncmp(path, agents, strlen(agents)) == 0))
		return DENY(call, "%s has entries or rights, so only a matching entry can give it to a token",
			    out->id.text);
	return CODE_OK;
}

static enum code decide(struct call *call, struct view *view, const struct oidc_token *token, const char *wanted,
			struct exchange_grant *out)
{
	static const Pb__Entry no_entry = PB__ENTRY__INIT;
	Pb__SelectorMatch claims = PB__SELECTOR_MATCH__INIT;
	struct entry_filter filter = { .selectors = &claims };
	struct matches m = { call, token->issuer, wanted };
	bool admin, downstream;

	*out = (struct exchange_grant){ .entry = &no_entry };
	claims.match = PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_SUBSET;
	claims.selectors = token->selectors;
	claims.n_selectors = token->n_selectors;
	filter.parent_id =
		arena_printf(call->arena, "spiffe://%s" EXCHANGE_PARENT "%s", call->server->td, token->issuer->name);
	if (claims.n_selectors > 0) /* an empty filter would match all */
		TRY(view_entries(view, &filter, 0, 0, add_match, &m, call->err));
	if (m.n_ids > 1)
		return err_set(call->err, CODE_FAILED_PRECONDITION,
			       "the token matches several SPIFFE IDs; choose one with spiffe_id: %s",
			       strings_join(call->arena, m.ids, m.n_ids, " "));
	out->entry = m.first ?: &no_entry;
	if (m.first != NULL)
		TRY(id_parse(m.ids[0], call->arena, &out->id, call->err));
	else /* also beside an unwanted entry, with which one role could otherwise block the jobs of all teams */
		TRY(use_template(call, view, token, out));
	if (wanted != NULL && strcmp(wanted, out->id.text) != 0)
		return DENY(call, "no entry with the requested SPIFFE ID matches the token's claims");
	TRY(view_stored_rights(view, out->id.text, &admin, &downstream, call->err));
	if (admin || downstream || admin_ids_have(call->server, out->id.text))
		return DENY(call, "%s has admin or downstream rights, which no token can get; use a role instead",
			    out->id.text);
	return CODE_OK;
}

enum code exchange_decide(struct call *call, const struct oidc_token *token, const char *wanted_id,
			  struct exchange_grant *out)
{
	OWN_STRUCT(view) view = NULL;
	enum code rc;

	if (availability_now(call->server->availability) == NODE_OUT)
		return availability_refuse(call->server, call->err);
	if (wanted_id != NULL && wanted_id[0] == '/')
		wanted_id = id_join(call->server->td, wanted_id, call->arena);
	TRY(call_may_sign(call));
	TRY(call_view(call, &view));
	do
		rc = decide(call, view, token, wanted_id != NULL && wanted_id[0] != '\0' ? wanted_id : NULL, out);
	while (rc == CODE_PERMISSION_DENIED && call_look_again(call, &view, &rc));
	TRY(rc);
	call->authorized_ms = clock_mono_ms();
	return call_check_fail_closed(call, out->id.text, out->id.path, call->err);
}

/* --- one exchange --- */

struct exchange {
	struct call *call;
	const char *method, *wanted_id;
	struct oidc_token token;
	struct exchange_grant grant;
	const char *serial, *audience;
	struct span certificate;
	int64_t expires_s;
};

static enum code begin(struct exchange *x, const char *token)
{
	struct call *call = x->call;

	TRY(oidc_verify(call->server->exchange, token, call_now_s(call), call->arena, &x->token, call->err));
	return exchange_decide(call, &x->token, x->wanted_id, &x->grant);
}

/* NULL unless the client's text is a SPIFFE ID, because any other text could be a token. */
static const char *requested_id(const struct exchange *x)
{
	struct arena *arena = x->call->arena;
	const char *text = x->wanted_id[0] == '/' ? id_join(x->call->server->td, x->wanted_id, arena) : x->wanted_id;

	return id_parse(text, arena, &(struct spiffe_id){ 0 }, &(struct err){ 0 }) == CODE_OK ? text : NULL;
}

static void note_holder(const struct exchange *x)
{
	const char *holder =
		arena_printf(x->call->arena, "%s:%s", x->token.issuer->name, json_text_of(x->token.claims, "sub"));

	holders_note_signed(&(struct issuance_note){ "exchange", holder, x->grant.id.text, x->grant.entry->id,
						     x->certificate, x->expires_s });
}

/* Anyone can send invalid or expired tokens, so those get only a line in the log, which has a quota. */
static enum code finish(struct exchange *x, enum code rc)
{
	struct call *call = x->call;
	const struct log_pair *fields;

	if (rc == CODE_OK && clock_mono_ms() - call->authorized_ms >= AUTH_AGAIN_MS) /* the entry may be gone */
		rc = exchange_decide(call, &x->token, x->grant.id.text, &(struct exchange_grant){ 0 });
	if (rc == CODE_OK)
		note_holder(x);
	if (rc == CODE_OK && !call_audits(call))
		return rc;
	fields = CALL_PAIRS(call, KV("method", x->method), KV("issuer", x->token.issuer ? x->token.issuer->name : NULL),
			    KV("subject", json_text_of(x->token.claims, "sub")),
			    KV("jti", json_text_of(x->token.claims, "jti")),
			    KV("entry_id", x->grant.entry != NULL ? x->grant.entry->id : NULL),
			    KV("spiffe_id", rc == CODE_OK || x->wanted_id == NULL ? x->grant.id.text : requested_id(x)),
			    KV("serial_num", x->serial), KV("audience", x->audience),
			    KV("expires_at", rc == CODE_OK ? audit_time(call->arena, x->expires_s) : NULL));
	if (x->token.is_ours && rc != CODE_UNAUTHENTICATED)
		call_audit_item(call, rc, call->err->text, fields);
	if (rc == CODE_OK) {
		log_await_records(call->deadline_ms);
		return rc;
	}
	call->fields = fields;
	CALL_LOG(call, rc == CODE_CANCELLED ? LOG_DEBUG : LOG_WARN, "Token exchange failed",
		 KV("error", call->err->text));
	if (rc == CODE_UNAUTHENTICATED && x->token.awaits_keys)
		return err_set(call->err, CODE_UNAVAILABLE,
			       "the token's key is unknown; this node reads the issuer's keys again within 30 seconds");
	return rc == CODE_UNAUTHENTICATED ? err_set(call->err, rc, "invalid token") : rc;
}

/* Takes PEM or DER. */
static enum code read_csr(struct call *call, struct span body, struct csr *out)
{
	struct pem_text pem = pem_text(body);
	struct pem_block block;

	if (body.len > 0 && pem_next(&pem, call->arena, &block))
		body = block.der;
	if (body.len == 0 || csr_parse(body.data, body.len, call->arena, out, call->err) != CODE_OK)
		return err_set(call->err, CODE_INVALID_ARGUMENT,
			       "the body must be a CSR in PEM format; with curl, pass --data-binary @FILE");
	TRY(pubkey_require_rsa_bits(&out->key, RSA_BITS_MIN, call->err));
	return csr_verify(out, call->err) == CODE_OK ? CODE_OK
						     : err_wrap(call->err, CODE_INVALID_ARGUMENT, "invalid CSR");
}

static enum code issue_x509(struct exchange *x, const char *token, struct span body, struct buf *chain_pem)
{
	struct call *call = x->call;
	const struct config *config = call->server->config;
	struct x509_request request = { .unique_id = config->unique_id };
	OWN_STRUCT(keyring) keyring = NULL;
	struct signed_x509 chain;
	struct csr csr;

	TRY(begin(x, token));
	TRY(read_csr(call, body, &csr));
	TRY(call_keyring(call, &keyring));
	request.spiffe_id = x->grant.id.text;
	request.spki = csr.spki;
	request.dns_names = x->grant.entry->dns_names;
	request.n_dns_names = x->grant.entry->n_dns_names;
	request.ttl_s =
		x->grant.entry->x509_svid_ttl > 0 ? x->grant.entry->x509_svid_ttl : config->default_x509_svid_ttl_s;
	request.now_s = call_now_s(call);
	if (sign_x509(call->server, keyring, &request, call_sign_until_ms(call), call->arena, &chain, call->err) !=
	    CODE_OK)
		return call_sign_failed(call, "failed to sign X509-SVID");
	x->serial = arena_strdup(call->arena, chain.svid.serial);
	x->certificate = chain.svid.cert;
	x->expires_s = chain.svid.not_after_s;
	pem_write(chain_pem, "CERTIFICATE", chain.svid.cert);
	for (size_t i = 0; i < chain.n_above; i++)
		pem_write(chain_pem, "CERTIFICATE", chain.above[i]);
	return CODE_OK;
}

enum code exchange_x509(struct call *call, const char *token, const char *wanted_id, struct span csr,
			struct buf *chain_pem)
{
	struct exchange x = { call, "ExchangeX509SVID", wanted_id };
	enum code rc = finish(&x, issue_x509(&x, token, csr, chain_pem));

	if (rc != CODE_OK)
		chain_pem->len = 0;
	return rc;
}

static enum code issue_jwt(struct exchange *x, const char *token, struct strings audiences, Pb__JWTSVID **out)
{
	struct call *call = x->call;
	const char *all = strings_join(call->arena, audiences.items, audiences.n, ",");
	const Pb__Entry *entry;

	TRY(sign_check_jwt(call->server, call->err));
	TRY(begin(x, token));
	if (audiences.n == 0 || strings_have(&audiences, "") || !utf8_valid(all, strlen(all)))
		return err_set(call->err, CODE_INVALID_ARGUMENT, "audience is required, and must be UTF-8 text");
	entry = x->grant.entry;
	TRY(svid_sign_jwt(call, &x->grant.id, audiences.items, audiences.n, entry->jwt_svid_ttl,
			  entry->additional_attributes != NULL && entry->additional_attributes->jwt_svid_include_jti,
			  out));
	x->audience = all;
	x->expires_s = (*out)->expires_at;
	return CODE_OK;
}

enum code exchange_jwt(struct call *call, const char *token, const char *wanted_id, struct strings audiences,
		       Pb__JWTSVID **out)
{
	struct exchange x = { call, "ExchangeJWTSVID", wanted_id };

	return finish(&x, issue_jwt(&x, token, audiences, out));
}
