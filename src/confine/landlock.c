/* SPDX-License-Identifier: Apache-2.0 */
#include "confine/confine.h"

#include "base/arena.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <linux/capability.h>
#include <linux/landlock.h>
#include <stdint.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#define FS(right) LANDLOCK_ACCESS_FS_##right
#define FS_TRUNCATE (1ULL << 14) /* missing from the headers of Linux 6.1 */

enum { ABI_TRUNCATE = 3 };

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

/* The system call filter of a user's own unit may kill the caller, so a child tries first. */
static bool is_safe_to_call(void)
{
	int status = 0;
	pid_t child;

	if (prctl(PR_GET_SECCOMP) <= 0)
		return true;
	child = fork();
	if (child == 0) {
		prctl(PR_SET_DUMPABLE, 0);
		query_abi();
		drop_raw_io();
		_exit(0);
	}
	return child > 0 && TEMP_FAILURE_RETRY(waitpid(child, &status, 0)) == child && status == 0;
}

static uint64_t access_of(unsigned rights)
{
	uint64_t write = FS(WRITE_FILE) | FS(MAKE_REG) | (query_abi() >= ABI_TRUNCATE ? FS_TRUNCATE : 0);

	return (rights & CONFINE_READ ? FS(READ_FILE) : 0) | (rights & CONFINE_WRITE ? write : 0) |
	       (rights & CONFINE_REMOVE ? FS(REMOVE_FILE) | FS(REMOVE_DIR) : 0) |
	       (rights & CONFINE_EXECUTE ? FS(EXECUTE) : 0);
}

int confine_ruleset(unsigned rights)
{
	struct landlock_ruleset_attr denied = { FS(MAKE_SYM) | FS(MAKE_CHAR) | FS(MAKE_BLOCK) | FS(MAKE_FIFO) };

	if (!is_safe_to_call())
		return -1;
	denied.handled_access_fs |= access_of(rights);
	return (int)syscall(SYS_landlock_create_ruleset, &denied, sizeof denied, 0);
}

void confine_allow(int ruleset, const char *path, unsigned rights)
{
	struct landlock_path_beneath_attr rule = { access_of(rights), open(path, O_PATH | O_CLOEXEC) };
	struct stat st;

	if (rule.parent_fd < 0)
		return;
	if (fstat(rule.parent_fd, &st) == 0 && !S_ISDIR(st.st_mode))
		rule.allowed_access &= FS(READ_FILE) | FS(WRITE_FILE) | FS(EXECUTE) | FS_TRUNCATE;
	syscall(SYS_landlock_add_rule, ruleset, LANDLOCK_RULE_PATH_BENEATH, &rule, 0);
	close(rule.parent_fd);
}

bool confine_enforce(int ruleset)
{
	drop_raw_io();
	return prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0 && syscall(SYS_landlock_restrict_self, ruleset, 0) == 0;
}

/* A rule does not follow a directory that is replaced, so the nearest existing parent gets one too. */
bool confine_writes(const char *const *directories, size_t n)
{
	OWN_STRUCT(arena) arena = arena_new();
	int ruleset = confine_ruleset(CONFINE_WRITE);
	bool enforced;

	if (ruleset < 0)
		return false;
	for (size_t i = 0; i < n; i++) {
		char *parent;

		if (directories[i] == NULL)
			continue;
		confine_allow(ruleset, directories[i], CONFINE_WRITE);
		if (strcmp(directories[i], "/dev/null") == 0) /* but no other device */
			continue;
		parent = dirname(arena_strdup(arena, directories[i]));
		while (access(parent, F_OK) != 0 && strcmp(parent, ".") != 0 && strcmp(parent, "/") != 0)
			parent = dirname(parent);
		if (strcmp(parent, "/") != 0 || access(directories[i], F_OK) != 0)
			confine_allow(ruleset, parent, CONFINE_WRITE);
	}
	enforced = confine_enforce(ruleset);
	close(ruleset);
	return enforced;
}
