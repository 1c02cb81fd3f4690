/* SPDX-License-Identifier: Apache-2.0 */
/* One-call handler harness. The test's thread posts a message to the loop and waits on a condition; the loop spawns a
 * task that authorizes and runs the handler. The harness is the transport of a stream: it supplies requests from a
 * list, and collects the replies. */
#include "lib/harness.h"

#include "api/auth/auth.h"
#include "api/call/limit.h"
#include "api/dispatch.h"
#include "api/route.h"
#include "base/clock.h"
#include "base/task.h"
#include "ca/jwt.h"
#include "ca/x509.h"
#include "lib/pki.h"
#include "lib/test.h"
#include "net/fetch.h"
#include "proto/pb.h"
#include "raft/replica.h"

#include <pthread.h>
#include <stdlib.h>

struct harness_call {
	struct call call;    /* first: found again from it */
	struct arena *arena; /* the call's; a handler may put another into its place for a while */
	struct caller caller;
	struct message message;
	struct loop *loop;
	struct task *task; /* once it has arrived there */
	const void *request;
	enum code (*run)(struct call *call, void *ctx); /* or, NULL: the route's handler */
	void *ctx;
	struct buf sent;
	void *reply;           /* decoded from call.reply */
	void *const *requests; /* a stream's */
	size_t n_requests, at_request;
	struct harness_replies replies;
	enum code code;
	size_t arena_used; /* by the server, before the harness decodes a unary reply */
	pthread_mutex_t lock;
	pthread_cond_t cond;
	bool done;
};

/* --- streams --- */

static enum code stream_recv(struct call *call, const ProtobufCMessageDescriptor *type, struct arena *arena, void **out)
{
	struct harness_call *h = (struct harness_call *)call;
	OWN_BUF bytes = { 0 };

	*out = NULL;
	if (h->at_request == h->n_requests)
		return CODE_OK;
	pb_encode(h->requests[h->at_request++], &bytes);
	return pb_decode(type, buf_span(&bytes), arena, out, call->err);
}

static enum code stream_send(struct call *call, struct buf *bytes)
{
	struct harness_call *h = (struct harness_call *)call;
	struct harness_replies *replies = &h->replies;
	void *message;

	if (pb_decode(call->route->reply, buf_span(bytes), h->arena, &message, call->err) != CODE_OK)
		abort();
	replies->items = xrealloc(replies->items, (replies->n + 1) * sizeof *replies->items);
	replies->items[replies->n++] = message;
	return CODE_OK;
}

static const struct call_transport transport = { stream_recv, stream_send };

/* --- a call --- */

static enum code run_route(struct harness_call *h)
{
	struct call *call = &h->call;
	bool is_stream = call->route->stream != NULL;
	enum code rc;

	if (!is_stream) { /* over the wire's form, as a client's message comes */
		pb_encode(h->request, &h->sent);
		call->request = (struct span){ h->sent.data, h->sent.len };
	}
	rc = dispatch_call(call);
	h->arena_used = arena_used(h->arena);
	if (rc != CODE_OK || is_stream)
		return rc;
	return pb_decode(call->route->reply, buf_span(&call->reply), call->arena, &h->reply, call->err);
}

static void task_main(void *arg)
{
	struct harness_call *h = arg;

	h->code = h->run != NULL ? h->run(&h->call, h->ctx) : run_route(h);
	pthread_mutex_lock(&h->lock);
	h->done = true;
	pthread_cond_signal(&h->cond);
	pthread_mutex_unlock(&h->lock);
}

static void deliver(struct message *message)
{
	struct harness_call *h = (struct harness_call *)((char *)message - offsetof(struct harness_call, message));

	h->task = task_spawn(h->loop, "harness", task_main, h);
	if (h->task == NULL)
		abort();
}

static struct harness_call *new_call(struct harness *h, struct caller who)
{
	struct harness_call *made = xcalloc(1, sizeof *made);

	made->caller = who;
	made->arena = arena_new();
	made->loop = h->api->loop;
	made->message.deliver = deliver;
	made->call = (struct call){
		.server = h->server,
		.api = h->api,
		.arena = made->arena,
		.caller = &made->caller,
		.request_id = "",
		.deadline_ms = clock_mono_ms() + (h->timeout_ms > 0 ? h->timeout_ms : 60000),
		.transport = &transport,
		.metadata = h->metadata,
	};
	pthread_mutex_init(&made->lock, NULL);
	pthread_cond_init(&made->cond, NULL);
	h->calls = xrealloc(h->calls, (h->n_calls + 1) * sizeof *h->calls);
	h->calls[h->n_calls++] = &made->call;
	return made;
}

static enum code await_end(struct harness_call *call, struct err *err)
{
	pthread_mutex_lock(&call->lock);
	while (!call->done)
		pthread_cond_wait(&call->cond, &call->lock);
	pthread_mutex_unlock(&call->lock);
	if (err != NULL)
		*err = *call->call.err;
	return call->code;
}

static enum code run_call(struct harness *h, struct harness_call *call, struct err *err)
{
	loop_post(h->api->loop, &call->message);
	return await_end(call, err);
}

const struct route *harness_route(const char *method)
{
	for (size_t i = 0; i < n_routes; i++) {
		const char *service = strrchr(routes[i].service, '.') + 1;
		size_t len = strlen(service);

		if (strncmp(method, service, len) == 0 && method[len] == '.' &&
		    strcmp(method + len + 1, routes[i].method) == 0)
			return &routes[i];
	}
	print_error("no route %s\n", method);
	abort();
}

enum code harness_call(struct harness *h, struct caller who, const char *method, const void *request, void **reply,
		       struct err *err)
{
	return harness_end(harness_begin(h, who, method, request), reply, err);
}

struct call *harness_begin(struct harness *h, struct caller who, const char *method, const void *request)
{
	struct harness_call *call = new_call(h, who);

	call->call.route = harness_route(method);
	call->request = request;
	loop_post(h->api->loop, &call->message);
	return &call->call;
}

enum code harness_end(struct call *begun, void **reply, struct err *err)
{
	struct harness_call *call = (struct harness_call *)begun;
	enum code rc = await_end(call, err);

	if (reply != NULL)
		*reply = rc == CODE_OK ? call->reply : NULL;
	return rc;
}

static enum code cancel(struct call *call __attribute__((unused)), void *ctx)
{
	struct harness_call *victim = ctx;

	if (!victim->done)
		task_cancel(victim->task);
	return CODE_OK;
}

void harness_cancel(struct harness *h, struct call *call)
{
	harness_run(h, harness_local(), cancel, call, NULL);
}

enum code harness_stream(struct harness *h, struct caller who, const char *method, void *const *requests, size_t n,
			 struct harness_replies *replies, struct err *err)
{
	struct harness_call *call = new_call(h, who);
	enum code rc;

	call->call.route = harness_route(method);
	call->requests = requests;
	call->n_requests = n;
	rc = run_call(h, call, err);
	if (replies != NULL)
		*replies = call->replies;
	return rc;
}

enum code harness_run(struct harness *h, struct caller who, enum code (*run)(struct call *call, void *ctx), void *ctx,
		      struct err *err)
{
	struct harness_call *call = new_call(h, who);

	call->run = run;
	call->ctx = ctx;
	return run_call(h, call, err);
}

const struct call *harness_last(const struct harness *h)
{
	return h->n_calls == 0 ? NULL : h->calls[h->n_calls - 1];
}

size_t harness_last_arena_used(const struct harness *h)
{
	return ((const struct harness_call *)harness_last(h))->arena_used;
}

struct caller harness_local(void)
{
	return (struct caller){ .local = true, .via = "", .address = "", .ip = "" };
}

struct caller harness_client(const char *id, const char *serial)
{
	return (struct caller){
		.via = "",
		.address = "127.0.0.1:40000",
		.ip = "127.0.0.1",
		.id = id,
		.serial = serial,
		.not_before_s = clock_wall_s() - 10,
		.not_after_s = clock_wall_s() + 3600,
	};
}

/* --- the server around it --- */

static void must(enum code rc, const struct err *err)
{
	if (rc == CODE_OK)
		return;
	print_error("harness: %s: %s\n", code_name(rc), err->text);
	abort();
}

static void fill_config(struct harness *h)
{
	*h->config = (struct config){
		.trust_domain = "example.org",
		.ca_ttl_s = 86400,
		.default_x509_svid_ttl_s = 3600,
		.default_jwt_svid_ttl_s = 300,
		.agent_ttl_s = 3600,
		.ca_key_type = "ec-p256",
		.jwt_key_type = "ec-p256",
		.ratelimit_attestation = true,
		.ratelimit_signing = true,
		.metric_prefix = "spire_server",
	};
}

struct harness *harness_open(void)
{
	static unsigned n;
	struct harness *h = xcalloc(1, sizeof *h);
	struct err err = { 0 };

	h->arena = arena_new();
	h->state_path = arena_printf(h->arena, "%s/state-%u.db", test_dir(), n++);
	fill_config(h);
	must(replica_start(&(struct replica_options){ .state_path = h->state_path, .trust_domain = "example.org" },
			   &h->server->replica, &err),
	     &err);
	h->server->config = h->config;
	h->server->td = "example.org";
	h->server->server_id = "spiffe://example.org/spire/server";
	h->server->node = "node-1";
	h->server->keyring = keyring_slot_new();
	h->server->limiters = limiters_new(true, true);
	h->server->started_ms = clock_mono_ms();
	h->server->launch_level = LOG_INFO;
	h->api->server = h->server;
	h->api->loop = loop_new("api");
	h->api->trust = trust_cache_new();
	must(replica_reader(h->server->replica, &h->api->reader, &err), &err);
	loop_start(h->api->loop);
	return h;
}

void harness_close(struct harness *h)
{
	loop_stop(h->api->loop);
	loop_join(h->api->loop);
	loop_free(h->api->loop);
	fetcher_free(h->api->fetcher);
	reader_close(h->api->reader);
	trust_cache_free(h->api->trust);
	replica_stop(h->server->replica);
	keyring_slot_free(h->server->keyring);
	limiters_free(h->server->limiters);
	for (size_t i = 0; i < h->n_calls; i++) {
		struct harness_call *call = (struct harness_call *)h->calls[i];

		arena_free(call->call.arena);
		free(call->replies.items);
		buf_done(&call->sent);
		buf_done(&call->call.reply);
		pthread_cond_destroy(&call->cond);
		pthread_mutex_destroy(&call->lock);
		free(call);
	}
	free(h->calls);
	arena_free(h->arena);
	free(h);
}

Pb__Outcome *harness_propose(struct harness *h, Pb__Command *command)
{
	struct err err = { 0 };
	Pb__Outcome *out;

	command->format = 1;
	command->unguarded_because = "a test sets up the state";
	must(propose(h->server->replica, command, INT64_MAX, h->arena, &out, &err), &err);
	return out;
}

void harness_taint(struct harness *h, const char *subject_key_id)
{
	Pb__AuthorityTaint taint = PB__AUTHORITY_TAINT__INIT;
	Pb__Command command = PB__COMMAND__INIT;

	taint.trust_domain = "example.org";
	taint.x509_subject_key_id = subject_key_id;
	command.kind_case = PB__COMMAND__KIND_AUTHORITY_TAINT;
	command.authority_taint = &taint;
	CHECK_NUM(harness_propose(h, &command)->code, CODE_OK);
}

void harness_authorities(struct harness *h)
{
	OWN(EVP_PKEY) ca_key = NULL;
	OWN(EVP_PKEY) jwt_key = NULL;
	OWN_BUF jwt_public = { 0 };
	Pb__Command command = PB__COMMAND__INIT;
	Pb__BundleAppend append = PB__BUNDLE_APPEND__INIT;
	Pb__X509Certificate cert = PB__X509_CERTIFICATE__INIT, *certs[] = { &cert };
	Pb__JWTKey jwt = PB__JWTKEY__INIT, *jwts[] = { &jwt };
	struct x509_authority *x509;
	struct jwt_authority *signer;
	struct x509_svid svid;
	struct err err = { 0 };
	char kid[33];

	must(key_generate(KEY_EC_P256, &ca_key, &err), &err);
	must(key_generate(KEY_EC_P256, &jwt_key, &err), &err);
	must(key_public_der(jwt_key, &jwt_public, &err), &err);
	must(x509_self_sign(pki_signer(ca_key), &(struct x509_ca_subject){ 0 }, "example.org", 86400, clock_wall_s(), h->arena,
			    &svid, &err),
	     &err);
	jwt_new_kid(kid);
	cert.asn1 = (ProtobufCBinaryData){ .data = (uint8_t *)svid.cert.data, .len = svid.cert.len };
	jwt.public_key = (ProtobufCBinaryData){ .data = jwt_public.data, .len = jwt_public.len };
	jwt.key_id = kid;
	jwt.expires_at = clock_wall_s() + 86400;
	append.trust_domain = "example.org";
	append.x509_authorities = certs;
	append.jwt_authorities = jwts;
	append.n_x509_authorities = append.n_jwt_authorities = 1;
	command.kind_case = PB__COMMAND__KIND_BUNDLE_APPEND;
	command.bundle_append = &append;
	must((enum code)harness_propose(h, &command)->code, &err);
	must(x509_authority_new(pki_signer(ca_key), svid.cert, NULL, 0, &x509, &err), &err);
	must(jwt_authority_new(pki_signer(jwt_key), kid, jwt.expires_at, &signer, &err), &err);
	keyring_swap(h->server->keyring, keyring_new(x509, signer, NULL, NULL, 0, 0, 0));
}

void harness_journal(struct harness *h)
{
	OWN_STRUCT(keyring) keyring = keyring_current(h->server->keyring);
	const struct buf *cert = &keyring->x509->cert;
	Pb__Command command = PB__COMMAND__INIT;
	Pb__JournalSet what = PB__JOURNAL_SET__INIT;
	Pb__Journal journal = PB__JOURNAL__INIT;
	Pb__Journal__X509Authority one = PB__JOURNAL__X509_AUTHORITY__INIT, *all[] = { &one };
	const struct err err = { 0 };

	one.slot = "A";
	one.authority_id = keyring->x509->id;
	one.certificate = (ProtobufCBinaryData){ cert->len, cert->data };
	one.status = PB__JOURNAL__STATUS__ACTIVE;
	one.issued_at = clock_wall_s();
	one.not_after = clock_wall_s() + 3600;
	journal.x509 = all;
	journal.n_x509 = 1;
	what.node = h->server->node;
	what.journal = &journal;
	command.kind_case = PB__COMMAND__KIND_JOURNAL_SET;
	command.journal_set = &what;
	must((enum code)harness_propose(h, &command)->code, &err);
}
