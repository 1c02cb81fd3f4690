/* SPDX-License-Identifier: Apache-2.0 */
/* How much memory the process may use, and who may read it. */
#include "base/memory.h"

#include "base/cgroup.h"
#include "base/log.h"

#include <errno.h>
#include <link.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <unistd.h>

static uint64_t least(uint64_t a, uint64_t b)
{
	return a < b ? a : b;
}

uint64_t memory_allowed(void)
{
	long pages = sysconf(_SC_PHYS_PAGES), size = sysconf(_SC_PAGESIZE);
	uint64_t limit = pages > 0 && size > 0 ? (uint64_t)pages * (uint64_t)size : UINT64_MAX;
	struct rlimit space;

	if (getrlimit(RLIMIT_AS, &space) == 0 && space.rlim_cur != RLIM_INFINITY)
		limit = least(limit, space.rlim_cur);
	return least(limit, cgroup_memory_limit(""));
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
