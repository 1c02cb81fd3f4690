/* SPDX-License-Identifier: Apache-2.0 */
/* The SPIFFE Workload API. Each message of a stream is all there is for its caller; one comes when that has changed. */
#include "agent/serve/usage.h"
#include "agent/serve/validate_jwt.h"

#include "base/id.h"
#include "base/reason.h"
#include "grpc/workload.h"
#include "proto/holding_key.h"
#include "proto/pb.h"

enum { TOKEN_MAX = 128 << 10 };                  /* its parsed claims can take 50 times as much memory */

static enum code attest(struct rpc_call *call, const void *request __attribute__((unused)), struct arena *arena, struct err *err)
{
	return rpc_attest(call, true, arena, err);
}

static enum code attest_verifier(struct rpc_call *call, const void *request __attribute__((unused)), struct arena *arena, struct err *err)
{
	return rpc_attest(call, !call->agent->config->agent->allow_unauthenticated_verifiers, arena, err);
}

/* See METADATA_EMPTY_BUNDLES. The names come from the entries, because a server stops sending an empty bundle. */
static void add_empty_bundles(struct identities *ids, struct arena *arena)
{
	OWN_BUF bundles = { 0 }, names = { 0 };

	buf_append(&bundles, ids->bundles, ids->n_bundles * sizeof *ids->bundles);
	for (size_t i = 0; i < ids->n_bundles; i++)
		texts_add(&names, "%s", ids->bundles[i]->message->trust_domain);
	for (size_t i = 0; i < ids->n; i++) {
		TEXTS_FOR (name, ids->records[i]->federates_with) {
			struct bundle *empty;

			if (texts_have(buf_text(&names), name))
				continue;
			empty = bundle_new_empty(name, arena);
			buf_append(&bundles, &empty, sizeof empty);
			texts_add(&names, "%s", name);
			ids->n_bundles++;
		}
	}
	ids->bundles = arena_memdup(arena, bundles.data, bundles.len);
}

static enum code push_x509_svids(struct rpc_call *call, struct arena *arena, struct err *err)
{
	Pb__WorkloadX509SVIDResponse out = PB__WORKLOAD_X509_SVIDRESPONSE__INIT;
	struct identities ids;
	bool wait;

	identities_of(call->agent, call->attestation->selectors, ONE_A_HINT, arena, &ids);
	if (ids.n == 0)
		return no_identity(call, call->attestation, arena, err);
	if (call->wants_empty_bundles)
		add_empty_bundles(&ids, arena);
	ids.rank = rpc_rank(call);
	TRY(identities_with_svids(call->agent, &ids, &wait, err));
	if (wait || !rpc_has_changed(call, identities_sum(&ids)))
		return CODE_OK;
	out.svids = arena_alloc(arena, ids.n * sizeof *out.svids);
	for (size_t i = 0; i < ids.n; i++) {
		Pb__WorkloadX509SVID *svid = out.svids[out.n_svids++] = pb_new(&pb__workload_x509_svid__descriptor, arena);

		svid->spiffe_id = ids.records[i]->spiffe_id;
		svid->hint = ids.records[i]->hint;
		svid->x509_svid = pb_bytes(ids.records[i]->svid->chain);
		svid->x509_svid_key = pb_bytes(ids.records[i]->svid->key);
		svid->bundle = pb_bytes(ids.bundles[0]->roots);
		log_debug("Fetched X.509 SVID", RPC_ABOUT(call), KV("spiffe_id", svid->spiffe_id), KV_NUM("count", (int64_t)ids.n), KV_BOOL("registered", true));
	}
	out.federated_bundles = arena_alloc(arena, ids.n_bundles * sizeof *out.federated_bundles);
	for (size_t i = 1; i < ids.n_bundles; i++) {
		Pb__WorkloadBundle *bundle = out.federated_bundles[out.n_federated_bundles++] = pb_new(&pb__workload_bundle__descriptor, arena);

		bundle->key = ids.bundles[i]->id;
		bundle->value = pb_bytes(ids.bundles[i]->roots);
	}
	return rpc_send(call, &out, err);
}

static void list_used(const struct rpc_call *call, struct arena *arena, struct identities *out)
{
	size_t n = 0;

	identities_of(call->agent, call->attestation->selectors, ONE_A_HINT, arena, out);
	for (size_t i = 0; i < out->n; i++)
		if (call->choice == 0 || call->choice == holding_hash(out->records[i]->hint) ||
		    call->choice == holding_hash(strchrnul(out->records[i]->spiffe_id + strlen("spiffe://"), '/')))
			out->records[n++] = out->records[i];
	out->n = n;
}

static enum code push_its_bundles(struct rpc_call *call, bool jwt, struct arena *arena, struct err *err)
{
	struct identities ids;

	identities_of(call->agent, call->attestation->selectors, jwt ? FOR_JWT : 0, arena, &ids);
	if (ids.n == 0 && !call->agent->config->agent->allow_unauthenticated_verifiers)
		return no_identity(call, call->attestation, arena, err);
	TRY(check_bundles_complete(call, &ids, err));
	return push_bundles(call, ids.bundles, ids.n_bundles, jwt ? 1 : 2, jwt, err);
}

static enum code push_x509_bundles(struct rpc_call *call, struct arena *arena, struct err *err)
{
	return push_its_bundles(call, false, arena, err);
}

static enum code push_jwt_bundles(struct rpc_call *call, struct arena *arena, struct err *err)
{
	return push_its_bundles(call, true, arena, err);
}

static enum code fetch_jwts(struct rpc_call *call, const void *message, struct arena *arena, struct err *err)
{
	Pb__WorkloadJwtResponse out = PB__WORKLOAD_JWT_RESPONSE__INIT;
	const Pb__WorkloadJwtRequest *request = message;
	struct identities ids;
	Pb__JWTSVID **svids;
	struct spiffe_id id;

	if (request->n_audience == 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "audience must be specified");
	if (request->spiffe_id[0] != '\0' && id_parse(request->spiffe_id, arena, &id, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "invalid requested SPIFFE ID");
	TRY(rpc_attest(call, true, arena, err));
	identities_of(call->agent, call->attestation->selectors, ONE_A_HINT, arena, &ids);
	TRY(identities_jwts(call, &ids, request->spiffe_id, &(struct strings){ request->audience, request->n_audience }, arena, &svids, &out.n_svids, err));
	out.svids = arena_alloc(arena, out.n_svids * sizeof *out.svids);
	for (size_t i = 0; i < out.n_svids; i++) {
		out.svids[i] = pb_new(&pb__workload_jwt__descriptor, arena);
		out.svids[i]->spiffe_id = arena_printf(arena, "spiffe://%s%s", svids[i]->id->trust_domain, svids[i]->id->path);
		out.svids[i]->svid = svids[i]->token;
		out.svids[i]->hint = svids[i]->hint;
	}
	return rpc_send(call, &out, err);
}

static enum code validate(struct rpc_call *call, const void *message, struct arena *arena, struct err *err)
{
	Pb__WorkloadValidateResponse out = PB__WORKLOAD_VALIDATE_RESPONSE__INIT;
	const Pb__WorkloadValidateRequest *request = message;
	struct identities ids;

	if (request->audience[0] == '\0' || request->svid[0] == '\0')
		return err_set(err, CODE_INVALID_ARGUMENT, "%s must be specified", request->audience[0] == '\0' ? "audience" : "svid");
	if (strlen(request->svid) > TOKEN_MAX)
		return err_set(err, CODE_INVALID_ARGUMENT, "the token is longer than %d KiB", TOKEN_MAX >> 10);
	TRY(rpc_attest(call, false, arena, err));
	identities_of(call->agent, call->attestation->selectors, FOR_JWT, arena, &ids);
	if (validate_jwt(call->agent->config, &ids, request, arena, &out, err) == CODE_OK) {
		usage_note_validation(call->agent, &ids);
		return rpc_send(call, &out, err);
	}
	if (err->reason == REASON_NO_BUNDLE) /* a missing entry may federate with that trust domain */
		TRY(attestation_check_complete(call->attestation, err));
	RPC_LOG(LOG_WARN, call, "Failed to validate JWT", KV("error", err->text));
	return CODE_INVALID_ARGUMENT;
}

static enum code refuse_wit(struct rpc_call *call __attribute__((unused)), const void *request __attribute__((unused)),
			    struct arena *arena __attribute__((unused)), struct err *err)
{
	return err_set(err, CODE_UNIMPLEMENTED, WORKLOAD_NO_WIT);
}

static const struct rpc_method methods[] = {
	{ "FetchX509SVID", GRPC_SERVER_STREAM, &pb__empty__descriptor, attest, push_x509_svids, .uses = list_used },
	{ "FetchX509Bundles", GRPC_SERVER_STREAM, &pb__empty__descriptor, attest_verifier, push_x509_bundles,
	  .uses = list_used },
	{ "FetchJWTSVID", GRPC_UNARY, &pb__workload_jwt_request__descriptor, fetch_jwts },
	{ "FetchJWTBundles", GRPC_SERVER_STREAM, &pb__empty__descriptor, attest_verifier, push_jwt_bundles,
	  .uses = list_used },
	{ "ValidateJWTSVID", GRPC_UNARY, &pb__workload_validate_request__descriptor, validate },
	{ "FetchWITSVID", GRPC_SERVER_STREAM, &pb__empty__descriptor, refuse_wit },
	{ "FetchWITBundles", GRPC_SERVER_STREAM, &pb__empty__descriptor, refuse_wit },
	{ 0 },
};
const struct rpc_service workload_service = { "SpiffeWorkloadAPI", "WorkloadAPI", "workload_api", "workload_api_connection", true, methods };
