/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/drill/drill_signing.h"

#include "authority/slots.h"
#include "base/clock.h"
#include "base/secret.h"
#include "bundle.pb-c.h"
#include "bundle/ca_handover.h"
#include "bundle/jws.h"
#include "cli/client.h"
#include "cmd/admin/csr.h"
#include "cmd/input/convert.h"
#include "proto/pb.h"
#include "svid.pb-c.h"

#include <string.h>

enum { CALL_MS = 60 * 1000, SVID_TTL_S = 60 };

bool drill_signing_is_possible(const struct assessment *a)
{
	return a->keys == KEYS_MATCH && a->key_manager == NULL && a->ca != CA_FUTURE &&
	       (a->ca == CA_LATE || clock_wall_s() < a->validity.ca_expires_s);
}

static enum code add_cert(struct certs *chain, const ProtobufCBinaryData *der, struct err *err)
{
	return certs_parse(&(struct span){ der->data, der->len }, 1, chain, err);
}

static enum code fetch_handover(void *client, const uint8_t pin[CA_PIN_LEN], struct arena *arena, Pb__CaHandover **out,
				struct err *err)
{
	Pb__CaHandoverRequest request = PB__CA_HANDOVER_REQUEST__INIT;

	request.signer_sha256 = pb_bytes((struct span){ pin, CA_PIN_LEN });
	TRY(client_rpc(client, RPC(GetCaHandover, &request, out), arena, err));
	return (*out)->content.len > 0 ? CODE_OK : CODE_NOT_FOUND;
}

/* Does what an agent with the backup's trust bundle would do. */
static enum code follow_handovers(const struct assessment *a, struct client *client, const Pb__Bundle **bundle,
				  struct err *err)
{
	const Pb__SnapshotHead *head = a->file->about.head;
	Pb__GetBundleRequest request = PB__GET_BUNDLE_REQUEST__INIT;
	Pb__Bundle *offered;
	struct ca_walk walk;

	if (!ca_walk_begin(&walk, *bundle, head->trust_domain, 0, clock_wall_s(), a->arena))
		return err_set(err, CODE_FAILED_PRECONDITION, "no CA handover can follow that bundle");
	TRY(client_rpc(client, RPC(GetBundle, &request, &offered), a->arena, err));
	TRY(ca_walk_to(walk, offered, fetch_handover, client, err));
	*bundle = offered;
	return CODE_OK;
}

static enum code check_x509(const struct assessment *a, struct client *client, const char *id, struct err *err)
{
	Pb__MintX509SVIDRequest request = PB__MINT_X509_SVIDREQUEST__INIT;
	struct snapshot_authorities trusted = a->file->authorities;
	const Pb__X509SVID *svid;
	OWN_CERTS chain = { 0 };
	OWN_SECRET key = { 0 };
	OWN_BUF csr = { 0 };
	const Pb__MintX509SVIDResponse *reply;

	TRY(csr_make(KEY_EC_P256, id, &(struct strings){ 0 }, &csr, &key, err));
	request.csr = (ProtobufCBinaryData){ csr.len, csr.data };
	request.ttl = SVID_TTL_S;
	TRY(client_rpc(client, RPC(MintX509SVID, &request, &reply), a->arena, err));
	svid = reply->svid;
	if (svid == NULL || svid->n_cert_chain == 0)
		return err_set(err, CODE_INTERNAL, "the response has no certificate");
	for (size_t i = 0; i < svid->n_cert_chain; i++)
		TRY(add_cert(&chain, &svid->cert_chain[i], err));
	if (a->ca == CA_LATE)
		TRY(follow_handovers(a, client, &trusted.bundle, err));
	return validity_verify_chain(&trusted, &chain, clock_wall_s(), err);
}

static enum code check_jwt(const struct assessment *a, struct client *client, const char *id, struct err *err)
{
	Pb__MintJWTSVIDRequest request = PB__MINT_JWTSVIDREQUEST__INIT;
	const Pb__Bundle *bundle = a->file->authorities.bundle;
	const Pb__JWTSVID *svid;
	struct jws token;
	const Pb__MintJWTSVIDResponse *reply;

	TRY(convert_id(id, a->arena, &request.id, err));
	request.audience = &id;
	request.n_audience = 1;
	request.ttl = SVID_TTL_S;
	TRY(client_rpc(client, RPC(MintJWTSVID, &request, &reply), a->arena, err));
	svid = reply->svid;
	TRY(jws_read(svid != NULL ? svid->token : "", a->arena, &token, err));
	for (size_t i = 0; i < bundle->n_jwt_authorities; i++) {
		OWN(EVP_PKEY) key = key_of_public(&bundle->jwt_authorities[i]->public_key);

		if (key != NULL && strcmp(bundle->jwt_authorities[i]->key_id, token.kid) == 0 &&
		    jws_is_signed_by(&token, key))
			return CODE_OK;
	}
	return err_set(err, CODE_PERMISSION_DENIED, "the bundle has no key \"%s\" with this signature", token.kid);
}

static enum code check_svids(const struct assessment *a, const char *socket, struct drill_signing *out, struct err *err)
{
	const char *id = arena_printf(a->arena, "spiffe://%s/" NAME "-drill", a->file->about.head->trust_domain);
	OWN_STRUCT(client) client = NULL;

	TRY(client_open(&(struct client_options){ .unix_path = socket }, &client, err));
	client_timeout(client, CALL_MS);
	if (check_x509(a, client, id, err) != CODE_OK)
		return err_wrap(
			err, CODE_FAILED_PRECONDITION,
			"the restored server did not sign an X509-SVID that the backup's trust bundle verifies");
	out->x509 = true;
	out->summary = "an X509-SVID verifies against the backup's trust bundle; the backup has no valid JWT authority";
	if (a->ca == CA_LATE)
		out->summary = "CA handovers lead from the backup's trust bundle to the CA of a new X509-SVID";
	if (a->ca == CA_LATE || clock_wall_s() >= a->validity.jwt_expires_s)
		return CODE_OK;
	if (check_jwt(a, client, id, err) != CODE_OK)
		return err_wrap(err, CODE_FAILED_PRECONDITION,
				"the restored server did not sign a JWT-SVID that the backup's trust bundle verifies");
	out->jwt = true;
	out->summary = "an X509-SVID and a JWT-SVID verify against the backup's trust bundle";
	return CODE_OK;
}

/* The newest CA from the upstream CA, at the time when it was issued. */
static enum code check_upstream_chain(const struct assessment *a, struct err *err)
{
	const Pb__Journal *journal = validity_journal(&a->file->authorities, a->node->id);
	const Pb__Journal__X509Authority *ca = journal->x509[0];
	OWN_CERTS chain = { 0 };

	for (size_t i = 0; i < journal->n_x509; i++)
		if (journal->x509[i]->n_upstream_chain > 0)
			ca = journal->x509[i];
	TRY(add_cert(&chain, &ca->certificate, err));
	for (size_t i = 1; i < ca->n_upstream_chain; i++) /* the chain begins with the CA itself */
		TRY(add_cert(&chain, &ca->upstream_chain[i], err));
	if (validity_verify_chain(&a->file->authorities, &chain, ca->issued_at, err) != CODE_OK)
		return err_wrap(err, CODE_FAILED_PRECONDITION,
				"the backup's CA does not chain to a root CA in its trust bundle");
	return CODE_OK;
}

enum code drill_signing_check(const struct assessment *a, const char *socket, bool has_keys, struct drill_signing *out,
			      struct err *err)
{
	*out = (struct drill_signing){ 0 };
	if (has_keys)
		return check_svids(a, socket, out, err);
	if (a->validity.upstream && a->ca != CA_EXPIRED) {
		out->summary =
			"not tested, because the drill does not use the upstream CA's key; the backup's CA chains "
			"to a root CA in its trust bundle";
		return check_upstream_chain(a, err);
	}
	out->summary = a->key_manager != NULL ? "not tested, because the drill does not use that KeyManager"
					      : "not tested, because the keys are not included; pass -keys";
	return CODE_OK;
}
