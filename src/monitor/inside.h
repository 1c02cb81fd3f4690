/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MONITOR_INSIDE_H
#define MONITOR_INSIDE_H

#include "monitor/monitor.h"
#include "plugin_host/process.h"

/* Set before the server process is forked. Afterward, each process has its own copy. */
extern struct monitor {
	struct monitor_options options;
	pid_t pid;                    /* of the monitor; 0: there is none */
	const char *plugin_directory; /* for the sockets of external plugins; NULL: none */

	/* Only in the monitor and its helpers. A descriptor is 0 if there is none. */
	char *file;    /* the text of the configuration file after a reload; NULL: that of the start */
	int delivered; /* the file from `reload` */
	int candidate; /* the copy that the last MONITOR_READ_CONFIG has made */

	/* Only in the server. */
	int control;
	bool limits_reading;
	int landlock_error;
	_Atomic bool key_process_unconfined;
} monitor;

/* monitor.c */
const char *monitor_file(void);

/* requests.c */
struct request_type {
	monitor_handler *handle;
	size_t min_fds, max_fds; /* with the channel */
	bool forks;              /* the handler runs in a new process, because it can block or does not return */
};
const struct request_type *request_accept(const struct monitor_message *request); /* NULL: it is invalid */
/* Sends the result of `handle`, or `refusal` if that is not NULL. */
void request_answer(const struct monitor_message *request, monitor_handler *handle, const struct err *refusal);
void program_of_peer(int socket, char path[MESSAGE_DATA]);
extern const char *const monitor_notify_lines[3];

/* programs.c */
void program_digest(const struct process_options *options, char digest[MESSAGE_DATA]);
monitor_handler program_run;
struct strings program_kubeconfigs(const struct config *config, struct arena *arena);

/* rules.c */
bool rules_has_module(const struct config *config);
struct strings rules_all_paths(const char *path, struct arena *arena); /* to a real path, through all mounts */
enum code rules_confine_server(const struct config *config, struct err *err);
bool rules_confine_key_process(const struct config *config);

/* client.c */
void client_install(void); /* makes the lower layers call the monitor for what the server cannot do itself */

#endif
