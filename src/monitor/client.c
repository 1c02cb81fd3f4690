/* SPDX-License-Identifier: Apache-2.0 */
/* The server's side of the monitor. */
#include "monitor/inside.h"

#include "base/file.h"
#include "base/log_queue.h"
#include "base/resolve.h"
#include "confine/confine.h"

#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

enum { CALL_S = 30, STOP_MS = 3000 };

static struct {
	int control, files;
	pid_t pid;
	atomic_bool stopping;
	char gap[32];
} monitor = { .files = -1, .gap = "disabled" };

int monitor_descriptor(void)
{
	return monitor.control;
}

const char *monitor_confinement_gap(void)
{
	return monitor.gap;
}

static enum code call(const struct monitor_message *request, struct arena *arena, struct monitor_message *reply,
		      struct err *err)
{
	const struct timeval limit = { CALL_S };
	int channel = message_connect(monitor.control);
	bool answered = channel >= 0 && setsockopt(channel, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof limit) == 0 &&
			message_send(channel, request) && message_receive(channel, arena, reply);
	int why = errno == EAGAIN ? ETIMEDOUT : errno;

	if (channel >= 0)
		close(channel);
	if (!answered)
		return err_errno(err, CODE_UNAVAILABLE, why, "cannot call the monitor process", NULL);
	return reply->type == 0 ? CODE_OK : err_set(err, (enum code)reply->type, "%s", reply->texts.items[0]);
}

enum code monitor_start_key_process(int *fd, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct monitor_message reply = { 0 };

	TRY(call(&(struct monitor_message){ MONITOR_KEY_PROCESS }, arena, &reply, err));
	if (reply.n_fds == 0)
		return err_errno(err, CODE_UNAVAILABLE, EMFILE, "cannot connect to the key process", NULL);
	*fd = reply.fds[0];
	return CODE_OK;
}

void monitor_reload(const char *settings, int fd)
{
	const struct monitor_message request = { MONITOR_RELOAD, { 0 }, MESSAGE_TEXTS(settings), { fd }, fd >= 0 };
	OWN_STRUCT(arena) arena = arena_new();
	struct err why = { 0 };

	if (monitor.control > 0 && call(&request, arena, &(struct monitor_message){ 0 }, &why) != CODE_OK)
		log_info("The monitor process keeps the previous configuration file", KV("reason", why.text));
}

/* --- children --- */

bool monitor_starts_programs(void)
{
	return process_launcher != NULL;
}

pid_t monitor_spawn(const struct monitor_message *request)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct monitor_message reply = { 0 };

	if (call(request, arena, &reply, &(struct err){ 0 }) == CODE_OK)
		return reply.numbers[0];
	errno = EAGAIN;
	return -1;
}

static pid_t launch_program(const struct process_options *options, int pipes[PROCESS_PIPES][2])
{
	OWN_STRUCT(arena) arena = arena_new();
	struct monitor_message request = { MONITOR_RUN_PROGRAM, .texts = program_describe(options, arena) };

	_Static_assert(MESSAGE_FDS == 2 * PROCESS_PIPES, "a request carries all pipes");
	memcpy(request.fds, pipes, sizeof request.fds);
	request.n_fds = MESSAGE_FDS;
	return monitor_spawn(&request);
}

static bool has_lost_rule(const char *path)
{
	int fd = (int)syscall(SYS_openat, AT_FDCWD, path, O_RDONLY | O_CLOEXEC); /* not through redirect.c */

	if (fd >= 0)
		close(fd);
	return fd < 0 && errno == EACCES && access(path, R_OK) == 0;
}

/* The C library cannot read a file in /etc that was replaced after the start. A child with new rules can. */
static bool resolve_in_child(const char *host, const char *port, struct addresses **out, int *status)
{
	struct monitor_message request = { MONITOR_RESOLVE, .texts = MESSAGE_TEXTS(host, port ?: "0"), .n_fds = 1 };
	OWN_BUF bytes = { 0 };
	int ends[2], exited = 0;
	pid_t child;

	if (!(has_lost_rule("/etc/hosts") || has_lost_rule("/etc/resolv.conf") ||
	      has_lost_rule("/etc/nsswitch.conf")) ||
	    pipe2(ends, O_CLOEXEC) != 0)
		return false;
	request.fds[0] = ends[1];
	child = monitor_spawn(&request);
	close(ends[1]);
	if (child > 0 && file_read_fd(ends[0], FILE_READ_MAX, &bytes))
		TEMP_FAILURE_RETRY(waitpid(child, &exited, 0));
	close(ends[0]);
	*status = bytes.len > 0 ? 0 : -WEXITSTATUS(exited) ?: EAI_AGAIN;
	if (*status == 0)
		*out = xmemdup(bytes.data, bytes.len);
	return true;
}

/* --- start and stop --- */

static void *watch_monitor(void *arg)
{
	struct pollfd ends[] = { { .fd = monitor.control }, { .fd = monitor.files } };

	if (TEMP_FAILURE_RETRY(poll(ends, 2, -1)) <= 0 || monitor.stopping)
		return arg;
	log_error("Server crashed",
		  KV("error", "the process " NAME "-monitor or " NAME "-files has exited; start the server again"));
	log_flush();
	_exit(1);
}

/* A terminal and systemd signal all processes, but the server needs the monitor until it has drained. */
static enum code fork_monitor(const struct monitor_options *options, struct err *err)
{
	static const int numbers[] = { SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2 };
	pid_t server = getpid();
	sigset_t blocked, before;
	int ends[2];

	if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0)
		return err_errno(err, CODE_UNAVAILABLE, errno, "cannot start the monitor process", NULL);
	sigemptyset(&blocked);
	for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++)
		sigaddset(&blocked, numbers[i]);
	sigprocmask(SIG_BLOCK, &blocked, &before);
	monitor.pid = fork();
	if (monitor.pid == 0)
		monitor_serve(options, server, ends[1]);
	sigprocmask(SIG_SETMASK, &before, NULL);
	close(ends[1]);
	monitor.control = ends[0];
	if (monitor.pid < 0)
		return err_errno(err, CODE_UNAVAILABLE, errno, "cannot start the monitor process", NULL);
	return CODE_OK;
}

/* A restart keeps the confinement, and adds a ruleset only for a new secret: the kernel allows 16 of them. */
static enum code confine_server(bool is_first, const char *settings, struct err *err)
{
	const struct monitor_message request = { MONITOR_CONFIGURE, .texts = MESSAGE_TEXTS(settings) };
	OWN_STRUCT(arena) arena = arena_new();
	struct monitor_message reply = { 0 };
	pthread_t thread;

	TRY(call(&request, arena, &reply, err));
	monitor.pid = reply.numbers[0];
	if (reply.n_fds < (size_t)reply.numbers[1])
		return err_errno(err, CODE_UNAVAILABLE, EMFILE, "cannot confine the server", NULL);
	snprintf(monitor.gap, sizeof monitor.gap, "%s", reply.texts.items[0]);
	if (reply.n_fds > 0) {
		monitor.files = reply.fds[0];
		files_connect(monitor.files);
		resolve_delegate = resolve_in_child;
	}
	if (reply.n_fds > 1) {
		confine_allow(reply.fds[1], "/proc/self/fd/1", CONFINE_WRITE); /* for log_file = "/dev/stdout" */
		confine_allow(reply.fds[1], "/proc/self/fd/2", CONFINE_WRITE);
		if (!confine_enforce(reply.fds[1]))
			return err_errno(err, CODE_UNAVAILABLE, errno, "cannot apply Landlock",
					 "(see server.confinement)");
		close(reply.fds[1]);
	}
	if (strcmp(monitor.gap, "disabled") != 0) {
		bool filtered = is_first ? confine_calls(CONFINE_SERVER) : prctl(PR_GET_SECCOMP) > 0;

		if (!filtered && monitor.gap[0] == '\0')
			strcpy(monitor.gap, "no_seccomp");
		if (filtered || reply.n_fds > 0)
			process_launcher = launch_program;
	}
	thread_start(&thread, watch_monitor, NULL, true);
	pthread_detach(thread);
	return CODE_OK;
}

enum code monitor_start(const struct monitor_options *options, struct err *err)
{
	if (!options->config->confinement && !options->config->key_process)
		return CODE_OK;
	TRY(fork_monitor(options, err));
	return confine_server(true, options->config->settings, err);
}

enum code monitor_resume(int descriptor, const char *settings, struct err *err)
{
	monitor.control = descriptor;
	fcntl(descriptor, F_SETFD, FD_CLOEXEC);
	return confine_server(false, settings, err);
}

/* The monitor would also die with the server, but the first process of a container may not reap orphans. */
void monitor_stop(void)
{
	monitor.stopping = true;
	if (monitor.pid > 0 && shutdown(monitor.control, SHUT_WR) == 0 &&
	    TEMP_FAILURE_RETRY(poll(&(struct pollfd){ .fd = monitor.control }, 1, STOP_MS)) > 0)
		waitpid(monitor.pid, NULL, 0);
}
