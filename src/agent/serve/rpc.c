/* SPDX-License-Identifier: Apache-2.0 */
/* The agent's hooks for the gRPC server. A call becomes a watcher only after `start` has succeeded. */
#include "agent/serve/rpc.h"

#include "base/clock.h"
#include "base/task.h"
#include "proto/pb.h"

#include <stdlib.h>
#include <unistd.h>

enum { REQUEST_MAX = 1 << 20 /* Envoy lists all of its extensions */, WARN_MS = 10 * 1000 };

struct rpc_conn {
	struct grpc_conn grpc;
	struct rpc_socket *socket;
	struct local_caller caller;
};

static struct rpc_conn *conn_of(const struct rpc_call *call)
{
	return (struct rpc_conn *)call->grpc.conn;
}

static void warn(const struct rpc_conn *conn, const char *msg, const struct err *why)
{
	if (!log_is_due(&conn->socket->warned_ms, WARN_MS))
		return;
	log_warn(msg, KV("subsystem_name", "endpoints"), KV_NUM("pid", conn->caller.is.pid),
		 KV_NUM("uid", conn->caller.is.uid), KV("error", why->text));
}

static enum code check_quota(struct grpc_conn *grpc, enum resource resource, struct err *err)
{
	struct rpc_conn *conn = (struct rpc_conn *)grpc;

	/* Calls are limited by their memory, not by their number. */
	if (resource == RESOURCE_CALLS || caller_within_quota(grpc->account, resource, conn->socket->max[resource]))
		return CODE_OK;
	err_set(err, CODE_RESOURCE_EXHAUSTED, "this caller has too many open %s to the agent; close some and retry",
		resource == RESOURCE_BYTES ? "calls" : "connections");
	warn(conn, "Rejected a caller that exceeds its quota", err);
	return CODE_RESOURCE_EXHAUSTED;
}

/* --- responses --- */

enum code rpc_send_raw(struct rpc_call *call, struct buf *message, struct err *err)
{
	if (!call->grpc.has_responded && call->selectors != NULL)
		TRY(caller_check(&conn_of(call)->caller, err));
	return grpc_send(&call->grpc, message, err);
}

enum code rpc_send(struct rpc_call *call, const void *message, struct err *err)
{
	OWN_BUF bytes = { 0 };

	pb_encode(message, &bytes);
	return rpc_send_raw(call, &bytes, err);
}

bool rpc_has_changed(struct rpc_call *call, uint64_t sum)
{
	bool has_changed = !call->grpc.has_responded || sum != call->sent;

	call->sent = sum;
	return has_changed;
}

/* --- watchers --- */

static enum code receive_and_push(struct rpc_call *call, struct err *err)
{
	while (call->method->receive != NULL && grpc_readable(&call->grpc)) {
		OWN_STRUCT(arena) arena = arena_new();
		void *request;

		TRY(grpc_recv(&call->grpc, call->method->request, arena, &request, err));
		if (request == NULL)
			break;
		call->method->receive(call, request);
	}
	OWN_STRUCT(arena) arena = arena_new();

	return call->method->push(call, arena, err);
}

static void on_resume(struct grpc_call *grpc)
{
	enum grpc_type type = grpc->method->type;
	bool is_last = type == GRPC_UNARY || (type == GRPC_BIDI_STREAM && grpc->is_half_closed);
	struct err err;
	enum code rc = receive_and_push((struct rpc_call *)grpc, &err);

	if (rc != CODE_OK || (is_last && grpc->has_responded))
		grpc_finish(grpc, rc, &err, NULL);
}

void rpc_notify(struct rpc_socket *socket)
{
	LIST_FOR_SAFE (item, &socket->watchers)
		grpc_resume(&LIST_ITEM(item, struct rpc_call, link)->grpc);
}

/* --- calls --- */

static bool has_security_header(const struct header *headers)
{
	int n = 0;

	for (const struct header *header = headers; header != NULL; header = header->next)
		n += strcmp(header->name, "workload.spiffe.io") == 0;
	return n == 1 && strcmp(header_find(headers, "workload.spiffe.io"), "true") == 0;
}

static enum code on_admit(struct grpc_call *grpc, struct header *headers, struct err *err)
{
	struct rpc_call *call = (struct rpc_call *)grpc;
	struct rpc_socket *socket = conn_of(call)->socket;
	size_t i = 0;

	while (socket->services[i]->name != grpc->method->service)
		i++;
	call->agent = socket->agent;
	call->service = socket->services[i];
	call->method = grpc->method->handler;
	call->pid = conn_of(call)->caller.is.pid;
	call->open = &socket->open[i];
	++*call->open;
	call->started_us = clock_mono_us();
	list_init(&call->link);
	if (call->service->needs_header && !has_security_header(headers))
		return err_set(err, CODE_INVALID_ARGUMENT, "security header missing from request");
	if (call->method->start == NULL)
		return err_set(err, CODE_UNIMPLEMENTED, "Method is not implemented");
	return check_quota(grpc->conn, RESOURCE_BYTES, err);
}

static void on_run(struct grpc_call *grpc)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct rpc_call *call = (struct rpc_call *)grpc;
	struct err err = { 0 };
	void *request;
	enum code rc = grpc_recv(grpc, call->method->request, arena, &request, &err);
	ptrdiff_t decoded = (ptrdiff_t)arena_used(arena);

	grpc_charge(grpc->conn, decoded);
	if (request != NULL)
		rc = call->method->start(call, request, arena, &err);
	grpc_charge(grpc->conn, -decoded);
	if (task_cancelled())
		rc = err_set(&err, CODE_UNAVAILABLE, "the agent is shutting down");
	err.reason = 0; /* the reason of a server's denial concerns the agent, not the workload */
	if (rc != CODE_OK || request == NULL || call->method->push == NULL) {
		grpc_finish(grpc, rc, &err, NULL);
		return;
	}
	list_push(&conn_of(call)->socket->watchers, &call->link);
	on_resume(grpc);
}

static void count(const struct rpc_call *call)
{
	/* A client ends a watch by canceling it. */
	enum code code = call->grpc.status == CODE_CANCELLED && call->grpc.has_responded ? CODE_OK : call->grpc.status;
	char name[128];

	metric_snake_case(call->method->name, name + snprintf(name, sizeof name / 2, "rpc_%s_", call->service->metric));
	metric_call(name, code, (double)(clock_mono_us() - call->started_us) / 1000);
	if (call->service->open_metric != NULL)
		metric_add(metric_get(METRIC_COUNTER, call->service->open_metric, NULL), 1);
}

static void on_done(struct grpc_call *grpc)
{
	struct rpc_call *call = (struct rpc_call *)grpc;

	if (call->agent->config->prometheus_enabled)
		count(call);
	--*call->open;
	list_remove(&call->link);
	free(call->selectors);
	free(call->state);
}

/* --- connections --- */

static void on_release(struct grpc_conn *grpc)
{
	caller_close(&((struct rpc_conn *)grpc)->caller, grpc->account);
}

static void accepted(void *ctx, int fd)
{
	struct rpc_conn *conn = xcalloc(1, sizeof *conn);
	struct rpc_socket *socket = conn->socket = ctx;
	struct err err;

	conn->grpc.message_max = REQUEST_MAX;
	if (caller_open(&conn->caller, fd, &socket->total, &conn->grpc.account, &err) != CODE_OK) {
		warn(conn, "Connection failed during accept", &err);
	} else if (check_quota(&conn->grpc, RESOURCE_CONNECTIONS, &err) != CODE_OK) {
		on_release(&conn->grpc);
	} else {
		grpc_accept(&socket->server, &conn->grpc, socket->agent->pool,
			    (struct h2_options){ .fd = fd, .slab = socket->slab });
		return;
	}
	close(fd);
	free(conn);
}

enum code rpc_listen(struct rpc_socket *socket, const char *path, struct err *err)
{
	static const struct grpc_call_hooks hooks = { sizeof(struct rpc_call), on_admit, on_run, on_resume, on_done };

	socket->server = (struct grpc_server){ &hooks, { .check_quota = check_quota, .release = on_release } };
	for (const struct rpc_service **service = socket->services; *service != NULL; service++)
		for (const struct rpc_method *at = (*service)->methods; at->name != NULL; at++)
			grpc_register(&socket->server,
				      (struct grpc_method){ (*service)->name, at->name, at->type, at });
	list_init(&socket->watchers);
	socket->slab = slab_new(H2_SLAB);
	TRY(listener_unix(loop_self(), path, &socket->listener, err));
	listener_accept(socket->listener, accepted, socket);
	return CODE_OK;
}

void rpc_free(struct rpc_socket *socket)
{
	slab_free(socket->slab);
	buf_done(&socket->server.methods);
}
