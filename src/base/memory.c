/* SPDX-License-Identifier: Apache-2.0 */
/* The limits are files of the kernel. One that is not there, or says "max", limits nothing. */
#include "base/memory.h"

#include "base/log.h"

#include <errno.h>
#include <link.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <unistd.h>

enum { PATH_SIZE = 2048 };

#define V2 "/sys/fs/cgroup"
#define V1 "/sys/fs/cgroup/memory"

static uint64_t least(uint64_t a, uint64_t b)
{
	return a < b ? a : b;
}

static uint64_t read_limit(const char *folder, const char *file)
{
	char path[PATH_SIZE + 64], text[32] = "";
	unsigned long long limit;
	FILE *in;

	snprintf(path, sizeof path, "%s/%s", folder, file);
	in = fopen(path, "re");
	if (in == NULL)
		return UINT64_MAX;
	if (fgets(text, sizeof text, in) == NULL)
		text[0] = '\0';
	fclose(in);
	limit = strtoull(text, NULL, 10);
	return limit > 0 ? limit : UINT64_MAX; /* "max" */
}

/* Our own group and all above it: each of them counts. */
static uint64_t control_groups(void)
{
	char line[PATH_SIZE], folder[PATH_SIZE + sizeof V2] = V2;
	uint64_t limit = read_limit(V1, "memory.limit_in_bytes");
	FILE *in = fopen("/proc/self/cgroup", "re");

	if (in == NULL)
		return limit;
	while (fgets(line, sizeof line, in) != NULL)
		if (strncmp(line, "0::", 3) == 0)
			snprintf(folder, sizeof folder, V2 "%.*s", (int)strcspn(line + 3, "\n"), line + 3);
	fclose(in);
	for (char *slash;; *slash = '\0') {
		limit = least(limit, read_limit(folder, "memory.max"));
		slash = strrchr(folder, '/');
		if (slash == NULL || (size_t)(slash - folder) < strlen(V2))
			break;
	}
	return limit;
}

uint64_t memory_allowed(void)
{
	long pages = sysconf(_SC_PHYS_PAGES), size = sysconf(_SC_PAGESIZE);
	uint64_t limit = pages > 0 && size > 0 ? (uint64_t)pages * (uint64_t)size : UINT64_MAX;
	struct rlimit space;

	if (getrlimit(RLIMIT_AS, &space) == 0 && space.rlim_cur != RLIM_INFINITY)
		limit = least(limit, space.rlim_cur);
	return least(limit, control_groups());
}

static int release_relocations(struct dl_phdr_info *program, size_t size __attribute__((unused)),
			       void *ctx __attribute__((unused)))
{
	const uintptr_t page = (uintptr_t)sysconf(_SC_PAGESIZE);
	uintptr_t table = 0, len = 0, first, end;

	for (const ElfW(Dyn) *entry = _DYNAMIC; entry->d_tag != DT_NULL; entry++) {
		if (entry->d_tag == DT_RELA)
			table = entry->d_un.d_ptr;
		if (entry->d_tag == DT_RELASZ)
			len = entry->d_un.d_val;
	}
	if (table < program->dlpi_addr) /* on some architectures the loader leaves it as an offset */
		table += program->dlpi_addr;
	first = (table + page - 1) / page * page;
	end = (table + len) / page * page;
	if (first < end) /* the pages are never written, so the file still has their contents */
		madvise((void *)first, end - first, MADV_DONTNEED);
	return 1; /* the program is the first object */
}

void memory_release_relocations(void)
{
	dl_iterate_phdr(release_relocations, NULL);
}

/* RLIMIT_CORE alone does not stop a core_pattern that pipes the dump to a program. */
void memory_protect_secrets(bool is_workload)
{
	if (setrlimit(RLIMIT_CORE, &(struct rlimit){ 0, 0 }) != 0 ||
	    ((!is_workload || geteuid() == 0) && prctl(PR_SET_DUMPABLE, 0) != 0))
		log_warn("Failed to disable core dumps; a dump of this process would contain private keys",
			 KV("error", strerror(errno)));
}
