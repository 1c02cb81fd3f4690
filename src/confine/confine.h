/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CONFINE_CONFINE_H
#define CONFINE_CONFINE_H

#include <stdbool.h>
#include <stddef.h>

/* Landlock and seccomp (docs/reference/confinement.md). Both restrict only the calling thread and its later threads and
 * children, so use them before the first thread starts. Neither can be undone. A denied call fails; it never kills. */

enum confine_rights {
	CONFINE_READ = 1,
	CONFINE_WRITE = 2, /* and create regular files */
	CONFINE_REMOVE = 4,
	CONFINE_EXECUTE = 8,
};

/* Returns a Landlock ruleset that denies `rights` unless a rule allows them, or -1 if Landlock is not available. Every
 * ruleset denies symbolic links, new devices, moves between directories, and the inspection of other processes. Listing
 * and creating directories, and creating sockets, stay allowed. */
int confine_ruleset(unsigned rights);
/* A rule belongs to the file or directory that `path` names now. A missing path gets none. */
void confine_allow(int ruleset, const char *path, unsigned rights);
bool confine_enforce(int ruleset); /* leaves errno */

/* Allows writing only near these directories, which may be NULL, and may be created or replaced later. */
bool confine_writes(const char *const *directories, size_t n);

enum confine_calls {
	CONFINE_SERVER,  /* no debugging of other processes, and no administration of the kernel */
	CONFINE_NO_EXEC, /* nor other programs */
	CONFINE_HELPER,  /* only files, memory, threads, and the sockets that are already open */
};
bool confine_calls(enum confine_calls profile); /* false: seccomp is not available */

#endif
