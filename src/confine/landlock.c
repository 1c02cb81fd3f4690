/* SPDX-License-Identifier: Apache-2.0 */
#include "confine/confine.h"

#include "base/arena.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <linux/capability.h>
#include <linux/landlock.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#define FS(right) LANDLOCK_ACCESS_FS_##right
/* These are missing from the headers of Linux 6.1. */
#define FS_TRUNCATE (1ULL << 14)
#define SCOPE_SIGNAL (1ULL << 1)
struct ruleset {
	uint64_t files, network, scopes;
};

enum { ABI_TRUNCATE = 3, ABI_SCOPES = 6 };

static long query_abi(void)
{
	return syscall(SYS_landlock_create_ruleset, NULL, 0, LANDLOCK_CREATE_RULESET_VERSION);
}

/* With this capability, root reads all memory in /proc/kcore. */
static void drop_raw_io(void)
{
	struct __user_cap_header_struct header = { _LINUX_CAPABILITY_VERSION_3 };
	struct __user_cap_data_struct sets[2] = { 0 };

	if (syscall(SYS_capget, &header, sets) != 0 || (sets[0].permitted & 1U << CAP_SYS_RAWIO) == 0)
		return;
	sets[0].permitted &= ~(1U << CAP_SYS_RAWIO);
	sets[0].effective &= ~(1U << CAP_SYS_RAWIO);
	syscall(SYS_capset, &header, sets);
}

/* Returns 0 or an errno. The system call filter of a user's own unit may kill the caller, so a child tries first. */
static int check_support(void)
{
	int status = 0;
	pid_t child;

	if (prctl(PR_GET_SECCOMP) > 0) {
		child = fork();
		if (child == 0) {
			prctl(PR_SET_DUMPABLE, 0);
			query_abi();
			drop_raw_io();
			_exit(0);
		}
		if (child < 0 || TEMP_FAILURE_RETRY(waitpid(child, &status, 0)) != child)
			return errno;
	}
	return status == 0 && query_abi() > 0 ? 0 : ENOSYS;
}

static uint64_t access_of(unsigned rights)
{
	uint64_t write = FS(WRITE_FILE) | FS(MAKE_REG) | (query_abi() >= ABI_TRUNCATE ? FS_TRUNCATE : 0);

	return (rights & CONFINE_READ ? FS(READ_FILE) : 0) | (rights & CONFINE_WRITE ? write : 0) |
	       (rights & CONFINE_SOCKETS ? FS(MAKE_SOCK) | FS(REMOVE_FILE) : 0) |
	       (rights & CONFINE_DIRECTORIES ? FS(MAKE_DIR) | FS(REMOVE_DIR) : 0);
}

struct confine_rules confine_begin(unsigned rights)
{
	struct ruleset denied = { FS(MAKE_SYM) | FS(MAKE_CHAR) | FS(MAKE_BLOCK) | FS(MAKE_FIFO) };
	struct confine_rules rules = { -1, check_support() };

	if (rules.error != 0)
		return rules;
	denied.files |= access_of(rights);
	denied.scopes = query_abi() >= ABI_SCOPES ? SCOPE_SIGNAL : 0;
	rules.fd = (int)syscall(SYS_landlock_create_ruleset, &denied, sizeof denied, 0);
	rules.error = rules.fd < 0 ? errno : 0;
	return rules;
}

/* It does not call stat, which would wait for the server of a network file system. */
void confine_allow(struct confine_rules *rules, const char *path, unsigned rights)
{
	struct landlock_path_beneath_attr rule;

	if (path == NULL || rules->error != 0)
		return;
	rule.allowed_access = access_of(rights);
	rule.parent_fd = open(path, O_PATH | O_CLOEXEC);
	if (rule.parent_fd < 0)
		return;
	if (syscall(SYS_landlock_add_rule, rules->fd, LANDLOCK_RULE_PATH_BENEATH, &rule, 0) != 0) {
		rule.allowed_access &= FS(READ_FILE) | FS(WRITE_FILE) | FS_TRUNCATE; /* EINVAL: it is no directory */
		if (errno == EINVAL && (rule.allowed_access == 0 || syscall(SYS_landlock_add_rule, rules->fd,
									    LANDLOCK_RULE_PATH_BENEATH, &rule, 0) == 0))
			errno = 0;
		rules->error = errno == EBADFD ? 0 : errno; /* a pipe needs no rule */
	}
	close(rule.parent_fd);
}

void confine_allow_beside(struct confine_rules *rules, const char *path, unsigned rights)
{
	OWN_STRUCT(arena) arena = arena_new();
	char *target = path != NULL ? realpath(path, arena_alloc(arena, PATH_MAX)) : NULL;

	if (path != NULL)
		confine_allow(rules, dirname(arena_strdup(arena, path)), rights);
	if (target != NULL)
		confine_allow(rules, dirname(target), rights);
}

int confine_enforce(struct confine_rules *rules)
{
	if (rules->error == 0) {
		drop_raw_io();
		if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0 ||
		    syscall(SYS_landlock_restrict_self, rules->fd, 0) != 0)
			rules->error = errno;
	}
	if (rules->fd >= 0)
		close(rules->fd);
	return rules->error;
}
