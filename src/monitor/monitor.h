/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MONITOR_MONITOR_H
#define MONITOR_MONITOR_H

#include "config/config.h"

#include <sys/types.h>

/* The monitor is a child of the server that keeps the rights which the server gives up. It has one thread and no
 * listener. It trusts the configuration file, but no request of the server, and therefore not the shared settings.
 * It outlives a restart for new settings. If either process exits, so does the other. */

struct monitor_options {
	const struct config *config; /* before config_plugins */
	const struct config_flags *flags;
	int inherited; /* monitor_descriptor() before a restart; 0: none */

	void (*prepare)(void); /* runs once in the monitor; may be NULL */
	/* Runs in the key process, and never returns. The log goes to standard error. The
	 * signals that the server handles are blocked. */
	void (*key_process)(struct config *config, int fd);
};

/* Call it before the first thread starts. There is no monitor if the configuration needs none. */
enum code monitor_start(const struct monitor_options *options, struct err *err);
void monitor_stop(void);
int monitor_descriptor(void); /* must stay open across a restart; 0: there is no monitor */

/* Replaces the key process, and returns a SOCK_SEQPACKET connection to it. On any thread; blocks for a bounded time. */
enum code monitor_start_key_process(int *fd, struct err *err);

/* The main function of the monitor process. */
_Noreturn void monitor_serve(const struct monitor_options *options, pid_t server, int control);

#endif
