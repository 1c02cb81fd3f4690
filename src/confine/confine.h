/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CONFINE_CONFINE_H
#define CONFINE_CONFINE_H

#include <stdbool.h>

/* Landlock and seccomp (docs/design/processes.md). Both restrict only the calling thread and its later threads and
 * children, so use them before the first thread starts. Apply Landlock first, because it may need to fork. Neither can
 * be undone. A denied call fails; it never kills. */

enum confine_rights {
	CONFINE_READ = 1,
	CONFINE_WRITE = 2,       /* and create regular files */
	CONFINE_SOCKETS = 4,     /* create sockets, and remove files */
	CONFINE_DIRECTORIES = 8, /* create and remove them */
	CONFINE_CHANGE = CONFINE_WRITE | CONFINE_SOCKETS | CONFINE_DIRECTORIES,
};

struct confine_rules {
	int fd;
	int error; /* the errno of the first failure; ENOSYS: Landlock is not available */
};

/* Begins rules that deny `rights` unless a rule allows them. All rules deny new symbolic links and devices, moves
 * between directories, and inspecting or signaling other processes. Listing a directory stays allowed. */
struct confine_rules confine_begin(unsigned rights);
/* A rule belongs to the file or directory that `path` names now. NULL and an unreachable path get none. */
void confine_allow(struct confine_rules *rules, const char *path, unsigned rights);
/* The same for the directory of `path`, and for the directory of its target if it is a symbolic link. */
void confine_allow_beside(struct confine_rules *rules, const char *path, unsigned rights);
/* Returns 0 or an errno. Enforces nothing if a rule has failed. */
int confine_enforce(struct confine_rules *rules);

enum confine_calls {
	CONFINE_WITH_PROGRAMS, /* no debugging of other processes, no namespaces, and no administration of the kernel */
	CONFINE_NO_PROGRAMS,   /* nor new processes, other programs, or signals to other processes */
	CONFINE_HELPER,        /* only files, memory, threads, and the sockets that are already open */
};
bool confine_calls(enum confine_calls profile); /* false: seccomp is not available */

#endif
