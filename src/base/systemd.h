/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_SYSTEMD_H
#define BASE_SYSTEMD_H

#include "base/arena.h"

#include <stdbool.h>
#include <sys/types.h>

/* sd_notify(3). Without NOTIFY_SOCKET nothing is said. */
void systemd_open(void); /* before any thread or plugin starts: takes the variable out of the environment */
bool systemd_listens(void);
bool systemd_say(const char *lines, const char *status); /* does not wait; false: it was not sent */
int systemd_watchdog_ms(int longest_ms);                 /* the pause between two WATCHDOG=1 */
#define SYSTEMD_STARTING "EXTEND_TIMEOUT_USEC=900000000\n" /* an armed watchdog waits as long as for a start */

/* Call it between fork and exec of a wrapped program. The program can then notify systemd, feed the watchdog, and use
 * activated sockets, as if systemd had started it. */
void systemd_pass_on(pid_t wrapper);

/* If it is set, it sends the message instead, because this is not the service's main process. */
extern bool (*systemd_relay)(const char *lines, const char *status);

/* The first directory in $RUNTIME_DIRECTORY, or NULL unless that is an absolute path. */
const char *systemd_runtime_directory(struct arena *arena);

#endif
