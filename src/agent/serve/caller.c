/* SPDX-License-Identifier: Apache-2.0 */
#include "agent/serve/caller.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#ifndef SO_PEERPIDFD
#define SO_PEERPIDFD 77 /* Linux 6.5 */
#endif

bool caller_within_quota(const struct account *process, enum resource resource, ptrdiff_t max)
{
	const struct account *user = process->parent;
	ptrdiff_t all = account_used(user->parent, resource);

	if (all < max / 2)
		return true;
	return all < max && account_used(process, resource) <= max / 64 &&
	       (all < max / 4 * 3 || account_used(user, resource) <= max / 16);
}

/* The process may have exited, and its PID been reused, between its connect and this accept. Needs Linux 6.5. */
static bool has_ended(int socket)
{
	struct pollfd process = { .events = POLLIN };
	socklen_t len = sizeof process.fd;
	bool ended;

	if (getsockopt(socket, SOL_SOCKET, SO_PEERPIDFD, &process.fd, &len) != 0)
		return errno != ENOPROTOOPT;
	ended = poll(&process, 1, 0) != 0;
	close(process.fd);
	return ended;
}

enum code caller_open(struct local_caller *caller, int socket, struct account *total, struct account **account,
		      struct err *err)
{
	socklen_t len = sizeof caller->is;
	char path[32], user[16];

	if (getsockopt(socket, SOL_SOCKET, SO_PEERCRED, &caller->is, &len) != 0 || caller->is.pid == 0)
		return err_set(err, CODE_UNAUTHENTICATED,
			       "could not resolve caller information: the agent must run in the host's PID namespace "
			       "(hostPID in Kubernetes)");
	snprintf(path, sizeof path, "/proc/%d", (int)caller->is.pid);
	caller->proc = open(path, O_PATH | O_DIRECTORY | O_CLOEXEC);
	if (caller->proc < 0)
		return err_errno(err, CODE_UNAUTHENTICATED, errno, "open", path);
	if (has_ended(socket)) {
		close(caller->proc);
		return err_set(err, CODE_UNAUTHENTICATED, "caller %d has exited", (int)caller->is.pid);
	}
	snprintf(user, sizeof user, "%u", (unsigned)caller->is.uid);
	*account = account_open(total, user, path);
	return CODE_OK;
}

void caller_close(struct local_caller *caller, struct account *account)
{
	account_close(account);
	close(caller->proc);
}

/* A zombie is still in /proc, but has no memory. Neither has a process whose main thread alone has exited. */
static bool runs(int proc)
{
	int fd = openat(proc, "statm", O_RDONLY | O_CLOEXEC);
	char size = '0';
	bool has_memory = fd >= 0 && read(fd, &size, 1) == 1 && size != '0';
	struct stat threads;

	if (fd >= 0)
		close(fd);
	return has_memory || (fstatat(proc, "task", &threads, 0) == 0 && threads.st_nlink > 3);
}

enum code caller_check(const struct local_caller *caller, struct err *err)
{
	struct stat st;
	bool is_same = fstat(caller->proc, &st) == 0 && st.st_uid == caller->is.uid && st.st_gid == caller->is.gid;

	if (!runs(caller->proc))
		return err_set(err, CODE_UNAUTHENTICATED,
			       "could not verify existence of the original caller: the process has exited");
	if (!is_same)
		return err_set(
			err, CODE_UNAUTHENTICATED,
			"could not verify existence of the original caller: the process has changed its user or group");
	return CODE_OK;
}
