/* SPDX-License-Identifier: Apache-2.0 */
/*   headers --> a whole request --> task: begin --+--> end
 *                                                 `--> watcher: tell, more ... --> end
 *
 * A call is freed when both its stream and its task have gone. */
#include "agent/serve/rpc.h"

#include "base/clock.h"
#include "base/task.h"
#include "ca/der.h"
#include "grpc/h2.h"
#include "proto/pb.h"

#include <stdlib.h>
#include <unistd.h>

enum { REQUEST_MAX = 1 << 20 /* Envoy names all of its extensions */, WARN_MS = 10 * 1000 };

struct connection {
	struct rpc_socket *socket;
	struct local_caller caller;
};

static void warn(struct rpc_socket *socket, const char *msg, const struct ucred *who, const char *why)
{
	if (socket->warned_ms != 0 && clock_mono_ms() < socket->warned_ms + WARN_MS)
		return;
	socket->warned_ms = clock_mono_ms();
	log_warn(msg, KV("subsystem_name", "endpoints"), KV_NUM("pid", who->pid), KV_NUM("uid", who->uid), KV("error", why));
}

static enum code check_share(struct connection *connection, enum share_kind kind, struct err *err)
{
	if (caller_may_take(&connection->caller, kind))
		return CODE_OK;
	err_set(err, CODE_RESOURCE_EXHAUSTED, "this caller has too many open %s to the agent; close some and retry",
		kind == SHARE_BYTES ? "calls" : "connections");
	warn(connection->socket, "Rejected a caller that exceeds its quota", &connection->caller.is, err->text);
	return CODE_RESOURCE_EXHAUSTED;
}

/* --- answers --- */

static void respond(struct rpc_call *call, const struct header *status)
{
	struct header type = { (struct header *)status, "content-type", "application/grpc" };

	call->has_responded = true;
	h2_respond(call->stream, &(struct header){ &type, ":status", "200" }, status != NULL);
}

enum code rpc_send_raw(struct rpc_call *call, struct buf *message, struct err *err)
{
	uint8_t head[FRAME_HEAD];

	if (call->has_ended)
		return err_set(err, CODE_CANCELLED, "context canceled");
	if (!call->has_responded && call->selectors != NULL)
		TRY(caller_check(&call->connection->caller, err));
	if (!call->has_responded)
		respond(call, NULL);
	frame_head(head, message->len);
	h2_send(call->stream, head, message);
	return CODE_OK;
}

enum code rpc_send(struct rpc_call *call, const void *message, struct err *err)
{
	OWN_BUF bytes = { 0 };

	pb_encode(message, &bytes);
	return rpc_send_raw(call, &bytes, err);
}

bool rpc_is_news(struct rpc_call *call, uint64_t sum)
{
	bool is_news = !call->has_responded || sum != call->told;

	call->told = sum;
	return is_news;
}

static void count(const struct rpc_call *call, enum code rc)
{
	char name[128];

	if (call->method == NULL || !call->agent->config->prometheus_enabled)
		return;
	metric_snake_case(call->method->name, name + snprintf(name, sizeof name / 2, "rpc_%s_", call->service->metric));
	metric_call(name, rc, (double)(clock_mono_us() - call->began_us) / 1000);
	if (call->service->open_metric != NULL)
		metric_add(metric_get(METRIC_COUNTER, call->service->open_metric, NULL), 1);
}

void rpc_end(struct rpc_call *call, enum code rc, const struct err *err)
{
	OWN_STRUCT(arena) arena = NULL;

	if (call->has_ended)
		return;
	call->has_ended = true;
	list_remove(&call->link);
	count(call, rc);
	if (call->stream == NULL)
		return;
	arena = arena_new();
	if (call->has_responded)
		h2_finish(call->stream, frame_status(rc, err, NULL, arena));
	else
		respond(call, frame_status(rc, err, NULL, arena));
}

/* --- watching --- */

static void tell(struct rpc_call *call)
{
	OWN_STRUCT(arena) arena = NULL;
	struct err err;
	enum code rc;

	call->is_behind = h2_queued(call->stream) > 0;
	if (call->is_behind)
		return;
	arena = arena_new();
	rc = call->method->tell(call, arena, &err);
	if (rc != CODE_OK)
		rpc_end(call, rc, &err);
	else if (call->method->more != NULL && call->sends_no_more && call->has_responded)
		rpc_end(call, CODE_OK, &(struct err){ 0 });
}

void rpc_tell_all(struct rpc_socket *socket)
{
	LIST_FOR_SAFE (item, &socket->watchers)
		tell(LIST_ITEM(item, struct rpc_call, link));
}

/* --- requests --- */

static void hold(struct rpc_call *call, size_t bytes)
{
	if (call->connection != NULL)
		caller_hold(&call->connection->caller, SHARE_BYTES, (ptrdiff_t)bytes - (ptrdiff_t)call->held);
	call->held = bytes;
}

static enum code take_request(struct rpc_call *call, struct arena *arena, void **out, struct err *err)
{
	enum code rc = pb_decode(call->method->request, buf_span(&call->request), arena, out, err);

	buf_done(&call->request);
	call->has_request = false;
	return rc;
}

static void take_more(struct rpc_call *call)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct err err;
	void *request;

	if (call->has_request && call->method->more != NULL) {
		if (take_request(call, arena, &request, &err) != CODE_OK) {
			rpc_end(call, err.code, &err);
			return;
		}
		call->method->more(call, request);
	}
	hold(call, call->reader.message.len);
	tell(call);
}

static void free_if_over(struct rpc_call *call)
{
	if (call->stream != NULL || call->task != NULL)
		return;
	if (call->open != NULL)
		--*call->open;
	frame_done(&call->reader);
	buf_done(&call->request);
	free(call->selectors);
	free(call->state);
	free(call);
}

static void run(void *arg)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct rpc_call *call = arg;
	struct err err = { 0 };
	void *request = NULL;
	enum code rc = task_cancelled() ? CODE_CANCELLED : take_request(call, arena, &request, &err);

	hold(call, call->held + arena_used(arena));
	if (rc == CODE_OK)
		rc = call->method->begin(call, request, arena, &err);
	if (task_cancelled())
		rc = err_set(&err, CODE_UNAVAILABLE, "the agent is shutting down");
	if (rc == CODE_OK)
		err.text[0] = '\0';
	err.reason = 0; /* what a server has said about the agent is none of the caller's business */
	call->task = NULL;
	if (rc != CODE_OK || call->method->tell == NULL)
		rpc_end(call, rc, &err);
	if (!call->has_ended) {
		list_push(&call->connection->socket->watchers, &call->link);
		take_more(call);
	}
	free_if_over(call);
}

static enum code find_method(struct rpc_call *call, const struct header *headers, struct arena *arena, struct err *err)
{
	struct rpc_socket *socket = call->connection->socket;
	struct frame_request request;
	int http_status, good = 0, all = 0;

	TRY(frame_parse_request(headers, arena, &request, &http_status, err));
	for (size_t i = 0; socket->services[i] != NULL && call->service == NULL; i++)
		if (span_is(request.service, socket->services[i]->name, strlen(socket->services[i]->name))) {
			call->service = socket->services[i];
			call->open = &socket->open[i];
			++*call->open;
		}
	if (call->service == NULL)
		return err_set(err, CODE_UNIMPLEMENTED, "unknown service %.*s", (int)request.service.len, (const char *)request.service.data);
	for (const struct rpc_method *method = call->service->methods; method->name != NULL; method++)
		if (span_is(request.method, method->name, strlen(method->name)))
			call->method = method;
	if (call->method == NULL)
		return err_set(err, CODE_UNIMPLEMENTED, "unknown method %.*s for service %s", (int)request.method.len, (const char *)request.method.data, call->service->name);
	for (; headers != NULL; headers = headers->next)
		if (strcmp(headers->name, "workload.spiffe.io") == 0) {
			all++;
			good += strcmp(headers->value, "true") == 0;
		}
	if (call->service->needs_header && (all != 1 || good != 1))
		return err_set(err, CODE_INVALID_ARGUMENT, "security header missing from request");
	return call->method->begin != NULL ? check_share(call->connection, SHARE_BYTES, err) : err_set(err, CODE_UNIMPLEMENTED, "Method is not implemented");
}

static void *on_begin(void *ctx, struct h2_stream *stream, struct arena *arena, struct header *headers)
{
	struct connection *connection = ctx;
	struct rpc_call *call = xcalloc(1, sizeof *call);
	struct err err;

	call->agent = connection->socket->agent;
	call->pid = connection->caller.is.pid;
	call->connection = connection;
	call->stream = stream;
	call->reader.max = REQUEST_MAX;
	call->began_us = clock_mono_us();
	list_init(&call->link);
	if (find_method(call, headers, arena, &err) != CODE_OK)
		rpc_end(call, err.code, &err);
	arena_free(arena);
	return call;
}

static enum code take_message(struct rpc_call *call, struct err *err)
{
	if (call->has_begun && call->method->more == NULL)
		return err_set(err, CODE_INTERNAL,
			       "cardinality violation: this method accepts only one request message");
	buf_done(&call->request);
	call->request = call->reader.message;
	call->reader.message = (struct buf){ 0 };
	frame_next(&call->reader);
	call->has_request = true;
	if (call->has_begun) {
		if (call->task == NULL)
			take_more(call);
		return CODE_OK;
	}
	call->has_begun = true;
	call->task = task_spawn(loop_self(), call->method->name, run, call);
	return call->task != NULL ? CODE_OK : err_set(err, CODE_RESOURCE_EXHAUSTED, "the agent has too many calls in flight");
}

static void on_data(void *user, const uint8_t *data, size_t len)
{
	struct rpc_call *call = user;
	const uint8_t *at = data, *end = data + len;
	struct err err;
	bool whole;

	hold(call, call->held + len);
	while (!call->has_ended && at < end)
		if (check_share(call->connection, SHARE_BYTES, &err) != CODE_OK || frame_read(&call->reader, &at, end, &whole, &err) != CODE_OK ||
		    (whole && take_message(call, &err) != CODE_OK))
			rpc_end(call, err.code, &err);
	h2_consumed(call->stream, len);
}

static void on_end(void *user)
{
	struct rpc_call *call = user;
	struct err err;

	call->sends_no_more = true;
	if (!call->has_begun)
		rpc_end(call, err_set(&err, CODE_INTERNAL, "cardinality violation: received no request message"), &err);
	else if (!list_empty(&call->link) && call->method->more != NULL)
		tell(call);
}

static void on_sent(void *user)
{
	struct rpc_call *call = user;

	if (call->is_behind && !call->has_ended)
		tell(call);
}

static void on_gone(void *user)
{
	struct rpc_call *call = user;

	hold(call, 0);
	call->stream = NULL;
	call->connection = NULL;
	rpc_end(call, call->has_responded ? CODE_OK : CODE_CANCELLED, NULL);
	if (call->task != NULL)
		task_cancel(call->task);
	free_if_over(call);
}

/* --- connections --- */

static void on_held(void *ctx, ptrdiff_t bytes)
{
	caller_hold(&((struct connection *)ctx)->caller, SHARE_BYTES, bytes);
}

static void on_closed(void *ctx, const struct err *why __attribute__((unused)))
{
	caller_close(&((struct connection *)ctx)->caller);
	free(ctx);
}

static void accepted(void *ctx, int fd)
{
	static const struct h2_events events = { .begin = on_begin, .data = on_data, .end = on_end, .sent = on_sent, .gone = on_gone, .closed = on_closed, .held = on_held };
	struct connection *connection = xcalloc(1, sizeof *connection);
	struct rpc_socket *socket = connection->socket = ctx;
	struct h2 *h2;
	struct err err;

	if (caller_open(&connection->caller, fd, &socket->shares, &err) != CODE_OK) {
		warn(socket, "Connection failed during accept", &connection->caller.is, err.text);
		close(fd);
		free(connection);
	} else if (check_share(connection, SHARE_CONNECTIONS, &err) != CODE_OK) {
		close(fd);
		on_closed(connection, &err);
	} else if (h2_open(socket->agent->pool, &(struct h2_options){ .fd = fd, .slab = socket->slab, .events = &events, .ctx = connection }, &h2, &err) != CODE_OK) {
		on_closed(connection, &err);
	}
}

enum code rpc_listen(struct rpc_socket *socket, const char *path, struct err *err)
{
	list_init(&socket->watchers);
	socket->slab = slab_new(H2_SLAB);
	TRY(listener_unix(loop_self(), path, &socket->listener, err));
	listener_accept(socket->listener, accepted, socket);
	return CODE_OK;
}
