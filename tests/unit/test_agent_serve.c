/* SPDX-License-Identifier: Apache-2.0 */
/* The agent's serving layer, with the Workload API and a service of the test's own on one socket. */
#include "agent/serve/rpc.h"

#include "base/task.h"
#include "health.pb-c.h"
#include "lib/grpc_wire.h"
#include "lib/test.h"

enum { CONNECTIONS_MAX = 8, BYTES_MAX = 1 << 20, LARGE = 100 << 10 };

#define FETCH_JWT "/SpiffeWorkloadAPI/FetchJWTSVID"
#define SECURITY "workload.spiffe.io"

static struct config config;
static struct agent agent = { .config = &config };
static struct rpc_socket sock;
static struct loop *loop;
static char path[128];

/* What watchers are sent: `size` bytes of the value `version`. */
static atomic_int version, size;
static atomic_int pushes, started, canceled;

static enum code start(struct rpc_call *call __attribute__((unused)), const void *request __attribute__((unused)),
		       struct arena *arena __attribute__((unused)), struct err *err __attribute__((unused)))
{
	started++;
	return CODE_OK;
}

static enum code hang(struct rpc_call *call, const void *request, struct arena *arena, struct err *err)
{
	struct wait never = { 0 };

	TRY(start(call, request, arena, err));
	canceled += task_wait(&never, INT64_MAX) == CODE_CANCELLED;
	return CODE_OK;
}

static enum code push(struct rpc_call *call, struct arena *arena __attribute__((unused)), struct err *err)
{
	OWN_BUF message = { 0 };

	pushes++;
	if (version < 0)
		return err_set(err, CODE_PERMISSION_DENIED, "no identity issued");
	if (version == 0 || !rpc_has_changed(call, (uint64_t)version))
		return CODE_OK;
	for (int i = 0; i < size; i++)
		buf_put(&message, (uint8_t)version);
	return rpc_send_raw(call, &message, err);
}

static void receive(struct rpc_call *call __attribute__((unused)), const void *request __attribute__((unused)))
{
	version++;
}

static const struct rpc_method methods[] = {
	{ "Hang", GRPC_UNARY, &pb__health_check_request__descriptor, hang },
	{ "Fetch", GRPC_UNARY, &pb__health_check_request__descriptor, start, push },
	{ "Watch", GRPC_SERVER_STREAM, &pb__health_check_request__descriptor, start, push },
	{ "Stream", GRPC_BIDI_STREAM, &pb__health_check_request__descriptor, start, push, receive },
	{ 0 },
};
static const struct rpc_service test_service = { "t.Test", "Test", "test", NULL, false, methods };

static atomic_int listening;

static void listen_on_loop(void)
{
	rpc_init(&sock);
	listening = rpc_bind(&sock, path, NULL) == CODE_OK;
}

static struct rawh2 *dial(void)
{
	if (loop == NULL) {
		snprintf(path, sizeof path, "%s/api.sock", test_dir());
		loop = loop_new("agent");
		agent.pool = conn_pool_new(loop);
		sock = (struct rpc_socket){ &agent, { &workload_service, &sds_service, &test_service } };
		sock.max[RESOURCE_CONNECTIONS] = CONNECTIONS_MAX;
		sock.max[RESOURCE_BYTES] = BYTES_MAX;
		loop_start(loop);
		on_loop(loop, listen_on_loop);
		CHECK(listening);
	}
	version = size = 1;
	pushes = started = canceled = 0;
	return rawh2_dial(path);
}

static void hang_up(struct rawh2 *wire)
{
	rawh2_close(wire);
	AWAIT(account_used(&sock.total, RESOURCE_CONNECTIONS) == 0);
	CHECK_NUM(account_used(&sock.total, RESOURCE_BYTES), 0);
}

static void call(struct rawh2 *wire, int32_t stream, const char *method, const char *const *headers)
{
	rawh2_request(wire, stream, 0, method, headers);
	rawh2_message(wire, stream, END_STREAM, "", 0);
}

static void notify(void)
{
	rpc_notify(&sock);
}

static void change_to(int new_version)
{
	version = new_version;
	on_loop(loop, notify);
}

/* The last byte of the next DATA frame. */
static int next_version(struct rawh2 *wire)
{
	struct rawh2_frame frame;

	CHECK(rawh2_await(wire, DATA, &frame) && frame.len > 0);
	return frame.payload[frame.len - 1];
}

TEST(the_workload_api_needs_the_security_header)
{
	const char *const missing = "3 security header missing from request";
	struct rawh2 *wire = dial();

	call(wire, 1, FETCH_JWT, NULL);
	CHECK_STATUS(wire, 1, missing);
	call(wire, 3, FETCH_JWT, HEADERS_OF(SECURITY, "false"));
	CHECK_STATUS(wire, 3, missing);
	call(wire, 5, FETCH_JWT, HEADERS_OF(SECURITY, "true", SECURITY, "true"));
	CHECK_STATUS(wire, 5, missing);
	call(wire, 7, FETCH_JWT, HEADERS_OF(SECURITY, "true"));
	CHECK_STATUS(wire, 7, "3 audience must be specified");
	call(wire, 9, "/envoy.service.secret.v3.SecretDiscoveryService/DeltaSecrets", NULL);
	CHECK_STATUS(wire, 9, "12 Method is not implemented");
	hang_up(wire);
}

TEST(the_deadline_ends_a_handler_and_a_watcher)
{
	struct rawh2 *wire = dial();

	call(wire, 1, "/t.Test/Hang", HEADERS_OF("grpc-timeout", "300m"));
	CHECK_STATUS(wire, 1, DEADLINE_STATUS);
	AWAIT(canceled == started);
	call(wire, 3, "/t.Test/Watch", HEADERS_OF("grpc-timeout", "300m"));
	CHECK_STATUS(wire, 3, DEADLINE_STATUS);
	pushes = 0;
	change_to(2);
	CHECK_NUM(pushes, 0);
	hang_up(wire);
}

TEST(a_watcher_gets_each_change_once)
{
	struct rawh2 *wire = dial();

	call(wire, 1, "/t.Test/Watch", NULL);
	CHECK_NUM(next_version(wire), 1);
	change_to(1);
	change_to(2);
	CHECK_NUM(next_version(wire), 2);
	CHECK_NUM(pushes, 3);
	change_to(-1);
	CHECK_STATUS(wire, 1, "7 no identity issued");
	hang_up(wire);
}

TEST(a_watcher_that_is_behind_gets_only_the_latest_change)
{
	struct rawh2 *wire = dial();
	int got;

	size = LARGE; /* more than the window */
	call(wire, 1, "/t.Test/Watch", NULL);
	CHECK_NUM(next_version(wire), 1);
	change_to(2);
	change_to(3);
	CHECK_NUM(pushes, 1);
	wire_open_windows(wire, 1);
	while ((got = next_version(wire)) == 1)
		continue;
	CHECK_NUM(got, 3);
	CHECK_NUM(pushes, 2);
	hang_up(wire);
}

TEST(a_unary_watcher_ends_with_its_response)
{
	struct rawh2 *wire = dial();

	version = 0; /* nothing to send yet */
	call(wire, 1, "/t.Test/Fetch", NULL);
	AWAIT(pushes == 1);
	change_to(7);
	CHECK_NUM(next_version(wire), 7);
	CHECK_STATUS(wire, 1, "0");
	hang_up(wire);
}

TEST(a_bidirectional_watcher_receives_until_the_half_close)
{
	struct rawh2 *wire = dial();

	rawh2_request(wire, 1, 0, "/t.Test/Stream", NULL);
	rawh2_message(wire, 1, 0, "", 0);
	CHECK_NUM(next_version(wire), 1);
	rawh2_frame(wire, DATA, 0, 1, "\0\0\0\0\0\0\0\0\0\0", 10);
	CHECK_NUM(next_version(wire), 3);
	rawh2_frame(wire, DATA, END_STREAM, 1, NULL, 0);
	CHECK_STATUS(wire, 1, "0");
	CHECK_NUM(started, 1);
	hang_up(wire);
}

/* --- quotas --- */

TEST(one_process_gets_half_of_the_memory)
{
	struct rawh2 *wire = dial();
	struct rawh2_frame frame;
	int32_t stream = -1;

	do {
		call(wire, stream += 2, "/t.Test/Watch", NULL);
		CHECK(rawh2_await(wire, HEADERS, &frame) && stream < 1000);
	} while (!(frame.flags & END_STREAM));
	CHECK(strstr(frame.headers, "grpc-status: 8\ngrpc-message: this caller has too many open calls") != NULL);
	CHECK(account_used(&sock.total, RESOURCE_BYTES) > BYTES_MAX / 2 - (8 << 10));
	CHECK(account_used(&sock.total, RESOURCE_BYTES) < BYTES_MAX / 2 + (8 << 10));
	rawh2_frame(wire, RST_STREAM, 0, 1, "\0\0\0\x08", 4);
	rawh2_frame(wire, RST_STREAM, 0, 3, "\0\0\0\x08", 4);
	call(wire, stream += 2, "/t.Test/Fetch", NULL);
	CHECK_STATUS(wire, stream, "0");
	hang_up(wire);
}

TEST(one_process_gets_half_of_the_connections)
{
	struct rawh2 *wires[CONNECTIONS_MAX / 2];
	const int last = CONNECTIONS_MAX / 2 - 1;

	for (int i = 0; i < last; i++)
		wire_sync(wires[i] = dial());
	wires[last] = dial();
	CHECK(rawh2_closed(wires[last]));
	for (int i = 0; i < last; i++) {
		wire_sync(wires[i]);
		rawh2_close(wires[i]);
	}
	hang_up(wires[last]);
}

static struct account *open_process(struct account *total, const char *tenant, const char *user, const char *pid)
{
	return account_open_path(total, (const char *[]){ tenant, user, pid }, OWNER_LEVELS);
}

TEST(the_rest_is_reserved_for_other_processes_users_and_tenants)
{
	enum { MAX = 6400 };
	struct account total = { 0 };
	struct account *greedy = open_process(&total, "pod", "alice", "1");
	struct account *sibling = open_process(&total, "pod", "alice", "2");
	struct account *other = open_process(&total, "pod", "bob", "3");
	struct account *neighbor = open_process(&total, "another pod", "alice", "4");

	account_charge(greedy, RESOURCE_BYTES, MAX / 2 - 1);
	CHECK(caller_within_quota(greedy, RESOURCE_BYTES, MAX));
	account_charge(greedy, RESOURCE_BYTES, 1);
	CHECK(!caller_within_quota(greedy, RESOURCE_BYTES, MAX));
	CHECK(caller_within_quota(sibling, RESOURCE_BYTES, MAX));
	account_charge(greedy, RESOURCE_BYTES, MAX / 4);
	CHECK(!caller_within_quota(sibling, RESOURCE_BYTES, MAX));
	CHECK(caller_within_quota(other, RESOURCE_BYTES, MAX));
	account_charge(greedy, RESOURCE_BYTES, MAX / 8);
	CHECK(!caller_within_quota(other, RESOURCE_BYTES, MAX));
	CHECK(caller_within_quota(neighbor, RESOURCE_BYTES, MAX));
	account_charge(greedy, RESOURCE_BYTES, MAX / 8);
	CHECK(!caller_within_quota(neighbor, RESOURCE_BYTES, MAX));
	account_close(greedy);
	account_close(sibling);
	account_close(other);
	account_close(neighbor);
	CHECK(total.children == NULL);
}

TEST(responses_that_a_caller_does_not_read_hold_back_its_other_streams)
{
	enum { STREAMS = 20 };
	struct rawh2 *wire = dial();
	struct rawh2_frame frame;
	size_t received = 0;

	for (int32_t stream = 1; stream < 2 * STREAMS; stream += 2) {
		call(wire, stream, "/t.Test/Watch", NULL);
		CHECK_NUM(next_version(wire), 1);
	}
	size = LARGE; /* together twice the limit */
	change_to(2);
	CHECK(account_used(&sock.total, RESOURCE_BYTES) < BYTES_MAX / 2);
	for (int32_t stream = 1; stream < 2 * STREAMS; stream += 2)
		wire_open_windows(wire, stream);
	while (received < STREAMS * (size_t)LARGE) {
		CHECK(rawh2_await(wire, DATA, &frame));
		received += frame.len;
	}
	hang_up(wire);
}

static void stop(void)
{
	listener_close(sock.listener);
	conn_pool_abort(agent.pool);
}

TEST(a_stop_releases_every_call)
{
	struct rawh2 *wire = dial();

	call(wire, 1, "/t.Test/Hang", NULL);
	call(wire, 3, "/t.Test/Watch", NULL);
	AWAIT(started == 2);
	on_loop(loop, stop);
	loop_stop(loop);
	loop_join(loop);
	CHECK(canceled == 1 && list_empty(&sock.watchers) && sock.open[2] == 0);
	hang_up(wire);
	loop_free(loop);
	conn_pool_free(agent.pool);
	rpc_free(&sock);
}
