/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_DRILL_DRILL_FREEZE_H
#define CMD_DRILL_DRILL_FREEZE_H

#include "base/err.h"

#include <sys/types.h>

/* Stops a server's process with SIGSTOP. A guard process continues the server when the drill asks for it, or when the
 * drill exits for any reason, so an aborted drill leaves no frozen server behind. */
struct drill_freeze {
	pid_t guard;
	int fd; /* the guard waits for the end of this pipe */
};

enum code drill_freeze(pid_t server, struct drill_freeze *out, struct err *err);
void drill_thaw(struct drill_freeze *freeze);

#endif
