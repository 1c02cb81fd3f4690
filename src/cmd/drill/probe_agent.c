/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/drill/probe_agent.h"

#include "base/clock.h"
#include "base/id.h"
#include "base/string_list.h"
#include "ca/key.h"
#include "cmd/admin/csr.h"
#include "config/config.h"
#include "proto/pb.h"
#include "store/entry_set.h"

#include "agent.pb-c.h"
#include "bundle.pb-c.h"
#include "entry.pb-c.h"
#include "svid.pb-c.h"

#include <openssl/x509.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum {
	CALL_MS = 12 * 1000, /* a node waits 10 s for a leader (V7) */
	CONNECT_MS = 1000,
	TOKEN_TTL_S = 60,
	BUNDLE_MS = 5000, /* how often a real agent syncs */
	ATTEMPTS = 10     /* attestations from one address are limited to one a second */
};

struct probe_agent {
	const char *address, *td;
	struct arena *bundle; /* of `roots` */
	struct span *roots;
	size_t n_roots;
	int64_t bundle_ms; /* when it was fetched */
	char path[128]; /* of its SPIFFE ID */
	struct arena *svid; /* of `chain` */
	struct span *chain;
	size_t n_chain;
	EVP_PKEY *key;
	int64_t joined_s, renew_at_s;
	char entry_id[64];
};

/* What it asks to have signed; *key is the key that comes with it. */
static enum code make_request(const struct probe_agent *agent, struct buf *csr, EVP_PKEY **key, struct err *err)
{
	const struct strings none = { 0 };
	OWN_BUF der = { 0 };
	OWN_STRUCT(arena) arena = arena_new();
	const uint8_t *at;

	TRY(csr_make(KEY_EC_P256, arena_printf(arena, "spiffe://%s/probe", agent->td), &none, csr, &der, err));
	at = der.data;
	*key = d2i_AutoPrivateKey(NULL, &at, (long)der.len);
	explicit_bzero(der.data, der.len);
	return *key != NULL ? CODE_OK : err_set(err, CODE_INTERNAL, "cannot parse the generated private key");
}

/* Takes the key, and `arena`, in which the SVID lies. */
static enum code take_svid(struct probe_agent *agent, const Pb__X509SVID *svid, EVP_PKEY *key, struct arena *arena, struct err *err)
{
	if (svid == NULL || svid->n_cert_chain == 0 || svid->id == NULL || strlen(svid->id->path) >= sizeof agent->path) {
		EVP_PKEY_free(key);
		arena_free(arena);
		return err_set(err, CODE_INTERNAL, "the response from %s contains no X509-SVID", agent->address);
	}
	strcpy(agent->path, svid->id->path);
	arena_free(agent->svid);
	EVP_PKEY_free(agent->key);
	agent->svid = arena;
	agent->key = key;
	agent->renew_at_s = (clock_wall_s() + svid->expires_at) / 2;
	agent->n_chain = svid->n_cert_chain;
	agent->chain = arena_alloc(arena, agent->n_chain * sizeof *agent->chain);
	for (size_t i = 0; i < agent->n_chain; i++)
		agent->chain[i] = (struct span){ svid->cert_chain[i].data, svid->cert_chain[i].len };
	return CODE_OK;
}

static enum code open_client(const struct probe_agent *agent, struct client **out, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct client_options options = { .tcp = agent->address,
						.server_id = id_of_server(agent->td, arena),
						.roots = agent->roots,
						.n_roots = agent->n_roots,
						.chain = agent->chain,
						.n_chain = agent->n_chain,
						.key = agent->key,
						.connect_timeout_ms = CONNECT_MS };

	TRY(client_open(&options, out, err));
	client_timeout(*out, CALL_MS);
	return CODE_OK;
}

/* --- attestation --- */

static enum code learn_bundle(struct probe_agent *agent, struct client *client, struct err *err)
{
	Pb__GetBundleRequest request = PB__GET_BUNDLE_REQUEST__INIT;
	OWN_STRUCT(arena) arena = arena_new();
	const Pb__Bundle *bundle;

	TRY(client_rpc(client, RPC(GetBundle, &request, &bundle), arena, err));
	if (bundle->n_x509_authorities == 0) /* a client without roots would accept any server */
		return err_set(err, CODE_INTERNAL, "the trust bundle contains no X.509 authority");
	arena_free(agent->bundle);
	agent->bundle = TAKE(arena);
	agent->bundle_ms = clock_mono_ms();
	agent->n_roots = 0;
	agent->roots = arena_alloc(agent->bundle, (bundle->n_x509_authorities + 1) * sizeof *agent->roots);
	for (size_t i = 0; i < bundle->n_x509_authorities; i++)
		agent->roots[agent->n_roots++] =
			(struct span){ bundle->x509_authorities[i]->asn1.data, bundle->x509_authorities[i]->asn1.len };
	return CODE_OK;
}

static enum code exchange(struct client *client, const Pb__AttestAgentRequest *request, struct arena *arena,
			  const Pb__AttestAgentResponse **out, struct err *err)
{
	void *answer = NULL;
	enum code rc = client_stream(client, AGENT_API "AttestAgent", err);

	if (rc == CODE_OK)
		rc = client_send(client, request, err);
	if (rc == CODE_OK)
		rc = client_recv(client, &pb__attest_agent_response__descriptor, arena, &answer, err);
	client_stream_end(client);
	*out = answer;
	if (rc == CODE_OK && (answer == NULL || (*out)->step_case != PB__ATTEST_AGENT_RESPONSE__STEP_RESULT))
		return err_set(err, CODE_INTERNAL, "the attestation response contains no result");
	return rc;
}

static enum code attest(struct probe_agent *agent, const char *token, struct err *err)
{
	struct arena *arena;
	Pb__AttestAgentRequest request = PB__ATTEST_AGENT_REQUEST__INIT;
	Pb__AttestAgentRequest__Params params = PB__ATTEST_AGENT_REQUEST__PARAMS__INIT;
	Pb__AttestationData data = PB__ATTESTATION_DATA__INIT;
	Pb__AgentX509SVIDParams svid = PB__AGENT_X509_SVIDPARAMS__INIT;
	const Pb__AttestAgentResponse *response;
	OWN_STRUCT(client) client = NULL;
	OWN_BUF csr = { 0 };
	OWN(EVP_PKEY) key = NULL;
	enum code rc;

	TRY(make_request(agent, &csr, &key, err));
	TRY(open_client(agent, &client, err));
	data.type = "join_token";
	data.payload = (ProtobufCBinaryData){ strlen(token), (uint8_t *)token };
	svid.csr = (ProtobufCBinaryData){ csr.len, csr.data };
	params.data = &data;
	params.params = &svid;
	request.step_case = PB__ATTEST_AGENT_REQUEST__STEP_PARAMS;
	request.params = &params;
	arena = arena_new();
	rc = exchange(client, &request, arena, &response, err);
	if (rc == CODE_OK)
		return take_svid(agent, response->result->svid, TAKE(key), arena, err);
	arena_free(arena);
	return rc;
}

enum code probe_agent_join(struct client *admin, const char *address, const char *td, struct probe_agent **out, struct err *err)
{
	OWN_STRUCT(probe_agent) agent = xcalloc(1, sizeof *agent);
	Pb__CreateJoinTokenRequest request = PB__CREATE_JOIN_TOKEN_REQUEST__INIT;
	OWN_STRUCT(arena) arena = arena_new();
	enum code rc = CODE_OK;
	Pb__JoinToken *token;

	agent->address = address;
	agent->td = td;
	TRY(learn_bundle(agent, admin, err));
	request.ttl = TOKEN_TTL_S;
	TRY(client_rpc(admin, RPC(CreateJoinToken, &request, &token), arena, err));
	agent->joined_s = token->expires_at - TOKEN_TTL_S;
	for (int i = 0; i < ATTEMPTS; i++) {
		rc = attest(agent, token->value, err);
		if (rc != CODE_RESOURCE_EXHAUSTED && rc != CODE_UNAVAILABLE)
			break;
		nanosleep(&(struct timespec){ 1, 0 }, NULL);
	}
	if (rc != CODE_OK)
		return err_wrap(err, rc, "the test agent cannot attest at %s", address);
	*out = TAKE(agent);
	return CODE_OK;
}

/* --- its life --- */

enum code probe_agent_renew(struct probe_agent *agent, bool *answered, struct err *err)
{
	Pb__RenewAgentRequest request = PB__RENEW_AGENT_REQUEST__INIT;
	Pb__AgentX509SVIDParams params = PB__AGENT_X509_SVIDPARAMS__INIT;
	OWN_STRUCT(client) client = NULL;
	OWN_BUF csr = { 0 };
	OWN(EVP_PKEY) key = NULL;
	struct arena *arena;
	Pb__RenewAgentResponse *answer;
	enum code rc;

	*answered = false;
	TRY(make_request(agent, &csr, &key, err));
	TRY(open_client(agent, &client, err));
	/* The CAs can rotate during a long drill. After a failure, the next renewal fetches the bundle again. */
	if (clock_mono_ms() - agent->bundle_ms > BUNDLE_MS)
		(void)learn_bundle(agent, client, err);
	params.csr = (ProtobufCBinaryData){ csr.len, csr.data };
	request.params = &params;
	arena = arena_new();
	rc = client_rpc(client, RPC(RenewAgent, &request, &answer), arena, err);
	*answered = client_trailer(client, "grpc-status") != NULL;
	if (rc == CODE_OK)
		return take_svid(agent, answer->svid, TAKE(key), arena, err);
	arena_free(arena);
	return rc;
}

bool probe_agent_is_due(const struct probe_agent *agent)
{
	return clock_wall_s() >= agent->renew_at_s;
}

int64_t probe_agent_joined_s(const struct probe_agent *agent)
{
	return agent->joined_s;
}

static Pb__SPIFFEID *new_id(const char *td, const char *path, struct arena *arena)
{
	Pb__SPIFFEID *id = pb_new(&pb__spiffeid__descriptor, arena);

	id->trust_domain = td;
	id->path = path;
	return id;
}

Pb__Entry *probe_entry(const struct probe_entries *entries, const char *parent_path, const char *name,
		       struct arena *arena)
{
	Pb__Selector *selector = pb_new(&pb__selector__descriptor, arena);
	Pb__Entry *entry = pb_new(&pb__entry__descriptor, arena);

	selector->type = "drill";
	selector->value = "probe";
	entry->id =
		arena_printf(arena, DRILL_ENTRY_PREFIX "%s.%s", entries->run, string_replace(arena, name, "/", "."));
	entry->spiffe_id = new_id(entries->td, arena_printf(arena, "/drill/%s/%s", entries->run, name), arena);
	entry->parent_id = new_id(entries->td, parent_path, arena);
	entry->expires_at = entries->expires_at_s;
	ARENA_PUSH(arena, entry->selectors, entry->n_selectors, selector);
	return entry;
}

enum code probe_agent_add_entry(struct probe_agent *agent, struct client *admin, const struct probe_entries *entries,
				const char *name, struct err *err)
{
	Pb__BatchCreateEntryRequest request = PB__BATCH_CREATE_ENTRY_REQUEST__INIT;
	const Pb__BatchCreateEntryResponse *reply;
	OWN_STRUCT(arena) arena = arena_new();

	ARENA_PUSH(arena, request.entries, request.n_entries, probe_entry(entries, agent->path, name, arena));
	TRY(client_rpc(admin, RPC(BatchCreateEntry, &request, &reply), arena, err));
	if (reply->n_results != 1 || reply->results[0]->status == NULL)
		return err_set(err, CODE_INTERNAL, "the server's response contains no result");
	if (reply->results[0]->entry == NULL)
		return err_set(err, CODE_FAILED_PRECONDITION, "the cluster rejects the test agent's entry: %s",
			       reply->results[0]->status->message);
	snprintf(agent->entry_id, sizeof agent->entry_id, "%s", reply->results[0]->entry->id);
	return CODE_OK;
}

const char *probe_agent_entry(const struct probe_agent *agent)
{
	return agent->entry_id;
}

enum code probe_agent_sign(struct probe_agent *agent, bool *answered, struct err *err)
{
	Pb__BatchNewX509SVIDRequest request = PB__BATCH_NEW_X509_SVIDREQUEST__INIT;
	Pb__NewX509SVIDParams params = PB__NEW_X509_SVIDPARAMS__INIT;
	const Pb__BatchNewX509SVIDResponse *reply;
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(client) client = NULL;
	OWN(EVP_PKEY) key = NULL;
	OWN_BUF csr = { 0 };
	enum code rc;

	*answered = false;
	TRY(make_request(agent, &csr, &key, err));
	TRY(open_client(agent, &client, err));
	params.entry_id = agent->entry_id;
	params.csr = (ProtobufCBinaryData){ csr.len, csr.data };
	ARENA_PUSH(arena, request.params, request.n_params, &params);
	rc = client_rpc(client, RPC(BatchNewX509SVID, &request, &reply), arena, err);
	*answered = client_trailer(client, "grpc-status") != NULL;
	TRY(rc);
	if (reply->n_results != 1 || reply->results[0]->status == NULL)
		return err_set(err, CODE_INTERNAL, "the response from %s contains no result", agent->address);
	rc = (enum code)reply->results[0]->status->code;
	return rc == CODE_OK ? CODE_OK : err_set(err, rc, "%s", reply->results[0]->status->message);
}

const char *probe_agent_path(const struct probe_agent *agent)
{
	return agent->path;
}

void probe_agent_free(struct probe_agent *agent)
{
	if (agent == NULL)
		return;
	arena_free(agent->bundle);
	arena_free(agent->svid);
	EVP_PKEY_free(agent->key);
	free(agent);
}
