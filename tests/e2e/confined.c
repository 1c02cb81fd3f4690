/* SPDX-License-Identifier: Apache-2.0 */
/* A test hook in a server or an agent. A thread that starts after the confinement performs the line in the file $ORDER,
 * "PID NUMBER CALL A B", and prints "hook NUMBER: ERRNO". In the server, its file calls also reach the file process. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ptrace.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

static pid_t program;
static char old_text[1024], new_text[1024];

__attribute__((constructor)) static void begin(void)
{
	program = getpid();
}

/* After "replace A B", requests to the monitor have B in place of A, which has the same length. */
ssize_t sendmsg(int fd, const struct msghdr *message, int flags)
{
	__typeof__(&sendmsg) real = dlsym(RTLD_NEXT, "sendmsg");
	size_t len = strlen(old_text);
	char *at;

	while (len > 0 && (at = memmem(message->msg_iov->iov_base, message->msg_iov->iov_len, old_text, len)) != NULL)
		memcpy(at, new_text, len);
	return real(fd, message, flags);
}

static int perform(const char *call, char *a, const char *b)
{
	pid_t child;
	int fd;

	if (strcmp(call, "rename") == 0)
		return rename(a, b);
	if (strcmp(call, "link") == 0)
		return link(a, b);
	if (strcmp(call, "symlink") == 0)
		return symlink(a, b);
	if (strcmp(call, "unlink") == 0)
		return unlink(a);
	if (strcmp(call, "trace") == 0)
		return (int)ptrace(PTRACE_SEIZE, atoi(a), 0, 0);
	if (strcmp(call, "replace") == 0)
		return strcpy(new_text, b), strcpy(old_text, a), 0;
	if (strcmp(call, "run") == 0) {
		errno = posix_spawn(&child, a, NULL, NULL, (char *[]){ a, NULL }, (char *[]){ NULL });
		return errno == 0 ? waitpid(child, NULL, 0) : -1;
	}
	fd = open(a, strcmp(call, "read") == 0 ? O_RDONLY : O_WRONLY | O_CREAT, 0600);
	return fd < 0 ? -1 : close(fd);
}

static void *follow_orders(void *arg)
{
	sigset_t all;

	sigfillset(&all);
	pthread_sigmask(SIG_BLOCK, &all, NULL);
	for (int last = 0, pid, number;; usleep(10 * 1000)) {
		char call[16], a[1024], b[1024];
		FILE *order = fopen(getenv("ORDER"), "re");

		if (order == NULL)
			continue;
		if (fscanf(order, "%d %d %15s %1023s %1023s", &pid, &number, call, a, b) == 5 && pid == getpid() &&
		    number != last) {
			last = number;
			dprintf(STDERR_FILENO, "hook %d: %d\n", number, perform(call, a, b) < 0 ? errno : 0);
		}
		fclose(order);
	}
	return arg;
}

int pthread_create(pthread_t *thread, const pthread_attr_t *attributes, void *(*run)(void *), void *arg)
{
	__typeof__(&pthread_create) real = dlsym(RTLD_NEXT, "pthread_create");

	if (program == getpid()) {
		program = 0;
		real(thread, NULL, follow_orders, NULL);
	}
	return real(thread, attributes, run, arg);
}
