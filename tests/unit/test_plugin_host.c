/* SPDX-License-Identifier: Apache-2.0 */
/* External plugins through plugin_host/external.h. The plugin is this program (lib/fake_plugin.h), or a shell script
 * that never gets past the handshake. Every test must leave no process and no socket behind. */
#include "base/clock.h"
#include "base/metric.h"
#include "cli/client.h"
#include "lib/fake_plugin.h"
#include "plugin.pb-c.h"
#include "plugin_host/external.h"

#include <errno.h>
#include <glob.h>
#include <limits.h>
#include <openssl/sha.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <sys/wait.h>

#include "lib/fixture.h"

#define SERVICE "spire.plugin.server.notifier.v1.Notifier"
#define CONFIG_SERVICE "spire.service.common.config.v1.Config"
#define PREFIX "notifier(fake): "

enum { LONG_MS = 60 * 1000 };

__attribute__((constructor)) static void become_the_plugin(int argc, char **argv)
{
	if (argc > 2 && strcmp(argv[1], "-plugin") == 0)
		fake_plugin_run(argv[2], argv + 3);
}

static const struct config config = { .trust_domain = "example.org" };
static struct config_plugin declared;
static const char *args[4];
static struct external *plugin;

static void setup(void)
{
	external_close(TAKE(plugin)); /* left by a failed test */
	fixture_open();
	setenv("TMPDIR", test_dir(), 1);
	memcpy(args, (const char *[]){ "-plugin", dir, SERVICE, CONFIG_SERVICE }, sizeof args);
	declared = (struct config_plugin){
		.type = "Notifier", .name = "fake", .enabled = true, .cmd = "/proc/self/exe", .args = { args, 4 }
	};
}

static bool has_socket_directory(void)
{
	glob_t found;
	bool any = glob(FORMAT("%s/trefoil-plugins-*", test_dir()), 0, NULL, &found) == 0;

	globfree(&found);
	return any;
}

static void teardown(void)
{
	external_close(TAKE(plugin));
	CHECK(waitpid(-1, NULL, WNOHANG) < 0 && errno == ECHILD);
	CHECK(!has_socket_directory());
	fixture_close();
}

#define PLUGIN_TEST(name) TEST_WITH(setup, teardown, name)

static enum code open_plugin(void)
{
	return external_open(&config, &declared, &plugin, &err);
}

static void declare_script(const char *script)
{
	declared.cmd = write_text("plugin.sh", FORMAT("#!/bin/sh\n%s\n", script));
	declared.args.n = 0;
	CHECK_NUM(chmod(declared.cmd, 0700), 0);
}

static void copy_state(const struct external_state *state, void *out)
{
	*(struct external_state *)out = *state;
	((struct external_state *)out)->why = FORMAT("%s", state->why);
}

static struct external_state state(void)
{
	struct external_state copy = { 0 };

	external_each(copy_state, &copy);
	return copy;
}

/* The first line of the log that contains `part`. */
static const char *log_line(const char *part)
{
	const char *log, *at;

	AWAIT((at = strstr(log = read_text("log"), part)) != NULL);
	while (at > log && at[-1] != '\n')
		at--;
	return arena_strndup(arena, at, strcspn(at, "\n"));
}

/* --- calls from a task --- */

struct test_call {
	const char *method, *text, *response;
	int64_t timeout_ms;
};

static Pb__PluginSelectors *message_of(const char *text)
{
	Pb__PluginSelectors message = PB__PLUGIN_SELECTORS__INIT;

	message.values = arena_memdup(arena, &text, sizeof text);
	message.n_values = 1;
	return arena_memdup(arena, &message, sizeof message);
}

static enum code call_task(void *arg)
{
	struct test_call *call = arg;
	Pb__PluginSelectors *response;

	TRY(external_call(plugin, call->method, message_of(call->text), &pb__plugin_selectors__descriptor, arena,
			  (void **)&response, clock_mono_ms() + call->timeout_ms, &err));
	call->response = response->values[0];
	return CODE_OK;
}

static enum code call_within(const char *method, int64_t timeout_ms)
{
	return run_task(call_task, &(struct test_call){ method, "text", .timeout_ms = timeout_ms });
}

static const char *call(const char *method, const char *text)
{
	struct test_call call = { method, text, .timeout_ms = LONG_MS };

	CHECK_CODE(run_task(call_task, &call), CODE_OK);
	return call.response;
}

/* --- the declaration --- */

TEST(a_declaration_needs_a_well_formed_checksum_and_a_free_name)
{
	struct config_plugin checked = { .type = "NodeAttestor", .name = "fake" };

	CHECK_CODE(external_check(&checked, &err), CODE_OK);
	checked.checksum = "0123456789abcdef0123456789ABCDEF0123456789abcdef0123456789abcdef";
	CHECK_CODE(external_check(&checked, &err), CODE_OK);
	checked.checksum = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdeg";
	CHECK_ERROR(external_check(&checked, &err), CODE_INVALID_ARGUMENT, "checksum is not a valid hex string");
	checked.checksum = "abcd";
	CHECK_ERROR(external_check(&checked, &err), CODE_INVALID_ARGUMENT, "expected checksum of length 64; got 4");
	checked = (struct config_plugin){ .type = "NodeAttestor", .name = "join_token" };
	CHECK_ERROR(external_check(&checked, &err), CODE_INVALID_ARGUMENT, "cannot be overridden");
}

static const char *checksum_of(const char *path)
{
	struct span bytes = read_path(path);
	uint8_t digest[SHA256_DIGEST_LENGTH];
	OWN_BUF hex = { 0 };

	buf_hex(&hex, SHA256(bytes.data, bytes.len, digest), sizeof digest);
	return FORMAT("%s", buf_text(&hex));
}

PLUGIN_TEST(the_checksum_is_verified_before_every_start)
{
	char program[PATH_MAX];

	/* Under an emulator, /proc/PID/exe would lead the script to the emulator. */
	CHECK(realpath("/proc/self/exe", program) != NULL);
	declare_script(FORMAT("exec '%s' -plugin %s " SERVICE, program, dir));
	declared.checksum = checksum_of(declared.cmd);
	CHECK_CODE(open_plugin(), CODE_OK);
	write_text("plugin.sh", FORMAT("#!/bin/sh\n: > %s\n", path_of("executed")));
	CHECK_NUM(kill(state().pid, SIGKILL), 0);
	CHECK_HAS(log_line("Failed to restart plugin"), "checksums did not match");
	external_close(TAKE(plugin));

	CHECK_ERROR(open_plugin(), CODE_FAILED_PRECONDITION, "failed to launch plugin: checksums did not match");
	CHECK(!exists(path_of("executed")));
}

/* --- the handshake --- */

PLUGIN_TEST(a_plugin_is_initialized_configured_and_shut_down_in_order)
{
	declared.text = "key = 1";
	CHECK_CODE(open_plugin(), CODE_OK);
	CHECK_STR(read_text("calls"), "Init\nConfigure example.org key = 1\n");
	CHECK(state().runs && state().pid > 0 && state().restarts == 0);
	CHECK(logged("Plugin checksum not configured"));
	CHECK(has_socket_directory());
	CHECK_NUM(
		mode_of(FORMAT("%.*s", (int)(strlen(read_text("broker")) - strlen("/services")), read_text("broker"))),
		0700);
	external_close(TAKE(plugin));
	CHECK_STR(read_text("calls"), "Init\nConfigure example.org key = 1\nDeinit\nShutdown\n");
	CHECK(state().name == NULL);
}

PLUGIN_TEST(a_bad_handshake_line_fails_the_start)
{
	static const char *const cases[][2] = {
		{ "usage: tool [flags]", "Unrecognized remote plugin message: usage: tool [flags]" },
		{ "", "Unrecognized remote plugin message" },
		{ "2|1|unix|$0.sock|grpc|", "Incompatible core API version with plugin. Plugin version: 2" },
		{ "1|2|unix|$0.sock|grpc|", "incompatible API version with plugin. Plugin version: 2" },
		{ "1|1|pipe|$0.sock|grpc|", "Unknown address type: pipe" },
		{ "1|1|tcp|127.0.0.1|grpc|", "\"127.0.0.1\" is not a loopback address with a port" },
		{ "1|1|tcp|0.0.0.0:0|grpc|", "\"0.0.0.0:0\" is not a loopback address with a port" },
		{ "1|1|tcp|[::]:0|grpc|", "\"[::]:0\" is not a loopback address with a port" },
		{ "1|1|unix|$0.sock", "Unsupported plugin protocol \"netrpc\"" },
		{ "1|1|unix|$0.sock|grpc|", "no such file or directory" },
		{ "1|1|unix|$0$(printf %0120d 0)|grpc|", "too long" },
	};

	for (size_t i = 0; i < LENGTH(cases); i++) {
		declare_script(FORMAT("echo \"%s\"; exec sleep 600", cases[i][0]));
		CHECK_ERROR(open_plugin(), CODE_UNAVAILABLE, cases[i][1]);
		CHECK_HAS(err.text, "failed to load plugin \"fake\": failed to launch plugin: ");
	}
}

/* Sends HTTP/2 SETTINGS, and makes the host's next write fail. */
static void *close_after_settings(void *listener)
{
	static const uint8_t settings[9] = { 0, 0, 0, 4 };
	int fd = accept(*(int *)listener, NULL, NULL);
	char preface[1024];

	recv(fd, preface, sizeof preface, 0);
	shutdown(fd, SHUT_RD);
	send(fd, settings, sizeof settings, MSG_NOSIGNAL);
	close(fd);
	return NULL;
}

PLUGIN_TEST(a_connection_that_closes_after_its_settings_fails_the_start)
{
	struct sockaddr_un at = { .sun_family = AF_UNIX };
	int listener = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
	pthread_t thread;

	snprintf(at.sun_path, sizeof at.sun_path, "%s", path_of("plugin.sock"));
	CHECK(bind(listener, (struct sockaddr *)&at, sizeof at) == 0 && listen(listener, 1) == 0);
	pthread_create(&thread, NULL, close_after_settings, &listener);
	declare_script(FORMAT("echo '1|1|unix|%s|grpc|'; exec sleep 600", at.sun_path));
	CHECK_ERROR(open_plugin(), CODE_UNAVAILABLE, "failed to load plugin \"fake\": ");
	pthread_join(thread, NULL);
	close(listener);
}

PLUGIN_TEST(a_program_that_exits_or_floods_its_output_fails_the_start)
{
	declared.cmd = path_of("absent");
	CHECK_ERROR(open_plugin(), CODE_UNAVAILABLE, "no such file or directory");
	declare_script("seq 2000 >&2; echo '[ERROR] the cause' >&2; exit 1");
	CHECK_ERROR(open_plugin(), CODE_UNAVAILABLE, "plugin exited before we could connect");
	CHECK(logged("the cause"));
	declare_script("exec cat /dev/zero");
	CHECK_ERROR(open_plugin(), CODE_UNAVAILABLE, "Unrecognized remote plugin message");
}

static _Atomic int64_t skipped_ms;

static int64_t skipping_clock_ms(void *ctx __attribute__((unused)))
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC, &now);
	return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000 + skipped_ms;
}

static void *open_in_thread(void *code)
{
	*(enum code *)code = open_plugin();
	return NULL;
}

PLUGIN_TEST(a_silent_program_is_killed_after_a_minute)
{
	static const struct clock clock = { skipping_clock_ms, skipping_clock_ms };
	enum code code;
	pthread_t thread;

	declare_script("echo '[INFO] waiting' >&2; exec sleep 600");
	clock_use(&clock);
	thread = xthread(open_in_thread, &code);
	log_line("waiting");
	skipped_ms = 61 * 1000;
	pthread_join(thread, NULL);
	clock_use(NULL);
	CHECK_ERROR(code, CODE_UNAVAILABLE, "timeout while waiting for plugin to start");
}

PLUGIN_TEST(the_plugin_gets_the_go_plugin_environment_but_no_join_token)
{
	setenv("TREFOIL_JOIN_TOKEN", "secret", 1);
	setenv("INHERITED", "yes", 1);
	declare_script("echo \"$Notifier,$PLUGIN_PROTOCOL_VERSIONS,$INHERITED,$TREFOIL_JOIN_TOKEN.\"");
	CHECK_ERROR(open_plugin(), CODE_UNAVAILABLE, "Notifier,1,yes,.");
}

PLUGIN_TEST(a_plugin_of_another_type_is_rejected)
{
	args[2] = "spire.plugin.agent.notifier.v1.Notifier";
	CHECK_ERROR(open_plugin(), CODE_FAILED_PRECONDITION, "no supported plugin interface found");
	CHECK(strstr(read_text("calls"), "Configure") == NULL);
}

/* --- configuration --- */

PLUGIN_TEST(a_rejected_configuration_fails_the_start)
{
	declared.text = "invalid";
	CHECK_CODE(open_plugin(), CODE_INVALID_ARGUMENT);
	CHECK_STR(err.text,
		  "failed to configure plugin \"fake\": rpc error: code = InvalidArgument desc = bad configuration");
}

PLUGIN_TEST(a_plugin_without_the_config_service_accepts_no_data)
{
	declared.args.n = 3;
	declared.text = "key = 1";
	CHECK_ERROR(open_plugin(), CODE_FAILED_PRECONDITION, "no supported configuration interface found");
	declared.text = NULL;
	CHECK_CODE(open_plugin(), CODE_OK);
	CHECK(strstr(read_text("calls"), "Configure") == NULL);
}

PLUGIN_TEST(validation_does_not_configure_the_plugin)
{
	declared.text = "key = 1";
	CHECK_CODE(external_validate(&config, &declared, &err), CODE_OK);
	declared.text = "invalid";
	CHECK_ERROR(external_validate(&config, &declared, &err), CODE_INVALID_ARGUMENT, "first note; second note");
	CHECK(strstr(read_text("calls"), "Configure") == NULL);
}

static enum code reload_task(void *arg __attribute__((unused)))
{
	external_reload();
	return CODE_OK;
}

static void reload(const char *data, const char *awaited_message)
{
	write_text("data", data);
	CHECK_NUM(truncate(path_of("log"), 0), 0);
	run_task(reload_task, NULL);
	log_line(awaited_message);
}

PLUGIN_TEST(a_reload_sends_only_changed_data_and_survives_a_rejection)
{
	declared.data_file = write_text("data", "one");
	CHECK_CODE(open_plugin(), CODE_OK);
	reload("one", "the config is unchanged");
	reload("two", "Plugin reconfigured");
	reload("invalid", "Failed to reconfigure plugin");
	reload("two", "the config is unchanged");
	CHECK_STR(read_text("calls"),
		  "Init\nConfigure example.org one\nConfigure example.org two\nConfigure example.org invalid\n");
	CHECK(state().runs && state().restarts == 0);
}

/* --- calls and streams --- */

PLUGIN_TEST(concurrent_calls_get_their_own_responses)
{
	struct test_call calls[20];
	struct test_task *tasks[LENGTH(calls)];

	CHECK_CODE(open_plugin(), CODE_OK);
	for (size_t i = 0; i < LENGTH(calls); i++) {
		calls[i] = (struct test_call){ "Echo", FORMAT("%*zu", i == 0 ? 100000 : 1, i), .timeout_ms = LONG_MS };
		tasks[i] = start_task(call_task, &calls[i]);
	}
	for (size_t i = 0; i < LENGTH(calls); i++) {
		CHECK_CODE(await_task(tasks[i]), CODE_OK);
		CHECK_STR(calls[i].response, calls[i].text);
	}
	CHECK_HAS(read_text("headers"), ":path: /" SERVICE "/Echo\n");
	CHECK_HAS(read_text("headers"), "grpc-timeout: ");
	AWAIT(state().calls == 0);
}

PLUGIN_TEST(errors_name_the_plugin_and_do_not_restart_it)
{
	CHECK_CODE(open_plugin(), CODE_OK);
	CHECK_CODE(call_within("Deny", LONG_MS), CODE_PERMISSION_DENIED);
	CHECK_STR(err.text, PREFIX "not allowed");
	CHECK_ERROR(call_within("NoResponse", LONG_MS), CODE_INTERNAL, PREFIX);
	CHECK_ERROR(call_within("BadResponse", LONG_MS), CODE_INTERNAL, PREFIX "grpc: failed to unmarshal");
	CHECK_STR(call("Echo", "again"), "again");
	CHECK_NUM(state().restarts, 0);
}

PLUGIN_TEST(a_cancelled_call_ends_at_once_and_does_not_block_others)
{
	struct test_task *hung;

	CHECK_CODE(open_plugin(), CODE_OK);
	hung = start_task(call_task, &(struct test_call){ "Hang", "", .timeout_ms = 10 * LONG_MS });
	AWAIT(strstr(read_text("calls"), "Hang") != NULL);
	CHECK_STR(call("Echo", "other"), "other");
	AWAIT(state().calls == 1);
	task_cancel(hung->task);
	CHECK_ERROR(await_task(hung), CODE_CANCELLED, PREFIX "context canceled");
	AWAIT(state().calls == 0);
}

/* Sends "a", and after the first response "b" and "c". Appends the responses to call->response. */
static enum code stream_task(void *arg)
{
	const struct header metadata = { NULL, "x-test", "value" };
	OWN_STRUCT(external_stream) stream = NULL;
	struct test_call *call = arg;

	call->response = "";
	TRY(external_stream_open(plugin, call->method, &metadata, clock_mono_ms() + LONG_MS, &stream, &err));
	external_send(stream, message_of("a"));
	for (int i = 0;; i++) {
		Pb__PluginSelectors *response;

		TRY(external_recv(stream, &pb__plugin_selectors__descriptor, arena, (void **)&response,
				  clock_mono_ms() + call->timeout_ms, &err));
		if (response == NULL)
			return CODE_OK;
		call->response = FORMAT("%s%s", call->response, response->values[0]);
		if (i == 0) {
			external_send(stream, message_of("b"));
			external_send(stream, message_of("c"));
			external_send_end(stream);
		}
	}
}

static enum code stream_within(const char *method, int64_t timeout_ms)
{
	return run_task(stream_task, &(struct test_call){ method, .timeout_ms = timeout_ms });
}

PLUGIN_TEST(a_stream_carries_metadata_messages_and_a_status)
{
	struct test_call echo = { "Echo", .timeout_ms = LONG_MS };

	CHECK_CODE(open_plugin(), CODE_OK);
	CHECK_CODE(run_task(stream_task, &echo), CODE_OK);
	CHECK_STR(echo.response, "abc");
	CHECK_HAS(read_text("headers"), "x-test: value\n");
	CHECK_ERROR(stream_within("Deny", LONG_MS), CODE_PERMISSION_DENIED, PREFIX "not allowed");
	CHECK_ERROR(stream_within("Hang", 20), CODE_DEADLINE_EXCEEDED, PREFIX "context deadline exceeded");
}

/* --- restarts --- */

PLUGIN_TEST(a_call_is_repeated_after_the_crashed_plugin_is_configured_again)
{
	declared.text = "key = 1";
	CHECK_CODE(open_plugin(), CODE_OK);
	CHECK_STR(call("CrashOnce", "text"), "text");
	CHECK_STR(read_text("calls"), "Init\nConfigure example.org key = 1\nCrashOnce\n"
				      "Init\nConfigure example.org key = 1\nCrashOnce\n");
	CHECK(state().runs && state().restarts == 1);
	CHECK_HAS(log_line("plugin process exited"), "exit status 3");
}

PLUGIN_TEST(a_stream_is_not_repeated_after_a_crash)
{
	CHECK_CODE(open_plugin(), CODE_OK);
	CHECK_ERROR(stream_within("CrashOnce", LONG_MS), CODE_UNAVAILABLE, PREFIX);
	CHECK_CODE(stream_within("CrashOnce", LONG_MS), CODE_OK);
}

PLUGIN_TEST(a_call_that_always_crashes_the_plugin_fails_after_three_attempts)
{
	const char *attempt = "Init\nConfigure example.org \nCrash\n";

	CHECK_CODE(open_plugin(), CODE_OK);
	CHECK_ERROR(call_within("Crash", LONG_MS), CODE_UNAVAILABLE, PREFIX);
	CHECK_HAS(read_text("calls"), FORMAT("%s%s%s", attempt, attempt, attempt));
	AWAIT(state().restarts == 3);
	external_close(TAKE(plugin));
	CHECK(strstr(read_text("calls") + 3 * strlen(attempt), "Crash") == NULL);
}

PLUGIN_TEST(calls_report_why_the_plugin_cannot_be_restarted)
{
	declared.data_file = write_text("data", "one");
	CHECK_CODE(open_plugin(), CODE_OK);
	write_text("data", "invalid");
	CHECK_NUM(kill(state().pid, SIGKILL), 0);
	AWAIT(state().restarts >= 2);
	CHECK_ERROR(call_within("Echo", 10), CODE_UNAVAILABLE, "bad configuration");
	CHECK(strstr(read_text("calls"), "Echo") == NULL);
}

PLUGIN_TEST(a_plugin_that_misses_a_deadline_is_restarted)
{
	int pid;

	CHECK_CODE(open_plugin(), CODE_OK);
	pid = state().pid;
	CHECK_ERROR(call_within("Hang", 20), CODE_DEADLINE_EXCEEDED, PREFIX "context deadline exceeded");
	CHECK_HAS(log_line("Plugin is hung"), "has not responded to any Hang call");
	CHECK_STR(call("Echo", "text"), "text");
	CHECK(state().pid != pid);
}

/* --- the plugin's log --- */

static const char *forwarded(const char *printed, const char *part)
{
	call("Log", printed);
	return log_line(part);
}

PLUGIN_TEST(json_log_lines_keep_their_level_and_fields)
{
	const char *line;

	CHECK_CODE(open_plugin(), CODE_OK);
	call("Log", "{\"@level\":\"trace\",\"@message\":\"hidden\"}");
	line = forwarded("{\"@level\":\"warn\",\"@message\":\"first\\nline\",\"list\":[1, {\"a\":true}],\"a b\":1}",
			 "first");
	CHECK_HAS(line, "level=warning msg=\"first\\nline\"");
	CHECK_HAS(line, "list=\"[1,{\\\"a\\\":true}]\" plugin_name=fake plugin_type=Notifier");
	CHECK(strstr(line, "a b") == NULL && !logged("hidden"));
	CHECK_HAS(forwarded("{\"@level\":\"fatal\",\"@message\":\"second\"}", "second"), "level=error");
}

PLUGIN_TEST(text_log_lines_are_debug_unless_they_are_marked_or_follow_a_panic)
{
	CHECK_CODE(open_plugin(), CODE_OK);
	CHECK_HAS(forwarded("plain words", "plain words"), "level=debug");
	CHECK_HAS(forwarded("{not json", "not json"), "level=debug");
	CHECK_HAS(forwarded("[WARN] marked", "marked"), "level=warning");
	CHECK_HAS(forwarded("panic: boom\ngoroutine 1", "goroutine 1"), "level=error");
}

/* --- host services --- */

static enum code call_host(const char *method, const void *request)
{
	OWN_STRUCT(client) client = NULL;
	void *response;

	TRY(client_open(&(struct client_options){ .unix_path = read_text("broker") }, &client, &err));
	return client_call(client, FORMAT("/spire.hostservice.%s", method), request, &pb__empty__descriptor, arena,
			   &response, &err);
}

static void report(const char *method, const char *name, float value)
{
	Pb__PluginMetricLabel label = PB__PLUGIN_METRIC_LABEL__INIT, *labels[] = { &label };
	Pb__PluginMetric metric = PB__PLUGIN_METRIC__INIT;
	const char *key[] = { "fake", name };

	label.name = "kind";
	label.value = "a";
	metric.key = key;
	metric.n_key = 2;
	metric.labels = labels;
	metric.n_labels = 1;
	metric.val = value;
	CHECK_CODE(call_host(FORMAT("common.metrics.v1.Metrics/%s", method), &metric), CODE_OK);
}

PLUGIN_TEST(the_metrics_of_a_plugin_appear_on_the_metrics_page)
{
	OWN_BUF page = { 0 };

	CHECK_CODE(open_plugin(), CODE_OK);
	report("SetGauge", "queue-length", 9);
	report("SetGauge", "queue-length", 2.5f);
	report("IncrCounter", "requests", 2);
	report("IncrCounter", "requests", 3);
	report("IncrCounter", "requests", -1);
	report("AddSample", "size", 4);
	report("EmitKey", "dropped", 1);
	external_fill_gauges();
	metric_page(&(struct metric_page_options){ .prefix = "spire_server" }, &page);
	CHECK_HAS(buf_text(&page), "\nspire_server_fake_queue_length{kind=\"a\"} 2.5\n");
	CHECK_HAS(buf_text(&page), "\nspire_server_fake_requests{kind=\"a\"} 5\n");
	CHECK_HAS(buf_text(&page), "\nspire_server_fake_size_sum{kind=\"a\"} 4\n");
	CHECK_HAS(buf_text(&page), "\ntrefoil_plugin_runs{name=\"fake\",type=\"Notifier\"} 1\n");
	CHECK(strstr(buf_text(&page), "fake_dropped") == NULL);
}

PLUGIN_TEST(host_services_reject_unknown_methods_and_calls_before_the_server_is_ready)
{
	CHECK_CODE(open_plugin(), CODE_OK);
	CHECK_CODE(call_host("common.metrics.v1.Metrics/Unknown", message_of("x")), CODE_UNIMPLEMENTED);
	CHECK_CODE(call_host("server.agentstore.v1.AgentStore/GetAgentInfo", message_of("x")),
		   CODE_FAILED_PRECONDITION);
}
