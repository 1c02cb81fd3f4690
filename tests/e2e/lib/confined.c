/* SPDX-License-Identifier: Apache-2.0 */
/* A test hook in a server or an agent. A thread that starts after the confinement performs the line in the file $ORDER,
 * "PID NUMBER CALL A B", and prints "hook NUMBER: ERRNO". */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <spawn.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

static pid_t program;
static bool corrupts;

__attribute__((constructor)) static void begin(void)
{
	program = getpid();
}

/* After "corrupt", each request to the monitor has another last byte. */
ssize_t sendmsg(int fd, const struct msghdr *message, int flags)
{
	__typeof__(&sendmsg) real = dlsym(RTLD_NEXT, "sendmsg");

	if (corrupts && message->msg_controllen > 0)
		((char *)message->msg_iov->iov_base)[message->msg_iov->iov_len - 1] ^= 1;
	return real(fd, message, flags);
}

static int start_child(long flags)
{
	long child = syscall(SYS_clone, flags | SIGCHLD, 0, 0, 0, 0);

	if (child == 0)
		_exit(0);
	return child < 0 ? -1 : waitpid((pid_t)child, NULL, 0);
}

/* Gives the monitor a configuration file, as `trefoil reload` does. */
static int deliver(const char *socket_path, const char *path)
{
	struct sockaddr_un address = { AF_UNIX };
	int fd = socket(AF_UNIX, SOCK_SEQPACKET, 0), header[2] = { 0 };
	struct {
		size_t len;
		int level, type, fd;
	} rights = { CMSG_LEN(sizeof(int)), SOL_SOCKET, SCM_RIGHTS, open(path, O_RDONLY) };
	const struct msghdr message = {
		NULL, 0, &(struct iovec){ header, sizeof header }, 1, &rights, sizeof rights, 0
	};

	memcpy(address.sun_path, socket_path, strnlen(socket_path, sizeof address.sun_path - 1));
	if (rights.fd < 0 || connect(fd, (struct sockaddr *)&address, sizeof address) != 0)
		return -1;
	if (sendmsg(fd, &message, MSG_NOSIGNAL) > 0 && recv(fd, header, sizeof header, 0) > 0)
		return 0;
	errno = EPERM;
	return -1;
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
	if (strcmp(call, "mkdir") == 0)
		return mkdir(a, 0700);
	if (strcmp(call, "chmod") == 0)
		return chmod(a, 0);
	if (strcmp(call, "signal") == 0)
		return kill(atoi(a), SIGWINCH);
	if (strcmp(call, "own") == 0)
		return fcntl(STDERR_FILENO, F_SETOWN, atoi(a));
	if (strcmp(call, "limit") == 0)
		return prlimit(atoi(a), RLIMIT_CORE, &(struct rlimit){ 0 }, NULL);
	if (strcmp(call, "syscall") == 0)
		return (int)syscall(atoi(a), 0, 0, 0, 0, 0);
	if (strcmp(call, "fork") == 0 || strcmp(call, "namespace") == 0)
		return start_child(call[0] == 'f' ? 0 : CLONE_NEWUSER | CLONE_NEWNS);
	if (strcmp(call, "deliver") == 0)
		return deliver(a, b);
	if (strcmp(call, "corrupt") == 0)
		return corrupts = true, 0;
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
	char name[16] = "";

	prctl(PR_GET_NAME, name);
	if (program == getpid() || (program != 0 && strcmp(name, "trefoil-server") == 0)) {
		program = 0;
		real(thread, NULL, follow_orders, NULL);
	}
	return real(thread, attributes, run, arg);
}
