/* SPDX-License-Identifier: Apache-2.0 */
/* The shared gRPC server with handlers of the test's own, and the host services on it. The client writes raw HTTP/2. */
#include "grpc/server.h"

#include "base/clock.h"
#include "base/limits.h"
#include "base/task.h"
#include "health.pb-c.h"
#include "lib/grpc_wire.h"
#include "lib/test.h"
#include "net/listener.h"
#include "plugin_host/inside.h"
#include "proto/pb.h"

#include <stdlib.h>

enum { MESSAGE_MAX = 4096, BACKLOG_MAX = 100 << 10, LARGE = 256 << 10, FLOOD_MESSAGES = 12, WINDOW = 65535 };

#define HELLO "\x0a\x05hello" /* a HealthCheckRequest */

static struct loop *loop;
static struct conn_pool *pool;
static struct listener *listener;
static struct account total;
static struct host host;
static char path[128];

/* Written on the loop's thread. */
static atomic_int admitted, started, finished, canceled, released, sent, received;
static atomic_int last_status;
static struct grpc_call *parked;
static struct wait gate;

/* --- handlers --- */

static enum code send_zeros(struct grpc_call *call, size_t n, struct err *err)
{
	OWN_BUF bytes = { xcalloc(1, n), n, n };

	TRY(grpc_send(call, &bytes, err));
	sent++;
	return CODE_OK;
}

static enum code echo(struct grpc_call *call, struct err *err)
{
	do {
		OWN_BUF bytes = { 0 };
		void *request;

		TRY(grpc_recv(call, &pb__health_check_request__descriptor, call->arena, &request, err));
		if (request == NULL)
			break;
		received++;
		pb_encode(request, &bytes);
		TRY(grpc_send(call, &bytes, err));
	} while (call->method->type == GRPC_BIDI_STREAM);
	return CODE_OK;
}

static enum code echo_later(struct grpc_call *call, struct err *err)
{
	gate = (struct wait){ 0 };
	TRY(task_wait(&gate, INT64_MAX));
	return echo(call, err);
}

/* Ignores the deadline. */
static enum code hang(struct grpc_call *call __attribute__((unused)), struct err *err)
{
	struct wait never = { 0 };

	canceled += task_wait(&never, INT64_MAX) == CODE_CANCELLED;
	return err_set(err, CODE_INTERNAL, "too late to be the status");
}

static enum code hold(struct grpc_call *call, struct err *err)
{
	void *request;

	TRY(grpc_recv(call, &pb__health_check_request__descriptor, call->arena, &request, err));
	received++;
	return hang(call, err);
}

static enum code large(struct grpc_call *call, struct err *err)
{
	return send_zeros(call, LARGE, err);
}

/* Responds only when three calls have started. */
static enum code large_later(struct grpc_call *call, struct err *err)
{
	while (started < 3)
		TRY(task_sleep(1));
	return large(call, err);
}

static enum code flood(struct grpc_call *call, struct err *err)
{
	for (int i = 0; i < FLOOD_MESSAGES; i++)
		TRY(large(call, err));
	return CODE_OK;
}

struct handler {
	const char *name;
	enum grpc_type type;
	enum code (*run)(struct grpc_call *call, struct err *err); /* NULL: the call is parked at once */
};

static const struct handler handlers[] = {
	{ "Echo", GRPC_UNARY, echo },
	{ "Chat", GRPC_BIDI_STREAM, echo },
	{ "Hang", GRPC_UNARY, hang },
	{ "ChatLater", GRPC_BIDI_STREAM, echo_later },
	{ "Large", GRPC_UNARY, large },
	{ "Flood", GRPC_SERVER_STREAM, flood },
	{ "Poll", GRPC_UNARY },
	{ "Watch", GRPC_SERVER_STREAM },
	{ "Hold", GRPC_BIDI_STREAM, hold },
	{ "LargeLater", GRPC_UNARY, large_later },
};

/* --- hooks --- */

static enum code on_admit(struct grpc_call *call, struct header *headers, struct err *err)
{
	admitted++;
	if (header_find(headers, "timer") != NULL)
		grpc_set_timer(call, clock_mono_ms() + 20);
	return header_find(headers, "deny") != NULL ? err_set(err, CODE_PERMISSION_DENIED, "denied") : CODE_OK;
}

static void on_run(struct grpc_call *call)
{
	const struct handler *handler = call->method->handler;
	struct err err = { 0 };

	started++;
	if (handler->run != NULL)
		grpc_finish(call, handler->run(call, &err), &err, &(struct header){ NULL, "handler", handler->name });
	else
		parked = call;
}

static void on_resume(struct grpc_call *call)
{
	struct err err;

	if (call->state == GRPC_RECEIVING)
		grpc_finish(call, err_set(&err, CODE_ABORTED, "timer"), &err, NULL);
	else if (send_zeros(call, 2, &err) == CODE_OK && call->method->type == GRPC_UNARY)
		grpc_finish(call, CODE_OK, NULL, NULL);
}

static void on_done(struct grpc_call *call)
{
	if (parked == call)
		parked = NULL;
	last_status = (int)call->status;
	finished++;
}

static void on_release(struct grpc_conn *conn)
{
	account_close(conn->account);
	released++;
}

static const struct grpc_call_hooks hooks = { sizeof(struct grpc_call), on_admit, on_run, on_resume, on_done };
static struct grpc_server server = { &hooks, { .release = on_release } };

static void accepted(void *ctx __attribute__((unused)), int fd)
{
	struct grpc_conn *conn = xcalloc(1, sizeof *conn);

	conn->account = account_open(&total, "group", "caller");
	conn->message_max = MESSAGE_MAX;
	conn->backlog_max = BACKLOG_MAX;
	grpc_accept(&server, conn, pool, (struct h2_options){ .fd = fd });
}

/* --- the client --- */

static struct rawh2 *dial(void)
{
	struct err err = { 0 };

	if (loop == NULL) {
		for (const struct handler *at = handlers; at < handlers + sizeof handlers / sizeof *at; at++)
			grpc_register(&server, (struct grpc_method){ "t.Test", at->name, at->type, at });
		snprintf(path, sizeof path, "%s/grpc.sock", test_dir());
		loop = host.loop = loop_new("grpc");
		pool = host.pool = conn_pool_new(loop);
		host.folder = test_dir();
		CHECK_CODE(services_open(&host, &err), CODE_OK);
		CHECK_CODE(listener_unix(loop, path, &listener, &err), CODE_OK);
		listener_accept(listener, accepted, NULL);
		loop_start(loop);
	}
	admitted = started = finished = canceled = released = sent = received = 0;
	return rawh2_dial(path);
}

/* Closes the connection, and checks that the server releases everything. */
static void hang_up(struct rawh2 *wire)
{
	rawh2_close(wire);
	AWAIT(released == 1);
	CHECK_NUM(finished, admitted);
	for (enum resource resource = 0; resource < RESOURCES; resource++)
		CHECK_NUM(account_used(&total, resource), 0);
	CHECK(total.children == NULL);
}

static void call(struct rawh2 *wire, int32_t stream, const char *method, const char *const *headers)
{
	rawh2_request(wire, stream, 0, method, headers);
	rawh2_message(wire, stream, END_STREAM, HELLO, sizeof HELLO - 1);
}

TEST(a_unary_call_has_a_response_and_trailers)
{
	struct rawh2 *wire = dial();
	struct rawh2_frame frame;
	size_t bytes;

	call(wire, 1, "/t.Test/Echo", NULL);
	CHECK(rawh2_finish(wire, 1, &frame, &bytes));
	CHECK_STR(frame.headers, "grpc-status: 0\nhandler: Echo\n");
	CHECK_NUM(bytes, 5 + sizeof HELLO - 1);
	hang_up(wire);
}

TEST(unknown_and_denied_methods_do_not_run)
{
	struct rawh2 *wire = dial();

	call(wire, 1, "/t.Test/Ech", NULL);
	CHECK_STATUS(wire, 1, "12 unknown method Ech for service t.Test");
	call(wire, 3, "/t.Tes/Echo", NULL);
	CHECK_STATUS(wire, 3, "12 unknown service t.Tes");
	call(wire, 5, "/t.Test/", NULL);
	CHECK_STATUS(wire, 5, "12 unknown method  for service t.Test");
	CHECK_NUM(admitted, 0);
	call(wire, 7, "/t.Test/Chat", HEADERS_OF("deny", "1"));
	CHECK_STATUS(wire, 7, "7 denied");
	CHECK_NUM(started, 0);
	hang_up(wire);
}

TEST(oversized_and_malformed_requests)
{
#define BODY(text) text, sizeof text - 1
	static const struct {
		const char *method, *body;
		size_t len;
		const char *status;
	} cases[] = {
		{ "/t.Test/Echo", BODY("\0\0\0\x10\1"), "8 grpc: received message larger than max (4097 vs. 4096)" },
		{ "/t.Test/Chat", BODY("\0\0\0\x10\1"), "8 grpc: received message larger than max (4097 vs. 4096)" },
		{ "/t.Test/Watch", BODY("\2\0\0\0\0"), "13 grpc: received unexpected payload format 2" },
		{ "/t.Test/Chat", BODY("\0\0\0\0\0\2\0\0\0\0"), "13 grpc: received unexpected payload format 2" },
		{ "/t.Test/Echo", BODY(""), "2 EOF" },
		{ "/t.Test/Echo", BODY("\0\0\0\0\2x"), "2 unexpected EOF" },
		{ "/t.Test/Watch", BODY("\0\0\0\0\2x"), "13 unexpected EOF" },
		{ "/t.Test/Chat", BODY("\0\0\0\0\0\0\0\0\0\2x"), "13 unexpected EOF" },
		{ "/t.Test/Echo", BODY("\0\0\0\0\1\xff"),
		  "13 grpc: error unmarshalling request: proto: cannot parse invalid wire-format data" },
		{ "/t.Test/Chat", BODY("\0\0\0\0\1\xff"),
		  "13 grpc: failed to unmarshal the received message: proto: cannot parse invalid wire-format data" },
		{ "/t.Test/Watch", BODY(""),
		  "13 cardinality violation: received no request message from non-client-streaming RPC" },
		{ "/t.Test/Watch", BODY("\0\0\0\0\0\0\0\0\0\0"),
		  "13 cardinality violation: received multiple request messages for non-client-streaming RPC" },
		{ "/t.Test/Echo", BODY("\0\0\0\0\0\0\0\0\0\0"), "0" },
	};
	struct rawh2 *wire = dial();

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		int32_t stream = (int32_t)(2 * i + 1);

		rawh2_request(wire, stream, 0, cases[i].method, NULL);
		rawh2_frame(wire, DATA, END_STREAM, stream, cases[i].body, cases[i].len);
		CHECK_STATUS(wire, stream, cases[i].status);
	}
	hang_up(wire);
}

TEST(a_half_close_follows_the_messages_before_it)
{
	static const char three[] = "\0\0\0\0\7" HELLO "\0\0\0\0\0\0\0\0\0\7" HELLO;
	struct rawh2 *wire = dial();
	int32_t stream = 1;

	for (size_t cut = 1; cut < sizeof three - 1; cut++, stream += 2) {
		received = 0;
		rawh2_request(wire, stream, 0, "/t.Test/Chat", NULL);
		rawh2_frame(wire, DATA, 0, stream, three, cut);
		rawh2_frame(wire, DATA, END_STREAM, stream, three + cut, sizeof three - 1 - cut);
		CHECK_STATUS(wire, stream, "0");
		CHECK_NUM(received, 3);
	}
	rawh2_request(wire, stream, END_STREAM, "/t.Test/Chat", NULL);
	CHECK_STATUS(wire, stream, "0");
	hang_up(wire);
}

TEST(the_deadline_ends_a_call_in_every_state)
{
	const char *const *soon = HEADERS_OF("grpc-timeout", "300m");
	struct rawh2 *wire = dial();

	call(wire, 1, "/t.Test/Echo", HEADERS_OF("grpc-timeout", "0n"));
	CHECK_STATUS(wire, 1, DEADLINE_STATUS);
	rawh2_request(wire, 3, 0, "/t.Test/Echo", soon); /* no request follows */
	CHECK_STATUS(wire, 3, DEADLINE_STATUS);
	CHECK_NUM(started, 0);
	call(wire, 5, "/t.Test/Hang", soon);
	CHECK_STATUS(wire, 5, DEADLINE_STATUS);
	AWAIT(finished == 3);
	CHECK_NUM(canceled, started);
	call(wire, 7, "/t.Test/Watch", HEADERS_OF("grpc-timeout", "1H"));
	call(wire, 9, "/t.Test/Watch", soon);
	CHECK_STATUS(wire, 9, DEADLINE_STATUS);
	call(wire, 11, "/t.Test/Large", NULL); /* unread, so the next call is queued */
	AWAIT(sent == 1);
	call(wire, 13, "/t.Test/Echo", soon);
	CHECK_STATUS(wire, 13, DEADLINE_STATUS);
	CHECK_NUM(received, 0);
	hang_up(wire);
}

TEST(a_timer_calls_the_resume_hook)
{
	struct rawh2 *wire = dial();

	rawh2_request(wire, 1, 0, "/t.Test/Echo", HEADERS_OF("timer", "1", "grpc-timeout", "1H"));
	CHECK_STATUS(wire, 1, "10 timer");
	hang_up(wire);
}

TEST(a_reset_or_a_disconnect_cancels_the_handler)
{
	struct rawh2 *wire = dial();

	call(wire, 1, "/t.Test/Hang", NULL);
	call(wire, 3, "/t.Test/Hang", NULL);
	AWAIT(started == 2);
	CHECK_NUM(account_used(&total, RESOURCE_CALLS), 2);
	rawh2_frame(wire, RST_STREAM, 0, 1, "\0\0\0\x08", 4);
	AWAIT(finished == 1);
	CHECK_NUM(canceled, 1);
	CHECK_NUM(last_status, CODE_CANCELLED);
	hang_up(wire);
	CHECK_NUM(canceled, 2);
}

/* --- backpressure --- */

TEST(a_handler_waits_for_a_slow_reader)
{
	struct rawh2 *wire = dial();

	call(wire, 1, "/t.Test/Flood", NULL);
	AWAIT(sent > 0);
	wire_sync(wire);
	CHECK(sent <= LIMIT_OUTBOX / LARGE + 1);
	CHECK(account_used(&total, RESOURCE_BYTES) > LIMIT_OUTBOX / 2);
	wire_open_windows(wire, 1);
	CHECK_STATUS(wire, 1, "0");
	CHECK_NUM(sent, FLOOD_MESSAGES);
	hang_up(wire);
}

TEST(a_call_is_queued_until_the_backlog_is_read_or_dropped)
{
	for (int reads = 0; reads < 2; reads++) {
		struct rawh2 *wire = dial();

		call(wire, 1, "/t.Test/Large", NULL);
		AWAIT(sent == 1);
		call(wire, 3, "/t.Test/Echo", NULL);
		wire_sync(wire);
		wire_sync(wire);
		CHECK_NUM(started, 1);
		if (!reads)
			rawh2_frame(wire, RST_STREAM, 0, 1, "\0\0\0\x08", 4);
		wire_open_windows(wire, reads ? 1 : 3);
		CHECK_STATUS(wire, 3, "0");
		hang_up(wire);
	}
}

TEST(a_started_call_loses_its_response_far_above_the_backlog_limit)
{
	struct rawh2 *wire = dial();

	for (int32_t stream = 1; stream <= 5; stream += 2)
		call(wire, stream, "/t.Test/LargeLater", NULL);
	AWAIT(finished == 3);
	CHECK_NUM(sent, 2); /* together more than four times BACKLOG_MAX */
	CHECK_NUM(last_status, CODE_RESOURCE_EXHAUSTED);
	hang_up(wire);
}

static void open_gate(void)
{
	wait_done(&gate);
}

/* Reads frames up to the answer to a PING. Was the window of the stream among them? */
static bool has_window_update(struct rawh2 *wire, int32_t stream)
{
	struct rawh2_frame frame;
	bool found = false;

	rawh2_frame(wire, PING, 0, 0, "12345678", 8);
	while (rawh2_read(wire, &frame) && frame.type != PING)
		found |= frame.type == WINDOW_UPDATE && frame.stream == stream;
	return found;
}

TEST(a_slow_handler_keeps_the_window_closed)
{
	static const uint8_t empty_messages[WINDOW / 5]; /* five zeros each */
	struct rawh2 *wire = dial();
	struct rawh2_frame frame;

	rawh2_request(wire, 1, 0, "/t.Test/ChatLater", NULL);
	for (int i = 0; i < 5; i++)
		rawh2_frame(wire, DATA, 0, 1, empty_messages, sizeof empty_messages);
	AWAIT(started == 1);
	CHECK(!has_window_update(wire, 1) && !has_window_update(wire, 1));
	CHECK(account_used(&total, RESOURCE_BYTES) >= WINDOW - 5);
	on_loop(loop, open_gate);
	do
		CHECK(rawh2_await(wire, WINDOW_UPDATE, &frame));
	while (frame.stream != 1);
	AWAIT(received == WINDOW / 5);
	hang_up(wire);
}

/* AttestAgent holds its request while it waits for the rate limiter. */
TEST(a_received_request_counts_while_the_handler_holds_it)
{
	struct rawh2 *wire = dial();
	ptrdiff_t before;

	rawh2_request(wire, 1, 0, "/t.Test/Hold", NULL);
	AWAIT(admitted == 1);
	before = account_used(&total, RESOURCE_BYTES);
	rawh2_message(wire, 1, 0, HELLO, sizeof HELLO - 1);
	AWAIT(received == 1);
	CHECK_NUM(account_used(&total, RESOURCE_BYTES) - before, sizeof HELLO - 1);
	hang_up(wire);
}

/* --- parked calls --- */

static int n_tasks;
static bool has_arena;

static void count_task(const char *name __attribute__((unused)), int64_t ms __attribute__((unused)), void *n)
{
	++*(int *)n;
}

static void inspect_and_resume(void)
{
	n_tasks = 0;
	task_each(loop, count_task, &n_tasks);
	has_arena = parked->arena != NULL;
	grpc_resume(parked);
}

TEST(a_parked_stream_has_no_task_and_no_arena)
{
	struct rawh2 *wire = dial();
	struct rawh2_frame frame;

	call(wire, 1, "/t.Test/Watch", HEADERS_OF("grpc-encoding", "gzip"));
	AWAIT(started == 1);
	for (int i = 0; i < 3; i++) {
		on_loop(loop, inspect_and_resume);
		CHECK_NUM(n_tasks, 0);
		CHECK(!has_arena);
		CHECK(rawh2_await(wire, DATA, &frame));
		CHECK_NUM(frame.len, 5 + 2);
	}
	CHECK_NUM(account_used(&total, RESOURCE_CALLS), 0);
	hang_up(wire);
}

static void drain(void)
{
	h2_drain(parked->conn->h2, 60 * 1000, INT64_MAX);
}

TEST(a_parked_call_responds_when_it_is_resumed_or_drained)
{
	struct rawh2 *wire = dial();

	call(wire, 1, "/t.Test/Poll", NULL);
	AWAIT(started == 1);
	on_loop(loop, inspect_and_resume);
	CHECK(n_tasks == 0 && has_arena);
	CHECK_STATUS(wire, 1, "0");
	rawh2_answer_pings(wire, false); /* so that the connection still accepts calls */
	call(wire, 3, "/t.Test/Poll", NULL);
	AWAIT(started == 2);
	on_loop(loop, drain);
	CHECK_STATUS(wire, 3, "0");
	call(wire, 5, "/t.Test/Poll", NULL);
	CHECK_STATUS(wire, 5, "0");
	hang_up(wire);
}

/* --- the host services --- */

#define METRICS "/spire.hostservice.common.metrics.v1.Metrics/"

TEST(host_services_honor_the_deadline)
{
	struct rawh2 *wire;
	char socket[128];

	hang_up(dial());
	snprintf(socket, sizeof socket, "%s/services", host.folder);
	wire = rawh2_dial(socket);
	call(wire, 1, METRICS "EmitKey", HEADERS_OF("grpc-timeout", "1H"));
	CHECK_STATUS(wire, 1, "0");
	call(wire, 3, METRICS "EmitKey", HEADERS_OF("grpc-timeout", "0n"));
	CHECK_STATUS(wire, 3, DEADLINE_STATUS);
	rawh2_request(wire, 5, 0, METRICS "EmitKey", HEADERS_OF("grpc-timeout", "50m"));
	CHECK_STATUS(wire, 5, DEADLINE_STATUS);
	call(wire, 7, METRICS "Nothing", NULL);
	CHECK_STATUS(wire, 7, "12 unknown method Nothing for service spire.hostservice.common.metrics.v1.Metrics");
	rawh2_close(wire);
}

static void stop(void)
{
	listener_close(listener);
	services_close(&host);
	conn_pool_abort(pool);
}

TEST(a_stop_cancels_the_calls_in_flight)
{
	struct rawh2 *wire = dial();

	call(wire, 1, "/t.Test/Hang", NULL);
	call(wire, 3, "/t.Test/Watch", NULL);
	AWAIT(started == 2);
	on_loop(loop, stop);
	CHECK(rawh2_closed(wire));
	hang_up(wire);
	CHECK_NUM(canceled, 1);
	loop_stop(loop);
	loop_join(loop);
	loop_free(loop);
	conn_pool_free(pool);
}
