/* SPDX-License-Identifier: Apache-2.0 */
/* The API's interceptor chain, between the gRPC server and a handler. The order is SPIRE's: a malformed request is
 * rejected before the caller is authorized. */
#include "api/dispatch.h"

#include "api/auth/auth.h"
#include "api/auth/auth_role.h"
#include "api/auth/signer_rights.h"
#include "api/conn.h"
#include "availability/availability.h"
#include "base/clock.h"
#include "base/cond.h"
#include "base/fault.h"
#include "base/reason.h"
#include "grpc/metadata.h"
#include "server/server.h"

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum { HANG_UP_PING_MS = 2000, FIRST_MESSAGE_MS = 60 * 1000 };

/* --- waiting for the client --- */

/* Waits with one of the grpc_await functions. Fails if the caller loses its right meanwhile. */
static enum code await_client(struct call *call, enum code (*await)(struct grpc_call *call, int64_t until_ms))
{
	bool needs_right = !call->caller->local && !(call->route->who & WHO_ANY);
	enum code rc;

	do {
		TRY(auth_ongoing(call));
		rc = await(call->grpc,
			   needs_right ? clock_sooner(call->deadline_ms, AUTH_AGAIN_MS) : call->deadline_ms);
	} while (rc == CODE_DEADLINE_EXCEEDED && clock_mono_ms() < call->deadline_ms);
	if (rc != CODE_OK)
		return err_set(call->err, rc, rc == CODE_CANCELLED ? "context canceled" : "context deadline exceeded");
	return auth_ongoing(call);
}

/* Before a handler builds a response, if it has waited since the call started. */
static enum code await_room(struct call *call)
{
	if (call->grpc == NULL || grpc_await_room(call->grpc, 0) == CODE_OK)
		return CODE_OK;
	return await_client(call, grpc_await_room);
}

/* A decoded request can be a hundred times as large as its bytes. `before`: arena_used before it was decoded. */
static enum code hold_decoded(struct call *call, size_t decoded)
{
	TRY(call_hold(call, decoded));
	call->decoded = decoded;
	return CODE_OK;
}

/* --- interceptors --- */

/* Read-your-writes across nodes: waits until this node has applied the revision that the client names. */
static enum code await_revision(struct call *call)
{
	const char *text = call_metadata(call, METADATA_MIN_REVISION);
	int64_t give_up_ms = clock_mono_ms() + LIMIT_WAIT_LEADER_MS;
	unsigned long long want;
	char *after;
	enum code rc;

	if (text == NULL)
		return CODE_OK;
	want = strtoull(text, &after, 10);
	if (text[0] < '0' || text[0] > '9' || *after != '\0')
		return err_set(call->err, CODE_INVALID_ARGUMENT, "'" METADATA_MIN_REVISION "' is not a number: '%s'",
			       text);
	if (give_up_ms > call->deadline_ms - 1000)
		give_up_ms = call->deadline_ms - 1000;
	rc = replica_await(call->server->replica, want, give_up_ms, call->err);
	if (rc != CODE_OK)
		return rc == CODE_CANCELLED ? err_set(call->err, rc, "context canceled") : rc;
	return auth_again(call); /* the caller may have lost its right during the wait */
}

/* Reads of administrators are linearizable. Without a leader they use the local replica, and report its staleness. */
static enum code prepare_read(struct call *call, bool *stale)
{
	const struct availability *state = call->server->availability;
	struct replica_view view;

	if (!call->route->read || !(call->caller->as & (WHO_LOCAL | WHO_ADMIN | WHO_ROLE)) ||
	    call_confirm(call, NULL) == CODE_OK)
		return CODE_OK;
	replica_view(call->server->replica, &view);
	if (call->err->code == CODE_CANCELLED || (!availability_is_leaderless(state) && view.hears_leader))
		return call->err->code;
	*stale = true;
	call_trailer(call, TRAILER_STALE, arena_printf(call->arena, "%" PRId64, availability_stale_s(state)));
	return CODE_OK;
}

/* Rejects TCP calls while the node is out of service. Asks the leader if the replica is too stale to grant access. */
static enum code may_answer(struct call *call)
{
	const struct availability *state = call->server->availability;

	if (has_no_cluster(state))
		return CODE_OK;
	if (!call->caller->local && availability_now(state) == NODE_OUT)
		return availability_refuse(call->server, call->err);
	if (!call->caller->local && !call->route->read && !availability_may_say_yes(state))
		return call_confirm(call, NULL);
	return CODE_OK;
}

static enum code run(struct call *call, const void *request)
{
	const struct route *route = call->route;
	bool stale = false;
	enum code rc;
	void *reply;

	TRY(await_revision(call));
	if (route->stream != NULL)
		return route->stream(call);
	if (route->unary == NULL)
		return err_set(call->err, CODE_UNIMPLEMENTED, "method %s not implemented", route->method);
	TRY(prepare_read(call, &stale));
	if (route->read)
		TRY(auth_role_again(call));
	TRY(await_room(call));
	reply = pb_new(route->reply, call->arena);
	rc = route->unary(call, request, reply);
	if (rc == CODE_NOT_FOUND && stale)
		return availability_no_leader(call->server, call->err); /* another node may have the record */
	TRY(rc);
	if (call->caller->as & (WHO_AGENT | WHO_DOWNSTREAM)) /* it may have lost its right while the handler waited */
		TRY(auth_again(call));
	if (!call->has_raw_reply)
		pb_encode(reply, &call->reply);
	return CODE_OK;
}

static void log_outcome(struct call *call, enum code rc)
{
	/* SPIRE does not log calls of unimplemented methods. */
	if (rc != CODE_OK && !call->logged && (call->route->stream != NULL || call->route->unary != NULL))
		call_log_err(call, call->err);
	call_audit(call, rc);
}

static enum code authorize_and_run(struct call *call, const void *request)
{
	enum code rc;

	TRY(may_answer(call));
	TRY(authorize(call));
	rc = signer_may_call(call);
	if (rc == CODE_OK)
		rc = run(call, request);
	log_outcome(call, rc);
	return rc;
}

/* Lets a client behind a load balancer see which node answered. */
static void add_node_trailer(struct call *call)
{
	const struct config *config = call->server->config;
	struct header *trailer;

	if (config == NULL || !config->cluster.enabled)
		return;
	trailer = arena_alloc(call->arena, sizeof *trailer);
	*trailer = (struct header){ call->trailers, TRAILER_NODE, config->cluster.name };
	call->trailers = trailer;
}

/* Every response of a recovered cluster reports its epoch. Clients check a server with Led, so it always does. */
static void add_epoch_trailer(struct call *call)
{
	struct epoch epoch;

	if (call->caller->local)
		return;
	epoch = availability_epoch(call->server->availability);
	if (epoch.number > 1 || (epoch.number == 1 && strcmp(call->route->method, "Led") == 0))
		call_trailer(call, TRAILER_EPOCH, epoch_text(&epoch, call->arena));
}

static void count_denied(int number)
{
	const ProtobufCEnumValue *reason =
		protobuf_c_enum_descriptor_get_value(&pb__permission_denied_details__reason__descriptor, number);
	const char *label = reason == NULL || number == 0 ? "NOT_ALLOWED" : reason->name;

	metric_add(metric_get(METRIC_COUNTER, NAME "_denied_total", METRIC_LABELS({ "reason", label })), 1);
}

static void count_outcome(const struct call *call, enum code rc, int64_t begin_us)
{
	const struct route *route = call->route;

	if (rc == CODE_PERMISSION_DENIED || rc == CODE_UNAUTHENTICATED)
		count_denied(call->err->reason);
	metric_call_at(&route->metrics->calls, route_metric(route), rc, (double)(clock_mono_us() - begin_us) / 1000);
}

enum code dispatch_call(struct call *call)
{
	const struct route *route = call->route;
	int64_t begin_us = clock_mono_us();
	void *request = NULL;
	enum code rc;

	add_node_trailer(call);
	add_epoch_trailer(call);
	if (route->stream == NULL) {
		size_t before = arena_used(call->arena);

		TRY(pb_decode(route->request, call->request, call->arena, &request, call->err));
		TRY(hold_decoded(call, arena_used(call->arena) - before));
	}
	rc = authorize_and_run(call, request);
	call_audit_await(call);
	if (rc != CODE_OK)
		call_trailer(call, TRAILER_REASON, arena_printf(call->arena, "%d", reason_shared(call->err->reason)));
	if (rc != CODE_OK && call->err->reason == REASON_IN_DOUBT)
		call_trailer(call, TRAILER_OUTCOME, "unknown");
	count_outcome(call, rc, begin_us);
	return rc;
}

enum code dispatch_part(struct call *call, const struct route *route, unary_handler *handler, const void *request,
			void *reply, struct buf *raw_reply)
{
	const struct route *whole = call->route;
	const struct log_pair *fields = call->fields;
	struct log_pair *audit = call->audit;
	size_t n_audit = call->n_audit;
	struct buf whole_reply = call->reply;
	bool has_raw_reply = call->has_raw_reply;
	int64_t begin_us = clock_mono_us();
	enum code rc;

	assert(call->caller->as == WHO_AGENT && (route->who & (WHO_AGENT | WHO_ANY)) != 0);
	call->route = route;
	call->audit = NULL;
	call->n_audit = 0;
	call->reply = (struct buf){ 0 };
	call->logged = false;
	rc = signer_may_call(call);
	if (rc == CODE_OK)
		rc = handler(call, request, reply);
	log_outcome(call, rc);
	count_outcome(call, rc, begin_us);
	assert(raw_reply != NULL || call->reply.data == NULL);
	if (raw_reply != NULL)
		*raw_reply = call->reply;
	call->route = whole;
	call->fields = fields;
	call->audit = audit;
	call->n_audit = n_audit;
	call->reply = whole_reply;
	call->has_raw_reply = has_raw_reply;
	call->logged = rc != CODE_OK;
	return rc;
}

/* --- the transport of streams --- */

/* Leaves a cancellation or an expired deadline to grpc_recv. */
static enum code await_stream(struct call *call, enum code (*await)(struct grpc_call *call, int64_t until_ms))
{
	enum code rc = await_client(call, await);

	return rc == CODE_CANCELLED || rc == CODE_DEADLINE_EXCEEDED ? CODE_OK : rc;
}

/* As in grpc-go, a failure to receive is the call's status, whatever the handler returns. */
static enum code stream_recv(struct call *call, const ProtobufCMessageDescriptor *type, struct arena *arena, void **out)
{
	size_t before;
	enum code rc;

	call_release(call, call->decoded);
	call->decoded = 0;
	TRY(await_stream(call, grpc_await));
	task_yield_slice(); /* a client can send many messages at once */
	TRY(await_stream(call, grpc_await_room));
	before = arena_used(arena);
	rc = grpc_recv(call->grpc, type, arena, out, call->err);
	if (rc == CODE_OK)
		rc = hold_decoded(call, arena_used(arena) - before);
	if (rc != CODE_OK)
		grpc_finish(call->grpc, rc, call->err, call->trailers);
	return rc;
}

static enum code stream_send(struct call *call, struct buf *message)
{
	task_yield_slice();
	TRY(await_client(call, grpc_await_outbox));
	return grpc_send(call->grpc, message, call->err);
}

/* --- hooks of the gRPC server --- */

struct dispatched {
	struct grpc_call grpc;
	struct call *call; /* in the arena */
};

static struct call *call_of(struct grpc_call *grpc)
{
	return ((struct dispatched *)grpc)->call;
}

static enum code on_admit(struct grpc_call *grpc, struct header *headers, struct err *err __attribute__((unused)))
{
	static const struct call_transport transport = { stream_recv, stream_send };
	struct call *call = ((struct dispatched *)grpc)->call = arena_zalloc(grpc->arena, sizeof *call);
	struct call_conn *conn = (struct call_conn *)grpc->conn;
	bool is_anonymous = quota_kind(conn->grpc.account) == QUOTA_ANONYMOUS;

	call->server = conn->api->server;
	call->api = conn->api;
	call->route = grpc->method->handler;
	call->arena = grpc->arena;
	call->caller = arena_memdup(grpc->arena, &conn->caller, sizeof conn->caller);
	call->request_id = "";
	call->deadline_ms = grpc->deadline_ms;
	call->metadata = headers;
	call->transport = &transport;
	call->grpc = grpc;
	call->conn = conn;
	/* A stream that is open to anonymous callers gets no task until such a caller has sent a message. */
	grpc->starts_early = call->route->stream != NULL && !(is_anonymous && (call->route->who & WHO_ANY));
	if (!grpc->starts_early && !conn->caller.local) /* on the UNIX socket, a person may be typing the request */
		grpc_set_timer(grpc,
			       clock_mono_ms() + (is_anonymous ? fault_number("anonymous.message_ms", LIMIT_ANON_MS)
							       : FIRST_MESSAGE_MS));
	return CODE_OK;
}

static void respond(struct call *call, enum code rc)
{
	if (rc == CODE_OK && call->route->stream == NULL)
		rc = grpc_send(call->grpc, &call->reply, call->err);
	grpc_finish(call->grpc, rc, call->err, call->trailers);
}

static void on_run(struct grpc_call *grpc)
{
	struct call *call = call_of(grpc);
	enum code rc;

	if (call->route->stream == NULL)
		call->request = grpc_request(grpc);
	rc = dispatch_call(call);
	api_conn_note_call(call, rc);
	if (rc == CODE_DEADLINE_EXCEEDED && call->err->text[0] == '\0')
		err_set(call->err, rc, "context deadline exceeded");
	if (rc != CODE_OK || call->conn->parked != call)
		respond(call, rc);
	if (call->hang_up && grpc->conn->h2 != NULL)
		h2_drain(grpc->conn->h2, HANG_UP_PING_MS, INT64_MAX);
}

static void on_resume(struct grpc_call *grpc)
{
	struct call *call = call_of(grpc);

	if (grpc->state == GRPC_PARKED) {
		respond(call, CODE_OK);
		return;
	}
	quota_refused(quota_kind(grpc->conn->account), QUOTA_SILENCE, call->caller->id ?: call->caller->ip);
	respond(call, err_set(call->err, CODE_DEADLINE_EXCEEDED, "timed out waiting for the request message"));
}

static void on_done(struct grpc_call *grpc)
{
	struct call *call = call_of(grpc);

	if (call->conn->parked == call)
		call->conn->parked = NULL;
	buf_done(&call->reply);
}

const struct grpc_call_hooks dispatch_hooks = { sizeof(struct dispatched), on_admit, on_run, on_resume, on_done };
