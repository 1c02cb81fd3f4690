/* SPDX-License-Identifier: Apache-2.0 */
/* The application that reads the files: its reload command, or the wrapped program and its signals. */
#include "agent/files/files.h"
#include "base/blocking.h"
#include "base/clock.h"
#include "base/fault.h"
#include "plugin_host/process.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
	RELOAD_MS = 30 * 1000,
	STARTUP_MS = 3000, /* -signal would kill a program that has not yet installed its handler */
	EXIT_CANNOT_RUN = 126,
	EXIT_NOT_FOUND = 127,
	EXIT_SIGNAL = 128,
};

/* --- signals --- */

/* As a container's first process, this command also inherits orphans. process_end reaps the reload command. */
static void reap_children(struct files *files)
{
	for (;;) {
		siginfo_t child = { 0 };

		if (waitid(P_ALL, 0, &child, WEXITED | WNOHANG | WNOWAIT) != 0 || child.si_pid == 0 ||
		    child.si_pid == files->reload_command)
			return;
		waitpid(child.si_pid, NULL, WNOHANG);
		if (child.si_pid == files->program) {
			files->program = 0;
			files_stop(files, child.si_status + (child.si_code == CLD_EXITED ? 0 : EXIT_SIGNAL), NULL);
		}
	}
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

/* --- the wrapped program; unlike a plugin_host process, it shares the terminal and the standard streams --- */

static void exec_program(char *const *argv, pid_t parent, int failure)
{
	sigset_t none;

	sigemptyset(&none);
	signal(SIGPIPE, SIG_DFL);
	sigprocmask(SIG_SETMASK, &none, NULL);
	prctl(PR_SET_PDEATHSIG, SIGTERM); /* nobody would renew the program's files */
	if (getppid() == parent)
		execvp(argv[0], argv);
	(void)!write(failure, &errno, sizeof errno);
	_exit(EXIT_CANNOT_RUN);
}

enum code files_start_program(struct files *files, struct err *err)
{
	BLOCKING_ALLOWED; /* PR_SET_PDEATHSIG refers to the thread that forks */
	char **argv = files->cli->rest.argv;
	pid_t parent = getpid(), pid;
	int failure[2], number;

	if (pipe2(failure, O_CLOEXEC) != 0)
		return err_errno(err, CODE_INTERNAL, errno, "run", argv[0]);
	if ((pid = fork()) == 0)
		exec_program(argv, parent, failure[1]);
	number = pid < 0 ? errno : 0;
	close(failure[1]);
	(void)!read(failure[0], &number, sizeof number);
	close(failure[0]);
	if (number != 0) {
		(void)err_errno(err, CODE_INTERNAL, number, "run", argv[0]);
		files_stop(files, number == ENOENT ? EXIT_NOT_FOUND : EXIT_CANNOT_RUN, err);
		return CODE_INTERNAL;
	}
	files->program = pid;
	files->first_signal_ms = clock_mono_ms() + STARTUP_MS;
	files->signaled = files->changes;
	return CODE_OK;
}

/* --- reloads --- */

static void print_line(void *ctx __attribute__((unused)), bool error __attribute__((unused)), const char *text,
		       size_t len)
{
	fprintf(stderr, "%.*s\n", (int)len, text);
}

static void ignore_end(void *ctx __attribute__((unused)))
{
}

static enum code run_reload_command(struct files *files, struct err *err)
{
	const char *const argv[] = { "sh", "-c", files->options->reload, NULL };
	const struct process_options options = { .loop = loop_self(),
						 .path = "/bin/sh",
						 .argv = (char *const *)argv,
						 .env = environ,
						 .line = print_line,
						 .ended = ignore_end,
						 .no_input = true };
	int64_t limit_ms = fault_number("files.reload_ms", RELOAD_MS), deadline_ms = clock_mono_ms() + limit_ms;
	struct process *process;
	char how[32];
	int status;

	TRY(process_start(&options, &process, err));
	files->reload_command = process_id(process);
	status = process_end(process, deadline_ms, how);
	files->reload_command = 0;
	reap_children(files);
	if (status != 0 && clock_mono_ms() >= deadline_ms)
		return err_set(err, CODE_INTERNAL, "the -reload command was killed after %d s", (int)(limit_ms / 1000));
	return status == 0 ? CODE_OK : err_set(err, CODE_INTERNAL, "the -reload command failed: %s", how);
}

static enum code reload(struct files *files, struct err *err)
{
	int64_t early_ms = files->first_signal_ms - clock_mono_ms();

	if (files->options->signal != 0 && files->signaled != files->changes &&
	    (early_ms <= 0 || task_sleep(early_ms) == CODE_OK) && files->program != 0) {
		files->signaled = files->changes;
		kill(files->program, files->options->signal);
	}
	return files->options->reload[0] == '\0' ? CODE_OK : run_reload_command(files, err);
}

void files_reload_task(void *arg)
{
	struct files *files = arg;
	struct files_retry retry = { 0 };
	struct err err = { 0 };

	for (int64_t next_ms = INT64_MAX; files_wait(&files->wake_reloader, next_ms);) {
		uint64_t changes = files->changes;

		next_ms = INT64_MAX;
		if (changes == files->reloaded)
			continue;
		if (reload(files, &err) == CODE_OK) {
			files->reloaded = changes;
			retry = (struct files_retry){ 0 };
			wait_done(&files->wake_writer);
		} else if (files->options->once) {
			files_stop(files, 1, &err);
		} else {
			next_ms = files_failed(files, &retry, "Failed to reload the application; retrying", &err);
			if (files->is_withdrawn) /* many servers refuse an empty key, and will do so again */
				next_ms += RELOAD_MS;
		}
	}
}
