/* SPDX-License-Identifier: Apache-2.0 */
/* The application that reads the files: its reload command, or the wrapped program and its signals. */
#include "agent/files/files.h"
#include "base/blocking.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/systemd.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
	RELOAD_MS = 30 * 1000,
	STARTUP_MS = 3000, /* a language's runtime may catch a signal before the program has a handler */
	STARTUP_MAX_MS = 120 * 1000,
	POLL_MS = 200,
	EXIT_CANNOT_RUN = 126,
	EXIT_NOT_FOUND = 127,
	EXIT_SIGNAL = 128,
};

/* --- signals --- */

static int exit_code_of(int status)
{
	return WIFEXITED(status) ? WEXITSTATUS(status) : EXIT_SIGNAL + WTERMSIG(status);
}

static void note_program_exit(struct files *files, int status, bool has_orphans)
{
	if (WIFSIGNALED(status) && WTERMSIG(status) == files->options->signal)
		log_warn("The -signal has terminated the program; use a signal that the program handles");
	if (status == 0 && has_orphans)
		log_warn("The program has left processes in the background, and the files are no longer renewed; keep "
			 "the program in the foreground");
	files->program = 0;
	files_stop(files, exit_code_of(status), NULL);
}

/* This command also inherits orphans. */
static void reap_children(struct files *files)
{
	int status, program_status = -1;
	pid_t pid;

	while ((pid = waitpid(-1, &status, WNOHANG)) > 0) {
		if (pid == files->program)
			program_status = status;
		if (pid == files->hook) {
			files->hook = 0;
			files->hook_status = status;
			wait_done(&files->hook_exited);
		}
	}
	if (program_status != -1)
		note_program_exit(files, program_status, pid == 0 && files->hook == 0);
}

static void on_signal(uv_poll_t *poll, int status __attribute__((unused)), int events __attribute__((unused)))
{
	struct files *files = poll->data;
	struct signalfd_siginfo info;

	while (read(files->signal_fd, &info, sizeof info) == sizeof info) {
		int number = (int)info.ssi_signo;

		if (number == SIGCHLD) {
			reap_children(files);
		} else if (files->program != 0) {
			/* A terminal has already sent Ctrl-C and the like to the whole process group. */
			if (info.ssi_code != SI_KERNEL || number == SIGHUP || getpgid(files->program) != getpgrp())
				kill(files->program, number);
		} else if (number == SIGTERM || number == SIGINT || number == SIGQUIT || number == SIGHUP) {
			bool is_unfinished = files->options->once || files->cli->rest.argc > 0;

			files_stop(files, is_unfinished ? EXIT_SIGNAL + number : 0, NULL);
		}
	}
}

enum code files_catch_signals(struct files *files, struct loop *loop, struct err *err)
{
	static const int numbers[] = { SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGWINCH };
	struct sigaction hangup;
	sigset_t set;

	sigemptyset(&set);
	for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++)
		sigaddset(&set, numbers[i]);
	if (sigaction(SIGHUP, NULL, &hangup) == 0 && hangup.sa_handler == SIG_IGN) /* nohup */
		sigdelset(&set, SIGHUP);
	prctl(PR_SET_CHILD_SUBREAPER, files->cli->rest.argc > 0);
	signal(SIGCHLD, SIG_DFL); /* an inherited SIG_IGN would discard exit statuses */
	sigprocmask(SIG_BLOCK, &set, NULL);
	files->signal_fd = signalfd(-1, &set, SFD_NONBLOCK | SFD_CLOEXEC);
	if (files->signal_fd < 0)
		return err_errno(err, CODE_INTERNAL, errno, "signalfd", NULL);
	uv_poll_init(loop_uv(loop), &files->signal_poll, files->signal_fd);
	files->signal_poll.data = files;
	uv_poll_start(&files->signal_poll, UV_READABLE, on_signal);
	return CODE_OK;
}

/* --- children; unlike plugin_host processes, they share the standard streams, and may leave services running --- */

static void exec_child(char *const *argv, bool is_hook, pid_t parent, int failure)
{
	sigset_t none;

	sigemptyset(&none);
	signal(SIGPIPE, SIG_DFL);
	sigprocmask(SIG_SETMASK, &none, NULL);
	prctl(PR_SET_PDEATHSIG, SIGTERM); /* the files would no longer be renewed */
	if (is_hook) {
		setsid();
		dup2(STDERR_FILENO, STDOUT_FILENO);
		close(STDIN_FILENO);
	} else {
		systemd_pass_on(parent);
	}
	if (getppid() == parent && (!is_hook || open("/dev/null", O_RDONLY) == STDIN_FILENO))
		execvp(argv[0], argv);
	(void)!write(failure, &errno, sizeof errno);
	_exit(EXIT_CANNOT_RUN);
}

static enum code start_child(char *const *argv, bool is_hook, pid_t *out, struct err *err)
{
	BLOCKING_ALLOWED; /* PR_SET_PDEATHSIG refers to the thread that forks */
	pid_t parent = getpid(), pid;
	int failure[2], number;

	if (pipe2(failure, O_CLOEXEC) != 0)
		return err_errno(err, CODE_INTERNAL, errno, "run", argv[0]);
	if ((pid = fork()) == 0)
		exec_child(argv, is_hook, parent, failure[1]);
	number = pid < 0 ? errno : 0;
	close(failure[1]);
	(void)!read(failure[0], &number, sizeof number);
	close(failure[0]);
	if (number != 0)
		return err_errno(err, number == ENOENT ? CODE_NOT_FOUND : CODE_INTERNAL, number, "run", argv[0]);
	*out = pid;
	return CODE_OK;
}

static enum code run_hook(struct files *files, const char *flag, const char *command, struct err *err)
{
	const char *const argv[] = { "/bin/sh", "-c", command, NULL };
	int64_t limit_ms = fault_number("files.reload_ms", RELOAD_MS);

	if (command[0] == '\0')
		return CODE_OK;
	TRY(start_child((char *const *)argv, true, &files->hook, err));
	files_wait(&files->hook_exited, clock_mono_ms() + limit_ms);
	if (files->hook != 0) {
		kill(-files->hook, SIGKILL);
		files->hook = 0;
		return err_set(err, CODE_INTERNAL, "the %s command was killed after %d s", flag,
			       (int)(limit_ms / 1000));
	}
	return files->hook_status == 0 ? CODE_OK
				       : err_set(err, CODE_INTERNAL, "the %s command failed: exit status %d", flag,
						 exit_code_of(files->hook_status));
}

static void become_ready(struct files *files)
{
	struct err err = { 0 };

	files->is_ready = true;
	if (files->cli->rest.argc > 0 && start_child(files->cli->rest.argv, false, &files->program, &err) != CODE_OK) {
		files_stop(files, err.code == CODE_NOT_FOUND ? EXIT_NOT_FOUND : EXIT_CANNOT_RUN, &err);
		return;
	}
	files->started_ms = clock_mono_ms();
	/* A pending -reload may still convert the files, so the program must read them again afterward. */
	files->signaled = files->options->reload[0] != '\0' ? files->reloaded : files->changes;
	memory_protect_secrets(true); /* only now, because the program would inherit the ban on core dumps */
	systemd_say("READY=1\n", "");
	wait_done(&files->wake_writer);
}

/* --- reloads --- */

static const char *read_proc(pid_t pid, const char *name, struct arena *arena)
{
	BLOCKING_ALLOWED;
	int fd = open(arena_printf(arena, "/proc/%d/%s", (int)pid, name), O_RDONLY | O_CLOEXEC);
	char *text = arena_zalloc(arena, BUFSIZ);

	if (fd >= 0) {
		(void)!read(fd, text, BUFSIZ - 1);
		close(fd);
	}
	return text;
}

/* Whether the program catches, blocks or waits for the -signal. Also true if that is unknown. */
static bool handles_signal(const struct files *files)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *status = read_proc(files->program, "status", arena);
	const char *caught = strstr(status, "\nSigCgt:"), *blocked = strstr(status, "\nSigBlk:");

	return caught == NULL || blocked == NULL ||
	       ((strtoull(caught + 8, NULL, 16) | strtoull(blocked + 8, NULL, 16)) >> (files->options->signal - 1) &
		1) ||
	       strstr(read_proc(files->program, "wchan", arena), "sigtimedwait") != NULL;
}

/* nginx, for one, opens the combined file twice, and does not start if the key and the certificate differ. The wait
 * delays no reload, because the program gets no -signal that early. */
enum code files_await_startup(const struct files *files)
{
	int64_t startup_ms = MIN(STARTUP_MS, fault_number("files.startup_ms", STARTUP_MAX_MS));
	int64_t left_ms = files->started_ms + startup_ms - clock_mono_ms();

	return files->program != 0 && files->options->signal != 0 && left_ms > 0 ? task_sleep(left_ms) : CODE_OK;
}

static void signal_program(struct files *files)
{
	int64_t limit_ms = fault_number("files.startup_ms", STARTUP_MAX_MS), age_ms;

	while ((age_ms = clock_mono_ms() - files->started_ms) < limit_ms &&
	       (age_ms < STARTUP_MS || !handles_signal(files)))
		if (task_sleep(POLL_MS) != CODE_OK)
			return;
	if (files->program != 0)
		kill(files->program, files->options->signal);
}

/* Many programs read their certificate only once, and then fail without a message when it expires. */
static void log_missing_reload(struct files *files)
{
	const struct files_options *options = files->options;

	if (options->signal != 0 || options->reload[0] != '\0' || options->once || files->is_withdrawn ||
	    files->has_logged_no_reload)
		return;
	files->has_logged_no_reload = true;
	LOG_(files->program != 0 ? LOG_WARN : LOG_INFO,
	     "The files were renewed, and the program must read them again; if it does not, use -signal or -reload",
	     KV("path", files->directory.path));
}

/* Brings the application up to the files as of `changes`. */
static enum code reload(struct files *files, uint64_t changes, struct err *err)
{
	bool prepares = files->needs_preparation && (files->is_complete || files->is_ready || changes > 0);
	enum code rc = CODE_OK;

	if (files->is_ready && changes > files->signaled)
		log_missing_reload(files);
	if (prepares) {
		files->needs_preparation = false;
		rc = run_hook(files, "-prepare", files->options->prepare, err);
		files->needs_preparation |= rc != CODE_OK;
	}
	if (!files->is_ready && files->is_complete && !files->needs_preparation && !files->is_stopped)
		become_ready(files);
	if (rc == CODE_OK && changes != files->reloaded && !files->is_stopped)
		rc = run_hook(files, "-reload", files->options->reload, err);
	if ((rc == CODE_OK || files->is_withdrawn) && files->options->signal != 0 && files->program != 0 &&
	    files->signaled < changes) {
		files->signaled = changes;
		signal_program(files);
	}
	return rc;
}

void files_reload_task(void *arg)
{
	struct files *files = arg;
	struct err err = { 0 };

	for (int64_t next_ms = INT64_MAX; files_wait(&files->wake_reloader, next_ms);) {
		uint64_t changes = files->changes;

		next_ms = INT64_MAX;
		if (reload(files, changes, &err) == CODE_OK) {
			if (files->reloaded != changes)
				wait_done(&files->wake_writer);
			files->reloaded = changes;
			files_recovered(files, &files->reloading);
		} else if (files->options->once) {
			files_stop(files, 1, &err);
		} else {
			next_ms = files_failed(files, &files->reloading, "Failed to reload the application; retrying",
					       &err);
			if (files->is_withdrawn) /* many servers refuse an empty key, and will do so again */
				next_ms += RELOAD_MS;
		}
	}
}
