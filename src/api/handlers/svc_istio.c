/* SPDX-License-Identifier: Apache-2.0 */
/* IstioCertificateService: certificates for the pods of a mesh whose proxies ask a CA themselves. They need no entry and no agent, so
 * what is known of an identity here may only take something from it: entries limit its lifetime, a ban refuses it, and one that has
 * rights at this server is not given out at all.
 *
 *   token ---> identity (istio.c) ---> state: limits ---> CSR: its key alone ---> signature ---> chain and roots
 *
 * A refusal is told as istiod tells it: a stranger hears no reason. That stands in the log and in the audit log. */
#include "api/attest/account_identity.h"
#include "api/attest/istio.h"
#include "api/auth/auth.h"
#include "api/auth/may_sign.h"
#include "api/handlers/convert.h"
#include "api/handlers/svc.h"
#include "authority/sign.h"
#include "base/clock.h"
#include "base/id.h"
#include "base/pem_text.h"
#include "ca/csr.h"
#include "istio.pb-c.h"
#include "server/holder_table.h"
#include "server/server.h"

#include <string.h>

/* call->err has the reason. At UNAVAILABLE proxies try again. */
static enum code refuse(struct call *call, enum code code, const char *text)
{
	CALL_AUDIT_ADD(call, KV("reason", call->err->text));
	call_log_failure(call, code, text, call->err->text);
	call->logged = true;
	return err_set(call->err, code, "%s", text);
}

/* --- what the state has of the identity --- */

static enum code check_state(struct call *call, const struct istio_caller *who, const char *id, int64_t *ttl_s)
{
	OWN_STRUCT(view) view = NULL;
	const struct node_ban *bans;

	TRY(call_view(call, &view));
	TRY(account_identity_check(call, view, id, ttl_s));
	TRY(node_bans_read(view, call->arena, &bans, call->err));
	view_close(TAKE(view));
	return istio_check_bans(call, who, bans, call->err);
}

/* A no is said only once the leader has confirmed the state that it rests on. */
static enum code limit(struct call *call, const struct istio_caller *who, const char *id, int64_t *ttl_s)
{
	enum code rc = check_state(call, who, id, ttl_s);
	bool newer;

	if (rc == CODE_UNAUTHENTICATED) {
		TRY(call_confirm(call, &newer));
		if (newer)
			rc = check_state(call, who, id, ttl_s);
	}
	return rc == CODE_UNAUTHENTICATED || rc == CODE_UNAVAILABLE ? refuse(call, rc, "request authenticate failure")
								    : rc;
}

/* --- the certificate --- */

static enum code read_csr(struct call *call, const char *text, struct csr *out)
{
	struct pem_text pem = pem_text((struct span){ (const uint8_t *)text, strlen(text) });
	struct pem_block block;

	if (!pem_next(&pem, call->arena, &block))
		return err_set(call->err, CODE_INVALID_ARGUMENT, "certificate signing request is not properly encoded");
	CALL_AUDIT_ADD(call, KV("csr", audit_sha256(call->arena, block.der.data, block.der.len)));
	TRY(csr_parse(block.der.data, block.der.len, call->arena, out, call->err));
	return csr_verify(out, call->err);
}

static const char *pem_of(struct arena *arena, const struct span *certs, size_t n)
{
	OWN_BUF text = { 0 };

	for (size_t i = 0; i < n; i++)
		pem_write(&text, "CERTIFICATE", certs[i]);
	return arena_strdup(arena, buf_text(&text));
}

/* Whatever stands last is what the proxy trusts, and nothing else: there all roots are together, those of every member. */
static enum code write_chain(struct call *call, const struct signed_x509 *svid, Pb__IstioCertificateResponse *out)
{
	const struct span *roots;
	size_t n;

	TRY(call_roots(call, &roots, &n));
	out->cert_chain = arena_alloc(call->arena, (svid->n_above + 2) * sizeof *out->cert_chain);
	out->cert_chain[out->n_cert_chain++] = pem_of(call->arena, &svid->svid.cert, 1);
	for (size_t i = 0; i < svid->n_above; i++)
		out->cert_chain[out->n_cert_chain++] = pem_of(call->arena, &svid->above[i], 1);
	out->cert_chain[out->n_cert_chain++] = pem_of(call->arena, roots, n);
	return CODE_OK;
}

static enum code sign(struct call *call, const struct spiffe_id *id, struct span spki, int64_t ttl_s, struct signed_x509 *out)
{
	OWN_STRUCT(keyring) keyring = NULL;
	const struct x509_request request = { .spiffe_id = id->text,
					      .spki = spki,
					      .ttl_s = ttl_s,
					      .now_s = call_now_s(call),
					      .unique_id = call->server->config->unique_id };

	TRY(call_check_fail_closed(call, id->text, id->path, call->err));
	TRY(call_keyring(call, &keyring));
	if (sign_x509(call->server, keyring, &request, call_sign_until_ms(call), call->arena, out, call->err) != CODE_OK)
		return call_sign_failed(call, "CSR signing error");
	return CODE_OK;
}

/* ztunnel asks so for the pods of its node. */
static bool impersonates(const Pb__IstioMetadata *metadata)
{
	for (size_t i = 0; metadata != NULL && i < metadata->n_fields; i++)
		if (strcmp(metadata->fields[i]->key, "ImpersonatedIdentity") == 0 && metadata->fields[i]->value != NULL &&
		    metadata->fields[i]->value->string_value[0] != '\0')
			return true;
	return false;
}

static enum code identify(struct call *call, struct istio_caller *who, struct spiffe_id *id)
{
	TRY(istio_identify(call, who, call->err));
	CALL_AUDIT_ADD(call, KV("cluster", who->cluster));
	TRY(account_identity(call, &who->account, id));
	CALL_AUDIT_ADD(call, KV("spiffe_id", id->text));
	return CODE_OK;
}

enum code istio_create_certificate(struct call *call, const void *request, void *reply)
{
	const Pb__IstioCertificateRequest *req = request;
	int64_t ttl_s = call->server->config->default_x509_svid_ttl_s;
	struct istio_caller who;
	struct signed_x509 svid;
	struct spiffe_id id;
	struct csr csr;
	int64_t begin_ms;
	enum code rc;

	if (call->server->istio == NULL) {
		call->logged = true; /* as for any service that is not there */
		return err_set(call->err, CODE_UNIMPLEMENTED, "unknown service %s", call->route->service);
	}
	TRY(call_limit(call, LIMITER_CSR, 1, "rejecting request due to certificate signing rate limiting"));
	if ((rc = identify(call, &who, &id)) != CODE_OK)
		return rc == CODE_CANCELLED ? rc : refuse(call, rc, "request authenticate failure");
	if (impersonates(req->metadata)) {
		rc = err_set(call->err, CODE_UNAUTHENTICATED,
			     "certificates on behalf of other pods are not supported; Istio's ambient mode requires "
			     "istiod's CA");
		return refuse(call, rc, "request impersonation authentication failure");
	}
	TRY(limit(call, &who, id.text, &ttl_s));
	if (read_csr(call, req->csr, &csr) != CODE_OK)
		return err_wrap(call->err, CODE_INVALID_ARGUMENT, "CSR signing error");
	if (req->validity_duration > 0 && req->validity_duration < ttl_s)
		ttl_s = req->validity_duration;
	begin_ms = clock_mono_ms();
	TRY(sign(call, &id, csr.spki, ttl_s, &svid));
	if (clock_mono_ms() - begin_ms >= AUTH_AGAIN_MS) /* another member has signed, maybe: is it banned meanwhile? */
		TRY(limit(call, &who, id.text, &ttl_s));
	CALL_AUDIT_ADD(call, KV("expires_at", audit_time(call->arena, svid.svid.not_after_s)), KV("serial_num", svid.svid.serial));
	holders_note_signed(&(struct issuance_note){
		"istio", arena_printf(call->arena, "%s at %s", who.cluster, call->caller->ip ?: ""), id.text, NULL,
		svid.svid.cert, svid.svid.not_after_s });
	return write_chain(call, &svid, reply);
}
