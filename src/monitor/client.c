/* SPDX-License-Identifier: Apache-2.0 */
/* The calls to the monitor. */
#include "monitor/inside.h"

#include "base/blocking.h"
#include "base/clock.h"
#include "base/file_access.h"
#include "base/log_output.h"
#include "base/systemd.h"
#include "config/settings.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

/* An event loop waits for these calls. */
enum { LAUNCH_MS = 10 * 1000, CALLER_MS = 1000, CALLER_PAUSE_MS = 10 * 1000 };

bool monitor_runs(void)
{
	return monitor.pid != 0;
}

bool monitor_limits_writes(void)
{
	const struct config *config = monitor.options.config;

	return monitor_runs() && config->confinement && !rules_has_module(config) && monitor.landlock_error == 0;
}

enum code monitor_call(struct monitor_message *message, int timeout_ms, int *channel, struct err *err)
{
	enum code rc = CODE_OK;
	int ends[2];
	bool sent;

	if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0)
		return err_errno(err, CODE_UNAVAILABLE, errno, "cannot call the server's main process", NULL);
	memmove(message->fds + 1, message->fds, message->n_fds++ * sizeof *message->fds);
	message->fds[0] = ends[1];
	sent = message_send(monitor.control, message);
	close(ends[1]);
	if (!sent || !message_receive(ends[0], timeout_ms, message))
		rc = err_set(
			err, CODE_UNAVAILABLE,
			"the server's main process (%d) does not answer; check that it is not stopped, and that no "
			"disk hangs",
			(int)monitor.pid);
	else if (message->type == MESSAGE_WAIT_STATUS)
		rc = err_set(err, CODE_UNAVAILABLE, "a helper process of the server was killed");
	else if (message->type != CODE_OK)
		rc = err_set(err, (enum code)message->type, "%s", message->data);
	if (rc == CODE_OK && channel != NULL)
		*channel = ends[0];
	else
		close(ends[0]);
	return rc;
}

enum code monitor_start_key_process(int *fd, struct err *err)
{
	struct monitor_message message = { MONITOR_KEY_PROCESS };

	TRY(monitor_call(&message, MONITOR_CALL_MS, fd, err));
	monitor.key_process_unconfined = message.number == 0;
	return CODE_OK;
}

/* Landlock hides other processes from the server. */
char *monitor_caller_program(int socket)
{
	BLOCKING_ALLOWED; /* the monitor answers at once, and is not asked for a while if it does not */
	struct monitor_message message = { MONITOR_CALLER_PROGRAM, .fds = { socket }, .n_fds = 1 };
	static _Atomic int64_t paused_until_ms;
	struct err why = { 0 };

	if (!monitor_limits_writes()) {
		program_of_peer(socket, message.data);
	} else if (clock_mono_ms() >= paused_until_ms && monitor_call(&message, CALLER_MS, NULL, &why) != CODE_OK) {
		paused_until_ms = clock_mono_ms() + CALLER_PAUSE_MS;
		log_warn("Audit records will lack the programs of local callers", KV("error", why.text));
		return NULL;
	}
	return message.data[0] != '\0' ? xstrdup(message.data) : NULL;
}

enum code monitor_deliver_config(const char *path, int fd, struct err *err)
{
	struct monitor_message message = { .fds = { fd }, .n_fds = 1 };
	int connection = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	struct sockaddr_un address = { AF_UNIX };
	bool refused;

	if (connection < 0)
		return err_errno(err, CODE_INTERNAL, errno, "socket", path);
	snprintf(address.sun_path, sizeof address.sun_path, "%s", path);
	refused = connect(connection, (const struct sockaddr *)&address, sizeof address) == 0 &&
		  !(message_send(connection, &message) && message_receive(connection, MONITOR_CALL_MS, &message));
	close(connection);
	if (refused)
		return err_set(err, CODE_UNAVAILABLE,
			       "the server's main process did not take the file; run the command again as root");
	return CODE_OK;
}

/* --- for the lower layers --- */

static bool notify(const char *lines, const char *status)
{
	struct monitor_message message = { MONITOR_NOTIFY };

	for (size_t i = 0; i < sizeof monitor_notify_lines / sizeof *monitor_notify_lines; i++)
		message.number |= (strstr(lines, monitor_notify_lines[i]) != NULL) << i;
	err_shorten(message.data, sizeof message.data, status);
	return message_send(monitor.control, &message);
}

static int access_log(int *fd)
{
	struct monitor_message message = { MONITOR_OPEN_LOG, fd == NULL };

	if (monitor_call(&message, -1, NULL, NULL) != CODE_OK)
		return EAGAIN;
	if (fd == NULL || message.number != 0)
		return message.number;
	*fd = message.fds[0];
	return message.n_fds > 0 ? 0 : EMFILE;
}

static pid_t launch_program(const struct process_options *options, int pipes[PROCESS_PIPES][2], int *channel)
{
	struct monitor_message message = { MONITOR_RUN_PROGRAM, .n_fds = MESSAGE_FDS - 1 };
	enum code rc;

	program_digest(options, message.data);
	memcpy(message.fds, pipes, message.n_fds * sizeof(int));
	rc = monitor_call(&message, LAUNCH_MS, channel, NULL);
	errno = rc == CODE_PERMISSION_DENIED ? EACCES : EAGAIN;
	return rc == CODE_OK ? message.number : -1;
}

static bool poll_program(int channel, int *status)
{
	struct monitor_message message;

	if (!message_receive(channel, 0, &message))
		return false;
	*status = message.number;
	return true;
}

void client_install(void)
{
	static const struct process_launcher launcher = { launch_program, poll_program };

	systemd_relay = notify;
	if (monitor.options.config->confinement)
		process_launcher = &launcher;
	if (!monitor_limits_writes())
		return;
	log_file_delegate = access_log;
	if (monitor.limits_reading)
		file_access_hint =
			"the confinement hides " SETTINGS_UPSTREAM_DIR " from the server process, so copy such a file "
			"elsewhere; if a directory on this path is newer than the process, restart the server";
}
