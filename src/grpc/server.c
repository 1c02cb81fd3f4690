/* SPDX-License-Identifier: Apache-2.0 */
/* A gRPC server on HTTP/2 (grpc/h2.h). The header shows the states of a call.
 *
 * - A call is freed when its stream is closed and its task has returned. A connection is freed after its last call.
 * - A call holds at most one parsed request. Later bytes stay unparsed, and their flow-control window is not returned
 *   until the handler has read them all. So a slow handler stops its own stream and no other.
 * - A decoded request stays charged to the connection until the handler asks for the next one, or its task returns.
 * - Each connection has one timer, which may fire early but never late. */
#include "grpc/server.h"

#include "base/clock.h"
#include "base/limits.h"
#include "base/task.h"
#include "ca/der.h"
#include "grpc/frame.h"
#include "proto/pb.h"

#include <stdlib.h>

enum { GRACE_MS = 100 }; /* after the deadline, for a running handler to report a more specific error */
enum {
	STARTING_MAX = 32,  /* calls of a connection that have a task, and have not reached their handler yet */
	BACKLOG_FACTOR = 4, /* of backlog_max: above it, responses of calls that had already started are refused */
	LARGE_RESPONSE = 16 << 10,
};

/* The state that an idle server stream does not need. It lives in the call's arena. A bidirectional stream still reads
 * after it has given up its arena, so its copy is on the heap. */
struct grpc_io {
	struct grpc_call *call;
	struct link queued; /* in the connection's queue */
	ptrdiff_t held;     /* by grpc_hold */
	struct frame_reader reader;
	bool has_message;    /* reader.message is complete */
	struct buf unparsed; /* what followed that message, from `offset` on */
	size_t offset;
	size_t in_use;     /* size of the last decoded request, which the running handler still holds */
	size_t charged;    /* this call's part of the connection's inbox */
	struct err *error; /* the input is malformed or over quota */
	struct wait wait;  /* for input, or for room to send */
};

static bool is_bidi(const struct grpc_call *call)
{
	return call->method != NULL && call->method->type == GRPC_BIDI_STREAM;
}

static enum code context_error(enum code code, struct err *err)
{
	return err_set(err, code, code == CODE_CANCELLED ? "context canceled" : "context deadline exceeded");
}

/* --- accounting --- */

void grpc_charge(struct grpc_conn *conn, ptrdiff_t bytes)
{
	conn->uncharged += bytes;
	if (labs(conn->uncharged) <= conn->slack)
		return;
	bytes = conn->uncharged;
	conn->uncharged = 0;
	account_charge(conn->account, RESOURCE_BYTES, bytes);
	if (conn->server->conn.charged != NULL)
		conn->server->conn.charged(conn, bytes);
}

void grpc_hold(struct grpc_call *call, ptrdiff_t bytes)
{
	call->io->held += bytes;
	grpc_charge(call->conn, bytes);
}

static void charge_input(struct grpc_call *call)
{
	struct grpc_io *io = call->io;
	size_t held = io->in_use + io->reader.message.len + io->unparsed.len;
	size_t change = held - io->charged; /* wraps around if it shrank */

	io->charged += change;
	call->conn->inbox += change;
	grpc_charge(call->conn, (ptrdiff_t)change);
}

static void refund_request(struct grpc_call *call)
{
	call->io->in_use = 0;
	charge_input(call);
}

static enum code check_quota(struct grpc_conn *conn, enum resource resource, struct err *err)
{
	return conn->server->conn.check_quota != NULL ? conn->server->conn.check_quota(conn, resource, err) : CODE_OK;
}

/* --- releasing memory --- */

static void free_io(struct grpc_call *call)
{
	struct grpc_io *io = call->io;

	if (io == NULL)
		return;
	frame_done(&io->reader);
	buf_done(&io->unparsed);
	charge_input(call);
	free(io->error);
	free((char *)io->reader.encoding);
	if (is_bidi(call))
		free(io);
	call->io = NULL;
}

/* Frees what a parked or finished call does not need. A finished call has an arena until its `done` hook has run. */
static void shrink(struct grpc_call *call)
{
	const struct grpc_call_hooks *hooks = call->conn->server->call;
	bool is_finished = call->state == GRPC_FINISHED;

	if (call->task != NULL || call->arena == NULL || (!is_finished && call->method->type == GRPC_UNARY))
		return;
	if (is_finished && call->method != NULL && hooks->done != NULL)
		hooks->done(call);
	if (is_finished || !is_bidi(call))
		free_io(call);
	call->content_type = "application/grpc"; /* the request's subtype was in the arena */
	arena_free(TAKE(call->arena));
}

static void free_conn_if_unused(struct grpc_conn *conn)
{
	if (conn->h2 != NULL || !list_empty(&conn->calls))
		return;
	conn->slack = 0;
	grpc_charge(conn, 0);
	if (conn->server->conn.release != NULL)
		conn->server->conn.release(conn);
	free(conn);
}

static void free_call_if_unused(struct grpc_call *call)
{
	struct grpc_conn *conn = call->conn;

	if (call->stream != NULL || call->task != NULL)
		return;
	list_remove(&call->link);
	free(call);
	free_conn_if_unused(conn);
}

/* --- responses --- */

/* With `trailers`, the headers are the whole response (Trailers-Only). */
static void send_headers(struct grpc_call *call, const char *http_status, const struct header *trailers)
{
	struct header type = { (struct header *)trailers, "content-type", call->content_type };

	h2_respond(call->stream, &(struct header){ &type, ":status", http_status }, trailers != NULL);
}

static void finish(struct grpc_call *call, const char *http_status, enum code code, const struct err *err,
		   const struct header *trailers)
{
	if (call->state == GRPC_FINISHED)
		return;
	if (call->state == GRPC_QUEUED)
		list_remove(&call->io->queued);
	call->state = GRPC_FINISHED;
	call->status = code;
	if (call->arena == NULL)
		call->arena = arena_new();
	if (call->stream != NULL) {
		trailers = frame_status(code, err, trailers, call->arena);
		if (call->has_responded)
			h2_finish(call->stream, trailers);
		else
			send_headers(call, http_status, trailers);
		if (call->io != NULL && call->io->unparsed.len > 0)
			h2_consumed(call->stream, call->io->unparsed.len);
	}
	shrink(call);
}

void grpc_finish(struct grpc_call *call, enum code code, const struct err *err, const struct header *trailers)
{
	finish(call, "200", code, err, trailers);
}

/* Ends a call on the server's initiative, and cancels its handler. A NULL text stands for a Go context error. */
static void abort_call(struct grpc_call *call, enum code code, const char *text)
{
	struct err err;

	if (call->state == GRPC_FINISHED)
		return;
	if (call->task != NULL)
		task_cancel(call->task);
	grpc_finish(call, text != NULL ? err_set(&err, code, "%s", text) : context_error(code, &err), &err, NULL);
}

static enum code await_event(struct grpc_call *call, int64_t until_ms)
{
	call->io->wait = (struct wait){ 0 };
	return task_wait(&call->io->wait, until_ms);
}

static bool is_congested(const struct grpc_conn *conn)
{
	bool (*is_memory_tight)(const struct grpc_conn *conn) = conn->server->conn.is_memory_tight;
	size_t backlog = h2_backlog(conn->h2);

	if (conn->backlog_max > 0 && backlog > conn->backlog_max)
		return true;
	return backlog > LIMIT_OUTBOX && is_memory_tight != NULL && is_memory_tight(conn);
}

enum code grpc_await_room(struct grpc_call *call, int64_t until_ms)
{
	while (call->state != GRPC_FINISHED && is_congested(call->conn)) {
		call->conn->has_blocked = true;
		TRY(await_event(call, until_ms));
	}
	return call->state == GRPC_FINISHED ? CODE_CANCELLED : CODE_OK;
}

enum code grpc_await_outbox(struct grpc_call *call, int64_t until_ms)
{
	while (call->state != GRPC_FINISHED && h2_queued(call->stream) > LIMIT_OUTBOX)
		TRY(await_event(call, until_ms));
	return call->state == GRPC_FINISHED ? CODE_CANCELLED : CODE_OK;
}

/* A stream that has begun to respond is left out, because its own outbox limits it. */
static bool is_overflowing(const struct grpc_call *call, const struct buf *message)
{
	const struct grpc_conn *conn = call->conn;

	return message->len > LARGE_RESPONSE && !call->has_responded && conn->backlog_max > 0 &&
	       h2_backlog(conn->h2) > BACKLOG_FACTOR * conn->backlog_max;
}

enum code grpc_send(struct grpc_call *call, struct buf *message, struct err *err)
{
	enum code rc = grpc_await_outbox(call, call->deadline_ms);
	uint8_t head[FRAME_HEAD];

	if (rc != CODE_OK)
		return context_error(rc, err);
	if (is_overflowing(call, message))
		return err_set(err, CODE_RESOURCE_EXHAUSTED,
			       "the call was executed, but its response was dropped because too many "
			       "earlier responses on this connection are unread");
	if (message->cap - message->len > LARGE_RESPONSE && message->len > 0) { /* only `len` is charged */
		message->data = xrealloc(message->data, message->len);
		message->cap = message->len;
	}
	if (!call->has_responded)
		send_headers(call, "200", NULL);
	call->has_responded = true;
	frame_head(head, message->len);
	h2_send(call->stream, head, message);
	return CODE_OK;
}

/* --- timers --- */

static void wake_by(struct grpc_conn *conn, int64_t at_ms)
{
	if (at_ms >= conn->wake_ms || conn->h2 == NULL)
		return;
	conn->wake_ms = at_ms;
	h2_wake(conn->h2, at_ms);
}

static int64_t due_ms(const struct grpc_call *call)
{
	if (call->state == GRPC_FINISHED)
		return INT64_MAX;
	if (call->state == GRPC_RUNNING)
		return call->deadline_ms == INT64_MAX ? INT64_MAX : call->deadline_ms + GRACE_MS;
	return call->timer_ms < call->deadline_ms ? call->timer_ms : call->deadline_ms;
}

void grpc_set_timer(struct grpc_call *call, int64_t at_ms)
{
	call->timer_ms = at_ms;
	wake_by(call->conn, due_ms(call));
}

/* --- running and resuming --- */

void grpc_resume(struct grpc_call *call)
{
	if (call->state != GRPC_PARKED)
		return;
	call->is_resume_deferred = h2_queued(call->stream) > 0;
	if (!call->is_resume_deferred)
		call->conn->server->call->resume(call);
}

static void start_queued(struct grpc_conn *conn);

static void run(void *arg)
{
	struct grpc_call *call = arg;
	struct grpc_conn *conn = call->conn;
	enum code rc;

	task_set_owner(account_owner(conn->account));
	task_yield_slice();
	if (conn->server->conn.await_admission != NULL && !task_cancelled())
		conn->server->conn.await_admission(conn);
	rc = grpc_await_room(call, call->deadline_ms);
	conn->n_starting--;
	start_queued(conn);
	if (rc != CODE_OK || task_cancelled() || call->deadline_ms <= clock_mono_ms())
		abort_call(call, task_cancelled() ? CODE_CANCELLED : CODE_DEADLINE_EXCEEDED, NULL);
	else
		conn->server->call->run(call);
	call->task = NULL;
	refund_request(call);
	grpc_hold(call, -call->io->held);
	account_charge(conn->account, RESOURCE_CALLS, -1);
	if (call->state == GRPC_RUNNING) {
		call->state = GRPC_PARKED;
		wake_by(conn, due_ms(call));
		if (conn->is_draining)
			grpc_resume(call);
	}
	shrink(call);
	free_call_if_unused(call);
}

static enum code spawn(struct grpc_call *call, struct err *err)
{
	TRY(check_quota(call->conn, RESOURCE_CALLS, err));
	call->task = task_spawn(loop_self(), call->method->name, run, call);
	return call->task != NULL ? CODE_OK : err_set(err, CODE_RESOURCE_EXHAUSTED, GRPC_TOO_MANY_CALLS);
}

static void start(struct grpc_call *call)
{
	struct grpc_conn *conn = call->conn;
	struct err err;

	call->state = GRPC_RUNNING;
	account_charge(conn->account, RESOURCE_CALLS, 1);
	if (spawn(call, &err) == CODE_OK) {
		conn->n_starting++;
		return;
	}
	account_charge(conn->account, RESOURCE_CALLS, -1);
	grpc_finish(call, err.code, &err, NULL);
}

static void wake_blocked(struct grpc_conn *conn)
{
	conn->has_blocked = false;
	LIST_FOR (item, &conn->calls) {
		struct grpc_call *call = LIST_ITEM(item, struct grpc_call, link);

		if (call->state == GRPC_RUNNING)
			wait_done(&call->io->wait);
	}
}

static void start_queued(struct grpc_conn *conn)
{
	if (conn->h2 == NULL || (list_empty(&conn->queue) && !conn->has_blocked) || is_congested(conn))
		return;
	if (conn->has_blocked)
		wake_blocked(conn);
	while (!list_empty(&conn->queue) && conn->n_starting < STARTING_MAX) {
		struct grpc_io *io = LIST_ITEM(conn->queue.next, struct grpc_io, queued);

		list_remove(&io->queued);
		start(io->call);
	}
}

static void enqueue(struct grpc_call *call)
{
	call->timer_ms = INT64_MAX;
	call->state = GRPC_QUEUED;
	call->io->call = call;
	list_push(&call->conn->queue, &call->io->queued);
	start_queued(call->conn);
}

/* --- requests --- */

/* Parses up to the end of one message, and returns the number of bytes that it used. */
static size_t parse(struct grpc_call *call, const uint8_t *data, size_t len)
{
	struct grpc_io *io = call->io;
	const uint8_t *at = data;
	struct err err;

	if (frame_read(&io->reader, &at, data + len, &io->has_message, &err) != CODE_OK)
		io->error = xmemdup(&err, sizeof err);
	else if (!io->has_message && io->reader.n_head == FRAME_HEAD)
		h2_expect(call->stream, io->reader.size - io->reader.message.len);
	return (size_t)(at - data);
}

static void next_message(struct grpc_call *call)
{
	struct grpc_io *io = call->io;

	frame_done(&io->reader);
	frame_next(&io->reader);
	io->has_message = false;
	if (io->unparsed.len > 0) {
		io->offset += parse(call, io->unparsed.data + io->offset, io->unparsed.len - io->offset);
		if (io->offset == io->unparsed.len) {
			h2_consumed(call->stream, io->unparsed.len);
			buf_done(&io->unparsed);
			io->offset = 0;
		}
	}
	charge_input(call);
}

struct span grpc_request(const struct grpc_call *call)
{
	return buf_span(&call->io->reader.message);
}

bool grpc_readable(const struct grpc_call *call)
{
	return call->state == GRPC_FINISHED || call->io->has_message || call->io->error != NULL || call->is_half_closed;
}

enum code grpc_await(struct grpc_call *call, int64_t until_ms)
{
	while (!grpc_readable(call))
		TRY(await_event(call, until_ms));
	return call->state == GRPC_FINISHED ? CODE_CANCELLED : CODE_OK;
}

enum code grpc_recv(struct grpc_call *call, const ProtobufCMessageDescriptor *type, struct arena *arena, void **out,
		    struct err *err)
{
	enum code rc;

	*out = NULL;
	if (call->state == GRPC_RUNNING)
		refund_request(call);
	rc = grpc_await(call, call->deadline_ms);
	if (rc != CODE_OK)
		return context_error(rc, err);
	if (call->io->error != NULL) {
		*err = *call->io->error;
		return err->code;
	}
	if (!call->io->has_message)
		return call->io->reader.n_head == 0 ? CODE_OK : err_set(err, CODE_INTERNAL, "unexpected EOF");
	rc = pb_parse_within(type, grpc_request(call), arena,
			     call->conn->decoded_max > 0 ? call->conn->decoded_max : LIMIT_DECODED, out, err);
	if (rc != CODE_OK && call->method->type == GRPC_UNARY)
		return err_wrap(err, rc, "grpc: error unmarshalling request");
	if (rc != CODE_OK)
		return err_wrap(err, rc, "grpc: failed to unmarshal the received message");
	if (call->state == GRPC_RUNNING)
		call->io->in_use = grpc_request(call).len;
	next_message(call);
	return CODE_OK;
}

/* Acts on new input. A bidirectional stream gets an input error from grpc_recv, so that its handler can log it. */
static void deliver_input(struct grpc_call *call)
{
	if (!grpc_readable(call))
		return;
	if (call->state == GRPC_RECEIVING && call->io->error != NULL && !is_bidi(call))
		grpc_finish(call, call->io->error->code, call->io->error, NULL);
	else if (call->state == GRPC_RECEIVING)
		enqueue(call);
	else if (call->state == GRPC_RUNNING)
		wait_done(&call->io->wait);
	else
		grpc_resume(call);
}

static bool accepts_input(const struct grpc_call *call)
{
	return is_bidi(call) ? call->state != GRPC_FINISHED && call->io->error == NULL : call->state == GRPC_RECEIVING;
}

static void on_data(void *user, const uint8_t *data, size_t len)
{
	struct grpc_call *call = user;
	struct grpc_io *io = call->io;
	size_t used = 0, kept = 0;
	struct err err;

	if (accepts_input(call)) {
		used = io->has_message ? 0 : parse(call, data, len);
		kept = is_bidi(call) && io->has_message ? len - used : 0;
		buf_append(&io->unparsed, data + used, kept);
		charge_input(call);
		if (io->error == NULL && check_quota(call->conn, RESOURCE_BYTES, &err) != CODE_OK)
			io->error = xmemdup(&err, sizeof err);
		deliver_input(call);
	}
	/* Like grpc-go, ignore what follows the request of a unary call. */
	if (used < len && call->method != NULL && call->method->type == GRPC_SERVER_STREAM)
		abort_call(call, CODE_INTERNAL,
			   "cardinality violation: received multiple request messages for non-client-streaming RPC");
	h2_consumed(call->stream, len - kept);
}

static void on_end(void *user)
{
	struct grpc_call *call = user;

	call->is_half_closed = true;
	if (!accepts_input(call))
		return;
	if (is_bidi(call))
		deliver_input(call);
	else if (call->io->reader.n_head == FRAME_HEAD)
		abort_call(call, call->method->type == GRPC_UNARY ? CODE_UNKNOWN : CODE_INTERNAL, "unexpected EOF");
	else if (call->method->type == GRPC_UNARY)
		abort_call(call, CODE_UNKNOWN, "EOF");
	else
		abort_call(call, CODE_INTERNAL,
			   "cardinality violation: received no request message from non-client-streaming RPC");
}

/* --- new calls --- */

void grpc_register(struct grpc_server *server, struct grpc_method method)
{
	buf_append(&server->methods, &method, sizeof method);
}

static bool is_of_service(const struct grpc_method *method, struct span service)
{
	return span_is(service, method->service, strlen(method->service));
}

static enum code find_method(struct grpc_call *call, const struct frame_request *request, struct err *err)
{
	const struct buf *table = &call->conn->server->methods;
	const struct grpc_method *first = (const void *)table->data, *end = first + table->len / sizeof *first;
	const char *name = (const char *)request->method.data; /* the end of the path */

	for (const struct grpc_method *at = first; at < end; at++)
		if (at->name[0] == name[0] && strcmp(at->name, name) == 0 && is_of_service(at, request->service)) {
			call->method = at;
			return CODE_OK;
		}
	for (const struct grpc_method *at = first; at < end; at++)
		if (is_of_service(at, request->service))
			return err_set(err, CODE_UNIMPLEMENTED, "unknown method %s for service %s", name, at->service);
	return err_set(err, CODE_UNIMPLEMENTED, "unknown service %.*s", (int)request->service.len,
		       (const char *)request->service.data);
}

static enum code admit(struct grpc_call *call, struct header *headers, int *http_status, struct err *err)
{
	const struct grpc_call_hooks *hooks = call->conn->server->call;
	struct frame_request request;
	enum code rc = frame_parse_request(headers, call->arena, &request, http_status, err);

	call->content_type = request.content_type;
	TRY(rc);
	TRY(find_method(call, &request, err));
	call->io->reader.max = call->conn->message_max;
	call->io->reader.encoding = request.encoding != NULL ? xstrdup(request.encoding) : NULL;
	if (is_bidi(call))
		call->io = xmemdup(call->io, sizeof *call->io);
	if (request.timeout_ns >= 0)
		call->deadline_ms = clock_mono_ms() + request.timeout_ns / 1000000;
	wake_by(call->conn, call->deadline_ms);
	return hooks->admit != NULL ? hooks->admit(call, headers, err) : CODE_OK;
}

static void *on_begin(void *ctx, struct h2_stream *stream, struct arena *arena, struct header *headers)
{
	struct grpc_conn *conn = ctx;
	struct grpc_call *call = xcalloc(1, conn->server->call->size);
	int http_status;
	struct err err;

	call->conn = conn;
	call->stream = stream;
	call->arena = arena;
	call->io = arena_zalloc(arena, sizeof *call->io);
	call->deadline_ms = call->timer_ms = INT64_MAX;
	list_push(&conn->calls, &call->link);
	if (admit(call, headers, &http_status, &err) != CODE_OK)
		finish(call, arena_printf(arena, "%d", http_status), err.code, &err, NULL);
	else if (call->starts_early)
		enqueue(call);
	return call;
}

/* --- the other events of HTTP/2 --- */

static void on_sent(void *user)
{
	struct grpc_call *call = user;

	if (call->state == GRPC_RUNNING && h2_queued(call->stream) <= LIMIT_OUTBOX / 2)
		wait_done(&call->io->wait);
	if (call->is_resume_deferred)
		grpc_resume(call);
	start_queued(call->conn);
}

static void on_gone(void *user)
{
	struct grpc_call *call = user;

	call->stream = NULL;
	abort_call(call, CODE_CANCELLED, NULL);
	/* Its unsent responses were dropped. Start nothing here, because the connection may be closing. */
	if (!list_empty(&call->conn->queue) || call->conn->has_blocked)
		wake_by(call->conn, 0);
	free_call_if_unused(call);
}

static void on_woken(void *ctx)
{
	struct grpc_conn *conn = ctx;
	int64_t now = clock_mono_ms();

	conn->wake_ms = INT64_MAX;
	start_queued(conn);
	LIST_FOR (item, &conn->calls) {
		struct grpc_call *call = LIST_ITEM(item, struct grpc_call, link);

		if (due_ms(call) <= now && call->state != GRPC_RUNNING && call->timer_ms <= now) {
			call->timer_ms = INT64_MAX;
			conn->server->call->resume(call);
		}
		if (due_ms(call) <= now)
			abort_call(call, CODE_DEADLINE_EXCEEDED, NULL);
		wake_by(conn, due_ms(call));
	}
}

static void on_drains(void *ctx)
{
	struct grpc_conn *conn = ctx;

	conn->is_draining = true;
	LIST_FOR (item, &conn->calls)
		grpc_resume(LIST_ITEM(item, struct grpc_call, link));
}

static void on_held(void *ctx, ptrdiff_t bytes)
{
	grpc_charge(ctx, bytes);
}

static void on_opened(void *ctx)
{
	struct grpc_conn *conn = ctx;

	if (conn->server->conn.opened != NULL)
		conn->server->conn.opened(conn);
}

static void on_closed(void *ctx, const struct err *why)
{
	struct grpc_conn *conn = ctx;

	conn->h2 = NULL;
	if (conn->server->conn.closed != NULL)
		conn->server->conn.closed(conn, why);
	free_conn_if_unused(conn);
}

static bool on_may_read(void *ctx)
{
	struct grpc_conn *conn = ctx;

	return conn->server->conn.may_read == NULL || conn->server->conn.may_read(conn);
}

static bool on_may_stay(void *ctx)
{
	struct grpc_conn *conn = ctx;

	return conn->server->conn.may_stay != NULL && conn->server->conn.may_stay(conn);
}

static void on_heard(void *ctx)
{
	struct grpc_conn *conn = ctx;

	if (conn->server->conn.heard != NULL)
		conn->server->conn.heard(conn);
}

void grpc_accept(const struct grpc_server *server, struct grpc_conn *conn, struct conn_pool *pool,
		 struct h2_options options)
{
	static const struct h2_events events = {
		.begin = on_begin,
		.data = on_data,
		.end = on_end,
		.sent = on_sent,
		.gone = on_gone,
		.opened = on_opened,
		.closed = on_closed,
		.held = on_held,
		.woken = on_woken,
		.drains = on_drains,
		.may_read = on_may_read,
		.may_stay = on_may_stay,
		.heard = on_heard,
	};
	struct err err;

	conn->server = server;
	conn->wake_ms = INT64_MAX;
	list_init(&conn->calls);
	list_init(&conn->queue);
	options.events = &events;
	options.ctx = conn;
	if (h2_open(pool, &options, &conn->h2, &err) != CODE_OK)
		on_closed(conn, &err);
}
