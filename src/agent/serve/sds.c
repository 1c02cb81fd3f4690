/* SPDX-License-Identifier: Apache-2.0 */
/* Envoy's secret discovery, v3, state of the world. A response is sent when its secrets have changed or others are asked for; one that Envoy has
 * refused is not sent again. Its messages are deep and thin, so they are written from the inside out. */
#include "agent/serve/identities.h"

#include "agent/serve/selectors_log.h"
#include "agent_api.pb-c.h"
#include "base/gotext.h"
#include "base/id.h"
#include "base/rand.h"
#include "base/string_list.h"
#include "base/sum.h"
#include "bundle/pem.h"
#include "ca/der.h"
#include "ca/placeholder.h"
#include "proto/pb_wire.h"

#include <inttypes.h>
#include <stdlib.h>

#define TLS_V3 "type.googleapis.com/envoy.extensions.transport_sockets.tls.v3."
enum { NAMES_MAX = 16 << 10, ERROR_DETAIL_MAX = 1 << 10 };
enum { PLACEHOLDERS_MAX = 32 }; /* in one response; Envoy opens a stream for each secret */
enum { /* numbers of fields */
       RESPONSE_VERSION = 1, RESPONSE_RESOURCES = 2, RESPONSE_TYPE = 4, RESPONSE_NONCE = 5,
       SECRET_CERTIFICATE = 2, SECRET_VALIDATION = 4, CERTIFICATE_CHAIN = 1, CERTIFICATE_KEY = 2,
       VALIDATION_ROOTS = 1, VALIDATION_CUSTOM = 12, VALIDATOR_DOMAINS = 1, INLINE_BYTES = 2,
       NAME_FIELD = 1, NAMED = 2, /* of Any, TypedExtensionConfig, TrustDomain; the first also of Secret */
};

struct sds {
	uint64_t version;
	char nonce[9], type_url[128];
	bool plain, too_many;
	char names[]; /* texts.h, sorted */
};

/* --- requests --- */

static bool wants_plain(const Pb__SdsRequest__Node *node, bool plain)
{
	const Pb__SdsRequest__Version *version = node->build == NULL ? NULL : node->build->version;

	if (node->build != NULL && (version == NULL || version->major_number == 0 || (version->major_number == 1 && version->minor_number <= 17)))
		return true;
	for (size_t i = 0; node->metadata != NULL && i < node->metadata->n_fields; i++) {
		const Pb__SdsRequest__Value *value = node->metadata->fields[i]->value;

		if (value == NULL || strcmp(node->metadata->fields[i]->key, "disable_spiffe_cert_validation") != 0)
			continue;
		if (value->kind_case == PB__SDS_REQUEST__VALUE__KIND_TRUTH)
			plain = value->truth;
		else if (value->kind_case == PB__SDS_REQUEST__VALUE__KIND_TEXT)
			go_parse_bool(value->text, &plain);
	}
	return plain;
}

static void log_error_detail(const struct rpc_call *call, const char *message)
{
	char text[ERROR_DETAIL_MAX];

	err_shorten(text, sizeof text, message);
	RPC_LOG(LOG_ERROR, call, "Envoy reported errors applying secrets", KV("error", text));
}

static void take_request(struct rpc_call *call, const void *message)
{
	const Pb__SdsRequest *request = message;
	bool plain = call->agent->config->agent->sds.plain;
	struct sds *sds = call->state != NULL ? call->state : xmemdup(&(struct sds){ .plain = plain }, sizeof *sds);
	size_t n_names = request->n_resource_names <= NAMES_MAX ? request->n_resource_names : 0;
	OWN_BUF names = { 0 };

	if (request->error_detail != NULL)
		log_error_detail(call, request->error_detail->message);
	if (sds->nonce[0] != '\0' && strcmp(sds->nonce, request->response_nonce) != 0) /* its answer to the last response is yet to come */
		return;
	strings_sort(request->resource_names, n_names);
	for (size_t i = 0; i < n_names; i++)
		if (i == 0 || strcmp(request->resource_names[i], request->resource_names[i - 1]) != 0)
			texts_add(&names, "%s", request->resource_names[i]);
	sds->too_many = names.len > NAMES_MAX || n_names < request->n_resource_names;
	names.len = sds->too_many ? 0 : names.len;
	call->state_size = sizeof *sds + names.len + 1;
	call->state = sds = xrealloc(sds, call->state_size);
	memcpy(sds->names, buf_text(&names), names.len + 1);
	snprintf(sds->type_url, sizeof sds->type_url, "%s", request->type_url);
	if (request->node != NULL)
		sds->plain = wants_plain(request->node, plain);
}

static enum code begin(struct rpc_call *call, const void *request, struct arena *arena, struct err *err)
{
	take_request(call, request);
	return rpc_attest(call, true, arena, err);
}

/* --- secrets --- */

/* It becomes that field of a message, behind a name if there is one. */
static void wrap(struct buf *inner, const char *name, unsigned number)
{
	struct buf outer = { 0 };

	pb_wire_put_text(&outer, NAME_FIELD, name);
	pb_wire_put_bytes(&outer, number, inner->data, inner->len);
	buf_done(inner);
	*inner = outer;
}

static void put_pem(struct buf *out, unsigned number, const char *type, struct span ders)
{
	OWN_BUF pem = { 0 };
	struct der_item item;

	while (ders.len > 0 && der_next(&ders, &item, NULL) == CODE_OK)
		pem_write(&pem, type, item.whole);
	wrap(&pem, "", INLINE_BYTES);
	pb_wire_put_bytes(out, number, pem.data, pem.len);
}

static void put_validator(struct buf *out, struct bundle *const *bundles, size_t n)
{
	for (size_t i = 0; i < n; i++) {
		OWN_BUF domain = { 0 };

		pb_wire_put_text(&domain, NAME_FIELD, bundles[i]->message->trust_domain);
		put_pem(&domain, NAMED, "CERTIFICATE", bundles[i]->roots);
		pb_wire_put_bytes(out, VALIDATOR_DOMAINS, domain.data, domain.len);
	}
	wrap(out, TLS_V3 "SPIFFECertValidatorConfig", NAMED);
	wrap(out, "envoy.tls.cert_validator.spiffe", NAMED);
	wrap(out, "", VALIDATION_CUSTOM);
}

struct secret {
	const char *name;
	struct record *record;   /* a certificate; or: */
	struct bundle **bundles; /* a validation context */
	size_t n_bundles;
};

static void put_secret(struct buf *out, const struct secret *secret, bool plain)
{
	OWN_BUF bytes = { 0 };

	if (secret->record != NULL) {
		put_pem(&bytes, CERTIFICATE_CHAIN, "CERTIFICATE", secret->record->svid->chain);
		put_pem(&bytes, CERTIFICATE_KEY, "PRIVATE KEY", secret->record->svid->key);
	} else if (plain) {
		put_pem(&bytes, VALIDATION_ROOTS, "CERTIFICATE", secret->bundles[0]->roots);
	} else {
		put_validator(&bytes, secret->bundles, secret->n_bundles);
	}
	wrap(&bytes, secret->name, secret->record != NULL ? SECRET_CERTIFICATE : SECRET_VALIDATION);
	wrap(&bytes, TLS_V3 "Secret", NAMED);
	pb_wire_put_bytes(out, RESPONSE_RESOURCES, bytes.data, bytes.len);
}

/* --- which ones --- */

struct choice {
	const char *names; /* "": all, by their ids */
	struct secret *secrets;
	size_t n;
	size_t n_placeholders; /* the last ones of the secrets */
};

static bool is_chosen(const struct choice *choice, const char *name)
{
	for (size_t i = 0; i < choice->n; i++)
		if (strcmp(choice->secrets[i].name, name) == 0)
			return true;
	return false;
}

static void offer(struct choice *choice, bool is_id, struct secret secret)
{
	if (((is_id && choice->names[0] == '\0') || texts_have(choice->names, secret.name)) && !is_chosen(choice, secret.name))
		choice->secrets[choice->n++] = secret;
}

/* Envoy keeps a secret until it gets a valid replacement, also if the stream fails. So a trust domain for which the
 * caller has no CA gets the placeholder. This needs no memory of earlier responses, which a restart would lose. */
static enum code offer_placeholders(const struct rpc_call *call, struct choice *choice, struct arena *arena,
				    struct err *err)
{
	TEXTS_FOR (name, choice->names) {
		const struct bundle *cached;
		struct bundle *bundle;
		struct spiffe_id id;

		if (choice->n_placeholders == PLACEHOLDERS_MAX || is_chosen(choice, name) ||
		    id_parse(name, arena, &id, &(struct err){ 0 }) != CODE_OK || id.path[0] != '\0')
			continue;
		cached = cache_bundle(call->agent->cache, id.td);
		if (cached != NULL && cached->has_valid_ca) /* a failed attestor must not withdraw a partner */
			TRY(attestation_check_complete(call->attestation, err));
		bundle = bundle_new_empty(id.td, arena);
		TRY(placeholder_ca(&bundle->roots, err));
		offer(choice, false, (struct secret){ name, NULL, arena_memdup(arena, &bundle, sizeof bundle), 1 });
		choice->n_placeholders++;
	}
	return CODE_OK;
}

static int by_id(const void *a, const void *b)
{
	return strcmp((*(struct bundle *const *)a)->id, (*(struct bundle *const *)b)->id);
}

static enum code choose(const struct rpc_call *call, struct arena *arena, struct choice *out, struct err *err)
{
	const struct config_agent *config = call->agent->config->agent;
	const struct sds *sds = call->state;
	OWN_BUF missing = { 0 };
	struct bundle **sorted;
	struct identities ids;

	if (sds->too_many)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "the resource names in the request exceed %d KiB; split them across several streams",
			       NAMES_MAX >> 10);
	if (sds->plain && texts_have(sds->names, config->sds.all_bundles))
		return err_set(err, CODE_INTERNAL, "unable to use \"SPIFFE validator\" on Envoy below 1.17");
	identities_of(call->agent, call->attestation->selectors, 0, arena, &ids);
	if (ids.n_bundles == 0)
		return no_identity(call, call->attestation, arena, err);
	sorted = arena_memdup(arena, ids.bundles, ids.n_bundles * sizeof *sorted);
	qsort(sorted, ids.n_bundles, sizeof *sorted, by_id);
	*out = (struct choice){ .names = sds->names };
	out->secrets = arena_alloc(arena, (ids.n + ids.n_bundles + 3 + PLACEHOLDERS_MAX) * sizeof *out->secrets);
	offer(out, false, (struct secret){ config->sds.bundle, NULL, ids.bundles, 1 });
	offer(out, false, (struct secret){ config->sds.all_bundles, NULL, sorted, ids.n_bundles });
	for (size_t i = 0; i < ids.n_bundles; i++)
		offer(out, true, (struct secret){ ids.bundles[i]->id, NULL, &ids.bundles[i], 1 });
	if (ids.n > 0)
		offer(out, false, (struct secret){ config->sds.svid, ids.records[0] });
	for (size_t i = 0; i < ids.n; i++)
		offer(out, true, (struct secret){ ids.records[i]->spiffe_id, ids.records[i] });
	if (call->method->receive != NULL) /* a single fetch replaces no earlier response */
		TRY(offer_placeholders(call, out, arena, err));
	TEXTS_FOR (name, sds->names)
		if (!is_chosen(out, name))
			buf_printf(&missing, "%s%s", missing.len > 0 ? " " : "", go_quoted(arena, name));
	if (missing.len == 0 && (sds->names[0] != '\0' || ids.n > 0))
		return is_chosen(out, config->sds.all_bundles) ? check_bundles_complete(call, &ids, err) : CODE_OK;
	TRY(attestation_refuse(call->attestation, err));
	return missing.len == 0 ? CODE_OK : err_set(err, CODE_INVALID_ARGUMENT, "workload is not authorized for the requested identities [%s]", buf_text(&missing));
}

/* *has_changed: there is a response. */
static enum code put_response(struct rpc_call *call, struct buf *out, bool *has_changed, struct arena *arena,
			      struct err *err)
{
	const struct sds *sds = call->state;
	struct choice choice = { 0 };
	bool waits = false, wait;
	uint64_t sum = 0;

	if (choose(call, arena, &choice, err) != CODE_OK) {
		struct logged_selectors logged =
			selectors_for_log(call->agent->config->agent, call->attestation->selectors, arena);

		RPC_LOG(LOG_ERROR, call,
			call->method->receive != NULL ? "Error building stream secrets response"
						      : "Error building fetch secrets response",
			KV("error", err->text), KV_SELECTORS("selectors", logged));
		return err->code;
	}
	for (struct secret *at = choice.secrets; at < choice.secrets + choice.n; at++) {
		struct identities its = { &at->record, at->record != NULL, at->bundles, at->n_bundles };

		its.rank = rpc_rank(call) + (size_t)(at - choice.secrets);
		TRY(identities_with_svids(call->agent, &its, &wait, err));
		waits |= wait;
		sum = sum_add(sum ^ identities_sum(&its), at->name, strlen(at->name));
	}
	*has_changed = !waits && rpc_has_changed(call, sum);
	for (size_t i = 0; *has_changed && i < choice.n; i++)
		put_secret(out, &choice.secrets[i], sds->plain);
	for (size_t i = choice.n - choice.n_placeholders; *has_changed && i < choice.n; i++)
		RPC_LOG(LOG_WARN, call,
			"The caller has no valid CA of this trust domain; sending a CA that trusts nobody",
			KV("trust_domain_id", choice.secrets[i].name),
			KV("remedy", "check the entry's -federatesWith and `" NAME " federation status`, or remove the "
				     "trust domain from Envoy's configuration"));
	pb_wire_put_text(out, RESPONSE_TYPE, sds->type_url);
	return CODE_OK;
}

static enum code push_stream(struct rpc_call *call, struct arena *arena, struct err *err)
{
	struct sds *sds = call->state;
	OWN_BUF out = { 0 };
	bool has_changed = false;

	TRY(put_response(call, &out, &has_changed, arena, err));
	if (!has_changed)
		return CODE_OK;
	snprintf(sds->nonce, sizeof sds->nonce, "%08" PRIx32, (uint32_t)rand_u64());
	pb_wire_put_text(&out, RESPONSE_VERSION, arena_printf(arena, "%" PRIu64, ++sds->version));
	pb_wire_put_text(&out, RESPONSE_NONCE, sds->nonce);
	log_debug("Sending StreamSecrets response", RPC_ABOUT(call), KV_NUM("version_info", (int64_t)sds->version), KV("nonce", sds->nonce));
	return rpc_send_raw(call, &out, err);
}

static enum code push_once(struct rpc_call *call, struct arena *arena, struct err *err)
{
	OWN_BUF out = { 0 };
	bool has_changed = false;

	TRY(put_response(call, &out, &has_changed, arena, err));
	return has_changed ? rpc_send_raw(call, &out, err) : CODE_OK;
}

static void list_used(const struct rpc_call *call, struct arena *arena, struct identities *out)
{
	const char *names = ((const struct sds *)call->state)->names;
	size_t n = 0;

	identities_of(call->agent, call->attestation->selectors, 0, arena, out);
	for (size_t i = 0; i < out->n; i++)
		if (names[0] == '\0' || texts_have(names, out->records[i]->spiffe_id) ||
		    (i == 0 && texts_have(names, call->agent->config->agent->sds.svid)))
			out->records[n++] = out->records[i];
	if (n > 0) /* a proxy that takes only bundles depends on all its entries */
		out->n = n;
}

static const struct rpc_method methods[] = {
	{ "StreamSecrets", GRPC_BIDI_STREAM, &pb__sds_request__descriptor, begin, push_stream, take_request,
	  list_used },
	{ "FetchSecrets", GRPC_UNARY, &pb__sds_request__descriptor, begin, push_once, .uses = list_used },
	{ "DeltaSecrets", GRPC_BIDI_STREAM },
	{ 0 },
};
const struct rpc_service sds_service = {
	"envoy.service.secret.v3.SecretDiscoveryService", "SDS.v3", "sds.v3", "sds_api_connection", false, methods
};
