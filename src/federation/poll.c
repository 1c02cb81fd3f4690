/* SPDX-License-Identifier: Apache-2.0 */
/* Fetch, judge, store. Nothing is kept from one look to the next but the state. */
#include "federation/poll.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/id.h"
#include "base/json_file.h"
#include "base/log.h"
#include "base/offload.h"
#include "base/span_text.h"
#include "base/string_list.h"
#include "base/text_file.h"
#include "bundle/bundle_conv.h"
#include "bundle/bundle_facts.h"
#include "bundle/consul.h"
#include "ca/svid.h"
#include "proto/pb.h"
#include "raft/replica.h"

#include <inttypes.h>
#include <openssl/err.h>
#include <openssl/x509.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

enum {
	DOCUMENT_MAX = 1 << 20,
	SHOWN_MAX = 1024, /* of an answer that is no bundle */
	FETCH_MS = 30 * 1000,
	CONNECT_MS = 10 * 1000,
	ALL_ADDRESSES_MS = 60 * 1000,
	PROPOSE_MS = 30 * 1000,
	HINT_LEAST_S = 60,
	LOOKS_A_HINT = 4,
	HINT_DEFAULT_S = 300 * LOOKS_A_HINT, /* a look each five minutes (SPIFFE Trust Domain and Bundle 6.1) */
	LIFE_PART = 10,
	UNKNOWN_S = 60, /* nothing is known of that trust domain */
	LOOK_LEAST_MS = HINT_LEAST_S * 1000 / LOOKS_A_HINT,
};

OWNABLE(X509, X509_free)

/* --- fetching --- */

/* The stored bundles of the trust domain and of the endpoint's. NULL: none. */
static enum code read_stored(const struct poll *poll, const char *endpoint_td, struct poll_found *found,
			     Pb__Bundle **endpoint, struct err *err)
{
	OWN_STRUCT(view) view = NULL;
	enum code rc;

	TRY(view_open(poll->reader, &view, err));
	TRY(view_bundle_version(view, poll->td, &found->version, err));
	rc = view_bundle(view, poll->td, poll->arena, &found->known, err);
	if (rc == CODE_NOT_FOUND)
		found->known = NULL;
	else if (rc != CODE_OK)
		return err_wrap(err, rc, "failed to fetch local copy of bundle");
	if (endpoint_td == NULL)
		return CODE_OK;
	rc = view_bundle(view, endpoint_td, poll->arena, endpoint, err);
	if (rc == CODE_NOT_FOUND)
		return err_set(err, rc, "can't perform SPIFFE Authentication: local copy of bundle not found");
	if (rc == CODE_OK && (*endpoint)->n_x509_authorities == 0)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "can't perform SPIFFE Authentication: the stored bundle of \"%s\" has no X.509 "
			       "authority; replace it with 'bundle set -id %s'",
			       endpoint_td, endpoint_td);
	return rc;
}

/* Each attempt reads the file again, and a pipe without a writer would block the shutdown. */
static enum code require_regular_file(void *path, struct err *err)
{
	struct stat st;

	if (stat(path, &st) == 0 && !S_ISREG(st.st_mode))
		return err_set(err, CODE_INVALID_ARGUMENT, "%s is not a regular file", (const char *)path);
	return CODE_OK;
}

enum code poll_read_bootstrap(const struct config_federates_with *with, struct arena *arena, Pb__Bundle **out,
			      struct err *err)
{
	const char *path = with->bootstrap_bundle_path, *skipped;
	bool is_pem = with->bootstrap_bundle_is_pem;
	struct span text;

	if (offload_call(require_regular_file, arena_strdup(arena, path), err) != CODE_OK ||
	    text_file_read(path, DOCUMENT_MAX, arena, &text, err) != CODE_OK)
		return err_wrap(err, err->code, "cannot read bootstrap_bundle_path");
	if (bundle_read_bootstrap(text, path, is_pem, with->trust_domain, arena, out, &skipped, err) != CODE_OK)
		return err_wrap(err, err->code, "cannot parse %s, whose bootstrap_bundle_format is %s", path,
				is_pem ? "pem" : "spiffe");
	if (skipped[0] != '\0')
		log_warn("Skipped a part of the bootstrap trust bundle", KV("path", path), KV("error", skipped));
	return CODE_OK;
}

static enum code judge_failure(const struct poll *poll, const struct fetch_answer *answer, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	enum code rc = err->code;
	struct err ignored = { 0 };
	struct spiffe_id id;

	err_wrap(err, rc, "Get \"%s\"", poll->url);
	if (answer->status >= 300 && answer->status <= 399 && !poll->follow_redirects)
		return err_wrap(err, rc,
				"failed to fetch bundle: redirects to other hosts require federation { "
				"follow_redirects = true }");
	if (poll->endpoint_id == NULL && answer->unauthentic && answer->leaf_uri != NULL &&
	    id_parse(answer->leaf_uri, arena, &id, &ignored) == CODE_OK)
		return err_wrap(
			err, rc,
			"failed to authenticate bundle endpoint using web authentication but the server certificate contains SPIFFE ID \"%s\": maybe use https_spiffe instead of https_web",
			id.text);
	return err_wrap(err, rc, "failed to fetch bundle");
}

static enum code get_document(const struct poll *poll, struct svid_trust *trust, const char *address,
			      struct fetch_answer *answer, struct err *err)
{
	const struct fetch_request request = {
		.url = poll->url,
		.verify = poll->endpoint_id == NULL ? NULL : svid_verify_peer,
		.ctx = trust,
		.max = DOCUMENT_MAX,
		.timeout_ms = fault_number("federation.fetch_ms", FETCH_MS),
		.connect_ms = CONNECT_MS,
		.tls = &(struct fetch_tls){ .dial = address },
		.anywhere = poll->follow_redirects,
	};

	if (fetch(poll->fetcher, &request, answer, err) != CODE_OK)
		return judge_failure(poll, answer, err);
	if (answer->status != 200)
		return err_set(err, CODE_UNAVAILABLE, "unexpected status %d fetching bundle: %.*s", answer->status,
			       answer->body.len > SHOWN_MAX ? SHOWN_MAX : (int)answer->body.len,
			       answer->body.len == 0 ? "" : (const char *)answer->body.data);
	return CODE_OK;
}

/* --- judging --- */

static bool same_bundle(const Pb__Bundle *a, const Pb__Bundle *b)
{
	if (a->n_x509_authorities != b->n_x509_authorities || a->n_jwt_authorities != b->n_jwt_authorities ||
	    a->refresh_hint != b->refresh_hint || a->sequence_number != b->sequence_number)
		return false;
	for (size_t i = 0; i < a->n_x509_authorities; i++)
		if (!span_equal(pb_span(a->x509_authorities[i]->asn1), pb_span(b->x509_authorities[i]->asn1)))
			return false;
	for (size_t i = 0; i < a->n_jwt_authorities; i++)
		if (!span_equal(pb_span(a->jwt_authorities[i]->public_key),
				pb_span(b->jwt_authorities[i]->public_key)) ||
		    strcmp(a->jwt_authorities[i]->key_id, b->jwt_authorities[i]->key_id) != 0 ||
		    a->jwt_authorities[i]->expires_at != b->jwt_authorities[i]->expires_at)
			return false;
	return true;
}

static bool is_empty(const Pb__Bundle *bundle)
{
	return bundle->n_x509_authorities + bundle->n_jwt_authorities == 0;
}

/* No authority is what a trust domain says that has revoked all of them, or has gone over to keys that are not known
 * here: nothing of it is to be trusted then. It is not what damage says, nor what a first look at a wrong URL says. */
static enum code judge_empty(const Pb__Bundle *stored, const struct jwks_passed *passed, struct err *err)
{
	if (passed->n_damaged > 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "keeping the stored bundle because none of the %zu SVID keys in the fetched document is "
			       "usable: %s",
			       passed->n_damaged, passed->why);
	if (passed->n_others > 0 && stored == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "none of the %zu keys in the fetched document is an SVID key; check that the URL is a "
			       "SPIFFE bundle endpoint",
			       passed->n_others);
	return CODE_OK;
}

/* In SPIFFE's form, or in Consul's, which has no other. */
static enum code read_form(const struct poll *poll, const struct fetch_answer *answer, struct jwks_passed *passed,
			   Pb__Bundle **out, struct err *err)
{
	static const char name[] = "the response";
	const struct json *doc;
	struct span text;

	TRY(text_decode(buf_span(&answer->body), name, DOCUMENT_MAX, poll->arena, &text, err));
	if (json_file_parse(text, name, poll->arena, &doc, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "failed to decode bundle");
	if (consul_is_roots(doc))
		return consul_read(doc, poll->td, poll->arena, out, err);
	return jwks_read_json(doc, JWKS_FETCHED, poll->td, poll->arena, out, passed, err);
}

static enum code read_document(const struct poll *poll, const struct fetch_answer *answer, const Pb__Bundle *stored,
			       struct jwks_passed *passed, Pb__Bundle **out, struct err *err)
{
	Pb__Bundle *bundle;

	TRY(read_form(poll, answer, passed, &bundle, err));
	if (is_empty(bundle))
		TRY(judge_empty(stored, passed, err));
	if (stored != NULL && bundle->sequence_number > 0 && bundle->sequence_number < stored->sequence_number)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the fetched bundle has sequence number %" PRIu64
			       ", which is lower than the stored bundle's (%" PRIu64
			       "); the node that answered may be outdated, so check the other cluster first. Only if "
			       "the other trust domain was reinstalled, replace the stored bundle with 'bundle set -id "
			       "%s'",
			       bundle->sequence_number, stored->sequence_number, poll->td);
	*out = bundle;
	return CODE_OK;
}

/* Roots may say whose they are; what says otherwise is served on purpose or by mistake. SPIRE takes it, so do we. */
static void warn_of_others(const struct poll *poll, const Pb__Bundle *bundle)
{
	const char *other = bundle_facts(bundle, poll->td, NULL, poll->arena).other_td;

	if (other != NULL)
		log_warn("Federated bundle contains an X.509 authority of a different trust domain",
			 KV("trust_domain", poll->td), KV("authority_trust_domain", other),
			 KV("bundle_endpoint_url", poll->url), KV("subsystem_name", "bundle_client"));
}

/* The bootstrap file counts only while no bundle is stored, so its result must not replace one: ALREADY_EXISTS. */
static enum code store_bundle(const struct poll *poll, Pb__Bundle *bundle, bool bootstraps, struct err *err)
{
	Pb__BundleCreate create = PB__BUNDLE_CREATE__INIT;
	Pb__BundleSet set = PB__BUNDLE_SET__INIT;
	Pb__Command command = PB__COMMAND__INIT;
	Pb__Outcome *outcome;

	create.bundle = set.bundle = bundle;
	command.format = 1;
	command.kind_case = bootstraps ? PB__COMMAND__KIND_BUNDLE_CREATE : PB__COMMAND__KIND_BUNDLE_SET;
	if (bootstraps)
		command.bundle_create = &create;
	else
		command.bundle_set = &set;
	TRY(propose(poll->server->replica, &command, clock_mono_ms() + PROPOSE_MS, poll->arena, &outcome, err));
	if (outcome->code != CODE_OK)
		return err_set(err, (enum code)outcome->code, "%s", outcome->message);
	return CODE_OK;
}

struct attempt {
	const char *address; /* NULL: whichever accepts first, which is then stored here */
	bool has_connected, is_untrusted;
};

static enum code fetch_at(const struct poll *poll, struct svid_trust *trust, struct attempt *attempt,
			  struct poll_found *found, Pb__Bundle **out, struct err *err)
{
	OWN_FETCH_ANSWER answer = { 0 };
	enum code rc = get_document(poll, trust, attempt->address, &answer, err);

	attempt->address = attempt->address ?: arena_strdup(poll->arena, answer.peer);
	attempt->has_connected = answer.peer[0] != '\0';
	attempt->is_untrusted = answer.unauthentic;
	return rc ?: read_document(poll, &answer, found->known, &found->passed, out, err);
}

/* One node of the partner may be frozen, outdated or too new. The error is that of the first node that connects. */
static enum code fetch_bundle(const struct poll *poll, struct svid_trust *trust, struct poll_found *found,
			      Pb__Bundle **out, struct err *err)
{
	int64_t end_ms = clock_mono_ms() + ALL_ADDRESSES_MS;
	struct strings all = { 0 };
	struct attempt first = { 0 };
	enum code rc;

	if (poll->address[0] != '\0')
		all.n = fetch_addresses(poll->url, CONNECT_MS, poll->arena, &all.items);
	first.address = strings_have(&all, poll->address) ? poll->address : NULL;
	rc = fetch_at(poll, trust, &first, found, out, err);
	found->is_untrusted = first.is_untrusted;
	if (rc == CODE_OK || rc == CODE_CANCELLED || first.address[0] == '\0')
		return rc;
	all.n = all.n ?: fetch_addresses(poll->url, CONNECT_MS, poll->arena, &all.items);
	for (size_t i = 0; i < all.n && rc != CODE_OK && rc != CODE_CANCELLED && clock_mono_ms() < end_ms; i++) {
		struct err *why = arena_zalloc(poll->arena, sizeof *why);
		struct attempt next = { all.items[i] };
		enum code result;

		if (strcmp(next.address, first.address) == 0)
			continue;
		result = fetch_at(poll, trust, &next, found, out, why);
		if (result == CODE_OK)
			snprintf(poll->address, IP_PORT_TEXT, "%s", next.address);
		else if (result != CODE_CANCELLED && (first.has_connected || !next.has_connected))
			continue;
		first.has_connected = true;
		found->is_untrusted = next.is_untrusted;
		*err = *why;
		rc = result;
	}
	return rc;
}

enum code poll_bundle(const struct poll *poll, struct poll_found *found, struct err *err)
{
	Pb__Bundle *bundle, *endpoint = NULL;
	struct spiffe_id id = { 0 };
	bool bootstraps;
	enum code rc;

	*found = (struct poll_found){ .passed = { .why = "", .warnings = "" } };
	if (poll->endpoint_id != NULL)
		TRY(id_parse(poll->endpoint_id, poll->arena, &id, err));
	rc = read_stored(poll, id.td, found, &endpoint, err);
	bootstraps =
		rc == CODE_NOT_FOUND && poll->configured != NULL && poll->configured->bootstrap_bundle_path != NULL;
	TRY(bootstraps ? poll_read_bootstrap(poll->configured, poll->arena, &endpoint, err) : rc);
	rc = fetch_bundle(poll, &(struct svid_trust){ .id = id.text, .bundle = endpoint }, found, &bundle, err);
	if (rc != CODE_OK)
		return rc == CODE_CANCELLED ? rc : err_wrap(err, rc, "failed to fetch federated bundle from endpoint");
	if (found->known != NULL && same_bundle(found->known, bundle))
		return CODE_OK;
	warn_of_others(poll, bundle);
	rc = store_bundle(poll, bundle, bootstraps, err);
	if (rc == CODE_ALREADY_EXISTS)
		return CODE_OK;
	if (rc != CODE_OK)
		return rc == CODE_CANCELLED ? rc : err_wrap(err, rc, "failed to store federated bundle");
	found->changed = true;
	found->known = bundle;
	return CODE_OK;
}

/* --- when again --- */

/* A root may live for years beside JWT keys that change daily: its life makes looks more frequent, never rarer. */
static int64_t hint_without_one_s(const Pb__Bundle *bundle)
{
	int64_t hint_s = HINT_DEFAULT_S;

	for (size_t i = 0; i < bundle->n_x509_authorities; i++) {
		const uint8_t *at = bundle->x509_authorities[i]->asn1.data;
		OWN(X509) cert = d2i_X509(NULL, &at, (long)bundle->x509_authorities[i]->asn1.len);
		int days, seconds;
		int64_t life_s;

		if (cert == NULL ||
		    ASN1_TIME_diff(&days, &seconds, X509_get0_notBefore(cert), X509_get0_notAfter(cert)) != 1)
			continue;
		life_s = (int64_t)days * 86400 + seconds;
		if (life_s / LIFE_PART < hint_s)
			hint_s = life_s / LIFE_PART;
	}
	ERR_clear_error();
	return hint_s;
}

int64_t poll_delay_ms(const Pb__Bundle *known, unsigned failures)
{
	const int64_t most_s = 30 * 86400;
	int64_t hint_s, regular_ms = UNKNOWN_S * 1000, retry_ms;

	if (known != NULL) {
		hint_s = known->refresh_hint > 0 ? known->refresh_hint : hint_without_one_s(known);
		hint_s = hint_s < HINT_LEAST_S ? HINT_LEAST_S : hint_s > most_s ? most_s : hint_s;
		regular_ms = fault_number("federation.poll_ms", hint_s * 1000 / LOOKS_A_HINT);
	}
	if (failures == 0)
		return regular_ms;
	retry_ms = failures > 20 ? INT64_MAX : (int64_t)LOOK_LEAST_MS << (failures - 1);
	return retry_ms < regular_ms ? retry_ms : regular_ms;
}
