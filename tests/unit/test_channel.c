/* SPDX-License-Identifier: Apache-2.0 */
/* The gRPC client channel and its streams, from tasks. test_client.c covers malformed responses. */
#include "base/clock.h"
#include "base/reason.h"
#include "base/task.h"
#include "entry.pb-c.h"
#include "grpc/channel_stream.h"
#include "lib/fake_grpc.h"
#include "lib/test.h"

#define TASK_TEST(name)                                                                                                \
	static void task_##name(void *arg);                                                                            \
	TEST(name)                                                                                                     \
	{                                                                                                              \
		run_in_task(task_##name, NULL);                                                                        \
	}                                                                                                              \
	static void task_##name(void *arg __attribute__((unused)))

#define TYPE (&pb__get_entry_request__descriptor)

static const struct channel_call call = { .path = "/a.B/C" };
static struct svid_trust trust;
static struct err err;

static struct fake_grpc *start(void)
{
	return fake_grpc_start("127.0.0.1", NULL);
}

static struct channel *channel_with(struct channel_options options, const char *first, const char *second)
{
	const char *addresses[] = { first, second };
	struct channel *channel = NULL;

	trust = (struct svid_trust){ .id = FAKE_SERVER_ID, .bundle = fake_bundle() };
	options.addresses = addresses;
	options.n_addresses = second != NULL ? 2 : 1;
	options.server = &trust;
	CHECK_CODE(channel_new(&options, &channel, &err), CODE_OK);
	return channel;
}

static struct channel *channel_to(const char *first, const char *second)
{
	return channel_with((struct channel_options){ .connect_timeout_ms = 30000 }, first, second);
}

static enum code echo_on(struct channel_stream *stream)
{
	Pb__GetEntryRequest request = PB__GET_ENTRY_REQUEST__INIT, *reply;
	OWN_STRUCT(arena) arena = arena_new();

	request.id = "hello";
	TRY(channel_stream_unary(stream, &request, TYPE, arena, &reply, &err));
	CHECK_STR(reply->id, "hello");
	return CODE_OK;
}

static enum code echo(struct channel *channel, int64_t deadline_ms)
{
	const struct channel_call limited = { .path = call.path, .deadline_ms = deadline_ms };
	OWN_STRUCT(channel_stream) stream = channel_stream_open(channel, &limited);

	return echo_on(stream);
}

static void check_served_by(struct channel *channel, const struct fake_grpc *server)
{
	OWN_STRUCT(channel_stream) stream = channel_stream_open(channel, &call);

	CHECK_CODE(echo_on(stream), CODE_OK);
	CHECK_STR(channel_stream_trailer(stream, "x-server"), server->address);
	CHECK_STR(channel_address(channel), server->address);
}

/* A call that the server has received and will not answer. */
static struct channel_stream *hang(struct channel *channel, struct fake_grpc *server)
{
	struct channel_stream *stream = channel_stream_open(channel, &call);
	int calls = server->calls;

	server->mode = FAKE_HANGS;
	channel_stream_send_bytes(stream, (struct span){ 0 });
	channel_stream_close_send(stream);
	CHECK(await_count(&server->calls, calls + 1));
	server->mode = FAKE_ANSWERS;
	return stream;
}

TASK_TEST(calls_share_one_connection_and_have_trailers)
{
	OWN_STRUCT(fake_grpc) server = start();
	OWN_STRUCT(channel) channel = channel_to(server->address, NULL);
	OWN_STRUCT(channel_stream) first = channel_stream_open(channel, &call);
	OWN_STRUCT(channel_stream) second = channel_stream_open(channel, &call);

	CHECK_CODE(echo_on(second), CODE_OK);
	CHECK_CODE(echo_on(first), CODE_OK);
	CHECK_STR(channel_stream_trailer(first, "x-server"), server->address);
	CHECK(channel_stream_trailer(first, "x-other") == NULL);
	CHECK_NUM(server->connections, 1);
	CHECK_NUM(server->deadlines, 0);
	CHECK_NUM(server->resets, 0);
}

TASK_TEST(a_status_of_the_server_is_not_a_lost_call)
{
	OWN_STRUCT(fake_grpc) server = start();
	OWN_STRUCT(channel) channel = channel_to(server->address, NULL);
	OWN_STRUCT(channel_stream) stream = channel_stream_open(channel, &call);

	server->mode = FAKE_UNAVAILABLE;
	CHECK_CODE(echo_on(stream), CODE_UNAVAILABLE);
	CHECK_STR(err.text, "busy");
	CHECK(!channel_stream_lost(stream));
	CHECK_NUM(server->calls, 1);
}

TASK_TEST(failover_follows_the_order_of_the_addresses)
{
	OWN_STRUCT(fake_grpc) a = start();
	OWN_STRUCT(fake_grpc) b = start();
	OWN_STRUCT(channel) channel = channel_to(a->address, b->address);
	OWN_STRUCT(channel_stream) open = hang(channel, a);

	channel_disconnect(channel, CHANNEL_FAILOVER);
	check_served_by(channel, b);
	CHECK(channel_stream_status(open) == NULL);
	channel_disconnect(channel, CHANNEL_RECONNECT);
	check_served_by(channel, b);
	CHECK_NUM(b->connections, 2);
	channel_disconnect(channel, CHANNEL_ABORT);
	check_served_by(channel, a);
	CHECK_NUM(channel_generation(channel), 3);
}

static void count_failure(void *ctx)
{
	++*(int *)ctx;
}

TASK_TEST(a_lost_server_fails_its_calls_and_the_next_one_takes_over)
{
	int failures = 0;
	const struct channel_options options = { .on_failure = count_failure, .ctx = &failures };
	struct fake_grpc *a = start(), *b = start();
	OWN_STRUCT(channel) channel = channel_with(options, a->address, b->address);
	OWN_STRUCT(channel_stream) open = hang(channel, a);

	fake_grpc_stop(a);
	CHECK_CODE(channel_stream_wait(open, INT64_MAX, &err), CODE_OK);
	CHECK_NUM(channel_stream_status(open)->code, CODE_UNAVAILABLE);
	CHECK(channel_stream_lost(open));
	CHECK_NUM(failures, 1);
	check_served_by(channel, b);
	channel_disconnect(channel, CHANNEL_FAILOVER);
	check_served_by(channel, b); /* the first address refuses */
	CHECK_NUM(failures, 1);
	channel_disconnect(channel, CHANNEL_FAILOVER);
	fake_grpc_stop(b);
	CHECK_CODE(echo(channel, 0), CODE_UNAVAILABLE);
	CHECK(strstr(err.text, "connection error: desc = \"transport: Error while dialing: dial tcp ") == err.text);
	CHECK(failures >= 2);
}

TASK_TEST(a_server_without_a_preface_is_skipped)
{
	OWN_STRUCT(fake_grpc) a = start();
	OWN_STRUCT(fake_grpc) b = start();
	OWN_STRUCT(channel) channel = channel_with((struct channel_options){ 0 }, a->address, b->address);

	a->mode = FAKE_DEAD;
	check_served_by(channel, b);
	CHECK(a->connections >= 1);
}

TASK_TEST(a_deadline_is_sent_and_enforced)
{
	OWN_STRUCT(fake_grpc) server = start();
	OWN_STRUCT(channel) channel = channel_to(server->address, NULL);
	struct channel_call limited = call;
	struct channel_stream *stream;

	CHECK_CODE(channel_connect(channel, &err), CODE_OK);
	server->mode = FAKE_HANGS;
	limited.deadline_ms = clock_mono_ms() + 200;
	stream = channel_stream_open(channel, &limited);
	CHECK(await_count(&server->deadlines, 1)); /* a call that expires before it is sent needs no reset */
	CHECK_CODE(echo_on(stream), CODE_DEADLINE_EXCEEDED);
	CHECK_STR(err.text, "context deadline exceeded");
	channel_stream_free(stream);
	CHECK(await_count(&server->resets, 1));
	CHECK_NUM(server->deadlines, 1);
	server->mode = FAKE_ANSWERS;
	CHECK_CODE(echo(channel, 0), CODE_OK);
	CHECK_NUM(server->connections, 1);
}

static enum code caller_result;
static atomic_int callers_done;

static void caller(void *channel)
{
	caller_result = echo(channel, 0);
	callers_done++;
}

TASK_TEST(cancelling_the_task_resets_its_call)
{
	OWN_STRUCT(fake_grpc) server = start();
	OWN_STRUCT(channel) channel = channel_to(server->address, NULL);
	struct task *task = task_spawn(loop_self(), "caller", caller, channel);

	server->mode = FAKE_HANGS;
	CHECK(await_count(&server->calls, 1));
	task_cancel(task);
	CHECK(await_count(&callers_done, 1));
	CHECK_CODE(caller_result, CODE_CANCELLED);
	CHECK_STR(err.text, "context canceled");
	CHECK(await_count(&server->resets, 1));
}

TASK_TEST(a_caller_that_gives_up_does_not_end_the_attempt_to_connect)
{
	OWN_STRUCT(fake_grpc) server = start();
	OWN_STRUCT(channel) channel = channel_to(server->address, NULL);

	CHECK_CODE(echo(channel, 1), CODE_DEADLINE_EXCEEDED);
	CHECK(await_count(&server->connections, 1));
	CHECK_CODE(echo(channel, 0), CODE_OK);
	CHECK_NUM(server->connections, 1);
	CHECK_NUM(server->calls, 1);
}

TASK_TEST(a_channel_can_be_freed_while_it_connects)
{
	OWN_STRUCT(fake_grpc) server = start();

	server->mode = FAKE_DEAD;
	for (int ms = 0; ms < 40; ms = 2 * ms + 1) {
		struct channel *channel = channel_to(server->address, NULL);
		OWN_STRUCT(channel_stream) stream = channel_stream_open(channel, &call);

		task_sleep(ms);
		channel_free(channel);
		CHECK_CODE(echo_on(stream), CODE_UNAVAILABLE);
		CHECK_STR(err.text, "grpc: the client connection is closing");
	}
}

TASK_TEST(a_call_that_a_goaway_excludes_is_sent_to_the_next_server)
{
	OWN_STRUCT(fake_grpc) a = start();
	OWN_STRUCT(fake_grpc) b = start();
	OWN_STRUCT(channel) channel = channel_to(a->address, b->address);
	OWN_STRUCT(channel_stream) earlier = hang(channel, a);

	a->mode = FAKE_GOES_AWAY;
	check_served_by(channel, b);
	CHECK_NUM(a->calls, 2);
	CHECK(channel_stream_status(earlier) == NULL);
}

TASK_TEST(a_connection_is_replaced_after_its_share_of_streams)
{
	int failures = 0;
	const struct channel_options options = { .max_streams = 2, .on_failure = count_failure, .ctx = &failures };
	OWN_STRUCT(fake_grpc) server = start();
	OWN_STRUCT(channel) channel = channel_with(options, server->address, NULL);

	for (int i = 0; i < 6; i++)
		CHECK_CODE(echo(channel, 0), CODE_OK);
	CHECK_NUM(channel_generation(channel), 2);
	CHECK_NUM(failures, 0);
}

TASK_TEST(an_untrusted_server_is_reported_and_new_roots_apply)
{
	OWN_STRUCT(fake_grpc) server = start();
	struct fake_grpc *gone = start();
	OWN_STRUCT(channel) channel = channel_to(server->address, gone->address);

	fake_grpc_stop(gone);
	trust.bundle = NULL;
	CHECK_CODE(echo(channel, 0), CODE_UNAVAILABLE);
	CHECK_STR(err.text, "connection error: desc = \"transport: authentication handshake failed: x509svid: "
			    "could not verify leaf certificate: x509: certificate signed by unknown authority\"");
	CHECK_NUM(err.reason, REASON_UNVERIFIED);
	CHECK_NUM(server->calls, 0);
	trust.bundle = fake_bundle();
	CHECK_CODE(echo(channel, 0), CODE_OK);
}

static void set_serial(struct channel *channel, const char *serial)
{
	OWN_STRUCT(identity) identity = fake_svid(&(struct fake_svid){ .serial = serial });

	channel_set_identity(channel, identity);
}

TASK_TEST(a_new_identity_applies_to_the_next_call)
{
	OWN_STRUCT(fake_grpc) server = start();
	OWN_STRUCT(channel) channel = channel_to(server->address, NULL);
	OWN_STRUCT(channel_stream) stream = NULL;

	set_serial(channel, "5");
	CHECK_CODE(echo(channel, 0), CODE_OK);
	CHECK_NUM(server->client_serial, 5);
	set_serial(channel, "6");
	stream = channel_stream_open(channel, &call);
	while (server->connections < 2)
		task_sleep(0);
	set_serial(channel, "7"); /* usually during the handshake */
	CHECK_CODE(echo(channel, 0), CODE_OK);
	CHECK_NUM(server->client_serial, 7);
}
