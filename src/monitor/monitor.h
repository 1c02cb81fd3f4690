/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MONITOR_MONITOR_H
#define MONITOR_MONITOR_H

#include "base/buf.h"
#include "config/config.h"
#include "monitor/message.h"

#include <signal.h>

/* The monitor is the main process of `run`. It keeps the rights that the server process gives up, and starts all other
 * processes (docs/design/processes.md). It trusts the configuration file, but nothing that comes from the server. */

/* Performs a request, and fills in the reply. */
typedef enum code monitor_handler(const struct config *config, const struct monitor_message *request,
				  struct monitor_message *reply, struct err *err);

struct monitor_options {
	const struct config *config; /* after config_plugins */
	bool allow_dump;
	bool expand_env;
	const char *runtime_directory; /* NULL: none */
	const char *delivery_socket;   /* where `reload` delivers the file; NULL: the monitor opens the file itself */

	struct span (*prepare)(void); /* runs once in the monitor, and maps memory that only key processes inherit */
	void (*key_process)(const struct config *config, int control);
	/* The others may be NULL. `file` is the text of the configuration file. */
	monitor_handler *backup_file;
	void (*check_settings)(const struct config *config, const char *file, int number, int output);
	void (*restart)(const struct config *config, const char *file);
};

enum { MONITOR_EXIT_RESTART = 100 }; /* the server's exit status that asks for a restart */

/* Makes this process the monitor, and returns in its child, which is the confined server. Does nothing if the
 * configuration has neither confinement nor a key process. Call it before the first thread starts. */
enum code monitor_start(const struct monitor_options *options, struct err *err);

/* --- in the server, from any thread --- */

bool monitor_runs(void);
bool monitor_limits_writes(void); /* only the monitor can change files outside data_dir */

/* A terminal and systemd signal all processes, so the server can get a signal twice. To tell the two apart, the monitor
 * forwards monitor_signals[i] as SIGRTMIN + i. */
enum { MONITOR_SIGNALS = 4 };
extern const int monitor_signals[MONITOR_SIGNALS];

/* Sends `message`, whose descriptors stay open, and replaces it with the reply. Blocks; -1: no timeout. Unless
 * `channel` is NULL, the caller must close *channel after a success. */
enum code monitor_call(struct monitor_message *message, int timeout_ms, int *channel, struct err *err);
enum { MONITOR_CALL_MS = 30 * 1000 };
enum { MONITOR_NEWEST_FILE = 'n' }; /* as data of MONITOR_CHECK_SETTINGS: use the file that root has last delivered */

/* Replaces the key process, and returns its control socket. */
enum code monitor_start_key_process(int *fd, struct err *err);

char *monitor_caller_program(int socket); /* the path of a local client's program, to be freed; NULL: unknown */

/* Tries what the confinement should prevent, and returns each gap as "KIND" or "KIND DETAIL". The kinds are listed in
 * proto/diagnostics.proto. `upstream_key` is a path, or NULL. Blocks. */
struct strings monitor_find_gaps(const struct config *config, const char *upstream_key, struct arena *arena);

/* --- in `reload` --- */

/* Gives the open configuration file to the monitor. Succeeds also if no monitor listens at `path`. */
enum code monitor_deliver_config(const char *path, int fd, struct err *err);

#endif
