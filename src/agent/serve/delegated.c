/* SPDX-License-Identifier: Apache-2.0 */
/* SPIRE's delegated identity API: a workload of authorized_delegates asks for the SVIDs of others, as Cilium does. It is one for as long as
 * it has its entry. The call's subject is the other workload. */
#include "agent/serve/identities.h"

#include "agent/serve/selectors_log.h"
#include "agent_api.pb-c.h"
#include "base/string_list.h"
#include "ca/der.h"
#include "proto/pb.h"

static enum code check_delegate(struct rpc_call *call, struct arena *arena, struct err *err)
{
	struct logged_selectors logged;
	struct identities ids;

	identities_of(call->agent, call->attestation->selectors, 0, arena, &ids);
	for (size_t i = 0; i < ids.n; i++)
		if (strings_have(&call->agent->config->agent->delegates, ids.records[i]->spiffe_id))
			return CODE_OK;
	TRY(attestation_refuse(call->attestation, err));
	logged = selectors_for_log(call->agent->config->agent, call->attestation->selectors, arena);
	if (ids.n == 0) { /* SPIRE writes this message in lower case */
		RPC_LOG(LOG_ERROR, call, "no identity issued", KV_SELECTORS("delegate_selectors", logged));
		return err_set(err, CODE_PERMISSION_DENIED, "no identity issued");
	}
	RPC_LOG(LOG_ERROR, call, "Permission denied; caller not configured as an authorized delegate.",
		KV_SELECTORS("delegate_selectors", logged), KV_NUM("num_registered_entries", (int64_t)ids.n),
		KV("default_id", ids.records[0]->spiffe_id));
	return err_set(err, CODE_PERMISSION_DENIED, "caller not configured as an authorized delegate");
}

static enum code attest(struct rpc_call *call, const void *request __attribute__((unused)), struct arena *arena, struct err *err)
{
	TRY(rpc_attest(call, true, arena, err));
	return check_delegate(call, arena, err);
}

static enum code attest_both(struct rpc_call *call, Pb__Selector *const *given, size_t n, int32_t pid, struct arena *arena, struct err *err)
{
	const char **unique = arena_alloc(arena, n * sizeof *unique);
	OWN_BUF selectors = { 0 };

	TRY(attest(call, NULL, arena, err));
	if ((n > 0) == (pid != 0))
		return err_set(err, CODE_INVALID_ARGUMENT, "must provide either selectors or non-zero PID, but not both");
	for (size_t i = 0; i < n; i++) {
		if (!selector_is_well_formed(given[i]))
			return err_set(err, CODE_INVALID_ARGUMENT, "could not parse provided selectors");
		unique[i] = arena_printf(arena, "%s:%s", given[i]->type, given[i]->value);
	}
	n = strings_sort_unique(unique, n); /* cache_match would scan the whole list again for each duplicate */
	for (size_t i = 0; i < n; i++)
		texts_add(&selectors, "%s", unique[i]);
	TRY(rpc_reserve(call, arena_used(arena), err));
	return n > 0 ? attestation_of_selectors(call, &selectors, err) : attestation_of_subject(call, pid, err);
}

static enum code begin_x509_svids(struct rpc_call *call, const void *message, struct arena *arena, struct err *err)
{
	const Pb__DelegatedX509Request *request = message;

	return attest_both(call, request->selectors, request->n_selectors, request->pid, arena, err);
}

static Pb__DelegatedX509 *x509_of(const struct record *record, struct arena *arena)
{
	Pb__DelegatedX509 *out = pb_new(&pb__delegated_x509__descriptor, arena);
	OWN_BUF chain = { 0 };
	struct der_item item;

	for (struct span rest = record->svid->chain; rest.len > 0 && der_next(&rest, &item, NULL) == CODE_OK;) {
		ProtobufCBinaryData cert = pb_bytes(item.whole);

		buf_append(&chain, &cert, sizeof cert);
	}
	out->key = pb_bytes(record->svid->key);
	out->svid = pb_new(&pb__x509_svid__descriptor, arena);
	out->svid->cert_chain = arena_memdup(arena, chain.data, chain.len);
	out->svid->n_cert_chain = chain.len / sizeof *out->svid->cert_chain;
	out->svid->id = record_entry(record, arena)->spiffe_id;
	out->svid->expires_at = record->svid->not_after_s;
	out->svid->hint = record->hint;
	return out;
}

/* Without any it says so, and goes on. */
static enum code push_x509_svids(struct rpc_call *call, struct arena *arena, struct err *err)
{
	Pb__DelegatedX509Response out = PB__DELEGATED_X509_RESPONSE__INIT;
	struct identities ids;
	bool wait;

	TRY(check_delegate(call, arena, err));
	if (call->subject->version > 0) /* only the delegate knows whether the PID is still that of its workload */
		return err_set(err, CODE_UNAVAILABLE,
			       "a workload attestor has recovered from a failure; subscribe again");
	identities_of(call->agent, call->subject->selectors, NOT_PRIVILEGED, arena, &ids);
	if (ids.n == 0)
		TRY(attestation_refuse(call->subject, err));
	ids.rank = rpc_rank(call);
	TRY(identities_with_svids(call->agent, &ids, &wait, err));
	if (wait || !rpc_has_changed(call, identities_sum(&ids)))
		return CODE_OK;
	out.svids = arena_alloc(arena, ids.n * sizeof *out.svids);
	for (size_t i = 0; i < ids.n; i++)
		out.svids[out.n_svids++] = x509_of(ids.records[i], arena);
	out.federates_with = arena_alloc(arena, ids.n_bundles * sizeof *out.federates_with);
	for (size_t i = 1; i < ids.n_bundles; i++)
		out.federates_with[out.n_federates_with++] = ids.bundles[i]->id;
	return rpc_send(call, &out, err);
}

/* The delegate's own entries allow it to call. */
static void list_own(const struct rpc_call *call, struct arena *arena, struct identities *out)
{
	identities_of(call->agent, call->attestation->selectors, 0, arena, out);
}

static void list_used(const struct rpc_call *call, struct arena *arena, struct identities *out)
{
	identities_of(call->agent, call->subject->selectors, NOT_PRIVILEGED, arena, out);
}

static enum code fetch_jwts(struct rpc_call *call, const void *message, struct arena *arena, struct err *err)
{
	Pb__DelegatedJwtResponse out = PB__DELEGATED_JWT_RESPONSE__INIT;
	const Pb__DelegatedJwtRequest *request = message;
	struct identities ids;

	if (request->n_audience == 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "audience must be specified");
	TRY(attest_both(call, request->selectors, request->n_selectors, request->pid, arena, err));
	identities_of(call->agent, call->subject->selectors, NOT_PRIVILEGED, arena, &ids);
	TRY(identities_jwts(call, &ids, "", &(struct strings){ request->audience, request->n_audience }, arena, &out.svids, &out.n_svids, err));
	return rpc_send(call, &out, err);
}

static enum code push_all_bundles(struct rpc_call *call, bool jwt, struct arena *arena, struct err *err)
{
	OWN_BUF all = { 0 };

	TRY(check_delegate(call, arena, err));
	for (struct bundle *bundle = call->agent->cache->bundles; bundle != NULL; bundle = bundle->next)
		if (jwt || bundle->has_valid_ca ||
		    strcmp(bundle->message->trust_domain, call->agent->config->trust_domain) == 0)
			buf_append(&all, &bundle, sizeof bundle);
	return push_bundles(call, (struct bundle *const *)(const void *)all.data, all.len / sizeof(struct bundle *), 1,
			    jwt, err);
}

static enum code push_x509_bundles(struct rpc_call *call, struct arena *arena, struct err *err)
{
	return push_all_bundles(call, false, arena, err);
}

static enum code push_jwt_bundles(struct rpc_call *call, struct arena *arena, struct err *err)
{
	return push_all_bundles(call, true, arena, err);
}

static const struct rpc_method methods[] = {
	{ "SubscribeToX509SVIDs", GRPC_SERVER_STREAM, &pb__delegated_x509_request__descriptor, begin_x509_svids,
	  push_x509_svids, .uses = list_used },
	{ "SubscribeToX509Bundles", GRPC_SERVER_STREAM, &pb__empty__descriptor, attest, push_x509_bundles,
	  .uses = list_own },
	{ "FetchJWTSVIDs", GRPC_UNARY, &pb__delegated_jwt_request__descriptor, fetch_jwts },
	{ "SubscribeToJWTBundles", GRPC_SERVER_STREAM, &pb__empty__descriptor, attest, push_jwt_bundles,
	  .uses = list_own },
	{ 0 },
};
const struct rpc_service delegated_service = {
	"spire.api.agent.delegatedidentity.v1.DelegatedIdentity", "DelegatedIdentity", "delegated_identity", "delegated_identity_api_connection", false, methods
};
