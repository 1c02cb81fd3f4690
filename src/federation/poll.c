/* SPDX-License-Identifier: Apache-2.0 */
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
#include "bundle/bundle_filter.h"
#include "bundle/consul.h"
#include "ca/svid.h"
#include "ca/x509.h"
#include "federation/handover_client.h"
#include "proto/pb.h"
#include "raft/replica.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>

enum {
	DOCUMENT_MAX = 1 << 20,
	SHOWN_MAX = 1024, /* of an answer that is no bundle */
	FETCH_MS = 30 * 1000,
	CONNECT_MS = 10 * 1000,
	ALL_ADDRESSES_MS = 60 * 1000,
	PROPOSE_MS = 30 * 1000,
	HINT_LEAST_S = 60,
	HINT_MOST_S = 30 * 86400,
	POLLS_PER_HINT = 4,
	HINT_DEFAULT_S = 300 * POLLS_PER_HINT, /* a poll every five minutes (SPIFFE Trust Domain and Bundle 6.1) */
	LIFE_PART = 10,
	UNKNOWN_S = 60, /* nothing is known of that trust domain */
	RETRY_MS = HINT_LEAST_S * 1000 / POLLS_PER_HINT,
};

#define SUBSYSTEM KV("subsystem_name", "bundle_client")

/* --- the facts --- */

const struct config_federates_with *poll_configured(const struct config *config, const char *td)
{
	for (size_t i = 0; i < config->n_federates_with; i++)
		if (strcmp(config->federates_with[i].trust_domain, td) == 0)
			return &config->federates_with[i];
	return NULL;
}

const char *poll_profile(const struct poll_facts *facts)
{
	return facts->endpoint_id == NULL ? "https_web" : "https_spiffe";
}

static enum code read_bundle(struct view *view, const char *td, struct arena *arena, Pb__Bundle **bundle,
			     uint64_t *version, struct err *err)
{
	TRY(view_bundle_version(view, td, version, err));
	return *version == 0 ? CODE_OK : view_bundle(view, td, arena, bundle, err);
}

/* `relationship` may be NULL. */
static enum code read_facts(const struct config *config, struct view *view, const char *td,
			    Pb__FederationRelationship *relationship, struct arena *arena, struct poll_facts *out,
			    struct err *err)
{
	const struct config_federates_with *with = poll_configured(config, td);
	struct spiffe_id id;

	*out = (struct poll_facts){ .td = arena_strdup(arena, td), .source = "", .configured = with };
	out->relationship = relationship;
	if (with != NULL) {
		out->url = with->bundle_endpoint_url;
		out->endpoint_id = with->profile == ENDPOINT_HTTPS_SPIFFE ? with->endpoint_spiffe_id : NULL;
	} else if (out->relationship != NULL) {
		out->url = out->relationship->bundle_endpoint_url;
		if (out->relationship->bundle_endpoint_profile_case ==
		    PB__FEDERATION_RELATIONSHIP__BUNDLE_ENDPOINT_PROFILE_HTTPS_SPIFFE)
			out->endpoint_id = out->relationship->https_spiffe->endpoint_spiffe_id;
	}
	if (out->url != NULL)
		out->source = arena_printf(arena, "%s %s", out->url, out->endpoint_id ?: "");
	/* An invalid ID fails only this partner's polls. */
	if (out->endpoint_id != NULL && id_parse(out->endpoint_id, arena, &id, &(struct err){ 0 }) == CODE_OK) {
		out->endpoint_td = id.td;
		TRY(read_bundle(view, id.td, arena, &out->endpoint_bundle, &out->endpoint_version, err));
	}
	return read_bundle(view, td, arena, &out->bundle, &out->bundle_version, err);
}

enum code poll_read_facts(const struct config *config, struct view *view, const char *td, struct arena *arena,
			  struct poll_facts *out, struct err *err)
{
	Pb__FederationRelationship *stored = NULL;
	enum code rc = view_relationship(view, td, arena, &stored, err);

	if (rc != CODE_OK && rc != CODE_NOT_FOUND)
		return rc;
	return read_facts(config, view, td, stored, arena, out, err);
}

enum code poll_plan_facts(const struct config *config, struct view *view, Pb__FederationRelationship *planned,
			  struct arena *arena, struct poll_facts *out, struct err *err)
{
	TRY(read_facts(config, view, planned->trust_domain, planned, arena, out, err));
	out->bundle = planned->trust_domain_bundle ?: out->bundle;
	if (same_text(out->endpoint_td, out->td))
		out->endpoint_bundle = out->bundle;
	return CODE_OK;
}

static enum code read_own(struct poll *poll, struct reader *reader, struct err *err)
{
	OWN_STRUCT(view) view = NULL;

	TRY(view_open(reader, &view, err));
	return read_bundle(view, poll->server->td, poll->arena, &poll->own, &(uint64_t){ 0 }, err);
}

/* --- fetching --- */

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

/* How the endpoint is authenticated. The bootstrap file counts only while no bundle is stored. */
static enum code choose_trust(const struct poll *poll, struct svid_trust *trust, struct err *err)
{
	const struct poll_facts *facts = &poll->facts;
	Pb__Bundle *bundle = facts->endpoint_bundle;
	struct spiffe_id id;

	if (facts->endpoint_id == NULL)
		return CODE_OK;
	TRY(id_parse(facts->endpoint_id, poll->arena, &id, err));
	if (bundle == NULL && facts->configured != NULL && facts->configured->bootstrap_bundle_path != NULL)
		TRY(poll_read_bootstrap(facts->configured, poll->arena, &bundle, err));
	else if (bundle == NULL)
		return err_set(err, CODE_NOT_FOUND,
			       "can't perform SPIFFE Authentication: local copy of bundle not found");
	else if (bundle->n_x509_authorities == 0)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "can't perform SPIFFE Authentication: the stored bundle of \"%s\" has no X.509 "
			       "authority; replace it with 'bundle set -id %s'",
			       id.td, id.td);
	*trust = (struct svid_trust){ .id = id.text, .bundle = bundle };
	return CODE_OK;
}

static bool follows_redirects(const struct poll *poll)
{
	const struct config_federates_with *with = poll->facts.configured;

	return with != NULL ? with->follow_redirects : poll->server->config->follow_redirects;
}

static enum code explain_failure(const struct poll *poll, const struct fetch_answer *answer, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	enum code rc = err->code;
	struct err ignored = { 0 };
	struct spiffe_id id;

	err_wrap(err, rc, "Get \"%s\"", poll->facts.url);
	if (answer->status >= 300 && answer->status <= 399 && !follows_redirects(poll))
		return err_wrap(err, rc,
				"failed to fetch bundle: redirects to other hosts require federation { "
				"follow_redirects = true }");
	if (poll->facts.endpoint_id == NULL && answer->unauthentic && answer->leaf_uri != NULL &&
	    id_parse(answer->leaf_uri, arena, &id, &ignored) == CODE_OK)
		return err_wrap(
			err, rc,
			"failed to authenticate bundle endpoint using web authentication but the server certificate contains SPIFFE ID \"%s\": maybe use https_spiffe instead of https_web",
			id.text);
	return err_wrap(err, rc, "failed to fetch bundle");
}

static struct fetch_request request_of(const struct poll *poll, struct svid_trust *trust, const char *address)
{
	const struct fetch_tls tls = { .dial = address != NULL && address[0] != '\0' ? address : NULL };

	return (struct fetch_request){
		.url = poll->facts.url,
		.verify = poll->facts.endpoint_id == NULL ? NULL : svid_verify_peer,
		.ctx = trust,
		.max = DOCUMENT_MAX,
		.timeout_ms = fault_number("federation.fetch_ms", FETCH_MS),
		.connect_ms = CONNECT_MS,
		.tls = arena_memdup(poll->arena, &tls, sizeof tls),
		.anywhere = follows_redirects(poll),
	};
}

static enum code get_document(const struct poll *poll, struct svid_trust *trust, const char *address,
			      struct fetch_answer *answer, struct err *err)
{
	const struct fetch_request request = request_of(poll, trust, address);

	if (fetch(poll->fetcher, &request, answer, err) != CODE_OK)
		return explain_failure(poll, answer, err);
	if (answer->status != 200)
		return err_set(err, CODE_UNAVAILABLE, "unexpected status %d fetching bundle: %.*s", answer->status,
			       answer->body.len > SHOWN_MAX ? SHOWN_MAX : (int)answer->body.len,
			       answer->body.len == 0 ? "" : (const char *)answer->body.data);
	return CODE_OK;
}

/* --- checking the document --- */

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

/* A partner publishes no usable key after it has revoked all keys, or has moved to unsupported ones. Nothing of it may
 * be trusted then. But a damaged document, or the keys at a wrong URL, give an empty bundle too. */
static enum code check_empty(const Pb__Bundle *stored, const struct jwks_passed *passed, struct err *err)
{
	if (passed->n_damaged > 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "keeping the stored bundle because none of the %zu SVID keys in the fetched document is "
			       "usable: %s",
			       passed->n_damaged, passed->why);
	if (passed->is_oidc)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "the fetched document has OIDC keys, and no key for SVIDs; check that the URL is a "
			       "SPIFFE bundle endpoint");
	if (passed->unsupported != NULL && stored == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "no SVID key in the fetched document is supported: %s",
			       passed->unsupported);
	if (passed->n_others > 0 && stored == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "none of the %zu keys in the fetched document is an SVID key; check that the URL is a "
			       "SPIFFE bundle endpoint",
			       passed->n_others);
	return CODE_OK;
}

/* Consul publishes its roots only in its own format. */
static enum code decode_document(const struct poll *poll, const struct fetch_answer *answer, struct jwks_passed *passed,
				 Pb__Bundle **out, struct err *err)
{
	static const char name[] = "the response";
	const struct json *doc;
	struct span text;

	TRY(text_decode(buf_span(&answer->body), name, DOCUMENT_MAX, poll->arena, &text, err));
	if (json_file_parse(text, name, poll->arena, &doc, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "failed to decode bundle");
	if (consul_is_roots(doc))
		return consul_read(doc, poll->facts.td, poll->arena, out, err);
	return jwks_read_json(doc, JWKS_FETCHED, poll->facts.td, poll->arena, out, passed, err);
}

static enum code refuse_older(const char *td, const Pb__Bundle *fetched, const Pb__Bundle *stored, struct err *err)
{
	return err_set(err, CODE_FAILED_PRECONDITION,
		       "the fetched bundle has sequence number %" PRIu64
		       ", which is lower than the stored bundle's (%" PRIu64
		       "); the node that answered may be outdated, so check the other cluster first. Only if "
		       "the other trust domain was reinstalled, replace the stored bundle with 'bundle set -id %s'",
		       fetched->sequence_number, stored->sequence_number, td);
}

/* An unusable key must not hold back the other keys, nor a revocation. */
static void skip_unusable(struct poll *poll, Pb__Bundle *bundle)
{
	const struct unusable unusable = bundle_filter(bundle, true, NULL, 0, poll->arena);

	if (poll->skipped.n_damaged == 0)
		poll->skipped.why = unusable.cause;
	poll->skipped.n_damaged += unusable.n;
}

static enum code read_document(struct poll *poll, const struct fetch_answer *answer, enum poll_distrust *distrust,
			       Pb__Bundle **out, struct err *err)
{
	const Pb__Bundle *stored = poll->facts.bundle;
	const char *td = poll->facts.td, *owner;
	Pb__Bundle *bundle;

	poll->skipped = (struct jwks_passed){ .why = "", .warnings = "" };
	TRY(decode_document(poll, answer, &poll->skipped, &bundle, err));
	skip_unusable(poll, bundle);
	if (!bundle_has_keys(bundle))
		TRY(check_empty(stored, &poll->skipped, err));
	owner = bundle_other_owner(bundle, td, stored, poll->own, poll->arena);
	if (owner != NULL) {
		*distrust = DISTRUST_OTHER_BUNDLE;
		return err_set(err, CODE_FAILED_PRECONDITION, "the endpoint serves only CAs of %s", owner);
	}
	if (stored != NULL && bundle->sequence_number > 0 && bundle->sequence_number < stored->sequence_number)
		return refuse_older(td, bundle, stored, err);
	*out = bundle;
	return CODE_OK;
}

/* A root may name another trust domain, on purpose or by mistake. SPIRE accepts such a root too. */
static void warn_of_foreign_roots(const struct poll *poll, const Pb__Bundle *bundle)
{
	const char *other = bundle_facts(bundle, poll->facts.td, NULL, poll->arena).other_td;

	if (other != NULL)
		log_warn("Federated bundle contains an X.509 authority of a different trust domain",
			 KV("trust_domain", poll->facts.td), KV("authority_trust_domain", other),
			 KV("bundle_endpoint_url", poll->facts.url), SUBSYSTEM);
}

struct attempt {
	const char *address; /* NULL: whichever accepts first, which is then stored here; "": none, or a proxy */
	bool has_connected;
	enum poll_distrust distrust;
};

static enum poll_distrust distrust_of(const struct poll *poll, const struct fetch_answer *answer)
{
	const char *expected = poll->facts.endpoint_id;

	if (!answer->unauthentic)
		return DISTRUST_NONE;
	return expected != NULL && !same_text(answer->leaf_uri, expected) ? DISTRUST_OTHER_SERVER
									  : DISTRUST_CERTIFICATE;
}

static enum code fetch_verified(struct poll *poll, struct svid_trust *trust, struct attempt *attempt, Pb__Bundle **out,
				struct err *err)
{
	OWN_FETCH_ANSWER answer = { 0 };
	enum code rc = get_document(poll, trust, attempt->address, &answer, err);

	attempt->address = attempt->address ?: arena_strdup(poll->arena, answer.peer);
	attempt->has_connected = answer.peer[0] != '\0';
	attempt->distrust = distrust_of(poll, &answer);
	return rc ?: read_document(poll, &answer, &attempt->distrust, out, err);
}

/* *out gets the roots to which the partner's CA handovers lead. Nothing else of the unverified responses is used, and
 * an error does not quote them. */
static enum code find_current_roots(const struct poll *poll, struct ca_walk walk, const char *address, Pb__Bundle **out,
				    struct err *err)
{
	struct svid_trust any_server = { .id = poll->facts.endpoint_id, .insecure = true };
	const struct fetch_request request = request_of(poll, &any_server, address);
	struct jwks_passed skipped = { .why = "", .warnings = "" };
	OWN_FETCH_ANSWER answer = { 0 };

	TRY(fetch(poll->fetcher, &request, &answer, err));
	if (answer.status >= 500)
		return err_set(err, CODE_UNAVAILABLE, "the endpoint responds with status %d", answer.status);
	if (answer.status != 200 || decode_document(poll, &answer, &skipped, out, err) != CODE_OK)
		return err_set(err, CODE_FAILED_PRECONDITION, "the endpoint serves no bundle");
	return handover_client_walk(poll->fetcher, &request, walk, *out, err);
}

/* If the stored bundle no longer verifies the endpoint, the partner's CA handovers may lead to roots that do. An
 * endpoint of a third trust domain is verified with that domain's bundle, which has its own relationship. */
static enum code fetch_at(struct poll *poll, struct svid_trust *trust, struct attempt *attempt, Pb__Bundle **out,
			  struct err *err)
{
	enum code rc = fetch_verified(poll, trust, attempt, out, err), walked;
	const struct poll_facts *facts = &poll->facts;
	struct err *why = arena_zalloc(poll->arena, sizeof *why);
	Pb__Bundle *roots = NULL;
	struct ca_walk walk;

	if (attempt->distrust != DISTRUST_CERTIFICATE || !same_text(facts->endpoint_td, facts->td) ||
	    !ca_walk_begin(&walk, facts->endpoint_bundle, facts->td, poll->contact_s, clock_wall_s(), poll->arena))
		return rc;
	walked = find_current_roots(poll, walk, attempt->address, &roots, why);
	if (walked == CODE_UNAVAILABLE || walked == CODE_DEADLINE_EXCEEDED) /* the operator needs no new file */
		attempt->distrust = DISTRUST_NONE;
	if (walked != CODE_OK)
		return err_set(err, walked == CODE_CANCELLED ? walked : rc, "%s; %s",
			       arena_strdup(poll->arena, err->text), why->text);
	TRY(fetch_verified(poll, &(struct svid_trust){ .id = trust->id, .bundle = roots }, attempt, out, err));
	log_info("Followed the partner's CA handovers to its current bundle", SUBSYSTEM, KV("trust_domain", facts->td));
	return CODE_OK;
}

/* One node of the partner may be frozen, outdated or too new. The error is that of the first node that connects. */
static enum code fetch_bundle(struct poll *poll, struct svid_trust *trust, Pb__Bundle **out, struct err *err)
{
	int64_t end_ms = clock_mono_ms() + ALL_ADDRESSES_MS;
	struct strings all = { 0 };
	struct attempt first = { 0 };
	enum code rc;

	if (poll->address[0] != '\0')
		all.n = fetch_addresses(poll->facts.url, CONNECT_MS, poll->arena, &all.items);
	first.address = strings_have(&all, poll->address) ? poll->address : NULL;
	rc = fetch_at(poll, trust, &first, out, err);
	poll->distrust = first.distrust;
	if (rc == CODE_OK || rc == CODE_CANCELLED || first.address[0] == '\0')
		return rc;
	all.n = all.n ?: fetch_addresses(poll->facts.url, CONNECT_MS, poll->arena, &all.items);
	for (size_t i = 0; i < all.n && rc != CODE_OK && rc != CODE_CANCELLED && clock_mono_ms() < end_ms; i++) {
		struct err *why = arena_zalloc(poll->arena, sizeof *why);
		struct attempt next = { all.items[i] };
		enum code result;

		if (strcmp(next.address, first.address) == 0)
			continue;
		result = fetch_at(poll, trust, &next, out, why);
		if (result == CODE_OK)
			snprintf(poll->address, IP_PORT_TEXT, "%s", next.address);
		else if (result != CODE_CANCELLED && (first.has_connected || !next.has_connected))
			continue;
		first.has_connected = true;
		poll->distrust = next.distrust;
		*err = *why;
		rc = result;
	}
	return rc;
}

enum code poll_fetch(struct poll *poll, struct reader *reader, struct err *err)
{
	struct svid_trust trust = { 0 };
	Pb__Bundle *bundle;

	TRY(read_own(poll, reader, err));
	TRY(choose_trust(poll, &trust, err));
	if (fetch_bundle(poll, &trust, &bundle, err) != CODE_OK)
		return err_wrap(err, err->code, "failed to fetch federated bundle from endpoint");
	if (poll->facts.bundle == NULL || !same_bundle(poll->facts.bundle, bundle))
		poll->update = bundle;
	return CODE_OK;
}

/* --- storing --- */

/* The endpoint's bundle has authenticated the answer, and the stored bundle has passed its sequence number. */
static void expect_facts(const struct poll_facts *facts, Pb__Command *command, struct arena *arena)
{
	ARENA_PUSH(arena, command->expects, command->n_expects,
		   expect_object(PB__OBJECT_KIND__BUNDLE, facts->td, facts->bundle, arena));
	if (facts->endpoint_td != NULL && strcmp(facts->endpoint_td, facts->td) != 0)
		ARENA_PUSH(arena, command->expects, command->n_expects,
			   expect_object(PB__OBJECT_KIND__BUNDLE, facts->endpoint_td, facts->endpoint_bundle, arena));
	if (facts->configured == NULL)
		ARENA_PUSH(arena, command->expects, command->n_expects,
			   expect_object(PB__OBJECT_KIND__RELATIONSHIP, facts->td, facts->relationship, arena));
}

enum code poll_store(const struct poll *poll, struct err *err)
{
	const struct poll_facts *facts = &poll->facts;
	Pb__BundleCreate create = PB__BUNDLE_CREATE__INIT;
	Pb__BundleSet set = PB__BUNDLE_SET__INIT;
	Pb__Command command = PB__COMMAND__INIT;
	Pb__Outcome *outcome;
	enum code rc;

	create.bundle = set.bundle = poll->update;
	if (facts->bundle == NULL) { /* a second creation is refused */
		command.kind_case = PB__COMMAND__KIND_BUNDLE_CREATE;
		command.bundle_create = &create;
	} else {
		command.kind_case = PB__COMMAND__KIND_BUNDLE_SET;
		command.bundle_set = &set;
	}
	expect_facts(facts, &command, poll->arena);
	rc = propose(poll->server->replica, &command, clock_mono_ms() + PROPOSE_MS, poll->arena, &outcome, err);
	if (rc == CODE_OK && outcome->code != CODE_OK)
		rc = err_set(err, (enum code)outcome->code, "%s", outcome->message);
	if (rc != CODE_OK)
		return err_wrap(err, rc, "failed to store federated bundle");
	warn_of_foreign_roots(poll, poll->update);
	log_info("Bundle refreshed", SUBSYSTEM, KV("trust_domain", facts->td));
	if (!bundle_has_keys(poll->update))
		log_warn(
			"Federated trust domain no longer publishes a usable SVID key; its SVIDs are no longer trusted",
			SUBSYSTEM, KV("trust_domain", facts->td), KV("bundle_endpoint_url", facts->url));
	return CODE_OK;
}

/* --- the schedule --- */

/* A root may live for years beside JWT keys that change daily: its life makes polls more frequent, never rarer. */
static int64_t default_hint_s(const Pb__Bundle *bundle)
{
	OWN_STRUCT(arena) arena = arena_new();
	int64_t hint_s = HINT_DEFAULT_S;
	struct x509_facts ca;

	for (size_t i = 0; i < bundle->n_x509_authorities; i++)
		if (x509_read(pb_span(bundle->x509_authorities[i]->asn1), arena, &ca, NULL) == CODE_OK)
			hint_s = MIN(hint_s, (ca.not_after_s - ca.not_before_s) / LIFE_PART);
	return hint_s;
}

int64_t poll_interval_ms(const Pb__Bundle *stored)
{
	int64_t hint_s;

	if (stored == NULL)
		return UNKNOWN_S * 1000;
	hint_s = stored->refresh_hint > 0 ? stored->refresh_hint : default_hint_s(stored);
	return fault_number("federation.poll_ms", MIN(MAX(hint_s, HINT_LEAST_S), HINT_MOST_S) * 1000 / POLLS_PER_HINT);
}

int64_t poll_delay_ms(int64_t interval_ms, unsigned failures)
{
	return failures == 0 || failures > 20 ? interval_ms : MIN(interval_ms, (int64_t)RETRY_MS << (failures - 1));
}
