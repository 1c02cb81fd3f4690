/* SPDX-License-Identifier: Apache-2.0 */
/* agent_live against a fake SPIRE Server: attestation, renewal, tainted authorities, outages, bans and readiness. */
#include "agent.pb-c.h"
#include "agent/sync/inside.h"
#include "entry.pb-c.h"
#include "lib/grpc_stub.h"
#include "svid.pb-c.h"

#include "base/loop_task.h"
#include "lib/agent_fixture.h"

#define DAY_S (24 * HOUR_S)
enum { JWT_TTL_S = 300, SYNC_S = 6 /* more than sync_interval, and than the longest backoff */ };

/* --- the server --- */

static struct {
	struct grpc_stub *grpc;
	SSL_CTX *tls;
	const struct test_ca *ca; /* the active one */
	Pb__Bundle *bundle;       /* also stands in for every federated bundle */
	Pb__Entry *entries[72];
	size_t n_entries;
	int64_t agent_ttl_s;
	bool reattestable, is_down;
	struct err denial;         /* of all calls but those of an attestation */
	const char *refused_entry; /* gets no X509-SVID */
	int n_attestations, n_renewals, n_x509_requests, n_jwts;
	struct span client_cert; /* of the last sync */
} server;

static Pb__Entry *add_entry(const char *id)
{
	return server.entries[server.n_entries++] = new_entry(id, "unix:uid:1");
}

static const Pb__Entry *find_entry(const char *id)
{
	size_t i = 0;

	while (strcmp(server.entries[i]->id, id) != 0)
		CHECK(++i < server.n_entries);
	return server.entries[i];
}

static void *parse(const ProtobufCMessageDescriptor *type, struct span bytes)
{
	void *message;

	CHECK(pb_parse(type, bytes, arena, &message, NULL) == CODE_OK);
	return message;
}

static Pb__X509SVID *sign_csr(ProtobufCBinaryData csr, const char *spiffe_id, int64_t ttl_s)
{
	X509_REQ *request = d2i_X509_REQ(NULL, (const uint8_t **)&csr.data, (long)csr.len);
	Pb__X509SVID *svid = pb_new(&pb__x509_svid__descriptor, arena);
	OWN(X509) cert = NULL;

	CHECK(request != NULL && X509_REQ_verify(request, X509_REQ_get0_pubkey(request)) == 1);
	cert = new_svid(server.ca, spiffe_id, X509_REQ_get0_pubkey(request), ttl_s);
	X509_REQ_free(request);
	svid->cert_chain = arena_alloc(arena, sizeof *svid->cert_chain);
	svid->cert_chain[svid->n_cert_chain++] = pb_bytes(der_of(cert));
	svid->expires_at = now_s + ttl_s;
	return svid;
}

static void attest_agent(struct grpc_stub_call *call, const Pb__AttestAgentRequest *request)
{
	Pb__AttestAgentResponse response = PB__ATTEST_AGENT_RESPONSE__INIT;

	CHECK_STR(text_of(pb_span(request->params->data->payload)), "token");
	server.n_attestations++;
	server.denial = (struct err){ 0 };
	response.step_case = PB__ATTEST_AGENT_RESPONSE__STEP_RESULT;
	response.result = pb_new(&pb__attest_agent_response__result__descriptor, arena);
	response.result->svid = sign_csr(request->params->params->csr, AGENT_ID, server.agent_ttl_s);
	response.result->reattestable = server.reattestable;
	grpc_stub_send(call, &response);
	grpc_stub_finish(call, NULL);
}

static void renew_agent(struct grpc_stub_call *call, const Pb__RenewAgentRequest *request)
{
	Pb__RenewAgentResponse response = PB__RENEW_AGENT_RESPONSE__INIT;

	server.n_renewals++;
	response.svid = sign_csr(request->params->csr, AGENT_ID, server.agent_ttl_s);
	grpc_stub_send(call, &response);
}

static void sync_entries(struct grpc_stub_call *call)
{
	Pb__SyncAuthorizedEntriesResponse response = PB__SYNC_AUTHORIZED_ENTRIES_RESPONSE__INIT;

	server.client_cert = der_of(call->client_cert);
	response.entries = server.entries;
	response.n_entries = server.n_entries;
	grpc_stub_send(call, &response);
}

static void new_x509_svids(struct grpc_stub_call *call, const Pb__BatchNewX509SVIDRequest *request)
{
	Pb__BatchNewX509SVIDResponse response = PB__BATCH_NEW_X509_SVIDRESPONSE__INIT;

	response.results = arena_alloc(arena, request->n_params * sizeof *response.results);
	for (size_t i = 0; i < request->n_params; i++) {
		Pb__BatchNewX509SVIDResponse__Result *result =
			pb_new(&pb__batch_new_x509_svidresponse__result__descriptor, arena);
		const Pb__Entry *entry = find_entry(request->params[i]->entry_id);

		server.n_x509_requests++;
		response.results[response.n_results++] = result;
		if (strcmp(entry->id, server.refused_entry) == 0)
			continue;
		result->svid =
			sign_csr(request->params[i]->csr, FORMAT("spiffe://" TD "%s", entry->spiffe_id->path), HOUR_S);
		result->svid->id = entry->spiffe_id;
	}
	grpc_stub_send(call, &response);
}

static void new_jwt_svid(struct grpc_stub_call *call, const Pb__NewJWTSVIDRequest *request)
{
	Pb__NewJWTSVIDResponse response = PB__NEW_JWTSVIDRESPONSE__INIT;

	response.svid = pb_new(&pb__jwtsvid__descriptor, arena);
	response.svid->token = new_token(server.ca, FORMAT("{\"number\":%d}", ++server.n_jwts));
	response.svid->id = find_entry(request->entry_id)->spiffe_id;
	response.svid->issued_at = now_s;
	response.svid->expires_at = now_s + JWT_TTL_S;
	grpc_stub_send(call, &response);
}

static void handle(struct grpc_stub_call *call, struct span request)
{
	if (strcmp(call->method, "AttestAgent") == 0)
		attest_agent(call, parse(&pb__attest_agent_request__descriptor, request));
	else if (strcmp(call->method, "GetBundle") == 0 || strcmp(call->method, "GetFederatedBundle") == 0)
		grpc_stub_send(call, server.bundle);
	else if (server.denial.code != CODE_OK)
		grpc_stub_finish(call, &server.denial);
	else if (strcmp(call->method, "RenewAgent") == 0)
		renew_agent(call, parse(&pb__renew_agent_request__descriptor, request));
	else if (strcmp(call->method, "SyncAuthorizedEntries") == 0)
		sync_entries(call);
	else if (strcmp(call->method, "BatchNewX509SVID") == 0)
		new_x509_svids(call, parse(&pb__batch_new_x509_svidrequest__descriptor, request));
	else if (strcmp(call->method, "NewJWTSVID") == 0)
		new_jwt_svid(call, parse(&pb__new_jwtsvidrequest__descriptor, request));
	else
		grpc_stub_finish(call, &(struct err){ CODE_UNIMPLEMENTED });
}

static void serve(void)
{
	grpc_stub_poll(server.grpc, 0);
	if (server.is_down)
		grpc_stub_disconnect(server.grpc);
}

static void activate(const struct test_ca *ca)
{
	OWN(X509) cert = new_svid(ca, "spiffe://" TD "/spire/server", ca->key, 30 * DAY_S);

	server.ca = ca;
	CHECK(SSL_CTX_use_certificate(server.tls, cert) == 1 && SSL_CTX_use_PrivateKey(server.tls, ca->key) == 1);
}

/* --- the agent --- */

static struct test_task *life;
static struct err exit_reason;
static const char *in_use; /* the entry of a workload that keeps a stream open; NULL: none */

static enum code on_ready(struct agent *ready __attribute__((unused)), struct err *why __attribute__((unused)))
{
	return CODE_OK;
}

/* Does what the Workload API does after each change. */
static void on_change(struct agent *changed)
{
	bool coming = false;

	changed->cache->round++;
	if (in_use != NULL)
		agent_use_svid(changed, cache_find(changed->cache, in_use), 0, &coming);
}

static enum code live(void *arg __attribute__((unused)))
{
	return agent_live(&agent, &exit_reason);
}

static bool is_idle(void)
{
	return life->task == NULL ||
	       (!list_empty(&agent.work.waiters) && tasks_next_deadline(loop_tasks(loop)) > mono_ms);
}

/* Runs the agent until it has nothing to do. */
static void settle(void)
{
	int idle_turns = 0;

	AWAIT((idle_turns = is_idle() ? idle_turns + 1 : 0) > 3);
}

static void pass(int64_t seconds)
{
	now_s += seconds;
	mono_ms += seconds * 1000;
	settle();
}

static void start(const char *keys)
{
	const char *bootstrap_keys = FORMAT("join_token = \"token\" trust_bundle_path = \"%s\"", path_of("bundle.pem"));

	CHECK_CODE(open_agent(FORMAT("%s %s", bootstrap_keys, keys), plugins_with_disk_keys()), CODE_OK);
	agent.ready = on_ready;
	agent.changed = on_change;
	life = start_task(live, NULL);
	settle();
}

static void set_bootstrap_bundle(const struct test_ca *ca)
{
	pki_pem_file(path_of("bundle.pem"), &ca->cert, 1);
}

/* The server begins with the entry "a". */
static void setup(void)
{
	agent_fixture_open();
	server = (typeof(server)){ .agent_ttl_s = 10 * DAY_S, .refused_entry = "" };
	server.tls = SSL_CTX_new(TLS_server_method());
	server.grpc = grpc_stub_new(listen_on_loopback(&server_port), server.tls, handle);
	activate(new_ca("one"));
	server.bundle = new_bundle(TD, server.ca);
	set_bootstrap_bundle(server.ca);
	add_entry("a");
	serve_peers = serve;
	in_use = NULL;
}

static void teardown(void)
{
	agent_fixture_close();
	grpc_stub_free(server.grpc);
	SSL_CTX_free(server.tls);
}

#define LIFE_TEST(name) TEST_WITH(setup, teardown, name)

static const struct svid *svid_of(const char *id)
{
	const struct record *record = cache_find(agent.cache, id);

	CHECK(record != NULL);
	return record_svid(record);
}

static X509 *cert_of(struct span der)
{
	return d2i_X509(NULL, &der.data, (long)der.len);
}

static bool is_signed_by(struct span der, const struct test_ca *ca)
{
	OWN(X509) cert = cert_of(der);

	return X509_verify(cert, ca->key) == 1;
}

/* --- attestation and sync --- */

LIFE_TEST(a_new_agent_attests_and_prefetches_its_svids)
{
	add_entry("b");
	add_entry("lazy")->additional_attributes->disable_x509_svid_prefetch = true;
	start("");
	CHECK_NUM(server.n_attestations, 1);
	CHECK(same_bytes(server.client_cert, agent.own.chain[0]));
	CHECK(svid_of("a") != NULL && svid_of("b") != NULL && svid_of("lazy") == NULL);
	CHECK(!same_bytes(svid_of("a")->key, svid_of("b")->key));
	CHECK_CODE(agent_check_ready(&agent, &err), CODE_OK);
}

LIFE_TEST(each_svid_has_its_own_key_of_the_configured_type)
{
	add_entry("b");
	for (int bits = 256; bits <= 384; bits += 128) {
		start(FORMAT("workload_x509_svid_key_type = \"ec-p%d\"", bits));
		pass(HOUR_S);
		for (size_t i = 0; i < server.n_entries; i++) {
			struct svid svid = *svid_of(server.entries[i]->id);
			OWN(EVP_PKEY) key = d2i_AutoPrivateKey(NULL, &svid.key.data, (long)svid.key.len);
			OWN(X509) cert = cert_of(svid.chain);

			CHECK(key != NULL && X509_check_private_key(cert, key) == 1);
			CHECK_NUM(EVP_PKEY_get_bits(key), bits);
		}
	}
}

LIFE_TEST(the_join_token_is_not_sent_to_an_untrusted_server)
{
	set_bootstrap_bundle(new_ca("other"));
	start("");
	pass(SYNC_S);
	CHECK(logged("could not verify leaf certificate"));
	CHECK_NUM(server.n_attestations, 0);
	set_bootstrap_bundle(server.ca);
	pass(SYNC_S);
	CHECK(svid_of("a") != NULL);
}

LIFE_TEST(a_deleted_entry_takes_its_federated_bundle_with_it)
{
	federated(add_entry("b"), "other.org");
	start("");
	CHECK(cache_bundle(agent.cache, "other.org") != NULL);
	server.n_entries--;
	pass(SYNC_S);
	CHECK_STR(matching_ids(agent.cache, "unix:uid:1"), "a");
	CHECK(cache_bundle(agent.cache, "other.org") == NULL);
}

/* --- renewal --- */

static void check_renewal_window(int64_t ttl_s, int64_t earliest_s, int64_t latest_s)
{
	int64_t first_s = renewal_time_s(&agent, now_s, now_s + ttl_s);
	bool varies = false;

	for (int i = 0; i < 200; i++) {
		int64_t at_s = renewal_time_s(&agent, now_s, now_s + ttl_s);

		assert_in_range(at_s - now_s, earliest_s, latest_s);
		varies |= at_s != first_s;
	}
	CHECK(varies);
}

AGENT_TEST(renewals_are_spread_around_half_of_the_lifetime_or_the_availability_target)
{
	CHECK_CODE(open_agent(INSECURE, PLUGINS), CODE_OK);
	check_renewal_window(1000, 450, 550);
	CHECK_CODE(open_agent(INSECURE "availability_target = \"24h\"", PLUGINS), CODE_OK);
	check_renewal_window(40 * HOUR_S, 16 * HOUR_S - 600, 16 * HOUR_S);
	check_renewal_window(36 * HOUR_S, 58320, 71280); /* the target would leave no more than 12 h */
	check_renewal_window(1000000, 450000, 550000);   /* half of the lifetime is more than the target */
}

LIFE_TEST(a_workload_svid_is_renewed_at_half_of_its_lifetime)
{
	start("");
	pass(HOUR_S * 44 / 100);
	CHECK_NUM(server.n_x509_requests, 1);
	pass(HOUR_S * 12 / 100);
	CHECK_NUM(server.n_x509_requests, 2);
	CHECK_NUM(svid_of("a")->not_after_s, now_s + HOUR_S);
}

LIFE_TEST(a_changed_entry_gets_a_new_svid_at_once)
{
	start("");
	pass(SYNC_S);
	CHECK_NUM(server.n_x509_requests, 1);
	server.entries[0]->revision_number++;
	pass(SYNC_S);
	CHECK_NUM(server.n_x509_requests, 2);
}

LIFE_TEST(the_agent_renews_uses_and_stores_its_own_svid)
{
	server.agent_ttl_s = 1000;
	start("");
	pass(440);
	CHECK_NUM(server.n_renewals, 0);
	pass(120);
	CHECK_NUM(server.n_renewals, 1);
	CHECK(same_bytes(server.client_cert, agent.own.chain[0]));
	start("");
	CHECK_NUM(agent.own.not_after_s, now_s + 1000);
	CHECK_NUM(server.n_attestations, 1);
}

LIFE_TEST(a_reattestable_agent_attests_instead_of_renewing)
{
	server.agent_ttl_s = 1000;
	server.reattestable = true;
	start("");
	pass(560);
	CHECK_NUM(server.n_attestations, 2);
	CHECK_NUM(server.n_renewals, 0);
}

LIFE_TEST(a_refused_svid_is_retried_later_and_does_not_block_others)
{
	bool coming = false;

	server.refused_entry = add_entry("b")->id;
	start("");
	CHECK(svid_of("a") != NULL);
	CHECK(agent_use_svid(&agent, cache_find(agent.cache, "b"), 0, &coming) == NULL && !coming);
	pass(1);
	CHECK_NUM(server.n_x509_requests, 2);
	server.refused_entry = "";
	pass(SYNC_S);
	CHECK(svid_of("b") != NULL);
}

LIFE_TEST(a_full_cache_fetches_on_demand_and_evicts_only_unused_svids)
{
	add_entry("b");
	add_entry("c");
	start("x509_svid_cache_max_size = 1");
	CHECK_NUM(server.n_x509_requests, 1);
	for (size_t i = 0; i < server.n_entries; i++) {
		bool coming = false;

		in_use = server.entries[i]->id;
		CHECK(agent_use_svid(&agent, cache_find(agent.cache, in_use), 0, &coming) != NULL || coming);
		pass(SYNC_S);
		pass(SYNC_S);
		CHECK(svid_of(in_use) != NULL);
		CHECK_NUM(agent.cache->n_svids, 1);
	}
	CHECK(server.n_x509_requests <= 4);
}

LIFE_TEST(missing_svids_are_signed_by_their_rank)
{
	enum { N = 70 }; /* more than one batch */
	bool coming = false;

	for (int i = 0; i < N; i++)
		add_entry(FORMAT("e%d", i))->additional_attributes->disable_x509_svid_prefetch = true;
	start("");
	for (int i = 0; i < N; i++)
		agent_use_svid(&agent, cache_find(agent.cache, FORMAT("e%d", i)), (size_t)i + 1, &coming);
	agent_use_svid(&agent, cache_find(agent.cache, FORMAT("e%d", N - 1)), 0, &coming); /* another caller */
	pass(1);
	for (int i = 0; i < 63; i++)
		CHECK(svid_of(FORMAT("e%d", i))->number > svid_of(FORMAT("e%d", i > 0 ? i - 1 : N - 1))->number);
}

/* --- JWT-SVIDs --- */

struct jwt_fetch {
	struct strings audiences;
	Pb__JWTSVID *svid;
};

static enum code fetch_jwt_task(void *arg)
{
	struct jwt_fetch *fetch = arg;

	return agent_jwt(&agent, "a", &fetch->audiences, arena, &fetch->svid, &err);
}

/* Returns "" on an error. `second` may be NULL. */
static const char *fetch_jwt(const char *first, const char *second)
{
	const char *audiences[] = { first, second };
	struct jwt_fetch fetch = { { audiences, second != NULL ? 2 : 1 } };

	return run_task(fetch_jwt_task, &fetch) == CODE_OK ? fetch.svid->token : "";
}

LIFE_TEST(a_jwt_is_reused_for_the_same_audiences_during_half_of_its_lifetime)
{
	const char *token;

	start("");
	token = fetch_jwt("x", "y");
	CHECK_STR(fetch_jwt("y", "x"), token);
	fetch_jwt("x", NULL);
	fetch_jwt("xy", NULL);
	CHECK_NUM(server.n_jwts, 3);
	pass(JWT_TTL_S * 44 / 100);
	CHECK_STR(fetch_jwt("x", "y"), token);
	pass(JWT_TTL_S * 12 / 100);
	assert_string_not_equal(fetch_jwt("x", "y"), token);
	CHECK_NUM(server.n_jwts, 4);
}

LIFE_TEST(a_jwt_is_not_reused_after_an_entry_change_or_with_a_jti)
{
	start("");
	fetch_jwt("x", NULL);
	server.entries[0]->revision_number++;
	server.entries[0]->additional_attributes->jwt_svid_include_jti = true;
	pass(SYNC_S);
	fetch_jwt("x", NULL);
	fetch_jwt("x", NULL);
	CHECK_NUM(server.n_jwts, 3);
}

LIFE_TEST(a_cached_jwt_covers_a_server_error_but_not_a_denial)
{
	const char *token;

	start("");
	token = fetch_jwt("x", NULL);
	pass(JWT_TTL_S * 56 / 100);
	server.denial.code = CODE_INTERNAL;
	CHECK_STR(fetch_jwt("x", NULL), token);
	server.denial.code = CODE_NOT_FOUND;
	CHECK_STR(fetch_jwt("x", NULL), "");
	CHECK_NUM(err.code, CODE_NOT_FOUND);
}

/* --- tainted and replaced authorities --- */

LIFE_TEST(tainting_a_ca_replaces_the_svids_that_it_signed)
{
	const struct test_ca *old = server.ca;

	start("");
	activate(new_ca("two"));
	add_to_bundle(server.bundle, server.ca);
	add_entry("b");
	pass(SYNC_S);
	CHECK(is_signed_by(svid_of("a")->chain, old) && is_signed_by(agent.own.chain[0], old));
	server.bundle->x509_authorities[0]->tainted = true;
	pass(SYNC_S);
	CHECK(is_signed_by(svid_of("a")->chain, server.ca) && is_signed_by(agent.own.chain[0], server.ca));
	pass(SYNC_S);
	CHECK_NUM(server.n_x509_requests, 3); /* "b" was signed only once */
	CHECK_NUM(server.n_renewals, 1);
}

LIFE_TEST(a_server_that_still_signs_with_a_tainted_ca_is_asked_again_after_a_pause)
{
	const struct test_ca *next = new_ca("two");

	start("");
	add_to_bundle(server.bundle, next)->x509_authorities[0]->tainted = true;
	pass(SYNC_S);
	CHECK_NUM(server.n_x509_requests, 2);
	CHECK_NUM(server.n_renewals, 1);
	activate(next);
	pass(SYNC_S);
	CHECK(is_signed_by(svid_of("a")->chain, next) && is_signed_by(agent.own.chain[0], next));
}

LIFE_TEST(jwts_of_a_tainted_or_revoked_key_are_dropped)
{
	const char *token;

	start("");
	fetch_jwt("x", NULL);
	activate(new_ca("two"));
	add_to_bundle(server.bundle, server.ca);
	token = fetch_jwt("y", NULL);
	server.bundle->jwt_authorities[0]->tainted = true;
	pass(SYNC_S);
	CHECK_NUM(agent.cache->n_jwts, 1);
	CHECK_STR(fetch_jwt("y", NULL), token);
	server.bundle->n_jwt_authorities--;
	pass(SYNC_S);
	CHECK_NUM(agent.cache->n_jwts, 0);
}

static void replace_the_trust_root(void)
{
	activate(new_ca("two"));
	server.bundle = new_bundle(TD, server.ca);
	set_bootstrap_bundle(server.ca);
	grpc_stub_disconnect(server.grpc);
	pass(SYNC_S);
}

LIFE_TEST(the_agent_bootstraps_again_after_the_configured_delay)
{
	server.reattestable = true;
	start("rebootstrap_mode = \"auto\" rebootstrap_delay = \"60s\"");
	replace_the_trust_root();
	pass(30);
	CHECK_NUM(server.n_attestations, 1);
	pass(31);
	pass(SYNC_S);
	CHECK_NUM(server.n_attestations, 2);
	CHECK(is_signed_by(svid_of("a")->chain, server.ca));
}

LIFE_TEST(by_default_the_agent_never_accepts_a_new_trust_root)
{
	server.reattestable = true;
	server.agent_ttl_s = HOUR_S / 2;
	start("");
	replace_the_trust_root();
	pass(HOUR_S / 2);
	CHECK(life->task != NULL && svid_of("a") != NULL);
	pass(HOUR_S / 2);
	CHECK(life->task == NULL);
	CHECK_HAS(exit_reason.text, "cannot verify the server");
	CHECK_NUM(server.n_attestations, 1);
}

/* --- outages and readiness --- */

LIFE_TEST(during_an_outage_the_agent_is_ready_until_its_svids_expire)
{
	start("");
	server.is_down = true;
	pass(HOUR_S - 1);
	CHECK(svid_of("a") != NULL);
	CHECK_CODE(agent_check_ready(&agent, &err), CODE_OK);
	pass(1);
	CHECK_ERROR(agent_check_ready(&agent, &err), CODE_UNAVAILABLE, "cannot get one from a server");
	server.is_down = false;
	pass(SYNC_S);
	CHECK(svid_of("a") != NULL);
	CHECK_CODE(agent_check_ready(&agent, &err), CODE_OK);
}

LIFE_TEST(a_restart_during_an_outage_serves_the_saved_svids)
{
	const char *token;

	start("");
	token = fetch_jwt("x", NULL);
	server.is_down = true;
	start("");
	CHECK(svid_of("a") != NULL);
	pass(JWT_TTL_S - 1);
	CHECK_STR(fetch_jwt("x", NULL), token);
	CHECK_CODE(agent_check_ready(&agent, &err), CODE_OK);
}

LIFE_TEST(an_agent_without_entries_is_ready_from_its_first_sync_until_its_svid_expires)
{
	server.n_entries = 0;
	server.is_down = true;
	start("");
	CHECK_ERROR(agent_check_ready(&agent, &err), CODE_UNAVAILABLE, "has not reached a server");
	server.is_down = false;
	pass(SYNC_S);
	server.is_down = true;
	pass(SYNC_S);
	CHECK_CODE(agent_check_ready(&agent, &err), CODE_OK);
	pass(server.agent_ttl_s);
	CHECK_ERROR(agent_check_ready(&agent, &err), CODE_UNAVAILABLE, "the agent's own SVID has expired");
	CHECK(life->task != NULL);
}

/* --- denials --- */

static void deny(Pb__PermissionDeniedDetails__Reason reason)
{
	server.denial = (struct err){ .code = CODE_PERMISSION_DENIED, .reason = (int)reason, .text = "denied" };
	pass(SYNC_S);
}

LIFE_TEST(a_banned_agent_deletes_its_svids_and_exits)
{
	server.reattestable = true;
	start("");
	deny(PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_BANNED);
	CHECK(life->task == NULL && life->code == CODE_PERMISSION_DENIED);
	CHECK_NUM(agent.cache->n_svids, 0);
	CHECK_CODE(open_agent(INSECURE, plugins_with_disk_keys()), CODE_OK);
	CHECK_NUM(agent.own.n_chain + agent.cache->n_records, 0);
}

LIFE_TEST(an_evicted_agent_attests_again_only_if_it_is_reattestable)
{
	server.reattestable = true;
	start("");
	server.reattestable = false;
	deny(PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_NOT_ATTESTED);
	CHECK(life->task != NULL);
	CHECK_NUM(server.n_attestations, 2);
	deny(PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_NOT_ATTESTED);
	CHECK(life->task == NULL && life->code == CODE_PERMISSION_DENIED);
	CHECK_NUM(server.n_attestations, 2);
}

LIFE_TEST(a_denial_without_a_reason_is_only_an_outage)
{
	start("");
	deny(PB__PERMISSION_DENIED_DETAILS__REASON__UNKNOWN);
	CHECK(logged("Synchronize failed"));
	CHECK(life->task != NULL && svid_of("a") != NULL);
}
