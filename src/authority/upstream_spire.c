/* SPDX-License-Identifier: Apache-2.0 */
/* UpstreamAuthority "spire": this server is nested below another one (spire-operation.md 3.9). An agent of the upstream
 * server gives this server an X509-SVID through the Workload API, and with that SVID it calls the upstream server.
 *
 * One task watches the Workload API, on the loop of the first caller. Another polls the upstream bundle. Requests come
 * from tasks of any loop, and are rare, so each makes its own connection. The tasks share only the SVID, under the
 * lock, and end when their loops stop. */
#include "authority/upstream.h"

#include "base/clock.h"
#include "base/id.h"
#include "base/job.h"
#include "base/log.h"
#include "base/task.h"
#include "bundle.pb-c.h"
#include "grpc/workload.h"
#include "net/tls.h"
#include "proto/pb.h"
#include "svid.pb-c.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

enum {
	BUNDLE_TIMEOUT_MS = 20 * 1000,
	MINT_TIMEOUT_MS = 30 * 1000,
	PUBLISH_TIMEOUT_MS = 5 * 1000,
	CONNECT_TIMEOUT_MS = 10 * 1000,
	MAX_BACKOFF_STEPS = 30,
	AWAIT_SVID_MS = 50, /* between checks for the first SVID, which may arrive on another loop */
};

/* The interval of the bundle poll, and the step of the Workload API's linear backoff. Tests shorten them. */
static int64_t poll_every_ms = 5000, retry_after_ms = 1000;

struct experimental {
	bool there;
	enum tri require_pq_kem;
};

struct keys {
	const char *server_address, *server_port, *workload_api_socket;
	struct experimental experimental;
};

static const struct option experimental_options[] = {
	OPT(BOOL, experimental, require_pq_kem, "require_pq_kem", "false",
	    "Require a post-quantum key exchange in TLS connections to the upstream server. Needs OpenSSL 3.5 or "
	    "later"),
	END,
};
static const struct section section_experimental = { .size = sizeof(struct experimental),
						     .options = experimental_options };

static const struct option options[] = {
	OPT(STRING, keys, server_address, "server_address", NULL,
	    "DNS name or IP address of the upstream server. Required"),
	OPT(STRING, keys, server_port, "server_port", NULL, "API port of the upstream server. Required"),
	OPT(STRING, keys, workload_api_socket, "workload_api_socket", NULL,
	    "Path to the Workload API socket of the agent that provides this server's SVID for the upstream server. "
	    "Required"),
	BLOCK(BLOCK, keys, experimental, "experimental", &section_experimental, "Experimental settings"),
	END,
};

struct spire_upstream {
	struct upstream *upstream;
	struct arena *arena; /* of the strings */
	const char *td, *server_id, *address;
	const struct keys *keys;

	pthread_mutex_t lock;
	bool watching;
	struct own_svid *svid; /* NULL: none has arrived */
	uint64_t svid_number;  /* counts the SVIDs */
	struct err watch_error;
};

/* A channel to the upstream server, for one task. It holds a copy of what it needs from the SVID. */
struct session {
	struct spire_upstream *self;
	int64_t deadline_ms; /* of all its calls */
	uint64_t svid_number;
	struct arena *arena;
	struct svid_trust trust;
	struct channel *channel;
};

/* --- the Workload API --- */

static enum code store_svid(struct spire_upstream *self, const Pb__WorkloadX509SVIDResponse *response, struct err *err)
{
	struct own_svid *svid;

	if (response->n_svids == 0)
		return err_set(err, CODE_UNAVAILABLE, "the Workload API returned no X509-SVID for this server");
	if (workload_svid(response->svids[0], self->td, &svid, err) != CODE_OK)
		return err_wrap(err, CODE_UNAVAILABLE, "cannot use X509-SVID '%s' from the Workload API",
				response->svids[0]->spiffe_id);
	log_debug("X509-SVID received from the Workload API", KV("subsystem_name", "upstream_authority"),
		  KV("spiffe_id", svid->id));
	pthread_mutex_lock(&self->lock);
	own_svid_free(self->svid);
	self->svid = svid;
	self->svid_number++;
	pthread_mutex_unlock(&self->lock);
	return CODE_OK;
}

/* Reads one stream until it fails. Each usable response resets `*failures`. */
static enum code receive_svids(struct spire_upstream *self, int *failures, struct err *err)
{
	const struct channel_options how = { .unix_path = self->keys->workload_api_socket,
					     .connect_timeout_ms = CONNECT_TIMEOUT_MS };
	OWN_STRUCT(channel) channel = NULL;
	OWN_STRUCT(channel_stream) stream = NULL;

	TRY(channel_new(&how, &channel, err));
	stream = workload_watch(channel, INT64_MAX);
	for (;; *failures = 0) {
		OWN_STRUCT(arena) arena = arena_new();
		Pb__WorkloadX509SVIDResponse *response;
		enum code rc;

		TRY(channel_stream_recv(stream, &pb__workload_x509_svidresponse__descriptor, arena, &response, err));
		if (response == NULL)
			return err_set(err, CODE_UNAVAILABLE, "the Workload API closed the stream");
		rc = store_svid(self, response, err);
		workload_wipe(response);
		TRY(rc);
		job_report(PROBLEM_UPSTREAM_UNREACHABLE, "through its agent", CODE_OK, NULL);
	}
}

static void watch_workload_api(void *arg)
{
	struct spire_upstream *self = arg;
	int failures = 0;

	do {
		struct err err = { 0 };

		receive_svids(self, &failures, &err);
		if (task_cancelled())
			return;
		job_report(PROBLEM_UPSTREAM_UNREACHABLE, "through its agent", CODE_UNAVAILABLE, err.text);
		failures += failures < MAX_BACKOFF_STEPS;
		log_warn("Failed to watch the Workload API", KV("subsystem_name", "upstream_authority"),
			 KV("error", err.text), KV("workload_api_socket", self->keys->workload_api_socket),
			 KV_NUM("retry_after_s", failures * retry_after_ms / 1000));
		pthread_mutex_lock(&self->lock);
		self->watch_error = err;
		pthread_mutex_unlock(&self->lock);
	} while (task_sleep(failures * retry_after_ms) == CODE_OK);
}

/* --- calls to the upstream server --- */

static void session_close(struct session *session)
{
	channel_free(TAKE(session->channel));
	arena_free(TAKE(session->arena));
}

/* Under the lock. Gives the session a channel with the newest SVID. */
static enum code session_update(struct session *session, struct err *err)
{
	struct spire_upstream *self = session->self;
	const struct own_svid *svid = self->svid;
	const struct channel_options how = { .addresses = &self->address,
					     .n_addresses = 1,
					     .server = &session->trust,
					     .only_pq = self->keys->experimental.require_pq_kem == TRI_TRUE,
					     .connect_timeout_ms = CONNECT_TIMEOUT_MS };
	struct span *roots;

	if (!self->watching)
		self->watching = task_spawn(loop_self(), "watch the Workload API", watch_workload_api, self) != NULL;
	if (svid == NULL)
		return err_set(err, CODE_UNAVAILABLE, "no X509-SVID received yet from the Workload API at \"%s\"%s%s",
			       self->keys->workload_api_socket, self->watch_error.text[0] != '\0' ? ": " : "",
			       self->watch_error.text);
	if (session->channel != NULL && session->svid_number == self->svid_number)
		return CODE_OK;
	session_close(session);
	session->svid_number = self->svid_number;
	session->arena = arena_new();
	roots = arena_memdup(session->arena, svid->roots, svid->n_roots * sizeof *roots);
	for (size_t i = 0; i < svid->n_roots; i++)
		roots[i].data = arena_memdup(session->arena, roots[i].data, roots[i].len);
	session->trust = (struct svid_trust){ .id = self->server_id, .roots = roots, .n_roots = svid->n_roots };
	TRY(channel_new(&how, &session->channel, err));
	channel_set_identity(session->channel, svid->identity);
	return CODE_OK;
}

/* Waits for the first SVID until the session's deadline. */
static enum code session_prepare(struct session *session, struct err *err)
{
	for (;;) {
		enum code rc;

		pthread_mutex_lock(&session->self->lock);
		rc = session_update(session, err);
		pthread_mutex_unlock(&session->self->lock);
		if (rc != CODE_UNAVAILABLE || clock_mono_ms() + AWAIT_SVID_MS > session->deadline_ms)
			return rc;
		if (task_sleep(AWAIT_SVID_MS) != CODE_OK)
			return err_set(err, CODE_CANCELLED, "the server is shutting down");
	}
}

struct method {
	const char *path;
	const ProtobufCMessageDescriptor *reply;
	int64_t timeout_ms;
	const char *failure; /* SPIRE's text */
};

/* A transient failure keeps its code. All others become INTERNAL. */
static enum code session_call(struct session *session, const struct method *method, const void *request,
			      struct arena *arena, void *reply, struct err *err)
{
	enum code rc = session_prepare(session, err);
	const char *cause;
	bool transient;

	if (rc == CODE_OK) {
		struct channel_call call = { method->path, NULL, clock_mono_ms() + method->timeout_ms };

		if (call.deadline_ms > session->deadline_ms)
			call.deadline_ms = session->deadline_ms;
		rc = channel_unary(session->channel, &call, request, method->reply, arena, reply, err);
	}
	if (rc == CODE_OK)
		return rc;
	session_close(session); /* a load balancer may choose a better server next time */
	cause = arena_strdup(arena, err->text);
	transient = rc == CODE_UNAVAILABLE || rc == CODE_DEADLINE_EXCEEDED || rc == CODE_CANCELLED;
	return err_set(err, transient ? rc : CODE_INTERNAL, "%s: rpc error: code = %s desc = %s", method->failure,
		       code_name(rc), cause);
}

static enum code get_bundle(struct session *session, struct arena *arena, Pb__Bundle **out, struct err *err)
{
	static const struct method method = { "/spire.api.server.bundle.v1.Bundle/GetBundle", &pb__bundle__descriptor,
					      BUNDLE_TIMEOUT_MS, "failed to fetch bundle from upstream server" };
	const Pb__GetBundleRequest request = PB__GET_BUNDLE_REQUEST__INIT;

	return session_call(session, &method, &request, arena, out, err);
}

static enum code mint(void *self, const struct upstream_request *request, struct arena *arena,
		      struct upstream_minted *out, struct err *err)
{
	static const struct method method = { "/spire.api.server.svid.v1.SVID/NewDownstreamX509CA",
					      &pb__new_downstream_x509_caresponse__descriptor, MINT_TIMEOUT_MS,
					      "unable to request a new Downstream X509CA" };
	__attribute__((cleanup(session_close))) struct session session = { self, request->deadline_ms };
	Pb__NewDownstreamX509CARequest message = PB__NEW_DOWNSTREAM_X509_CAREQUEST__INIT;
	Pb__NewDownstreamX509CAResponse *reply;
	Pb__Bundle *bundle;

	message.csr = pb_bytes(request->csr);
	message.preferred_ttl = request->ttl_s < INT32_MAX ? (int32_t)request->ttl_s : INT32_MAX;
	TRY(session_call(&session, &method, &message, arena, &reply, err));
	TRY(get_bundle(&session, arena, &bundle, err));
	upstream_tell(session.self->upstream, bundle);
	out->chain = arena_alloc(arena, reply->n_ca_cert_chain * sizeof *out->chain);
	for (out->n_chain = 0; out->n_chain < reply->n_ca_cert_chain; out->n_chain++)
		out->chain[out->n_chain] = pb_span(reply->ca_cert_chain[out->n_chain]);
	out->roots = bundle->x509_authorities;
	out->n_roots = bundle->n_x509_authorities;
	out->bundle = bundle;
	return CODE_OK;
}

static enum code publish_jwt(void *self, const Pb__JWTKey *key, int64_t deadline_ms, struct arena *arena,
			     struct upstream_keys *out, struct err *err)
{
	static const struct method method = { "/spire.api.server.bundle.v1.Bundle/PublishJWTAuthority",
					      &pb__publish_jwtauthority_response__descriptor, PUBLISH_TIMEOUT_MS,
					      "failed to push JWT authority" };
	__attribute__((cleanup(session_close))) struct session session = { self, deadline_ms };
	Pb__PublishJWTAuthorityRequest message = PB__PUBLISH_JWTAUTHORITY_REQUEST__INIT;
	Pb__PublishJWTAuthorityResponse *reply;
	Pb__Bundle *bundle;

	message.jwt_authority = (Pb__JWTKey *)key;
	TRY(session_call(&session, &method, &message, arena, &reply, err));
	*out = (struct upstream_keys){ reply->jwt_authorities, reply->n_jwt_authorities };
	/* A failure must not cause a retry, which would publish another key. */
	if (get_bundle(&session, arena, &bundle, &(struct err){ 0 }) == CODE_OK) {
		upstream_tell(session.self->upstream, bundle);
		out->bundle = bundle;
	}
	return CODE_OK;
}

static enum code poll_bundle(void *arg, struct err *err)
{
	struct session *session = arg;
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Bundle *bundle;

	session->deadline_ms = clock_mono_ms() + BUNDLE_TIMEOUT_MS;
	TRY(get_bundle(session, arena, &bundle, err));
	upstream_tell(session->self->upstream, bundle);
	return CODE_OK;
}

static void session_free(void *session)
{
	session_close(session);
	free(session);
}

/* --- the plugin --- */

static void watch(void *self)
{
	struct session *session = xmemdup(&(struct session){ self }, sizeof *session);

	job_start(loop_self(), &(struct job_plan){ PROBLEM_UPSTREAM_UNREACHABLE, session->self->address, poll_bundle,
						   session, poll_every_ms, .done = session_free,
						   .message = "Failed to fetch bundle while polling",
						   .fields = { KV("subsystem_name", "upstream_authority") } });
}

static enum code open_plugin(struct upstream *upstream, const struct config *config, struct err *err)
{
	const struct keys *keys = upstream->keys;
	struct spire_upstream *self = xcalloc(1, sizeof *self);
	bool bare_ipv6 = strchr(keys->server_address, ':') != NULL && keys->server_address[0] != '[';

	(void)err;
	*self = (struct spire_upstream){ upstream, arena_new(), config->trust_domain, .keys = keys };
	pthread_mutex_init(&self->lock, NULL);
	self->server_id = id_of_server(self->td, self->arena);
	self->address =
		arena_printf(self->arena, bare_ipv6 ? "[%s]:%s" : "%s:%s", keys->server_address, keys->server_port);
	upstream->self = self;
	return CODE_OK;
}

static void close_plugin(void *arg)
{
	struct spire_upstream *self = arg;

	own_svid_free(self->svid);
	pthread_mutex_destroy(&self->lock);
	arena_free(self->arena);
	free(self);
}

static enum code check(struct check *c, void *data, struct err *err)
{
	const struct keys *keys = data;
	const struct upstream upstream = {
		.name = "spire",
		.keys = keys,
		.is_server = true,
		.open = open_plugin,
		.close = close_plugin,
		.mint = mint,
		.publish_jwt = publish_jwt,
		.watch = watch,
	};
	char *after;
	unsigned long port;

	TRY(plugin_require(keys->server_address, "server_address", err));
	TRY(plugin_require(keys->server_port, "server_port", err));
	TRY(plugin_require(keys->workload_api_socket, "workload_api_socket", err));
	port = strtoul(keys->server_port, &after, 10);
	if (!isdigit((unsigned char)keys->server_port[0]) || *after != '\0' || port == 0 || port > 65535)
		return WRONG(err, "server_port %s is not a valid port number", go_quoted(c->arena, keys->server_port));
	if (keys->experimental.require_pq_kem == TRI_TRUE && tls_check_pq(err) != CODE_OK)
		return err_wrap(err, CODE_FAILED_PRECONDITION, "experimental.require_pq_kem = true");
	upstream_add(c, &upstream);
	return CODE_OK;
}

PLUGIN(upstream_spire) = {
	.type = "UpstreamAuthority",
	.name = "spire",
	.keys = { .size = sizeof(struct keys), .options = options },
	.check = check,
};
