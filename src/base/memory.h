/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_MEMORY_H
#define BASE_MEMORY_H

#include <stdbool.h>
#include <stdint.h>

/* Bytes that this process may use: the least of the machine's memory, what its control groups allow (a container's limit,
 * MemoryMax= of a unit) and ulimit -v. */
uint64_t memory_allowed(void);

/* Names the input file that this thread parses from now on, or NULL. The name is not copied. A parsed file can
 * take thirty times its size. If memory runs out meanwhile, the process names the file and exits with status 1, before
 * the kernel kills it. So a program must not have begun to write. Defined in arena.c. */
void memory_for_input(const char *name);

/* Releases the pages of the program's relocation table, which only the dynamic loader reads. In the statically linked
 * agent it has half a megabyte. Packed relocations would be small, but they need glibc 2.36. */
void memory_release_relocations(void);

/* Disables core dumps, because the memory has private keys. Also keeps other processes of the user from reading it,
 * unless `is_workload`: an agent must be able to inspect a process that calls its Workload API. Logs a failure. */
void memory_protect_secrets(bool is_workload);

#endif
