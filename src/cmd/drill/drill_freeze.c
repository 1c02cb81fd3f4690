/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/drill/drill_freeze.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

/* The child of a process with threads: only async-signal-safe calls. It sends both signals, so they cannot arrive in
 * the wrong order. */
__attribute__((noreturn)) static void guard(pid_t server, int fd)
{
	sigset_t all;
	char byte;

	sigfillset(&all);
	sigprocmask(SIG_SETMASK, &all, NULL);
	setsid(); /* a signal to the drill's process group must not reach the guard */
	kill(server, SIGSTOP);
	while (read(fd, &byte, 1) < 0 && errno == EINTR)
		;
	kill(server, SIGCONT);
	_exit(0);
}

enum code drill_freeze(pid_t server, struct drill_freeze *out, struct err *err)
{
	int ends[2], error;

	if (pipe2(ends, O_CLOEXEC) != 0)
		return err_errno(err, CODE_INTERNAL, errno, "pipe", "for the drill's guard process");
	out->guard = fork();
	error = errno;
	if (out->guard == 0) {
		close(ends[1]);
		guard(server, ends[0]);
	}
	close(ends[0]);
	out->fd = ends[1];
	if (out->guard > 0)
		return CODE_OK;
	close(ends[1]);
	return err_errno(err, CODE_INTERNAL, error, "fork", "the drill's guard process");
}

void drill_thaw(struct drill_freeze *freeze)
{
	close(freeze->fd);
	while (waitpid(freeze->guard, NULL, 0) < 0 && errno == EINTR)
		;
}
