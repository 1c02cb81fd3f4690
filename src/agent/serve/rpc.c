/* SPDX-License-Identifier: Apache-2.0 */
/* The agent's hooks for the gRPC server. A call becomes a watcher only after `start` has succeeded. */
#include "agent/serve/rpc.h"

#include "agent/serve/attestation.h"
#include "agent/serve/usage.h"
#include "base/clock.h"
#include "base/reason.h"
#include "base/task.h"
#include "grpc/h2_request.h"
#include "grpc/workload.h"
#include "proto/pb.h"

#include <linux/sockios.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <unistd.h>

enum {
	REQUEST_MAX = 1 << 20, /* Envoy lists all of its extensions */
	DECODED_MAX = 2 << 20, /* also limits the number of items in a request, and so the time of a step */
	REQUESTS_PER_STEP = 16,
	STALLED_RETRY_MS = 50,
	WARN_MS = 10 * 1000,
	MEASURE_MS = 40, /* buffers are measured after this time or this much traffic, but only on demand */
	MEASURE_BYTES = 256 << 10,
	SOCKET_FULL_BYTES = 64 << 10,      /* with more unread bytes than this, a socket may be full */
	OVERFLOW_BYTES = 128 << 10,        /* what a connection buffers for a full socket, at most */
	PARTIAL_HEADERS_BYTES = 128 << 10, /* what nghttp2 buffers for an incomplete header field */
};

struct rpc_conn {
	struct grpc_conn grpc;
	struct rpc_socket *socket;
	struct local_caller caller;
	struct link link;         /* in the socket's conns, the oldest first */
	struct link measure_link; /* in the socket's measuring.conns */
	int fd;                   /* valid while grpc.h2 is not NULL */
	size_t buffered, unread;  /* as last measured: all buffers, and the responses among them */
	size_t unsent;            /* `unread`, and the responses that are queued in streams */
	uint64_t peeked_round;    /* see may_read */
	int64_t accepted_ms;
};

static struct rpc_conn *conn_of(const struct rpc_call *call)
{
	return (struct rpc_conn *)call->grpc.conn;
}

const struct local_caller *rpc_caller(const struct rpc_call *call)
{
	return &conn_of(call)->caller;
}

static void warn(const struct rpc_conn *conn, const char *msg, const struct err *why)
{
	if (!log_is_due(&conn->socket->warned_ms, WARN_MS))
		return;
	log_warn(msg, KV("subsystem_name", "endpoints"), KV_NUM("pid", conn->caller.is.pid),
		 KV_NUM("uid", conn->caller.is.uid), KV("error", why->text));
}

/* --- quotas --- */

static enum code over_quota(enum resource resource, struct err *err)
{
	return err_because(err, CODE_RESOURCE_EXHAUSTED, REASON_CALLER_QUOTA,
			   "this caller has too many open %s to the agent; close some and retry",
			   resource == RESOURCE_BYTES ? "calls" : "connections");
}

static void warn_of_quota(const struct rpc_conn *conn, struct err *err)
{
	warn(conn, "Rejected a caller that exceeds its quota", err);
	err->reason = 0;
}

enum code rpc_check_memory(struct rpc_socket *socket, const struct account *process, struct err *err)
{
	if (!caller_within_quota(process, RESOURCE_BYTES, socket->max[RESOURCE_BYTES]))
		return over_quota(RESOURCE_BYTES, err);
	return CODE_OK;
}

static enum code check_quota(struct grpc_conn *grpc, enum resource resource, struct err *err)
{
	struct rpc_conn *conn = (struct rpc_conn *)grpc;

	/* Calls are limited by their memory, which grows when they get a stack. Admission covers the first stack. */
	if (resource == RESOURCE_CALLS && account_used(grpc->account, RESOURCE_CALLS) <= 1)
		return CODE_OK;
	if (resource == RESOURCE_CALLS)
		resource = RESOURCE_BYTES;
	if (caller_within_quota(grpc->account, resource, conn->socket->max[resource]))
		return CODE_OK;
	over_quota(resource, err);
	warn_of_quota(conn, err);
	return CODE_RESOURCE_EXHAUSTED;
}

static enum code charge(struct rpc_call *call, size_t bytes, struct err *err)
{
	size_t before = call->charged;

	call->charged = call->state_size + bytes;
	grpc_charge(call->grpc.conn, (ptrdiff_t)call->charged - (ptrdiff_t)before);
	if (call->charged <= RPC_SMALL_BYTES || call->charged <= before)
		return CODE_OK;
	return rpc_check_memory(call->socket, call->grpc.conn->account, err);
}

enum code rpc_reserve(struct rpc_call *call, size_t bytes, struct err *err)
{
	TRY(charge(call, bytes, err));
	if (schedule_yield(&call->socket->schedule, call->grpc.conn->account) != CODE_OK)
		return err_set(err, CODE_CANCELLED, "context canceled");
	return CODE_OK;
}

static void finish(struct rpc_call *call, enum code rc, struct err *err)
{
	if (rc == CODE_RESOURCE_EXHAUSTED && err->reason == REASON_CALLER_QUOTA)
		warn_of_quota(conn_of(call), err);
	err->reason = 0; /* the reason of a server's denial concerns the agent, not the workload */
	grpc_finish(&call->grpc, rc, err, NULL);
}

/* --- buffers of connections --- */

/* The kernel charges what a caller has not read to the agent's cgroup, and does not report when the caller reads it. */
static size_t unread_bytes(const struct rpc_conn *conn)
{
	int bytes = 0;

	if (ioctl(conn->fd, SIOCOUTQ, &bytes) != 0)
		return 0;
	return (size_t)bytes + (bytes > SOCKET_FULL_BYTES ? OVERFLOW_BYTES : 0);
}

static void charge_buffers(struct rpc_conn *conn, size_t unread, bool has_partial_headers)
{
	size_t before = conn->buffered;

	conn->unread = unread;
	conn->buffered = unread + (has_partial_headers ? PARTIAL_HEADERS_BYTES : 0);
	grpc_charge(&conn->grpc, (ptrdiff_t)conn->buffered - (ptrdiff_t)before);
}

/* Only closing the connection frees incomplete headers. The margin spares a caller that has just reached its quota. */
static void measure(struct rpc_conn *conn)
{
	ptrdiff_t max = conn->socket->max[RESOURCE_BYTES];
	bool is_partial = h2_has_partial_headers(conn->grpc.h2);
	struct err err;

	charge_buffers(conn, unread_bytes(conn), is_partial);
	list_remove(&conn->measure_link);
	if (conn->buffered > 0)
		list_push(&conn->socket->measuring.conns, &conn->measure_link);
	if (!is_partial || caller_within_quota(conn->grpc.account, RESOURCE_BYTES, max + max / 16) ||
	    h2_has_input(conn->grpc.h2))
		return;
	over_quota(RESOURCE_BYTES, &err);
	warn_of_quota(conn, &err);
	h2_end(conn->grpc.h2, err.text);
}

static void measure_all(struct message *message)
{
	struct rpc_socket *socket = LIST_ITEM(message, struct rpc_socket, measuring.message);
	struct link due;

	list_init(&due);
	list_move_all(&socket->measuring.conns, &due);
	while (!list_empty(&due))
		measure(LIST_ITEM(due.next, struct rpc_conn, measure_link));
	socket->measuring.is_posted = false;
	socket->measuring.traffic = 0;
	socket->measuring.last_ms = clock_mono_ms();
}

static void measure_if_due(struct rpc_socket *socket)
{
	if (socket->measuring.is_posted ||
	    (socket->measuring.traffic < MEASURE_BYTES && clock_mono_ms() < socket->measuring.last_ms + MEASURE_MS))
		return;
	socket->measuring.is_posted = true;
	loop_post(loop_self(), &socket->measuring.message);
}

/* --- responses --- */

enum code rpc_send_raw(struct rpc_call *call, struct buf *message, struct err *err)
{
	if (call->attestation != NULL && (!call->grpc.has_responded || call->version != call->attestation->version)) {
		TRY(caller_check(&conn_of(call)->caller, err));
		call->version = call->attestation->version;
		call->socket->invisible_caller_ms = 0;
		if (call->method->uses != NULL)
			usage_changed(call->agent);
	}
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

static void set_deferred(struct rpc_call *call, bool is_deferred)
{
	call->socket->n_deferred += (size_t)(is_deferred - call->is_deferred);
	call->is_deferred = is_deferred;
}

static void take_turn(struct schedule_step *step)
{
	struct rpc_call *call = LIST_ITEM(step, struct rpc_call, step);

	set_deferred(call, false);
	call->has_turn = true;
	grpc_resume(&call->grpc);
	call->has_turn = false;
}

static void resume_later(struct rpc_call *call)
{
	set_deferred(call, true);
	schedule_later(&call->socket->schedule, &call->step, call->grpc.conn->account, take_turn);
}

/* Sets *has_more if it stops early for the sake of other callers. */
static enum code receive_some(struct rpc_call *call, bool *has_more, struct err *err)
{
	for (int n = 0; call->method->receive != NULL && grpc_readable(&call->grpc); n++) {
		OWN_STRUCT(arena) arena = arena_new();
		void *request;

		*has_more = n >= REQUESTS_PER_STEP && !schedule_may_run(&call->socket->schedule);
		if (*has_more)
			break;
		TRY(grpc_recv(&call->grpc, call->method->request, arena, &request, err));
		if (request == NULL)
			break;
		call->method->receive(call, request);
		TRY(charge(call, 0, err));
	}
	return CODE_OK;
}

/* Sets *is_pushed unless the push has to wait. */
static enum code receive_and_push(struct rpc_call *call, bool *is_pushed, struct err *err)
{
	struct rpc_socket *socket = call->socket;
	bool has_more = false;

	TRY(receive_some(call, &has_more, err));
	if (has_more) {
		resume_later(call);
		return CODE_OK;
	}
	*is_pushed = caller_may_send(call->grpc.conn->account, socket->unsent, socket->max[RESOURCE_BYTES]);
	grpc_set_timer(&call->grpc, *is_pushed ? INT64_MAX : clock_mono_ms() + STALLED_RETRY_MS);
	if (!*is_pushed) {
		measure_if_due(socket);
		return CODE_OK;
	}
	OWN_STRUCT(arena) arena = arena_new();

	return call->method->push(call, arena, err);
}

static void on_resume(struct grpc_call *grpc)
{
	struct rpc_call *call = (struct rpc_call *)grpc;
	enum grpc_type type = grpc->method->type;
	bool is_last = type == GRPC_UNARY || (type == GRPC_BIDI_STREAM && grpc->is_half_closed), is_pushed = false;
	struct err err;
	enum code rc;

	if (!call->has_turn && !schedule_may_run(&call->socket->schedule)) {
		resume_later(call);
		return;
	}
	rc = receive_and_push(call, &is_pushed, &err);
	if (rc != CODE_OK || (is_last && is_pushed && grpc->has_responded))
		finish(call, rc, &err);
}

void rpc_notify(struct rpc_socket *socket)
{
	LIST_FOR_SAFE (item, &socket->watchers)
		grpc_resume(&LIST_ITEM(item, struct rpc_call, link)->grpc);
}

void rpc_notify_touched(struct rpc_socket *socket)
{
	const struct workload_attestation *untouched = NULL; /* the streams of a process usually share one */
	const struct cache *cache = socket->agent->cache;

	LIST_FOR_SAFE (item, &socket->watchers) {
		struct rpc_call *call = LIST_ITEM(item, struct rpc_call, link);

		if (call->attestation == NULL ||
		    (call->attestation != untouched && cache_is_touched(cache, call->attestation->selectors)) ||
		    (call->subject != NULL && cache_is_touched(cache, call->subject->selectors)))
			grpc_resume(&call->grpc);
		else
			untouched = call->attestation;
	}
}

void rpc_notify_users(struct rpc_socket *socket, const struct workload_attestation *attestation)
{
	LIST_FOR (item, &socket->watchers) {
		struct rpc_call *call = LIST_ITEM(item, struct rpc_call, link);

		if (call->attestation == attestation || call->subject == attestation)
			resume_later(call);
	}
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
	call->socket = socket;
	call->service = socket->services[i];
	call->method = grpc->method->handler;
	call->pid = conn_of(call)->caller.is.pid;
	call->open = &socket->open[i];
	++*call->open;
	call->started_us = clock_mono_us();
	call->choice = strtoull(header_find(headers, METADATA_CHOICE) ?: "0", NULL, 16);
	call->wants_empty_bundles = header_find(headers, METADATA_EMPTY_BUNDLES) != NULL;
	list_init(&call->link);
	caller_state(grpc->conn->account)->n_calls++;
	if (call->service->needs_header && !has_security_header(headers))
		return err_set(err, CODE_INVALID_ARGUMENT, "security header missing from request");
	if (call->method->start == NULL)
		return err_set(err, CODE_UNIMPLEMENTED, "Method is not implemented");
	return check_quota(grpc->conn, RESOURCE_BYTES, err);
}

static enum code start(struct rpc_call *call, bool *has_request, struct err *err)
{
	struct account *process = call->grpc.conn->account;
	OWN_STRUCT(arena) arena = arena_new();
	void *request;

	task_set_owner(account_owner(process));
	call->arrived = caller_state(process)->attesting.n_started;
	TRY(rpc_reserve(call, 0, err));
	TRY(grpc_recv(&call->grpc, call->method->request, arena, &request, err));
	*has_request = request != NULL;
	if (request == NULL)
		return CODE_OK;
	TRY(charge(call, arena_used(arena), err));
	TRY(call->method->start(call, request, arena, err));
	return charge(call, 0, err);
}

static void on_run(struct grpc_call *grpc)
{
	struct rpc_call *call = (struct rpc_call *)grpc;
	struct err err = { 0 };
	bool has_request = false;
	enum code rc = start(call, &has_request, &err);

	if (task_cancelled())
		rc = err_set(&err, CODE_UNAVAILABLE, "the agent is shutting down");
	if (rc != CODE_OK || !has_request || call->method->push == NULL) {
		finish(call, rc, &err);
		return;
	}
	list_push(&call->socket->watchers, &call->link);
	on_resume(grpc);
	if (grpc->state != GRPC_FINISHED) {
		attestation_retry(call->attestation);
		attestation_retry(call->subject);
	}
}

static void count(const struct rpc_call *call)
{
	/* A client ends a watch by canceling it. */
	enum code code = call->grpc.status == CODE_CANCELLED && call->grpc.has_responded ? CODE_OK : call->grpc.status;
	char name[128];

	metric_snake_case(call->method->name, name + snprintf(name, sizeof name / 2, "rpc.%s.", call->service->metric));
	metric_call(name, code, (double)(clock_mono_us() - call->started_us) / 1000);
	if (call->service->open_metric != NULL)
		metric_add(metric_get(METRIC_COUNTER, call->service->open_metric, NULL), 1);
}

static void on_done(struct grpc_call *grpc)
{
	struct rpc_call *call = (struct rpc_call *)grpc;
	struct caller_state *caller = caller_state(grpc->conn->account);

	if (call->agent->config->metrics_enabled && call->service->metric != NULL)
		count(call);
	usage_note_end(call);
	--*call->open;
	list_remove(&call->link);
	schedule_cancel(&call->step);
	set_deferred(call, false);
	attestation_release(call->attestation);
	attestation_release(call->subject);
	if (--caller->n_calls == 0)
		attestation_release(TAKE(caller->attesting.last));
	free(call->state);
	grpc_charge(grpc->conn, -(ptrdiff_t)call->charged);
}

/* --- connections --- */

/* Every change of the unsent bytes is also a charge. */
static void on_charged(struct grpc_conn *grpc, ptrdiff_t bytes)
{
	struct rpc_conn *conn = (struct rpc_conn *)grpc;
	size_t unsent = grpc->h2 != NULL ? h2_backlog(grpc->h2) + conn->unread : 0;
	size_t change = unsent - conn->unsent; /* wraps around if it shrank */

	if (grpc->h2 != NULL) {
		if (list_empty(&conn->measure_link))
			list_push(&conn->socket->measuring.conns, &conn->measure_link);
		conn->socket->measuring.traffic += (size_t)labs(bytes);
		measure_if_due(conn->socket);
	}
	if (change == 0)
		return;
	conn->unsent += change;
	conn->socket->unsent += change;
	caller_add_unsent(grpc->account, (ptrdiff_t)change);
}

/* The end of the stream is always read, so that the work of a caller that has left is cancelled. */
static bool may_read(struct grpc_conn *grpc)
{
	struct rpc_conn *conn = (struct rpc_conn *)grpc;
	struct schedule *schedule = &conn->socket->schedule;

	if (schedule_may_read(schedule, grpc->account))
		return true;
	if (conn->peeked_round == schedule->round) /* one poll can report a connection many times */
		return false;
	conn->peeked_round = schedule->round;
	return !h2_has_input(grpc->h2);
}

static void on_closed(struct grpc_conn *grpc, const struct err *why __attribute__((unused)))
{
	struct rpc_conn *conn = (struct rpc_conn *)grpc;

	list_remove(&conn->measure_link);
	charge_buffers(conn, 0, false);
}

static void on_release(struct grpc_conn *grpc)
{
	struct rpc_conn *conn = (struct rpc_conn *)grpc;

	list_remove(&conn->link);
	caller_close(&conn->caller, grpc->account);
}

/* A connection with calls gives way only to the same user, and only if its process has more than a small share. */
static bool gives_way(const struct rpc_conn *conn, const struct account *newcomer)
{
	const struct account *process = conn->grpc.account;
	ptrdiff_t held = account_used(process, RESOURCE_CONNECTIONS);

	if (conn->grpc.h2 == NULL || caller_compare_connections(process, newcomer) < 0)
		return false;
	if (list_empty(&conn->grpc.calls))
		return true;
	return process->parent == newcomer->parent && held > 1 && held > conn->socket->max[RESOURCE_CONNECTIONS] / 64;
}

/* Admits the first connection of a process that is over its share through no fault of its own: closes a connection of
 * the caller that has the most, an idle and old one if possible. */
static bool evict_for(const struct rpc_conn *newcomer)
{
	struct rpc_conn *victim = NULL;

	if (account_used(newcomer->grpc.account, RESOURCE_CONNECTIONS) > 1)
		return false;
	LIST_FOR (item, &newcomer->socket->conns) {
		struct rpc_conn *conn = LIST_ITEM(item, struct rpc_conn, link);
		int order = victim != NULL ? caller_compare_connections(conn->grpc.account, victim->grpc.account) : 1;

		if (order == 0)
			order = list_empty(&conn->grpc.calls) - list_empty(&victim->grpc.calls);
		if (order > 0 && gives_way(conn, newcomer->grpc.account))
			victim = conn;
	}
	if (victim == NULL)
		return false;
	h2_log_limit(victim->grpc.h2, CONN_LIMIT_CONNECTIONS);
	h2_end(victim->grpc.h2, "the agent needs the connection for another caller");
	return true;
}

static void accepted(void *ctx, int fd)
{
	struct rpc_conn *conn = xcalloc(1, sizeof *conn);
	struct rpc_socket *socket = conn->socket = ctx;
	struct err err;

	conn->grpc.message_max = REQUEST_MAX;
	conn->grpc.decoded_max = DECODED_MAX;
	conn->fd = fd;
	conn->accepted_ms = clock_mono_ms();
	list_init(&conn->link);
	list_init(&conn->measure_link);
	if (caller_open(&conn->caller, fd, &socket->total, &conn->grpc.account, &err) != CODE_OK) {
		warn(conn, "Connection failed during accept", &err);
		if (conn->caller.is.pid == 0)
			socket->invisible_caller_ms = clock_mono_ms();
	} else if (check_quota(&conn->grpc, RESOURCE_CONNECTIONS, &err) != CODE_OK && !evict_for(conn)) {
		on_release(&conn->grpc);
	} else {
		list_push(&socket->conns, &conn->link);
		grpc_accept(&socket->server, &conn->grpc, socket->agent->pool,
			    (struct h2_options){ .fd = fd, .slab = socket->slab, .never_lingers = true });
		return;
	}
	close(fd);
	free(conn);
}

bool rpc_has_unanswered(const struct rpc_socket *socket)
{
	if (socket->listener == NULL)
		return false;
	LIST_FOR (conn, &socket->conns)
		LIST_FOR (item, &LIST_ITEM(conn, struct rpc_conn, link)->grpc.calls) {
			const struct grpc_call *call = LIST_ITEM(item, struct grpc_call, link);

			if (!call->has_responded && (call->state == GRPC_RUNNING || call->state == GRPC_PARKED))
				return true;
		}
	return false;
}

void rpc_drain(struct rpc_socket *socket, int64_t accepted_before_ms, int64_t finish_ms)
{
	LIST_FOR_SAFE (item, &socket->conns) {
		struct rpc_conn *conn = LIST_ITEM(item, struct rpc_conn, link);

		if (conn->grpc.h2 != NULL && conn->accepted_ms < accepted_before_ms)
			h2_drain(conn->grpc.h2, finish_ms / 2, finish_ms);
	}
}

void rpc_init(struct rpc_socket *socket)
{
	static const struct grpc_call_hooks hooks = { sizeof(struct rpc_call), on_admit, on_run, on_resume, on_done };

	socket->server = (struct grpc_server){ &hooks,
					       { .check_quota = check_quota,
						 .charged = on_charged,
						 .closed = on_closed,
						 .release = on_release,
						 .may_read = may_read } };
	for (const struct rpc_service **service = socket->services; *service != NULL; service++)
		for (const struct rpc_method *at = (*service)->methods; at->name != NULL; at++)
			grpc_register(&socket->server,
				      (struct grpc_method){ (*service)->name, at->name, at->type, at });
	list_init(&socket->conns);
	list_init(&socket->watchers);
	list_init(&socket->measuring.conns);
	socket->measuring.message.deliver = measure_all;
	schedule_init(&socket->schedule);
	socket->slab = slab_new(H2_SLAB);
}

enum code rpc_bind(struct rpc_socket *socket, const char *path, struct err *err)
{
	TRY(listener_unix(loop_self(), path, &socket->listener, err));
	listener_accept(socket->listener, accepted, socket);
	return CODE_OK;
}

void rpc_free(struct rpc_socket *socket)
{
	slab_free(socket->slab);
	buf_done(&socket->server.methods);
}
