/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_CGROUP_H
#define BASE_CGROUP_H

#include <stdint.h>

/* The limits that control groups put on this process, such as a container's limits, or MemoryMax= and CPUQuota= of a
 * unit. UINT64_MAX: there is no limit. `root` is the directory that has proc and sys, and is "" except in tests. */
uint64_t cgroup_memory_limit(const char *root); /* in bytes */
uint64_t cgroup_cpu_limit(const char *root);    /* in cores, rounded up */

/* The number of cores that this process can keep busy, by its CPU affinity and its CPU quota. At least 1. */
unsigned cores_allowed(void);

#endif
