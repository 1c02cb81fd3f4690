/* SPDX-License-Identifier: Apache-2.0 */
/* The limits of control groups, from a copy of the kernel's files. */
#include "base/cgroup.h"

#include "base/file.h"
#include "lib/test.h"

#include <libgen.h>
#include <stdio.h>

static char root[256];

static void put(const char *file, const char *text)
{
	char path[512];
	FILE *out;

	snprintf(path, sizeof path, "%s%s", root, file);
	CHECK_NUM(file_make_folders(dirname(path), 0700, NULL), CODE_OK);
	snprintf(path, sizeof path, "%s%s", root, file);
	out = fopen(path, "w");
	CHECK(out != NULL && fputs(text, out) >= 0 && fclose(out) == 0);
}

static void begin(const char *name, const char *groups)
{
	snprintf(root, sizeof root, "%s/%s", test_dir(), name);
	put("/proc/self/cgroup", groups);
}

TEST(a_cpu_quota_is_rounded_up_to_whole_cores)
{
	static const struct {
		const char *text;
		uint64_t cores;
	} cases[] = {
		{ "10000 100000\n", 1 }, { "100000 100000\n", 1 },       { "150000 100000\n", 2 },
		{ "40000 10000\n", 4 },  { "max 100000\n", UINT64_MAX }, { "50000 0\n", UINT64_MAX },
		{ "", UINT64_MAX },
	};

	begin("container", "0::/\n");
	CHECK_NUM(cgroup_cpu_limit(root), UINT64_MAX);
	for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
		put("/sys/fs/cgroup/cpu.max", cases[i].text);
		CHECK_NUM(cgroup_cpu_limit(root), cases[i].cores);
	}
}

TEST(the_lowest_limit_of_the_own_group_and_its_ancestors_applies)
{
	begin("unit", "0::/system.slice/trefoil.service\n");
	put("/sys/fs/cgroup/other.slice/cpu.max", "100000 100000\n");
	put("/sys/fs/cgroup/system.slice/cpu.max", "300000 100000\n");
	put("/sys/fs/cgroup/system.slice/memory.max", "max\n");
	put("/sys/fs/cgroup/system.slice/trefoil.service/cpu.max", "800000 100000\n");
	put("/sys/fs/cgroup/system.slice/trefoil.service/memory.max", "4096\n");
	CHECK_NUM(cgroup_cpu_limit(root), 3);
	CHECK_NUM(cgroup_memory_limit(root), 4096);
}

TEST(a_container_has_limits_with_cgroup_v1_too)
{
	begin("v1", "4:memory:/docker/1\n1:cpu,cpuacct:/docker/1\n");
	put("/sys/fs/cgroup/cpu/cpu.cfs_period_us", "100000\n");
	put("/sys/fs/cgroup/cpu/cpu.cfs_quota_us", "-1\n");
	CHECK_NUM(cgroup_cpu_limit(root), UINT64_MAX);
	put("/sys/fs/cgroup/cpu/cpu.cfs_quota_us", "250000\n");
	put("/sys/fs/cgroup/memory/memory.limit_in_bytes", "8192\n");
	CHECK_NUM(cgroup_cpu_limit(root), 3);
	CHECK_NUM(cgroup_memory_limit(root), 8192);
}
