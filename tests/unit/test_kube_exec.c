/* SPDX-License-Identifier: Apache-2.0 */
/* Exec credential plugins: their output, their failures, and the cache. The plugins are shell scripts. */
#include "base/clock.h"
#include "base/fault.h"
#include "kube/exec_plugin.h"
#include "kube/kube.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/wait.h>

#include "lib/fixture.h"

#define V1 "client.authentication.k8s.io/v1"
#define OUTPUT(status) "{\"kind\":\"ExecCredential\",\"apiVersion\":\"" V1 "\",\"status\":{" status "}}"
#define PRINT(status) "cat <<END\n" OUTPUT(status) "\nEND\n"
#define COUNT "echo >> $DIR/runs; n=$(wc -l < $DIR/runs); "
#define NUMBERED "\"token\":\"t$n\""
#define GATE "until test -e $DIR/open; do sleep 0.02; done; "

static void teardown(void)
{
	kube_close();
	fixture_close();
	CHECK(waitpid(-1, NULL, WNOHANG) < 0 && errno == ECHILD);
}

#define EXEC_TEST(name) TEST_WITH(fixture_open, teardown, name)

struct request {
	const char *script;
	uint64_t rejected;
	int64_t deadline_ms;
	struct exec_credential credential;
};

static enum code get_task(void *arg)
{
	struct request *request = arg;
	const char *argv[] = { "sh", "-c", request->script, NULL }, *env[] = { FORMAT("DIR=%s", dir) };
	const struct exec_plugin plugin = { "/bin/sh", V1, argv, env, 3, 1 };

	return exec_cache_get(&plugin, request->rejected, request->deadline_ms, arena, &request->credential, &err);
}

static struct exec_credential get(const char *script, uint64_t rejected, enum code want)
{
	struct request request = { script, rejected, INT64_MAX };

	CHECK_CODE(run_task(get_task, &request), want);
	return request.credential;
}

EXEC_TEST(the_output_is_read_as_client_go_does)
{
	static const struct {
		const char *output;
		int64_t expires_s;
	} cases[] = {
		{ OUTPUT("\"token\":\"t\""), INT64_MAX },
		{ "\n" OUTPUT("\"token\":\"t\",\"expirationTimestamp\":null,\"more\":1") "\n\n", INT64_MAX },
		{ OUTPUT("\"token\":\"t\",\"expirationTimestamp\":\"0001-01-01T00:00:00Z\""), INT64_MAX },
		{ OUTPUT("\"token\":\"t\",\"expirationTimestamp\":\"2026-01-01T00:00:00Z\""), 1767225600 },
		{ OUTPUT("\"token\":\"t\",\"expirationTimestamp\":\"2026-01-01T05:30:00.123456+05:30\""), 1767225600 },
		{ OUTPUT("\"token\":\"t\",\"expirationTimestamp\":\"2025-12-31T23:30:00-00:30\""), 1767225600 },
		{ "apiVersion: " V1 "\nstatus:\n  token: t\n  expirationTimestamp: 2026-01-01T00:00:00Z\n",
		  1767225600 },
	};

	for (size_t i = 0; i < LENGTH(cases); i++) {
		struct exec_credential credential;

		CHECK_CODE(exec_parse(span_of(cases[i].output), V1, arena, &credential, &err), CODE_OK);
		CHECK_STR(credential.token, "t");
		CHECK_NUM(credential.expires_s, cases[i].expires_s);
	}
}

EXEC_TEST(bad_output_is_explained_without_quoting_it)
{
	static const char *const cases[][2] = {
		{ "\n", "the program printed nothing" },
		{ "SECRET\n", "the output is not an ExecCredential object" },
		{ "Logging in...\n" OUTPUT("\"token\":\"SECRET\""), "print other text to standard error" },
		{ "{\"status\":{\"token\":\"SECRET", "decoding stdout: unexpected end of JSON input" },
		{ "{\"kind\":\"Status\"}", "kind is \"Status\"" },
		{ "{\"apiVersion\":\"" V1 "beta1\"}", "plugin returned version " V1 "beta1" },
		{ "{\"apiVersion\":\"" V1 "\"}", "didn't return a status field" },
		{ OUTPUT("\"token\":\"\""), "didn't return a token or cert/key pair" },
		{ OUTPUT("\"clientKeyData\":\"SECRET\""), "only certificate or key, not both" },
		{ OUTPUT("\"clientKeyData\":\"SECRET\",\"clientCertificateData\":\"x\""), "failed parsing client key" },
		{ OUTPUT("\"token\":\"SECRET\\r\\nX: y\""), "a token with a control character" },
		{ OUTPUT("\"token\":\"SECRET\",\"expirationTimestamp\":1767225600"), "expirationTimestamp is not" },
		{ OUTPUT("\"token\":\"t\",\"expirationTimestamp\":\"2026-01-01T00:00:00\""),
		  "expirationTimestamp is not" },
		{ OUTPUT("\"token\":\"t\",\"expirationTimestamp\":\"2026-02-30T00:00:00Z\""),
		  "expirationTimestamp is not" },
	};

	for (size_t i = 0; i < LENGTH(cases); i++) {
		CHECK_ERROR(exec_parse(span_of(cases[i][0]), V1, arena, &(struct exec_credential){ 0 }, &err),
			    CODE_UNAVAILABLE, cases[i][1]);
		CHECK(strstr(err.text, "SECRET") == NULL);
	}
}

EXEC_TEST(a_failure_shows_the_standard_error_without_credentials)
{
	static const char *const cases[][2] = {
		{ "printf 'no\\n  profile\\n' >&2; exit 3", "exec: executable sh failed with exit code 3: no profile" },
		{ "kill -TERM $$", "exec: executable sh failed with signal 15" },
		{ "echo why >&2", "decoding stdout: the program printed nothing: why" },
		{ "echo first >&2; seq 9000 >&2; echo last >&2; false", " 9000 last" },
		{ "read line || echo no input >&2; false", "no input" },
		{ "yes SECRET", "printed more than 1 MiB and was killed" },
		{ "yes >&2", "printed more than 1 MiB and was killed: y y y" },
		{ "echo using SECRET. >&2; " PRINT("\"token\":\"SECRET\"") "false", "using [redacted]." },
		{ "echo got eyJhbGciOiJFUzI1NiJ9.SECRETeyJzdWIiOiJ4In0.c2ln >&2; false", "got [redacted]" },
	};

	for (size_t i = 0; i < LENGTH(cases); i++) {
		get(cases[i][0], 0, CODE_UNAVAILABLE);
		CHECK_HAS(err.text, cases[i][1]);
		CHECK(strstr(err.text, "SECRET") == NULL);
		CHECK(logged(cases[i][1]));
	}
	CHECK(!logged("SECRET"));
}

EXEC_TEST(a_hung_program_is_killed_and_its_prompt_is_shown)
{
	fault_number_set("kube.exec_ms", 3000);
	get("printf 'Enter the code: ' >&2; sleep 600; true", 0, CODE_UNAVAILABLE);
	fault_number_set("kube.exec_ms", 600 * 1000);
	CHECK_STR(err.text, "exec: executable sh did not finish within 3 s and was killed: Enter the code:");
}

EXEC_TEST(a_long_token_arrives_whole_and_no_descriptor_is_inherited)
{
	int fd = fcntl(STDERR_FILENO, F_DUPFD, 100);
	const char *script =
		FORMAT("test -e /proc/self/fd/%d && exit 1; n=$(printf %%070000d 0); " PRINT(NUMBERED), fd);

	CHECK_NUM(strlen(get(script, 0, CODE_OK).token), 70001);
	close(fd);
}

EXEC_TEST(a_credential_is_cached_until_it_is_rejected)
{
	const char *script = COUNT PRINT(NUMBERED ",\"expirationTimestamp\":\"2999-01-01T00:00:00Z\"");
	struct exec_credential first = get(script, 0, CODE_OK);

	CHECK_STR(get(script, 0, CODE_OK).token, "t1");
	CHECK_STR(get(script, first.run, CODE_OK).token, "t2");
	CHECK_STR(get(script, first.run, CODE_OK).token, "t2"); /* a late 401 for the first token */
	CHECK_STR(get(FORMAT("%s # other arguments", script), 0, CODE_OK).token, "t3");
}

EXEC_TEST(an_expired_credential_and_a_failure_are_not_cached)
{
	const char *script =
		COUNT "test $n = 2 && exit 1; " PRINT(NUMBERED ",\"expirationTimestamp\":\"2020-01-01T00:00:00Z\"");

	CHECK_STR(get(script, 0, CODE_OK).token, "t1");
	get(script, 0, CODE_UNAVAILABLE);
	CHECK_STR(get(script, 0, CODE_OK).token, "t3");
}

EXEC_TEST(callers_share_one_run_that_survives_those_who_leave)
{
	const char *script = COUNT GATE PRINT(NUMBERED);
	struct request impatient = { script, 0, clock_mono_ms() + 1 }, requests[20];
	struct test_task *tasks[LENGTH(requests)];

	CHECK_ERROR(run_task(get_task, &impatient), CODE_DEADLINE_EXCEEDED, "executable sh is still running");
	for (size_t i = 0; i < LENGTH(requests); i++) {
		requests[i] = (struct request){ script, 0, INT64_MAX };
		tasks[i] = start_task(get_task, &requests[i]);
	}
	AWAIT(exists(path_of("runs")));
	CHECK_STR(get(PRINT("\"token\":\"other\""), 0, CODE_OK).token, "other"); /* another plugin does not wait */
	task_cancel(tasks[0]->task);
	CHECK_CODE(await_task(tasks[0]), CODE_CANCELLED);
	write_text("open", "");
	for (size_t i = 1; i < LENGTH(requests); i++) {
		CHECK_CODE(await_task(tasks[i]), CODE_OK);
		CHECK_STR(requests[i].credential.token, "t1");
	}
}

/* The teardown checks that no child is left. */
EXEC_TEST(shutdown_kills_a_running_program)
{
	struct request request = { COUNT GATE, 0, clock_mono_ms() + 1 };

	fault_number_set("kube.exec_ms", 3600 * 1000);
	CHECK_CODE(run_task(get_task, &request), CODE_DEADLINE_EXCEEDED);
	AWAIT(exists(path_of("runs")));
}
