/* SPDX-License-Identifier: Apache-2.0 */
/* UpstreamAuthority "spire": the server above ours (spire-operation.md 3.9). An agent of that server tells us who we are (its Workload
 * API, watched for as long as we run); with that X509-SVID we call the server over mutual TLS. Two threads, as both sides block. The
 * lock guards what they and the askers share; it is never held while anything blocks.
 *
 *   workload thread: stream FetchX509SVID --(each answer)--> `fresh`
 *   caller thread:   letters and polls, one after the other, over one connection
 *
 * The connection is made anew when an SVID is fresh or a call has failed. */
#include "authority/upstream.h"

#include "base/clock.h"
#include "base/cond.h"
#include "base/id.h"
#include "base/letter.h"
#include "base/list.h"
#include "base/log.h"
#include "bundle.pb-c.h"
#include "ca/key.h"
#include "ca/x509.h"
#include "client/client.h"
#include "client/dial.h"
#include "client/workload.h"
#include "net/tls.h"
#include "proto/pb.h"
#include "svid.pb-c.h"

#include <assert.h>
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum {
	POLL_CALL_MS = 20 * 1000,
	MINT_CALL_MS = 30 * 1000,
	PUBLISH_CALL_MS = 5 * 1000,
	CONNECT_MS = 10 * 1000,
	RETRY_MOST = 30, /* times that */
	SLACK_MS = 250,  /* the thread says why before the asker gives up */
};

/* Between looks at the bundle, and between attempts at the Workload API: so much more each time. Shorter in tests. */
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

struct job {
	struct letter letter;
	struct link link;
	struct arena *arena;
	Pb__NewDownstreamX509CARequest *mint; /* one of the two */
	Pb__PublishJWTAuthorityRequest *publish;
	int64_t deadline_ms;
	void *reply; /* in the arena */
	Pb__Bundle *bundle;
	enum code code;
	struct err err;
};

struct above {
	struct upstream *upstream; /* who is told of the bundle */
	struct arena *kept;        /* of these: */
	const char *server_id, *address;
	const char *td, *socket; /* the configuration's */
	bool only_pq;
	int stop_fd;             /* readable: everything ends */
	pthread_t workload, caller;

	pthread_mutex_t lock;
	pthread_cond_t changed;
	bool begun, stopping, watched;
	struct own_svid *fresh; /* not taken up yet */
	struct err no_svid;     /* why there has been none */
	struct link jobs;

	/* the caller thread's alone */
	struct own_svid *svid;
	struct client *client;
	bool poll_failed; /* said so */
};

/* --- waiting --- */

static bool is_stopping(struct above *a)
{
	bool stopping;

	pthread_mutex_lock(&a->lock);
	stopping = a->stopping;
	pthread_mutex_unlock(&a->lock);
	return stopping;
}

/* --- the Workload API --- */

static enum code take_answer(struct above *a, const Pb__WorkloadX509SVIDResponse *answer, struct err *err)
{
	struct own_svid *svid, *former;

	if (answer->n_svids == 0)
		return err_set(err, CODE_UNAVAILABLE, "the Workload API returned no X509-SVID for this server");
	if (workload_svid(answer->svids[0], a->td, &svid, err) != CODE_OK)
		return err_wrap(err, CODE_UNAVAILABLE, "cannot use X509-SVID '%s' from the Workload API",
				answer->svids[0]->spiffe_id);
	log_debug("X509-SVID received from the Workload API", KV("subsystem_name", "upstream_authority"),
		  KV("spiffe_id", answer->svids[0]->spiffe_id));
	pthread_mutex_lock(&a->lock);
	former = a->fresh;
	a->fresh = svid;
	pthread_cond_broadcast(&a->changed);
	pthread_mutex_unlock(&a->lock);
	own_svid_free(former);
	return CODE_OK;
}

/* One stream, until it ends. *got: it has brought something. */
static enum code watch_workload_api(struct above *a, bool *got, struct err *err)
{
	const struct client_options how = { .unix_path = a->socket,
					    .connect_timeout_ms = CONNECT_MS,
					    .stop_fd = a->stop_fd };
	OWN_STRUCT(client) client = NULL;
	enum code rc = CODE_OK;

	TRY(client_open(&how, &client, err));
	rc = workload_ask(client, err);
	while (rc == CODE_OK) {
		OWN_STRUCT(arena) arena = arena_new();
		void *answer = NULL;

		rc = client_recv(client, &pb__workload_x509_svidresponse__descriptor, arena, &answer, err);
		if (rc == CODE_OK && answer == NULL)
			rc = err_set(err, CODE_UNAVAILABLE, "the Workload API closed the stream");
		if (rc == CODE_OK) {
			rc = take_answer(a, answer, err);
			workload_wipe(answer);
		}
		*got = *got || rc == CODE_OK;
	}
	client_stream_end(client);
	return rc;
}

static void *run_workload(void *arg)
{
	struct above *a = arg;
	int64_t pause_ms = 0;

	while (!is_stopping(a)) {
		struct err err = { 0 };
		bool got = false;
		int64_t until_ms;

		watch_workload_api(a, &got, &err);
		if (is_stopping(a))
			break;
		pause_ms = got ? retry_after_ms : pause_ms + retry_after_ms;
		if (pause_ms > RETRY_MOST * retry_after_ms)
			pause_ms = RETRY_MOST * retry_after_ms;
		log_warn("Failed to watch the Workload API", KV("subsystem_name", "upstream_authority"),
			 KV("error", err.text), KV("workload_api_socket", a->socket),
			 KV_NUM("retry_after_s", pause_ms / 1000));
		pthread_mutex_lock(&a->lock);
		a->no_svid = err;
		until_ms = clock_mono_ms() + pause_ms;
		while (!a->stopping && clock_mono_ms() < until_ms)
			cond_wait_until(&a->changed, &a->lock, until_ms);
		pthread_mutex_unlock(&a->lock);
	}
	return NULL;
}

/* --- calling the parent --- */

static void hang_up(struct above *a)
{
	client_close(TAKE(a->client));
}

/* We have an SVID: the newest. */
static enum code need_svid(struct above *a, int64_t deadline_ms, struct err *err)
{
	struct own_svid *fresh;
	enum code rc = CODE_OK;

	pthread_mutex_lock(&a->lock);
	while (a->fresh == NULL && a->svid == NULL && !a->stopping && clock_mono_ms() < deadline_ms)
		cond_wait_until(&a->changed, &a->lock, deadline_ms);
	fresh = TAKE(a->fresh);
	if (a->stopping)
		rc = err_set(err, CODE_CANCELLED, "the server is shutting down");
	else if (fresh == NULL && a->svid == NULL)
		rc = err_set(err, CODE_UNAVAILABLE, "no X509-SVID received yet from the Workload API at \"%s\"%s%s",
			     a->socket, a->no_svid.text[0] != '\0' ? ": " : "", a->no_svid.text);
	pthread_mutex_unlock(&a->lock);
	if (fresh != NULL) {
		hang_up(a); /* it borrows the key */
		own_svid_free(a->svid);
		a->svid = fresh;
	}
	return rc;
}

static enum code dial(struct above *a, struct err *err)
{
	const struct own_svid *svid = a->svid;
	const struct client_options how = {
		.tcp = a->address,
		.server_id = a->server_id,
		.roots = svid->roots,
		.n_roots = svid->n_roots,
		.chain = svid->chain,
		.n_chain = svid->n_chain,
		.key = svid->key,
		.connect_timeout_ms = CONNECT_MS,
		.stop_fd = a->stop_fd,
		.only_pq = a->only_pq,
	};

	return client_open(&how, &a->client, err);
}

/* A connection that was kept may have died meanwhile: then once more on a new one. All these calls may be repeated. */
static enum code call(struct above *a, const char *method, const void *request, const ProtobufCMessageDescriptor *type,
		      int64_t timeout_ms, struct arena *arena, void **out, struct err *err)
{
	bool kept = a->client != NULL;
	enum code rc = kept ? CODE_OK : dial(a, err);

	if (rc != CODE_OK)
		return rc;
	client_timeout(a->client, timeout_ms);
	rc = client_call(a->client, method, request, type, arena, out, err);
	if (rc != CODE_UNAVAILABLE && rc != CODE_DEADLINE_EXCEEDED)
		return rc;
	hang_up(a);
	if (!kept || rc != CODE_UNAVAILABLE || is_stopping(a))
		return rc;
	TRY(dial(a, err));
	client_timeout(a->client, timeout_ms);
	rc = client_call(a->client, method, request, type, arena, out, err);
	if (rc == CODE_UNAVAILABLE || rc == CODE_DEADLINE_EXCEEDED)
		hang_up(a);
	return rc;
}

/* "what: rpc error: ...", with the code that the caller of ours shall see: what is in the way may go away. */
static enum code failed(enum code rc, const char *what, struct err *err)
{
	char text[sizeof err->text];

	snprintf(text, sizeof text, "%s", err->text);
	return err_set(err,
		       rc == CODE_UNAVAILABLE || rc == CODE_DEADLINE_EXCEEDED || rc == CODE_CANCELLED ? rc
												      : CODE_INTERNAL,
		       "%s: rpc error: code = %s desc = %s", what, code_name(rc), text);
}

static enum code get_bundle(struct above *a, struct arena *arena, Pb__Bundle **out, struct err *err)
{
	const Pb__GetBundleRequest request = PB__GET_BUNDLE_REQUEST__INIT;
	void *reply;
	enum code rc = call(a, "/spire.api.server.bundle.v1.Bundle/GetBundle", &request, &pb__bundle__descriptor,
			    POLL_CALL_MS, arena, &reply, err);

	if (rc != CODE_OK)
		return failed(rc, "failed to fetch bundle from upstream server", err);
	*out = reply;
	return CODE_OK;
}

static enum code carry_out(struct above *a, struct job *job)
{
	struct err *err = &job->err;
	enum code rc = need_svid(a, job->deadline_ms, err);

	if (job->publish != NULL) {
		if (rc == CODE_OK)
			rc = call(a, "/spire.api.server.bundle.v1.Bundle/PublishJWTAuthority", job->publish,
				  &pb__publish_jwtauthority_response__descriptor, PUBLISH_CALL_MS, job->arena,
				  &job->reply, err);
		return rc == CODE_OK ? rc : failed(rc, "failed to push JWT authority", err);
	}
	if (rc == CODE_OK)
		rc = call(a, "/spire.api.server.svid.v1.SVID/NewDownstreamX509CA", job->mint,
			  &pb__new_downstream_x509_caresponse__descriptor, MINT_CALL_MS, job->arena, &job->reply, err);
	if (rc != CODE_OK)
		return failed(rc, "unable to request a new Downstream X509CA", err);
	return get_bundle(a, job->arena, &job->bundle, err);
}

/* As long as it fails, the first failure is a warning and the rest are not said. */
static void poll_bundle(struct above *a)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct err err = { 0 };
	Pb__Bundle *bundle;
	enum code rc = need_svid(a, 0, &err);

	if (rc == CODE_OK)
		rc = get_bundle(a, arena, &bundle, &err);
	if (rc == CODE_OK)
		upstream_tell(a->upstream, bundle);
	else if (!a->poll_failed && !is_stopping(a))
		log_warn("Failed to fetch bundle while polling", KV("subsystem_name", "upstream_authority"),
			 KV("error", err.text));
	a->poll_failed = rc != CODE_OK;
}

static struct job *next_job(struct above *a, int64_t poll_ms)
{
	struct job *job = NULL;

	pthread_mutex_lock(&a->lock);
	while (!a->stopping && list_empty(&a->jobs) && (!a->watched || clock_mono_ms() < poll_ms))
		cond_wait_until(&a->changed, &a->lock, a->watched ? poll_ms : INT64_MAX);
	if (!list_empty(&a->jobs)) {
		job = LIST_ITEM(a->jobs.next, struct job, link);
		list_remove(&job->link);
	}
	pthread_mutex_unlock(&a->lock);
	return job;
}

static void *run_caller(void *arg)
{
	struct above *a = arg;
	int64_t poll_ms = 0;

	for (;;) {
		struct job *job = next_job(a, poll_ms);

		if (job != NULL) {
			if (!letter_given_up(&job->letter))
				job->code = carry_out(a, job);
			letter_answer(&job->letter);
			continue;
		}
		if (is_stopping(a))
			return NULL;
		poll_bundle(a);
		poll_ms = clock_mono_ms() + poll_every_ms;
	}
}

/* --- what the tasks see --- */

/* With the first who needs it: until then the server can be stopped as any other program. Under the lock. */
static void begin(struct above *a)
{
	if (!a->begun) {
		a->workload = xthread(run_workload, a);
		a->caller = xthread(run_caller, a);
	}
	a->begun = true;
}

static void watch(void *self)
{
	struct above *a = self;

	pthread_mutex_lock(&a->lock);
	begin(a);
	a->watched = true;
	pthread_cond_broadcast(&a->changed);
	pthread_mutex_unlock(&a->lock);
}

static void job_free(struct letter *letter)
{
	struct job *job = LIST_ITEM(letter, struct job, letter);

	arena_free(job->arena);
	free(job);
}

static struct job *new_job(int64_t deadline_ms)
{
	struct job *job = xcalloc(1, sizeof *job);

	letter_init(&job->letter, job_free);
	list_init(&job->link);
	job->arena = arena_new();
	job->deadline_ms = deadline_ms;
	return job;
}

static enum code ask(struct above *a, struct job *job, struct err *err)
{
	enum code rc;

	pthread_mutex_lock(&a->lock);
	begin(a);
	list_push(&a->jobs, &job->link);
	pthread_cond_broadcast(&a->changed);
	pthread_mutex_unlock(&a->lock);
	rc = letter_wait(&job->letter, job->deadline_ms == INT64_MAX ? INT64_MAX : job->deadline_ms + SLACK_MS);
	if (rc != CODE_OK)
		return err_set(err, rc,
			       rc == CODE_CANCELLED ? "the server is shutting down"
						    : "timed out waiting for the upstream server");
	if (job->code != CODE_OK && err != NULL)
		*err = job->err;
	return job->code;
}

/* A message of the job's arena in another one. */
static void *copy_message(const void *message, struct arena *arena)
{
	const ProtobufCMessageDescriptor *type = ((const ProtobufCMessage *)message)->descriptor;
	OWN_BUF bytes = { 0 };
	void *copy;

	pb_encode(message, &bytes);
	if (pb_parse(type, (struct span){ bytes.data, bytes.len }, arena, &copy, NULL) != CODE_OK)
		assert(!"a decoded message must decode again");
	return copy;
}

/* Waits also for our first X509-SVID. Texts begin as SPIRE's: "unable to request a new Downstream X509CA: ", "failed to fetch bundle
 * from upstream server: ". */
static enum code mint(void *self, const struct upstream_request *request, struct arena *arena,
		      struct upstream_minted *out, struct err *err)
{
	struct job *job = new_job(request->deadline_ms);
	const Pb__NewDownstreamX509CAResponse *reply;
	const Pb__Bundle *bundle;
	enum code rc;

	job->mint = pb_new(&pb__new_downstream_x509_carequest__descriptor, job->arena);
	job->mint->csr = (ProtobufCBinaryData){ request->csr.len,
						arena_memdup(job->arena, request->csr.data, request->csr.len) };
	job->mint->preferred_ttl = request->ttl_s < INT32_MAX ? (int32_t)request->ttl_s : INT32_MAX;
	rc = ask(self, job, err);
	if (rc == CODE_OK) {
		reply = copy_message(job->reply, arena);
		bundle = copy_message(job->bundle, arena);
		out->chain = arena_alloc(arena, reply->n_ca_cert_chain * sizeof *out->chain);
		for (out->n_chain = 0; out->n_chain < reply->n_ca_cert_chain; out->n_chain++)
			out->chain[out->n_chain] = (struct span){ reply->ca_cert_chain[out->n_chain].data,
								  reply->ca_cert_chain[out->n_chain].len };
		out->roots = bundle->x509_authorities;
		out->n_roots = bundle->n_x509_authorities;
	}
	letter_unref(&job->letter);
	return rc;
}

static enum code publish_jwt(void *self, const Pb__JWTKey *key, int64_t deadline_ms, struct arena *arena,
			     struct upstream_keys *out, struct err *err)
{
	struct job *job = new_job(deadline_ms);
	const Pb__PublishJWTAuthorityResponse *reply;
	enum code rc;

	job->publish = pb_new(&pb__publish_jwtauthority_request__descriptor, job->arena);
	job->publish->jwt_authority = copy_message(key, job->arena);
	rc = ask(self, job, err);
	if (rc == CODE_OK) {
		reply = copy_message(job->reply, arena);
		*out = (struct upstream_keys){ reply->jwt_authorities, reply->n_jwt_authorities };
	}
	letter_unref(&job->letter);
	return rc;
}

/* --- start and end --- */

static void free_above(struct above *a)
{
	hang_up(a);
	own_svid_free(a->svid);
	own_svid_free(a->fresh);
	pthread_cond_destroy(&a->changed);
	pthread_mutex_destroy(&a->lock);
	arena_free(a->kept);
	free(a);
}

static enum code open_above(struct upstream *upstream, const struct config *config, struct err *err)
{
	const struct keys *keys = upstream->keys;
	struct above *a = xcalloc(1, sizeof *a);
	bool bare_ipv6 = strchr(keys->server_address, ':') != NULL && keys->server_address[0] != '[';
	enum code rc;

	pthread_mutex_init(&a->lock, NULL);
	cond_init(&a->changed);
	list_init(&a->jobs);
	a->upstream = upstream;
	a->kept = arena_new();
	a->td = config->trust_domain;
	a->server_id = id_of_server(a->td, a->kept);
	a->address = arena_printf(a->kept, bare_ipv6 ? "[%s]:%s" : "%s:%s", keys->server_address, keys->server_port);
	a->socket = keys->workload_api_socket;
	a->only_pq = keys->experimental.require_pq_kem == TRI_TRUE;
	if ((rc = dial_stop_fd(&a->stop_fd, err)) != CODE_OK) {
		free_above(a);
		return rc;
	}
	upstream->self = a;
	return CODE_OK;
}

static void close_above(void *self)
{
	struct above *a = self;

	pthread_mutex_lock(&a->lock);
	a->stopping = true;
	pthread_cond_broadcast(&a->changed);
	pthread_mutex_unlock(&a->lock);
	dial_stop(a->stop_fd);
	if (a->begun) {
		pthread_join(a->workload, NULL);
		pthread_join(a->caller, NULL);
	}
	close(a->stop_fd);
	free_above(a);
}

static enum code check(struct check *c, void *data, struct err *err)
{
	const struct keys *keys = data;
	const struct upstream upstream = {
		.name = "spire",
		.keys = keys,
		.is_server = true,
		.open = open_above,
		.close = close_above,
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
