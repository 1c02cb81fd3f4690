/* SPDX-License-Identifier: Apache-2.0 */
/* The server's side of the monitor. */
#include "monitor/monitor.h"

#include "base/log_queue.h"
#include "monitor/message.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

enum { CALL_S = 30, STOP_MS = 3000 };

static struct {
	int control;
	pid_t pid;
	atomic_bool stopping;
} monitor;

int monitor_descriptor(void)
{
	return monitor.control;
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

static bool await_exit(int timeout_ms)
{
	return TEMP_FAILURE_RETRY(poll(&(struct pollfd){ .fd = monitor.control }, 1, timeout_ms)) > 0;
}

static void *watch_monitor(void *arg)
{
	if (!await_exit(-1) || monitor.stopping)
		return arg;
	log_error("Server crashed", KV("error", "the monitor process has exited, and the server cannot run without "
						"it; start the server again"));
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

enum code monitor_start(const struct monitor_options *options, struct err *err)
{
	const struct config *config = options->config;
	const struct monitor_message request = { MONITOR_CONFIGURE, .texts = MESSAGE_TEXTS(config->settings) };
	OWN_STRUCT(arena) arena = arena_new();
	struct monitor_message reply = { 0 };
	pthread_t thread;

	monitor.control = options->inherited;
	if (monitor.control > 0)
		fcntl(monitor.control, F_SETFD, FD_CLOEXEC);
	else if (config->confinement || config->key_process)
		TRY(fork_monitor(options, err));
	else
		return CODE_OK;
	TRY(call(&request, arena, &reply, err));
	monitor.pid = reply.numbers[0];
	if (pthread_create(&thread, NULL, watch_monitor, NULL) != 0)
		return err_set(err, CODE_UNAVAILABLE, "cannot start a thread");
	pthread_detach(thread);
	return CODE_OK;
}

/* The monitor would also die with the server, but the first process of a container may not reap orphans. */
void monitor_stop(void)
{
	monitor.stopping = true;
	if (monitor.pid > 0 && shutdown(monitor.control, SHUT_WR) == 0 && await_exit(STOP_MS))
		waitpid(monitor.pid, NULL, 0);
}
