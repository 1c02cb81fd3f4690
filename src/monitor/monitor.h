/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MONITOR_MONITOR_H
#define MONITOR_MONITOR_H

#include "base/buf.h"
#include "monitor/message.h"

#include <sys/types.h>

/* The monitor is a child of the server that keeps the rights which the server gives up. It has one thread and no
 * listener. It trusts the configuration file, but no request of the server, and therefore not the shared settings.
 * It outlives a restart for new settings. If either process exits, so does the other. */

struct monitor_options {
	const struct config *config; /* after config_plugins */
	const struct config_flags *flags;

	struct span (*prepare)(void); /* runs once in the monitor, and maps memory that only key processes inherit */
	/* These two run in a new process, in which the signals that the server handles are blocked. */
	void (*key_process)(struct config *config, int fd);
	void (*check_settings)(const char *file, const struct monitor_message *request);
};

/* Starts the monitor and confines the server, as far as the configuration asks. Call it before the first thread starts.
 * After a restart, call monitor_resume instead, before anything opens a file. */
enum code monitor_start(const struct monitor_options *options, struct err *err);
enum code monitor_resume(int descriptor, const char *settings, struct err *err);
void monitor_stop(void);
int monitor_descriptor(void);              /* must stay open across a restart; 0: there is no monitor */
const char *monitor_confinement_gap(void); /* why the server is not fully confined; "": it is */

/* The other functions block for a bounded time, and any thread may call them. */

/* Replaces the key process, and returns a SOCK_SEQPACKET connection to it. */
enum code monitor_start_key_process(int *fd, struct err *err);

/* Has the monitor start a process, which becomes a child of the server. Returns -1 and errno after a failure. */
bool monitor_starts_programs(void);
pid_t monitor_spawn(const struct monitor_message *request);

/* Has the monitor read the configuration file again, or `fd` if root has passed the file. */
void monitor_reload(const char *settings, int fd);

/* For redirect.c. Returns `result`, unless Landlock may have denied the call. Then the file process repeats the call,
 * which blocks for as long as the original would. */
struct file_call {
	enum monitor_request type;
	int directory;
	const char *path, *to;
	int flags, mode;
};
int monitor_retry(int result, const struct file_call *call);

char *monitor_program_of(pid_t pid); /* the target of /proc/PID/exe, to be freed; NULL: unknown */

#endif
