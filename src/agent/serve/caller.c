/* SPDX-License-Identifier: Apache-2.0 */
#include "agent/serve/caller.h"

#include "agent/serve/tenant.h"
#include "base/arena.h"
#include "base/file.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#ifndef SO_PEERPIDFD
#define SO_PEERPIDFD 77 /* Linux 6.5 */
#endif

enum { STACK_BYTES = 8 << 10 }; /* what a waiting call uses of its stack */
enum { PROC_STATUS_MAX = 1 << 20 }; /* the list of groups can be long */

/* --- shares --- */

static ptrdiff_t used(const struct account *account, enum resource resource)
{
	ptrdiff_t stacks = resource == RESOURCE_BYTES ? account_used(account, RESOURCE_CALLS) * STACK_BYTES : 0;

	return account_used(account, resource) + stacks;
}

bool caller_within_quota(const struct account *process, enum resource resource, ptrdiff_t max)
{
	const struct account *user = process->parent, *tenant = user->parent;
	ptrdiff_t all = used(tenant->parent, resource);

	if (all < max / 2)
		return true;
	return all < max && used(process, resource) <= max / 64 &&
	       (all < max / 4 * 3 || used(user, resource) <= max / 16) &&
	       (all < max / 8 * 7 || used(tenant, resource) <= max / 16);
}

void caller_add_unsent(struct account *process, ptrdiff_t bytes)
{
	for (struct account *at = process; at->parent != NULL; at = at->parent)
		caller_state(at)->unsent += (size_t)bytes;
}

bool caller_may_send(const struct account *process, size_t unsent, ptrdiff_t max)
{
	size_t own = caller_state(process)->unsent, limit = (size_t)max;

	if (own == 0 && caller_within_quota(process, RESOURCE_BYTES, max))
		return true;
	return own < limit / 32 && caller_state(process->parent)->unsent < limit / 16 &&
	       caller_state(process->parent->parent)->unsent < limit / 8 && unsent < limit / 4;
}

int caller_compare_connections(const struct account *a, const struct account *b)
{
	int order = 0;

	for (; a->parent != NULL; a = a->parent, b = b->parent) {
		ptrdiff_t more = used(a, RESOURCE_CONNECTIONS) - used(b, RESOURCE_CONNECTIONS);

		if (more != 0)
			order = more > 0 ? 1 : -1;
	}
	return order;
}

/* --- the process --- */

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
	OWN_BUF tenant = { 0 };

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
	tenant_of(caller->is.pid, &tenant);
	*account = account_open_path(total, (const char *[]){ buf_text(&tenant), user, path }, OWNER_LEVELS);
	for (struct account *at = *account; at != total && at->data == NULL; at = at->parent) {
		at->data = xcalloc(1, sizeof(struct caller_state));
		condition_init(&caller_state(at)->attesting.ended);
	}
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

/* NSpid lists one ID for each PID namespace from the agent's down to the caller's. Some sandboxes lack the line. */
static bool shares_pid_namespace(const struct local_caller *caller)
{
	static const char key[] = "\nNSpid:\t";
	int fd = openat(caller->proc, "status", O_RDONLY | O_CLOEXEC);
	OWN_BUF text = { 0 };
	bool was_read = fd >= 0 && file_read_fd(fd, PROC_STATUS_MAX, &text);
	const char *ids = strstr(buf_text(&text), key);

	if (fd >= 0)
		close(fd);
	if (ids == NULL)
		return was_read;
	ids += strlen(key);
	return ids[strcspn(ids, "\t\n")] != '\t';
}

bool caller_is_administrator(const struct local_caller *caller)
{
	return (caller->is.uid == 0 || caller->is.uid == geteuid()) && shares_pid_namespace(caller);
}
