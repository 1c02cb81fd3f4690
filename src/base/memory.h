/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_MEMORY_H
#define BASE_MEMORY_H

#include <stdint.h>

/* Bytes that this process may use: the least of the machine's memory, what its control groups allow (a container's limit,
 * MemoryMax= of a unit) and ulimit -v. */
uint64_t memory_allowed(void);

/* Releases the pages of the program's relocation table, which only the dynamic loader reads. In the statically linked
 * agent it has half a megabyte. Packed relocations would be small, but they need glibc 2.36. */
void memory_release_relocations(void);

#endif
