/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_LIB_AGENT_SERVER_H
#define TESTS_LIB_AGENT_SERVER_H

/* A fake SPIRE Server, and an agent that runs agent_live against it. */

#include "agent.pb-c.h"
#include "agent/sync/inside.h"
#include "entry.pb-c.h"
#include "lib/grpc_stub.h"
#include "proto/mask.h"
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
	bool is_paged;           /* lists versions, as if it had more than 500 entries */
	uint32_t mask;           /* the fields that the current sync has requested */
	int n_syncs, n_requested, n_rejections;
	int64_t skew_s;           /* its clock is ahead by this much when it signs */
	const char *token;        /* the valid join token */
	grpc_stub_handler *await; /* answers the long poll; NULL: it is unimplemented */
	grpc_stub_handler *sync;  /* answers News.Sync; likewise */
} server;

static inline Pb__Entry *add_entry(const char *id)
{
	return server.entries[server.n_entries++] = new_entry(id, "unix:uid:1");
}

static inline const Pb__Entry *find_entry(const char *id)
{
	size_t i = 0;

	while (strcmp(server.entries[i]->id, id) != 0)
		CHECK(++i < server.n_entries);
	return server.entries[i];
}

static inline void *parse(const ProtobufCMessageDescriptor *type, struct span bytes)
{
	void *message;

	CHECK(pb_parse(type, bytes, arena, &message, NULL) == CODE_OK);
	return message;
}

static inline Pb__X509SVID *sign_public_key(EVP_PKEY *key, const char *spiffe_id, int64_t ttl_s)
{
	Pb__X509SVID *svid = pb_new(&pb__x509_svid__descriptor, arena);
	OWN(X509) cert = NULL;

	now_s += server.skew_s;
	cert = new_svid(server.ca, spiffe_id, key, ttl_s);
	now_s -= server.skew_s;
	svid->cert_chain = arena_alloc(arena, sizeof *svid->cert_chain);
	svid->cert_chain[svid->n_cert_chain++] = pb_bytes(der_of(cert));
	svid->expires_at = now_s + server.skew_s + ttl_s;
	return svid;
}

static inline Pb__X509SVID *sign_csr(ProtobufCBinaryData csr, const char *spiffe_id, int64_t ttl_s)
{
	X509_REQ *request = d2i_X509_REQ(NULL, (const uint8_t **)&csr.data, (long)csr.len);
	Pb__X509SVID *svid;

	CHECK(request != NULL && X509_REQ_verify(request, X509_REQ_get0_pubkey(request)) == 1);
	svid = sign_public_key(X509_REQ_get0_pubkey(request), spiffe_id, ttl_s);
	X509_REQ_free(request);
	return svid;
}

static inline void attest_agent(struct grpc_stub_call *call, const Pb__AttestAgentRequest *request)
{
	Pb__AttestAgentResponse response = PB__ATTEST_AGENT_RESPONSE__INIT;

	if (strcmp(text_of(pb_span(request->params->data->payload)), server.token) != 0) {
		server.n_rejections++;
		grpc_stub_finish(call, &(struct err){ .code = CODE_INVALID_ARGUMENT, .text = "unknown token" });
		return;
	}
	server.n_attestations++;
	server.denial = (struct err){ 0 };
	response.step_case = PB__ATTEST_AGENT_RESPONSE__STEP_RESULT;
	response.result = pb_new(&pb__attest_agent_response__result__descriptor, arena);
	response.result->svid = sign_csr(request->params->params->csr, AGENT_ID, server.agent_ttl_s);
	response.result->reattestable = server.reattestable;
	grpc_stub_send(call, &response);
	grpc_stub_finish(call, NULL);
}

static inline void renew_agent(struct grpc_stub_call *call, const Pb__RenewAgentRequest *request)
{
	Pb__RenewAgentResponse response = PB__RENEW_AGENT_RESPONSE__INIT;

	server.n_renewals++;
	response.svid = sign_csr(request->params->csr, AGENT_ID, server.agent_ttl_s);
	grpc_stub_send(call, &response);
}

static inline void answer_sync(struct grpc_stub_call *call, const Pb__SyncAuthorizedEntriesRequest *request)
{
	Pb__SyncAuthorizedEntriesResponse response = PB__SYNC_AUTHORIZED_ENTRIES_RESPONSE__INIT;
	const struct strings ids = { request->ids, request->n_ids };
	Pb__EntryRevision *versions[LENGTH(server.entries)];
	Pb__Entry *entries[LENGTH(server.entries)];

	server.client_cert = der_of(call->client_cert);
	server.mask = ids.n == 0 ? mask_of_entry(request->output_mask) : server.mask;
	server.n_syncs += ids.n == 0;
	server.n_requested += (int)ids.n;
	response.entries = entries;
	response.entry_revisions = versions;
	for (size_t i = 0; i < server.n_entries; i++) {
		Pb__Entry *entry = arena_memdup(arena, server.entries[i], sizeof *entry);

		versions[i] = pb_new(&pb__entry_revision__descriptor, arena);
		versions[i]->id = entry->id;
		versions[i]->revision_number = entry->revision_number;
		versions[i]->created_at = entry->created_at;
		response.n_entry_revisions += server.is_paged && ids.n == 0;
		mask_message(entry, server.mask);
		if (!server.is_paged || strings_have(&ids, entry->id))
			entries[response.n_entries++] = entry;
	}
	grpc_stub_send(call, &response);
}

static inline void new_x509_svids(struct grpc_stub_call *call, const Pb__BatchNewX509SVIDRequest *request)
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

static inline void new_jwt_svid(struct grpc_stub_call *call, const Pb__NewJWTSVIDRequest *request)
{
	Pb__NewJWTSVIDResponse response = PB__NEW_JWTSVIDRESPONSE__INIT;

	response.svid = pb_new(&pb__jwtsvid__descriptor, arena);
	response.svid->token = new_token(server.ca, FORMAT("{\"number\":%d}", ++server.n_jwts));
	response.svid->id = find_entry(request->entry_id)->spiffe_id;
	response.svid->issued_at = now_s;
	response.svid->expires_at = now_s + JWT_TTL_S;
	grpc_stub_send(call, &response);
}

static inline void handle(struct grpc_stub_call *call, struct span request)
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
		answer_sync(call, parse(&pb__sync_authorized_entries_request__descriptor, request));
	else if (strcmp(call->method, "BatchNewX509SVID") == 0)
		new_x509_svids(call, parse(&pb__batch_new_x509_svidrequest__descriptor, request));
	else if (strcmp(call->method, "NewJWTSVID") == 0)
		new_jwt_svid(call, parse(&pb__new_jwtsvidrequest__descriptor, request));
	else if (strcmp(call->method, "Await") == 0 && server.await != NULL)
		server.await(call, request);
	else if (strcmp(call->method, "Sync") == 0 && server.sync != NULL)
		server.sync(call, request);
	else
		grpc_stub_finish(call, &(struct err){ CODE_UNIMPLEMENTED });
}

static inline void serve(void)
{
	grpc_stub_poll(server.grpc, 0);
	if (server.is_down)
		grpc_stub_disconnect(server.grpc);
}

static inline void activate(const struct test_ca *ca)
{
	OWN(X509) cert = new_svid(ca, "spiffe://" TD "/spire/server", ca->key, 30 * DAY_S);

	server.ca = ca;
	CHECK(SSL_CTX_use_certificate(server.tls, cert) == 1 && SSL_CTX_use_PrivateKey(server.tls, ca->key) == 1);
}

/* --- the agent --- */

static struct test_task *life;
static struct err exit_reason;
static const char *in_use; /* the entry of a workload that keeps a stream open; NULL: none */

static inline enum code on_ready(struct agent *ready __attribute__((unused)), struct err *why __attribute__((unused)))
{
	return CODE_OK;
}

/* Does what the Workload API does after each change. */
static inline void on_change(struct agent *changed, bool only_touched)
{
	bool coming = false;

	changed->cache->round += !only_touched;
	if (in_use != NULL)
		agent_use_svid(changed, cache_find(changed->cache, in_use), 0, &coming);
}

static inline enum code live(void *arg __attribute__((unused)))
{
	return agent_live(&agent, &exit_reason);
}

static inline bool is_idle(void)
{
	if (agent.persist.since_ms != 0 && agent_check_disk(&agent, NULL) == CODE_OK)
		return false;
	return life->task == NULL ||
	       (!list_empty(&agent.work.waiters) && tasks_next_deadline(loop_tasks(loop)) > mono_ms);
}

/* Runs the agent until it has nothing to do. */
static inline void settle(void)
{
	int idle_turns = 0;

	AWAIT((idle_turns = is_idle() ? idle_turns + 1 : 0) > 3);
}

static inline void pass(int64_t seconds)
{
	now_s += seconds;
	mono_ms += seconds * 1000;
	settle();
}

static inline void start_with(const char *keys, const char *plugins)
{
	CHECK_CODE(open_agent(FORMAT("trust_bundle_path = \"%s\" %s", path_of("bundle.pem"), keys), plugins), CODE_OK);
	agent.ready = on_ready;
	agent.changed = on_change;
	life = start_task(live, NULL);
	settle();
}

static inline void start(const char *keys)
{
	start_with(FORMAT("join_token = \"token\" %s", keys), plugins_with_disk_keys());
}

static inline void set_bootstrap_bundle(const struct test_ca *ca)
{
	pki_pem_file(path_of("bundle.pem"), &ca->cert, 1);
}

/* The server begins with the entry "a". */
static inline void setup(void)
{
	agent_fixture_open();
	server = (typeof(server)){ .agent_ttl_s = 10 * DAY_S, .refused_entry = "", .token = "token" };
	server.tls = SSL_CTX_new(TLS_server_method());
	server.grpc = grpc_stub_new(listen_on_loopback(&server_port), server.tls, handle);
	activate(new_ca("one"));
	server.bundle = new_bundle(TD, server.ca);
	set_bootstrap_bundle(server.ca);
	add_entry("a");
	serve_peers = serve;
	in_use = NULL;
}

static inline void teardown(void)
{
	agent_fixture_close();
	grpc_stub_free(server.grpc);
	SSL_CTX_free(server.tls);
}

#define LIFE_TEST(name) TEST_WITH(setup, teardown, name)

static inline const struct svid *svid_of(const char *id)
{
	const struct record *record = cache_find(agent.cache, id);

	CHECK(record != NULL);
	return record_svid(record);
}

static inline X509 *cert_of(struct span der)
{
	return d2i_X509(NULL, &der.data, (long)der.len);
}

static inline bool is_signed_by(struct span der, const struct test_ca *ca)
{
	OWN(X509) cert = cert_of(der);

	return X509_verify(cert, ca->key) == 1;
}

struct jwt_fetch {
	struct strings audiences;
	Pb__JWTSVID *svid;
};

static inline enum code fetch_jwt_task(void *arg)
{
	struct jwt_fetch *fetch = arg;

	return agent_jwt(&agent, "a", &fetch->audiences, INT64_MAX, arena, &fetch->svid, &err);
}

/* Returns "" on an error. `second` may be NULL. */
static inline const char *fetch_jwt(const char *first, const char *second)
{
	const char *audiences[] = { first, second };
	struct jwt_fetch fetch = { { audiences, second != NULL ? 2 : 1 } };

	return run_task(fetch_jwt_task, &fetch) == CODE_OK ? fetch.svid->token : "";
}

#endif
