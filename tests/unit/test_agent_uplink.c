/* SPDX-License-Identifier: Apache-2.0 */
/* When the agent repeats a call and when it leaves a server. The agent starts at a random one of two servers. */
#include "agent/sync/uplink.h"
#include "base/clock.h"
#include "base/reason.h"
#include "base/task.h"
#include "config/agent.h"
#include "entry.pb-c.h"
#include "lib/fake_grpc.h"
#include "lib/test.h"

#define TYPE (&pb__get_entry_request__descriptor)

static const struct method repeatable = { "/a.B/Repeatable", TYPE, 60000, CALL_REPEATABLE };
static const struct method long_poll = { "/a.B/LongPoll", TYPE, 60000, CALL_LONG_POLL };
/* These outlast the allowance of 2 s. */
static const struct method renewal = { "/a.B/Renewal", TYPE, 3000, CALL_RENEWAL };
static const struct method once = { "/a.B/Once", TYPE, 3000, CALL_ONCE };

static struct uplink *uplink;
static struct fake_grpc *current, *other;
static struct err err;

static enum code call(const struct method *method)
{
	Pb__GetEntryRequest request = PB__GET_ENTRY_REQUEST__INIT, *reply;
	OWN_STRUCT(arena) arena = arena_new();

	request.id = "hello";
	TRY(uplink_call(uplink, method, &request, arena, &reply, &err));
	CHECK_STR(reply->id, "hello");
	return CODE_OK;
}

static void connect_and_run(void *run)
{
	CHECK_CODE(uplink_connect(uplink, &err), CODE_OK);
	if (strcmp(channel_address(uplink_channel(uplink)), current->address) != 0) {
		struct fake_grpc *first = other;

		other = current;
		current = first;
	}
	((void (*)(void))run)();
}

static void with_servers(size_t n, void (*run)(void))
{
	const char *names[2];
	struct config_agent agent = { .addresses = { names, n } };
	const struct config config = { .trust_domain = "example.org", .agent = &agent };
	struct loop *loop = loop_new_private("test");
	struct conn_pool *pool = conn_pool_new(loop);

	current = fake_grpc_start("127.0.0.1", NULL);
	other = fake_grpc_start("127.0.0.2", NULL);
	names[0] = current->address;
	names[1] = other->address;
	CHECK_CODE(uplink_new(&config, pool, &uplink, &err), CODE_OK);
	uplink_set_bundle(uplink, fake_bundle());
	CHECK(loop_run_task(loop, connect_and_run, (void *)run));
	conn_pool_abort(pool);
	loop_free(loop);
	conn_pool_free(pool);
	uplink_free(uplink);
	fake_grpc_stop(current);
	fake_grpc_stop(other);
}

#define UPLINK_TEST(name, n_servers)                                                                                   \
	static void run_##name(void);                                                                                  \
	TEST(name)                                                                                                     \
	{                                                                                                              \
		with_servers(n_servers, run_##name);                                                                   \
	}                                                                                                              \
	static void run_##name(void)

static uint64_t generation(void)
{
	return channel_generation(uplink_channel(uplink));
}

UPLINK_TEST(an_unavailable_server_is_left, 2)
{
	current->mode = FAKE_UNAVAILABLE;
	CHECK_CODE(call(&repeatable), CODE_OK);
	CHECK_NUM(current->calls, 1);
	CHECK_NUM(other->calls, 1);
	CHECK_NUM(other->resets + other->deadlines, 0);
}

UPLINK_TEST(failovers_are_limited_while_all_servers_are_unavailable, 2)
{
	int64_t began_ms = clock_mono_ms();

	current->mode = other->mode = FAKE_UNAVAILABLE;
	for (int i = 0; i < 20; i++)
		CHECK_CODE(call(&repeatable), CODE_UNAVAILABLE);
	CHECK_STR(err.text, "rpc error: code = Unavailable desc = busy");
	CHECK_NUM(current->calls + other->calls, 40);
	CHECK(generation() >= 4); /* the burst; then one in 5 s */
	CHECK(generation() <= 4 + (uint64_t)(clock_mono_ms() - began_ms) / 5000);
}

UPLINK_TEST(a_dead_server_is_left_even_by_a_renewal, 2)
{
	static const struct method slow_renewal = { "/a.B/Renewal", TYPE, 600000, CALL_RENEWAL };

	current->mode = FAKE_DEAD;
	CHECK_CODE(call(&slow_renewal), CODE_OK);
	CHECK_NUM(other->calls, 1);
}

UPLINK_TEST(a_server_whose_calls_hang_is_left_after_a_ping, 2)
{
	current->mode = FAKE_HANGS;
	CHECK_CODE(call(&repeatable), CODE_OK);
	CHECK_NUM(current->pings, 1);
	CHECK(await_count(&current->resets, 1)); /* the connection was drained, not aborted */
	CHECK_NUM(other->calls, 1);
}

/* Only the method's timeout ends the call. It aborts the connection, so the server sees no reset. */
static void check_waits_for_its_timeout(const struct method *method)
{
	OWN_STRUCT(uplink_stream) stream = NULL;
	OWN_STRUCT(arena) arena = arena_new();
	void *reply;

	current->mode = FAKE_HANGS;
	CHECK_CODE(uplink_open(uplink, method, &stream, &err), CODE_OK);
	CHECK_CODE(uplink_recv(stream, TYPE, arena, &reply, &err), CODE_UNAVAILABLE);
	CHECK_STR(err.text,
		  "rpc error: code = Unavailable desc = error reading from server: the server is not responding");
	CHECK_NUM(current->resets, 0);
	CHECK_NUM(generation(), 1);
}

UPLINK_TEST(a_renewal_stays_at_a_server_that_answers_pings, 2)
{
	check_waits_for_its_timeout(&renewal);
	CHECK_NUM(current->pings, 1);
}

UPLINK_TEST(an_attestation_is_not_watched, 2)
{
	check_waits_for_its_timeout(&once);
	CHECK_NUM(current->pings, 0);
}

UPLINK_TEST(the_only_server_is_not_left_while_it_answers_pings, 1)
{
	static const struct method method = { "/a.B/Repeatable", TYPE, 3000, CALL_REPEATABLE };

	check_waits_for_its_timeout(&method);
}

UPLINK_TEST(a_call_whose_caller_gave_up_still_detects_silence, 2)
{
	int64_t end_ms = clock_mono_ms() + 30000;

	current->mode = FAKE_DEAD;
	task_limit(clock_mono_ms() + 50);
	CHECK_CODE(call(&repeatable), CODE_DEADLINE_EXCEEDED);
	CHECK_STR(err.text, "rpc error: code = DeadlineExceeded desc = context deadline exceeded");
	task_limit(INT64_MAX);
	while (generation() == 0 && clock_mono_ms() < end_ms)
		task_sleep(10);
	CHECK_NUM(generation(), 1);
	CHECK_CODE(call(&repeatable), CODE_OK);
	CHECK_NUM(other->calls, 1);
}

static void die_after_pings(void *arg __attribute__((unused)))
{
	await_count(&current->pings, 3);
	current->mode = FAKE_DEAD;
}

UPLINK_TEST(a_long_poll_pings_and_leaves_when_the_pings_go_unanswered, 2)
{
	uplink_set_ping_interval(uplink, 50);
	current->mode = FAKE_HANGS;
	task_spawn(loop_self(), "die", die_after_pings, NULL);
	CHECK_CODE(call(&long_poll), CODE_OK);
	CHECK(current->pings >= 3);
	CHECK_NUM(other->calls, 1);
}

UPLINK_TEST(in_a_large_fleet_a_silent_server_is_left_early_only_if_a_workload_waits, 2)
{
	uplink_set_patience(uplink, 3600 * 1000);
	current->mode = FAKE_DEAD;
	task_limit(clock_mono_ms() + 3000); /* outlasts the allowance of 2 s */
	CHECK_CODE(call(&repeatable), CODE_DEADLINE_EXCEEDED);
	task_limit(INT64_MAX);
	CHECK_NUM(generation(), 0);
	uplink_hurry(uplink);
	task_limit(clock_mono_ms() + 30000); /* shorter than the timeout of the call */
	CHECK_CODE(call(&repeatable), CODE_OK);
	task_limit(INT64_MAX);
	CHECK_NUM(other->calls, 1);
}

UPLINK_TEST(an_urgent_call_does_not_shorten_the_wait_of_later_calls, 2)
{
	static const struct method urgent = { "/a.B/Repeatable", TYPE, 60000, CALL_URGENT };

	uplink_set_patience(uplink, 3600 * 1000);
	current->mode = FAKE_DEAD;
	task_limit(clock_mono_ms() + 30000); /* shorter than the timeout of the call */
	CHECK_CODE(call(&urgent), CODE_OK);
	CHECK_NUM(generation(), 1);
	other->mode = FAKE_DEAD;
	task_limit(clock_mono_ms() + 3000); /* outlasts the allowance of 2 s */
	CHECK_CODE(call(&repeatable), CODE_DEADLINE_EXCEEDED);
	task_limit(INT64_MAX);
	CHECK_NUM(generation(), 1);
}

enum { SLOW_ANSWER_MS = 1500 };

/* Keeps the connection busy with quick calls, and then lets the server answer the held one. */
static void call_beside_held_call(void *done)
{
	static const struct method quick = { "/a.B/Quick", TYPE, 60000, CALL_REPEATABLE };

	await_count(&current->calls, 1);
	for (int waited_ms = 0; waited_ms < SLOW_ANSWER_MS + 300; waited_ms += 300) {
		CHECK_CODE(call(&quick), CODE_OK);
		task_sleep(300);
	}
	current->mode = FAKE_RELEASES;
	CHECK_CODE(call(&quick), CODE_OK);
	*(atomic_int *)done = 1;
}

/* The only check of time is a lower bound, which a slow machine cannot break. */
UPLINK_TEST(a_slow_answer_beside_quick_ones_lengthens_the_next_wait, 2)
{
	atomic_int done = 0;
	int64_t began_ms;

	uplink_set_patience(uplink, 3600 * 1000);
	current->mode = FAKE_HOLDS;
	task_spawn(loop_self(), "quick calls", call_beside_held_call, &done);
	CHECK_CODE(call(&repeatable), CODE_OK);
	CHECK(await_count(&done, 1));
	uplink_set_patience(uplink, 0);
	current->mode = FAKE_HANGS;
	began_ms = clock_mono_ms();
	CHECK_CODE(call(&repeatable), CODE_OK);
	CHECK(clock_mono_ms() - began_ms >= 2L * SLOW_ANSWER_MS);
}

static void make_pings_rare(void *arg __attribute__((unused)))
{
	task_sleep(300); /* the first PING is sent during this sleep */
	uplink_set_ping_interval(uplink, 80000);
}

UPLINK_TEST(a_rare_ping_gets_more_time_for_its_answer, 2)
{
	uplink_set_ping_interval(uplink, 50);
	current->mode = FAKE_DEAD;
	task_spawn(loop_self(), "rare", make_pings_rare, NULL);
	task_limit(clock_mono_ms() + 3000); /* outlasts the allowance of 2 s */
	CHECK_CODE(call(&long_poll), CODE_DEADLINE_EXCEEDED);
	task_limit(INT64_MAX);
	CHECK_NUM(generation(), 0);
}

UPLINK_TEST(servers_are_verified_with_the_current_bundle, 2)
{
	static const Pb__Bundle empty = PB__BUNDLE__INIT;

	uplink_set_bundle(uplink, &empty);
	channel_disconnect(uplink_channel(uplink), CHANNEL_RECONNECT);
	CHECK_CODE(call(&repeatable), CODE_UNAVAILABLE);
	CHECK_NUM(err.reason, REASON_UNVERIFIED);
	CHECK(strstr(err.text, "unknown authority\" (server 127.0.0.") != NULL);
	uplink_set_bundle(uplink, NULL);
	CHECK_CODE(call(&repeatable), CODE_OK);
}
