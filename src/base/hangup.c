/* SPDX-License-Identifier: Apache-2.0 */
/* The sender distinguishes the two meanings, and libuv's signal handles do not report the sender. */
#include "base/hangup.h"

#include "base/log.h"
#include "base/task.h"

#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <signal.h>
#include <stdatomic.h>
#include <unistd.h>

static struct {
	int terminal; /* the controlling terminal of the start; -1: none, or nohup */
	pid_t parent, session;
	_Atomic pid_t child;
	atomic_bool terminal_closed, requested, serving;
	atomic_int senders; /* signal handlers that may be using `async` and its loop */
	uv_async_t async;
	struct wait wait;
} hangup;

/* The kernel signals the foreground processes of a closed terminal, and a shell passes the signal on to its jobs. sudo
 * also passes it on, but keeps its own pseudo-terminal open, in which the command is the foreground job. Process 1 is
 * the init of a container, which passes on an operator's signal. */
static bool is_from_terminal(const siginfo_t *info)
{
	pid_t foreground;

	if (hangup.terminal < 0)
		return false;
	if (info->si_code == SI_QUEUE && info->si_pid == getppid())
		return info->si_value.sival_int != 0;
	if (info->si_code == SI_KERNEL)
		return true;
	if (info->si_pid <= 1 || (info->si_pid != hangup.parent && info->si_pid != hangup.session))
		return false;
	foreground = tcgetpgrp(hangup.terminal);
	return foreground < 0 || foreground == getpid();
}

static void on_signal(int number __attribute__((unused)), siginfo_t *info, void *context __attribute__((unused)))
{
	int saved = errno;

	if (hangup.child > 0) {
		sigqueue(hangup.child, SIGHUP, (union sigval){ .sival_int = is_from_terminal(info) });
	} else if (!is_from_terminal(info)) {
		hangup.requested = true;
		hangup.senders++;
		if (hangup.serving)
			uv_async_send(&hangup.async);
		hangup.senders--;
	} else if (!atomic_exchange(&hangup.terminal_closed, true)) { /* a second SIGTERM would skip the drain */
		kill(getpid(), SIGTERM);
	}
	errno = saved;
}

void hangup_catch(void)
{
	const struct sigaction action = { .sa_sigaction = on_signal, .sa_flags = SA_SIGINFO | SA_RESTART };
	struct sigaction before;

	sigaction(SIGHUP, NULL, &before);
	hangup.terminal = before.sa_handler == SIG_IGN ? -1 : open("/dev/tty", O_RDONLY | O_NONBLOCK | O_CLOEXEC);
	hangup.parent = getppid();
	hangup.session = getsid(0);
	sigaction(SIGHUP, &action, NULL);
}

void hangup_forward_to(pid_t child)
{
	hangup.child = child;
}

void hangup_before_exec(void)
{
	if (hangup.terminal < 0)
		signal(SIGHUP, SIG_IGN);
}

static void wake(uv_async_t *async __attribute__((unused)))
{
	wait_done(&hangup.wait);
}

void hangup_serve(void (*reload)(void *ctx), void *ctx)
{
	uv_async_init(loop_uv(loop_self()), &hangup.async, wake);
	hangup.serving = true;
	while (!task_cancelled()) {
		hangup.wait.done = false;
		if (atomic_exchange(&hangup.requested, false))
			reload(ctx);
		else
			task_wait(&hangup.wait, INT64_MAX);
	}
	hangup.serving = false;
	while (hangup.senders > 0) /* a handler can run on a library's thread, and the loop is freed soon */
		sched_yield();
	uv_close((uv_handle_t *)&hangup.async, NULL);
}

void hangup_log_stop(void)
{
	if (hangup.terminal_closed)
		log_warn("Shutting down because the terminal was closed");
}
