/* SPDX-License-Identifier: Apache-2.0 */
/* SVID: signing for workloads, by an agent that may (New...), by an admin (Mint...), for a server below us
 * (spire-api.md 4.3). Signing happens here, on the api loop: P-256 costs less than handing it over. */
#include "api/auth/auth.h"
#include "api/auth/auth_role.h"
#include "api/auth/may_sign.h"
#include "api/call/cached.h"
#include "api/handlers/batch.h"
#include "api/handlers/convert.h"
#include "api/handlers/svc.h"
#include "base/id.h"
#include "base/string_list.h"
#include "base/task.h"
#include "ca/csr.h"
#include "ca/jwt.h"
#include "ca/x509.h"
#include "server/holder_table.h"
#include "server/server.h"
#include "store/agent_name.h"
#include "store/served_bundle.h"
#include "svid.pb-c.h"

#include <sys/param.h>

static const char *sha256_hex(struct call *call, ProtobufCBinaryData bytes)
{
	return audit_sha256(call->arena, bytes.data, bytes.len);
}

/* For the audit log; NULL: it is off, or the agent has no name. No view may be open. */
static const char *audited_agent_name(struct call *call)
{
	OWN_STRUCT(view) view = NULL;

	return call_audits(call) && call_view(call, &view) == CODE_OK
		       ? view_agent_name(view, call->caller->id, call->arena)
		       : NULL;
}

/* --- BatchNewX509SVID --- */

/* Validates what the agent has sent for one item, and returns its SubjectPublicKeyInfo. */
typedef enum code key_reader(struct span sent, struct arena *arena, struct span *spki, struct err *err);

static enum code key_of_csr(struct span sent, struct arena *arena, struct span *spki, struct err *err)
{
	struct csr csr;

	if (csr_parse(sent.data, sent.len, arena, &csr, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "malformed CSR");
	if (csr_verify(&csr, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "invalid CSR signature");
	*spki = csr.spki;
	return CODE_OK;
}

/* tests/threats.md says why an agent need not prove that it has the private key. */
static enum code bare_key(struct span sent, struct arena *arena, struct span *spki, struct err *err)
{
	struct pubkey key;

	if (pubkey_parse(sent, arena, &key, err) != CODE_OK || pubkey_check_size(&key, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "invalid public key");
	*spki = key.der;
	return CODE_OK;
}

/* The items of a call that have passed all checks, and wait to be signed together. */
struct batch {
	struct call *call;
	const Pb__BatchNewX509SVIDRequest *in;
	Pb__BatchNewX509SVIDResponse *out;
	key_reader *read_key;
	struct keyring *keyring;
	struct x509_request *requests;
	struct spiffe_id *ids;
	const Pb__Entry **entries; /* of all items that were signed, by their place in the request */
	size_t n;
	const char *agent_name;
};

/* An entry of the caller's. That there is none, or that it is not the caller's, is said only once the leader has
 * confirmed it: *view may be another one then. */
static enum code authorized_entry(struct call *call, struct view **view, const char *id, Pb__Entry **out)
{
	enum code rc;

	do
		rc = call_authorized_entry(call, view, id, out);
	while (rc == CODE_NOT_FOUND && call_look_again(call, view, &rc));
	return rc;
}

/* The entry may be deleted or changed while a KeyManager or a CredentialComposer works. */
static enum code check_entry_again(struct call *call, struct view **view, const Pb__Entry *signed_for)
{
	Pb__Entry *entry;

	TRY(authorized_entry(call, view, signed_for->id, &entry));
	if (entry->revision_number != signed_for->revision_number)
		return err_set(call->err, CODE_ABORTED, "the entry was changed while its SVID was signed; try again");
	return CODE_OK;
}

/* An error has the text of the item's Status. */
static enum code add_item(struct batch *batch, struct view **view, size_t item)
{
	const Pb__NewX509SVIDParams *params = batch->in->params[item];
	struct call *call = batch->call;
	struct x509_request request = { .unique_id = call->server->config->unique_id };
	struct spiffe_id *id = &batch->ids[batch->n];
	struct err *err = call->err;
	Pb__Entry *entry;

	if (params->entry_id[0] == '\0')
		return err_set(err, CODE_INVALID_ARGUMENT, "missing entry ID");
	if (params->csr.len == 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "missing CSR");
	TRY(authorized_entry(call, view, params->entry_id, &entry));
	TRY(batch->read_key(pb_span(params->csr), call->arena, &request.spki, err));
	if (id_from_parts(entry->spiffe_id->trust_domain, entry->spiffe_id->path, call->arena, id, err) != CODE_OK)
		return err_wrap(err, CODE_INTERNAL, "entry has malformed SPIFFE ID");
	TRY(call_check_fail_closed(call, id->text, id->path, err));
	request.now_s = call_now_s(call);
	request.spiffe_id = id->text;
	request.dns_names = entry->dns_names;
	request.n_dns_names = entry->n_dns_names;
	request.ttl_s = entry->x509_svid_ttl > 0 ? entry->x509_svid_ttl : call->server->config->default_x509_svid_ttl_s;
	batch->requests[batch->n++] = request;
	batch->entries[item] = entry;
	return CODE_OK;
}

static void audit_new_x509(const struct batch *batch, const Pb__NewX509SVIDParams *params, enum code rc,
			   const Pb__X509SVID *svid, const char *serial)
{
	struct call *call = batch->call;

	CALL_AUDIT_ITEM(call, rc, call->err->text, KV("csr", sha256_hex(call, params->csr)),
			KV("entry_id", params->entry_id), KV("serial_num", serial), KV("agent_name", batch->agent_name),
			KV("spiffe_id", svid == NULL ? NULL : audit_id(call->arena, svid->id)),
			KV("expires_at", svid == NULL ? NULL : audit_time(call->arena, svid->expires_at)));
}

/* SPIRE's line of an item: with the entry's id once the parameters are all there. */
static void log_refused(struct call *call, const Pb__NewX509SVIDParams *params)
{
	bool whole = params->entry_id[0] != '\0' && params->csr.len > 0;

	call->fields = CALL_PAIRS(call, KV("entry_id", whole ? params->entry_id : NULL));
	call_log_err(call, call->err);
	call->fields = NULL;
}

/* Reports the next item. A failure is in call->err. */
static void add_result(struct batch *batch, enum code rc, const struct spiffe_id *id, const struct signed_x509 *chain)
{
	struct call *call = batch->call;
	const Pb__NewX509SVIDParams *params = batch->in->params[batch->out->n_results];
	Pb__BatchNewX509SVIDResponse__Result *result =
		pb_new(&pb__batch_new_x509_svidresponse__result__descriptor, call->arena);

	if (chain != NULL) {
		call->err->text[0] = '\0';
		result->svid = svid_to_proto(call, chain, id->td, id->path);
		holders_note_signed(&(struct issuance_note){ NULL, call->caller->id, id->text, params->entry_id,
							     chain->svid.cert, chain->svid.not_after_s });
	} else {
		log_refused(call, params);
	}
	result->status = status_new(call->arena, rc, call->err);
	audit_new_x509(batch, params, rc, result->svid, chain != NULL ? chain->svid.serial : NULL);
	batch->out->results[batch->out->n_results++] = result;
}

static void sign_items(struct batch *batch, struct view **view)
{
	struct call *call = batch->call;
	struct signed_x509 *all = NULL, one;

	if (batch->n > 0 && (sign_waits(batch->keyring, AUTHORITY_X509) || call->server->config->composers != NULL))
		view_close(TAKE(*view));
	if (batch->n > 1)
		all = sign_x509_many(batch->keyring, batch->requests, batch->n, call->arena);
	for (size_t i = 0; i < batch->n && !(all == NULL && task_cancelled()); i++) {
		const struct spiffe_id *id = &batch->ids[i];

		if (all != NULL || sign_x509(call->server, batch->keyring, &batch->requests[i],
					     call_sign_until_ms(call), call->arena, &one, call->err) == CODE_OK)
			add_result(batch, CODE_OK, id, all != NULL ? &all[i] : &one);
		else
			add_result(batch, call_sign_failed(call, "failed to sign X509-SVID"), NULL, NULL);
	}
	batch->n = 0;
}

/* The results keep the order of the request, so the waiting items come first. */
static void refuse_item(struct batch *batch, struct view **view, enum code rc)
{
	const struct err why = *batch->call->err;

	sign_items(batch, view);
	*batch->call->err = why;
	if (!task_cancelled())
		add_result(batch, rc, NULL, NULL);
}

/* The audit log then has two records for the item: the signature, and the refusal to deliver it. */
static void withhold_outdated(struct batch *batch, struct view **view)
{
	struct call *call = batch->call;

	view_close(TAKE(*view));
	for (size_t i = 0; i < batch->out->n_results; i++) {
		Pb__BatchNewX509SVIDResponse__Result *result = batch->out->results[i];
		enum code rc = result->svid != NULL ? check_entry_again(call, view, batch->entries[i]) : CODE_OK;

		if (rc == CODE_OK)
			continue;
		result->svid = NULL;
		result->status = status_new(call->arena, rc, call->err);
		log_refused(call, batch->in->params[i]);
		audit_new_x509(batch, batch->in->params[i], rc, NULL, NULL);
	}
}

static enum code sign_batch(struct call *call, const Pb__BatchNewX509SVIDRequest *req, key_reader *read_key,
			    Pb__BatchNewX509SVIDResponse *out)
{
	OWN_STRUCT(keyring) keyring = NULL;
	OWN_STRUCT(view) view = NULL;
	struct batch batch = { call, req, out, read_key };
	size_t size;

	if (req->n_params == 0)
		return err_set(call->err, CODE_INVALID_ARGUMENT, "missing parameters");
	TRY(call_limit(call, LIMITER_CSR, (unsigned)req->n_params,
		       "rejecting request due to certificate signing rate limiting"));
	TRY(call_keyring(call, &keyring));
	out->results = arena_alloc(call->arena, req->n_params * sizeof *out->results);
	size = MIN(sign_batch_size(call->server, keyring), req->n_params);
	batch.keyring = keyring;
	batch.agent_name = audited_agent_name(call);
	batch.requests = arena_alloc(call->arena, size * sizeof *batch.requests);
	batch.ids = arena_alloc(call->arena, size * sizeof *batch.ids);
	batch.entries = arena_alloc(call->arena, req->n_params * sizeof *batch.entries);
	for (size_t i = 0; i < req->n_params; i++) {
		enum code rc = add_item(&batch, &view, i);

		if (rc != CODE_OK)
			refuse_item(&batch, &view, rc);
		else if (batch.n == size || i + 1 == req->n_params)
			sign_items(&batch, &view);
		if (task_slice_is_over()) {
			view_close(TAKE(view));
			task_yield_slice();
		}
		if (task_cancelled())
			return err_set(call->err, CODE_CANCELLED, "context canceled");
	}
	if (auth_is_due_again(call))
		withhold_outdated(&batch, &view);
	return CODE_OK;
}

enum code svid_new_x509(struct call *call, const void *request, void *reply)
{
	return sign_batch(call, request, key_of_csr, reply);
}

enum code svid_new_x509_for_keys(struct call *call, const void *request, void *reply)
{
	return sign_batch(call, request, bare_key, reply);
}

/* --- JWT --- */

enum code svid_sign_jwt(struct call *call, const struct spiffe_id *id, const char *const *audience, size_t n_audience,
			int64_t ttl_s, bool jti, Pb__JWTSVID **out)
{
	OWN_STRUCT(keyring) keyring = NULL;
	const struct jwt_request request = {
		.spiffe_id = id->text,
		.audience = audience,
		.n_audience = n_audience,
		.issuer = call->server->config->jwt_issuer,
		.jti = jti,
		.ttl_s = ttl_s > 0 ? ttl_s : call->server->config->default_jwt_svid_ttl_s,
		.now_s = call_now_s(call),
	};
	struct jwt_svid svid;

	TRY(call_may_sign(call));
	TRY(call_check_fail_closed(call, id->text, id->path, call->err));
	keyring = sign_own(call->server, AUTHORITY_JWT);
	if (sign_jwt(call->server, keyring, &request, call_sign_until_ms(call), call->arena, &svid, call->err) !=
	    CODE_OK)
		return call_sign_failed(call, "failed to sign JWT-SVID");
	*out = pb_new(&pb__jwtsvid__descriptor, call->arena);
	(*out)->token = svid.token;
	(*out)->id = pb_new(&pb__spiffeid__descriptor, call->arena);
	(*out)->id->trust_domain = id->td;
	(*out)->id->path = id->path;
	(*out)->expires_at = svid.expires_at_s;
	(*out)->issued_at = svid.issued_at_s;
	return CODE_OK;
}

static enum code workload_id(struct call *call, const Pb__SPIFFEID *from, struct spiffe_id *id)
{
	enum code rc = CODE_INVALID_ARGUMENT;

	if (from == NULL)
		err_set(call->err, rc, "request must specify SPIFFE ID");
	else if (id_from_parts(from->trust_domain, from->path, call->arena, id, call->err) == CODE_OK &&
		 id_check_workload(id, call->server->td, call->err) == CODE_OK)
		return CODE_OK;
	return err_wrap(call->err, rc, "invalid SPIFFE ID");
}

static enum code may_mint(struct call *call, const struct spiffe_id *id, const char *const *dns_names, size_t n)
{
	Pb__Entry identity = PB__ENTRY__INIT;

	identity.spiffe_id = id_to_proto(call->arena, id->text);
	identity.dns_names = (const char **)dns_names;
	identity.n_dns_names = n;
	return auth_role_require(call, &(struct role_request){ PERMIT_MINT, .after = &identity });
}

/* A KeyManager or a CredentialComposer can take seconds, and the caller can lose its right in that time (V6). */
static enum code may_still_mint(struct call *call, const struct spiffe_id *id, const char *const *dns_names, size_t n)
{
	if (!call->caller->local)
		TRY(authorize(call));
	return may_mint(call, id, dns_names, n);
}

static const char *minter(struct call *call)
{
	return call->caller->id ?: arena_printf(call->arena, "local user %d", (int)call->caller->uid);
}

enum code svid_mint_jwt(struct call *call, const void *request, void *reply)
{
	const Pb__MintJWTSVIDRequest *req = request;
	Pb__MintJWTSVIDResponse *out = reply;
	struct spiffe_id id;

	CALL_AUDIT_ADD(call, KV("spiffe_id", req->id == NULL ? NULL : audit_id(call->arena, req->id)),
		       KV_NUM("ttl", req->ttl),
		       KV("audience", strings_join(call->arena, req->audience, req->n_audience, ",")));
	TRY(sign_check_jwt(call->server, call->err));
	TRY(workload_id(call, req->id, &id));
	if (req->n_audience == 0)
		return err_set(call->err, CODE_INVALID_ARGUMENT, "at least one audience is required");
	TRY(may_mint(call, &id, NULL, 0));
	TRY(svid_sign_jwt(call, &id, req->audience, req->n_audience, req->ttl, false, &out->svid));
	TRY(may_still_mint(call, &id, NULL, 0));
	holders_note_signed(
		&(struct issuance_note){ "mint", minter(call), id.text, .expires_s = out->svid->expires_at });
	return CODE_OK;
}

enum code svid_new_jwt(struct call *call, const void *request, void *reply)
{
	const Pb__NewJWTSVIDRequest *req = request;
	Pb__NewJWTSVIDResponse *out = reply;
	OWN_STRUCT(view) view = NULL;
	struct spiffe_id id;
	Pb__Entry *entry;

	CALL_AUDIT_ADD(call, KV("entry_id", req->entry_id),
		       KV("audience", strings_join(call->arena, req->audience, req->n_audience, ",")));
	TRY(call_limit(call, LIMITER_JSR, 1, "rejecting request due to JWT signing request rate limiting"));
	TRY(sign_check_jwt(call->server, call->err));
	TRY(authorized_entry(call, &view, req->entry_id, &entry));
	view_close(TAKE(view));
	TRY(workload_id(call, entry->spiffe_id, &id));
	if (req->n_audience == 0)
		return err_set(call->err, CODE_INVALID_ARGUMENT, "at least one audience is required");
	TRY(svid_sign_jwt(call, &id, req->audience, req->n_audience, entry->jwt_svid_ttl,
			  entry->additional_attributes != NULL && entry->additional_attributes->jwt_svid_include_jti,
			  &out->svid));
	if (auth_is_due_again(call))
		TRY(check_entry_again(call, &view, entry));
	view_close(TAKE(view));
	CALL_AUDIT_ADD(call, KV("spiffe_id", id.text), KV_NUM("ttl", entry->jwt_svid_ttl),
		       KV("agent_name", audited_agent_name(call)));
	holders_note_signed(&(struct issuance_note){ NULL, call->caller->id, id.text, req->entry_id,
						     .expires_s = out->svid->expires_at });
	return CODE_OK;
}

/* --- MintX509SVID --- */

static enum code check_minted(struct call *call, const struct csr *csr, struct spiffe_id *id)
{
	struct err *err = call->err;

	if (csr->n_uris == 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "CSR URI SAN is required");
	if (csr->n_uris > 1)
		return err_set(err, CODE_INVALID_ARGUMENT, "only one URI SAN is expected");
	if (id_parse(csr->uris[0], call->arena, id, err) != CODE_OK ||
	    id_check_workload(id, call->server->td, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "CSR URI SAN is invalid");
	for (size_t i = 0; i < csr->n_dns_names; i++)
		if (dns_check(csr->dns_names[i], err) != CODE_OK)
			return err_wrap(err, CODE_INVALID_ARGUMENT, "CSR DNS name is invalid");
	if (dns_check_overlap(csr->dns_names, csr->n_dns_names, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT,
				"CSR DNS name contains a wildcard that covers another non-wildcard name");
	return CODE_OK;
}

enum code svid_mint_x509(struct call *call, const void *request, void *reply)
{
	const Pb__MintX509SVIDRequest *req = request;
	Pb__MintX509SVIDResponse *out = reply;
	OWN_STRUCT(keyring) keyring = NULL;
	struct x509_request to_sign = { .now_s = call_now_s(call), .unique_id = call->server->config->unique_id };
	struct signed_x509 svid;
	struct spiffe_id id;
	struct csr csr;

	CALL_AUDIT_ADD(call, KV("csr", sha256_hex(call, req->csr)), KV_NUM("ttl", req->ttl));
	if (req->csr.len == 0)
		return err_set(call->err, CODE_INVALID_ARGUMENT, "missing CSR");
	if (csr_parse(req->csr.data, req->csr.len, call->arena, &csr, call->err) != CODE_OK)
		return err_wrap(call->err, CODE_INVALID_ARGUMENT, "malformed CSR");
	if (csr_verify(&csr, call->err) != CODE_OK)
		return err_wrap(call->err, CODE_INVALID_ARGUMENT, "failed to verify CSR signature");
	TRY(check_minted(call, &csr, &id));
	TRY(may_mint(call, &id, csr.dns_names, csr.n_dns_names));
	TRY(call_check_fail_closed(call, id.text, id.path, call->err));
	TRY(call_keyring(call, &keyring));
	to_sign.spiffe_id = id.text;
	to_sign.spki = csr.spki;
	to_sign.dns_names = csr.dns_names;
	to_sign.n_dns_names = csr.n_dns_names;
	to_sign.ttl_s = req->ttl > 0 ? req->ttl : call->server->config->default_x509_svid_ttl_s;
	/* Some relying parties take a host, a user or a group from the subject, so a role gets the default subject. */
	if ((call->caller->roles == NULL &&
	     x509_filter_subject(csr.subject, call->arena, &to_sign.subject, call->err) != CODE_OK) ||
	    sign_x509(call->server, keyring, &to_sign, call_sign_until_ms(call), call->arena, &svid, call->err) !=
		    CODE_OK)
		return call_sign_failed(call, "failed to sign X509-SVID");
	TRY(may_still_mint(call, &id, csr.dns_names, csr.n_dns_names));
	out->svid = svid_to_proto(call, &svid, id.td, id.path);
	holders_note_signed(
		&(struct issuance_note){ "mint", minter(call), id.text, NULL, svid.svid.cert, svid.svid.not_after_s });
	CALL_AUDIT_ADD(call, KV("spiffe_id", id.text), KV("serial_num", arena_strdup(call->arena, svid.svid.serial)),
		       KV("dns_name", strings_join(call->arena, csr.dns_names, csr.n_dns_names, ",")),
		       KV("expires_at", audit_time(call->arena, svid.svid.not_after_s)));
	return CODE_OK;
}

/* --- NewDownstreamX509CA --- */

static void downstream_chain(struct call *call, const struct signed_x509 *ca, Pb__NewDownstreamX509CAResponse *out)
{
	Pb__X509SVID *chain = svid_to_proto(call, ca, "", "");

	out->n_ca_cert_chain = chain->n_cert_chain;
	out->ca_cert_chain = chain->cert_chain;
}

enum code svid_new_downstream_ca(struct call *call, const void *request, void *reply)
{
	const Pb__NewDownstreamX509CARequest *req = request;
	Pb__NewDownstreamX509CAResponse *out = reply;
	OWN_STRUCT(keyring) keyring = NULL;
	OWN_STRUCT(view) view = NULL;
	int64_t ttl_s = req->preferred_ttl > 0 ? req->preferred_ttl : call->server->config->ca_ttl_s;
	struct signed_x509 ca;
	struct csr csr;
	Pb__Bundle *bundle;

	CALL_AUDIT_ADD(call, KV("csr", sha256_hex(call, req->csr)),
		       KV("trust_domain_id", audit_td(call->arena, call->server->td)));
	TRY(call_limit(call, LIMITER_CSR, 1, "rejecting request due to downstream CA signing rate limit"));
	if (csr_parse(req->csr.data, req->csr.len, call->arena, &csr, call->err) != CODE_OK)
		return err_wrap(call->err, CODE_INVALID_ARGUMENT, "malformed CSR");
	if (csr_verify(&csr, call->err) != CODE_OK)
		return err_wrap(call->err, CODE_INVALID_ARGUMENT, "invalid CSR signature");
	TRY(call_keyring(call, &keyring));
	if (sign_downstream(call->server, keyring, csr.spki, ttl_s, call_sign_until_ms(call), call->arena, &ca,
			    call->err) != CODE_OK)
		return call_sign_failed(call, "failed to sign downstream X.509 CA");
	TRY(call_view(call, &view));
	TRY(view_served_bundle(view, call->server->td, call->arena, &bundle, call->err));
	downstream_chain(call, &ca, out);
	out->x509_authorities =
		arena_alloc(call->arena, (bundle->n_x509_authorities + 1) * sizeof *out->x509_authorities);
	for (size_t i = 0; i < bundle->n_x509_authorities; i++)
		out->x509_authorities[out->n_x509_authorities++] = bundle->x509_authorities[i]->asn1;
	CALL_AUDIT_ADD(call, KV("expires_at", audit_time(call->arena, ca.svid.not_after_s)),
		       KV("serial_num", arena_strdup(call->arena, ca.svid.serial)));
	return CODE_OK;
}

/* Answers every WIT method, with the status code of a SPIRE server that has WIT-SVIDs turned off. */
enum code svid_refuse_wit(struct call *call, const void *request __attribute__((unused)),
			  void *reply __attribute__((unused)))
{
	return err_set(call->err, CODE_UNIMPLEMENTED, "Trefoil does not issue WIT-SVIDs; use X509-SVIDs or JWT-SVIDs");
}
