/* SPDX-License-Identifier: Apache-2.0 */
/* The limits are files of the kernel. A file that is missing, or that says "max" or -1, limits nothing. With cgroup v1,
 * only the top group of each controller is read, which is a container's own group. */
#include "base/cgroup.h"

#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

enum { PATH_SIZE = 1024 };

#define MOUNT "/sys/fs/cgroup"

static FILE *open_in(const char *directory, const char *file)
{
	char path[PATH_SIZE + 64];

	snprintf(path, sizeof path, "%s%s", directory, file);
	return fopen(path, "re");
}

/* Returns the file's first or second number. */
static uint64_t read_limit(const char *directory, const char *file, int index)
{
	FILE *in = open_in(directory, file);
	char words[2][32];
	long long limit;

	if (in == NULL)
		return UINT64_MAX;
	limit = fscanf(in, "%31s %31s", words[0], words[1]) > index ? strtoll(words[index], NULL, 10) : 0;
	fclose(in);
	return limit > 0 ? (uint64_t)limit : UINT64_MAX;
}

/* With cgroup v2, the limits of the process's own group and of all groups above it apply. */
static uint64_t lowest_limit(const char *root, uint64_t (*limit_of)(const char *group))
{
	FILE *in = open_in(root, "/proc/self/cgroup");
	char line[PATH_SIZE], group[PATH_SIZE];
	int top = snprintf(group, sizeof group, "%s" MOUNT, root);
	uint64_t lowest = UINT64_MAX;

	if (in == NULL)
		return lowest;
	while (fgets(line, sizeof line, in) != NULL)
		if (strncmp(line, "0::", 3) == 0)
			snprintf(group + top, sizeof group - (size_t)top, "%.*s", (int)strcspn(line + 3, "\n"),
				 line + 3);
	fclose(in);
	for (char *slash;; *slash = '\0') {
		uint64_t limit = limit_of(group);

		lowest = MIN(lowest, limit);
		slash = strrchr(group + top, '/');
		if (slash == NULL)
			return lowest;
	}
}

static uint64_t memory_of(const char *group)
{
	return read_limit(group, "/memory.max", 0);
}

uint64_t cgroup_memory_limit(const char *root)
{
	uint64_t v1 = read_limit(root, MOUNT "/memory/memory.limit_in_bytes", 0), v2 = lowest_limit(root, memory_of);

	return MIN(v1, v2);
}

static uint64_t to_cores(uint64_t quota_us, uint64_t period_us)
{
	return quota_us == UINT64_MAX || period_us == UINT64_MAX ? UINT64_MAX : howmany(quota_us, period_us);
}

static uint64_t cores_of(const char *group)
{
	return to_cores(read_limit(group, "/cpu.max", 0), read_limit(group, "/cpu.max", 1));
}

uint64_t cgroup_cpu_limit(const char *root)
{
	uint64_t v1 = to_cores(read_limit(root, MOUNT "/cpu/cpu.cfs_quota_us", 0),
			       read_limit(root, MOUNT "/cpu/cpu.cfs_period_us", 0));
	uint64_t v2 = lowest_limit(root, cores_of);

	return MIN(v1, v2);
}

unsigned cores_allowed(void)
{
	cpu_set_t set;
	uint64_t affinity = sched_getaffinity(0, sizeof set, &set) == 0 ? (uint64_t)CPU_COUNT(&set) : 1;
	uint64_t quota = cgroup_cpu_limit("");

	return (unsigned)MIN(affinity, quota);
}
