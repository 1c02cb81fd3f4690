/* SPDX-License-Identifier: Apache-2.0 */
/* The child process of an external plugin: its start, its output, its exit, and the checksum of its binary. */
#include "base/clock.h"
#include "plugin_host/process.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/wait.h>

#include "lib/fixture.h"

static struct process *process;
static struct buf output[2]; /* standard output and standard error, with "|" after each line */
static size_t n_lines, longest_line;
static bool output_closed;
static char status[32];

static void on_line(void *ctx __attribute__((unused)), bool error, const char *text, size_t len)
{
	buf_append(&output[error], text, len);
	buf_put(&output[error], '|');
	n_lines++;
	longest_line = len > longest_line ? len : longest_line;
}

static void on_closed(void *ctx __attribute__((unused)))
{
	output_closed = true;
}

static void setup(void)
{
	fixture_open();
	n_lines = longest_line = 0;
	output_closed = false;
}

static void teardown(void)
{
	buf_done(&output[0]);
	buf_done(&output[1]);
	fixture_close();
	CHECK(waitpid(-1, NULL, WNOHANG) < 0 && errno == ECHILD);
}

#define PROCESS_TEST(name) TEST_WITH(setup, teardown, name)

static enum code start(const char *path, const char *script)
{
	const char *argv[] = { path, "-c", script, NULL }, *env[] = { "PATH=/usr/bin:/bin", "GREETING=hello", NULL };
	const struct process_options options = {
		loop, path, (char *const *)argv, (char *const *)env, on_line, on_closed,
	};

	return process_start(&options, &process, &err);
}

static enum code end_task(void *grace_ms)
{
	process_end(process, clock_mono_ms() + *(int64_t *)grace_ms, status);
	return CODE_OK;
}

static const char *end(int64_t grace_ms)
{
	run_task(end_task, &grace_ms);
	return status;
}

static const char *run_script(const char *script)
{
	CHECK_CODE(start("/bin/sh", script), CODE_OK);
	AWAIT(output_closed);
	return end(60 * 1000);
}

PROCESS_TEST(a_program_that_cannot_be_executed_is_an_error)
{
	CHECK_ERROR(start(path_of("absent"), ""), CODE_UNAVAILABLE, "absent: no such file or directory");
	CHECK_ERROR(start(write_text("plain", ""), ""), CODE_UNAVAILABLE, "plain: permission denied");
}

PROCESS_TEST(output_arrives_line_by_line_before_the_exit_status)
{
	CHECK_STR(run_script("printf 'one\\r\\n\\nt'; echo problem >&2; printf 'wo\\nunfinished'; exit 7"),
		  "exit status 7");
	CHECK_STR(buf_text(&output[0]), "one||two|unfinished|");
	CHECK_STR(buf_text(&output[1]), "problem|");
}

PROCESS_TEST(an_endless_line_arrives_in_bounded_pieces)
{
	run_script("head -c 1000000 /dev/zero");
	CHECK_NUM(longest_line, PROCESS_LINE);
	CHECK_NUM(output[0].len - n_lines, 1000000);
}

PROCESS_TEST(the_last_output_of_an_exited_process_is_not_lost)
{
	siginfo_t info;

	CHECK_CODE(start("/bin/sh", "seq 5000 >&2; printf cause >&2"), CODE_OK);
	CHECK_NUM(waitid(P_PID, (id_t)process_id(process), &info, WEXITED | WNOWAIT), 0);
	end(0);
	CHECK_NUM(n_lines, 5001);
	CHECK_HAS(buf_text(&output[1]), "|5000|cause|");
}

PROCESS_TEST(a_process_that_floods_its_output_is_killed_at_the_deadline)
{
	CHECK_CODE(start("/bin/sh", "trap '' TERM; exec yes flood"), CODE_OK);
	AWAIT(n_lines > 1000);
	CHECK_STR(end(10), "signal 9");
}

PROCESS_TEST(the_process_inherits_no_descriptors_and_only_the_given_environment)
{
	int fd = fcntl(STDERR_FILENO, F_DUPFD, 100);

	setenv("SECRET", "value", 1);
	run_script(FORMAT("echo $GREETING $SECRET; test -e /proc/self/fd/%d && echo inherited", fd));
	CHECK_STR(buf_text(&output[0]), "hello|");
	close(fd);
}

PROCESS_TEST(the_process_inherits_no_blocked_signals_and_no_ignored_sigpipe)
{
	sigset_t blocked;

	sigemptyset(&blocked);
	sigaddset(&blocked, SIGPIPE);
	pthread_sigmask(SIG_BLOCK, &blocked, NULL);
	CHECK_STR(run_script("kill -PIPE $$"), FORMAT("signal %d", SIGPIPE));
	pthread_sigmask(SIG_UNBLOCK, &blocked, NULL);
}

/* The script must print the ID of a process that it has started. */
static pid_t start_with_descendant(const char *script)
{
	CHECK_NUM(prctl(PR_SET_CHILD_SUBREAPER, 1), 0); /* the test inherits the descendant, and so sees its end */
	CHECK_CODE(start("/bin/sh", script), CODE_OK);
	AWAIT(n_lines == 1);
	return (pid_t)strtol(buf_text(&output[0]), NULL, 10);
}

static void check_killed(pid_t pid)
{
	int how = 0;

	AWAIT(waitpid(pid, &how, WNOHANG) == pid);
	CHECK(WIFSIGNALED(how) && WTERMSIG(how) == SIGKILL);
}

PROCESS_TEST(descendants_are_killed_with_the_process)
{
	pid_t descendant = start_with_descendant("sleep 600 & echo $!; wait");

	CHECK_STR(end(0), "signal 9");
	check_killed(descendant);
}

PROCESS_TEST(descendants_do_not_outlive_a_process_that_exits)
{
	pid_t descendant = start_with_descendant("sleep 600 & echo $!");

	CHECK_STR(end(60 * 1000), "exit status 0");
	check_killed(descendant);
}

PROCESS_TEST(settings_replace_and_remove_variables)
{
	const char *const settings[] = { "T_A=first", "T_B", "T_A=last", "T_NEW=" };
	OWN_BUF seen = { 0 };

	setenv("T_A", "ours", 1);
	setenv("T_AB", "kept", 1);
	setenv("T_B", "removed", 1);
	setenv("TREFOIL_JOIN_TOKEN", "secret", 1);
	for (char *const *at = process_environment(settings, LENGTH(settings), arena); *at != NULL; at++)
		if (strncmp(*at, "T_", 2) == 0 || strstr(*at, "JOIN_TOKEN") != NULL)
			buf_printf(&seen, "%s ", *at);
	CHECK_STR(buf_text(&seen), "T_AB=kept T_A=last T_NEW= ");
}

PROCESS_TEST(a_stopped_process_is_recognized)
{
	CHECK_CODE(start("/bin/sh", "exec sleep 600"), CODE_OK);
	CHECK(!process_is_stopped(process));
	CHECK_NUM(kill(process_id(process), SIGSTOP), 0);
	AWAIT(process_is_stopped(process));
	CHECK(process_is_stopped(process)); /* asking does not consume the state */
	CHECK_STR(end(0), "signal 9");
}

static enum code check_sum_task(void *hex)
{
	return process_check_sum(path_of("program"), hex, &err);
}

PROCESS_TEST(the_checksum_covers_the_whole_file)
{
	enum { LEN = 1000000 };
	char sum[] = "CDC76E5C9914FB9281A1C7E284D73E67f1809a48a497200e046d39ccc7112cd0"; /* of a million times "a" */
	uint8_t *bytes = memset(arena_alloc(arena, LEN), 'a', LEN);

	CHECK_ERROR(run_task(check_sum_task, sum), CODE_UNAVAILABLE, "no such file or directory");
	write_bytes("program", (struct span){ bytes, LEN });
	CHECK_CODE(run_task(check_sum_task, sum), CODE_OK);
	bytes[LEN - 1] = 'b';
	write_bytes("program", (struct span){ bytes, LEN });
	CHECK_ERROR(run_task(check_sum_task, sum), CODE_FAILED_PRECONDITION, "checksums did not match");
}
