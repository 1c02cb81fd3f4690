/* SPDX-License-Identifier: Apache-2.0 */
/* Everything that the server can make the monitor do. A request may come from an attacker. */
#include "monitor/inside.h"

#include "base/file.h"
#include "base/io_source.h"
#include "base/log_output.h"
#include "base/systemd.h"
#include "config/reload.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#define HANDLER(name)                                                                                                  \
	static enum code name(const struct config *config __attribute__((unused)),                                     \
			      const struct monitor_message *request __attribute__((unused)),                           \
			      struct monitor_message *reply __attribute__((unused)),                                   \
			      struct err *err __attribute__((unused)))

enum { SEALS = F_SEAL_WRITE | F_SEAL_GROW | F_SEAL_SHRINK };

const char *const monitor_notify_lines[3] = { "READY=1\n", "WATCHDOG=1\n", SYSTEMD_STARTING };

/* systemd listens only to the main process. Lines that it could not take go out with the next ones. */
HANDLER(notify)
{
	static unsigned unsent;
	OWN_BUF lines = { 0 };

	unsent |= (unsigned)request->number;
	for (size_t i = 0; i < sizeof monitor_notify_lines / sizeof *monitor_notify_lines; i++)
		if (unsent & 1U << i)
			buf_puts(&lines, monitor_notify_lines[i]);
	if (systemd_say(buf_text(&lines), request->data))
		unsent = 0;
	return CODE_OK;
}

HANDLER(run_key_process)
{
	reply->number = config->confinement && rules_confine_key_process(config);
	message_send(request->fds[0], reply);
	monitor.options.key_process(config, request->fds[0]);
	return CODE_OK;
}

HANDLER(check_settings)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *file = monitor_file();
	struct span text;

	if (request->data[0] == MONITOR_NEWEST_FILE && monitor.delivered != 0) {
		TRY(config_reload_read(monitor.delivered, config->path, monitor.options.expand_env, arena, &text, err));
		file = arena_strndup(arena, (const char *)text.data, text.len);
	}
	message_send(request->fds[0], reply);
	if (monitor.options.check_settings != NULL)
		monitor.options.check_settings(config, file, request->number, request->fds[1]);
	return err_set(err, CODE_UNAVAILABLE, "cannot start the check of the settings");
}

/* The server's descriptor is never read. It only shows that the delivered file belongs to this reload. */
static enum code open_delivered(const struct monitor_message *request, int *fd, struct err *err)
{
	struct stat delivered, expected;

	if (monitor.delivered == 0 || request->n_fds < 2 || fstat(monitor.delivered, &delivered) != 0 ||
	    fstat(request->fds[1], &expected) != 0 || delivered.st_dev != expected.st_dev ||
	    delivered.st_ino != expected.st_ino)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the server's main process has not received this file; run `systemctl reload " NAME
			       "` again as root, or restart the server");
	*fd = dup(monitor.delivered);
	return CODE_OK;
}

HANDLER(read_config)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct span text;
	enum code rc;
	int fd;

	TRY(monitor.options.delivery_socket != NULL ? open_delivered(request, &fd, err)
						    : config_reload_open(config->path, &fd, err));
	rc = config_reload_read(fd, config->path, monitor.options.expand_env, arena, &text, err);
	close(fd);
	TRY(rc);
	if (!file_pwrite(monitor.candidate, text.data, text.len, 0) ||
	    fcntl(monitor.candidate, F_ADD_SEALS, SEALS) != 0)
		return err_errno(err, CODE_UNAVAILABLE, errno, "copy", config->path);
	reply->fds[reply->n_fds++] = dup(monitor.candidate);
	return CODE_OK;
}

/* The seals show that the copy is complete, and that the server has not changed it. */
HANDLER(keep_config)
{
	OWN_STRUCT(arena) arena = arena_new();
	int seals = monitor.candidate > 0 ? fcntl(monitor.candidate, F_GET_SEALS) : -1;
	struct span text;

	if (seals < 0 || (seals & SEALS) != SEALS)
		return err_set(err, CODE_FAILED_PRECONDITION, "the main process has not read the configuration file");
	TRY(config_reload_read(monitor.candidate, config->path, false, arena, &text, err));
	free(monitor.file);
	monitor.file = xstrdup(arena_strndup(arena, (const char *)text.data, text.len));
	return CODE_OK;
}

HANDLER(open_log)
{
	if (config->log.file == NULL || (request->number != 0 && !config->log.rotation.enabled))
		return err_set(err, CODE_INVALID_ARGUMENT, "the configuration does not ask for this");
	reply->number = log_file_access(config->log.file, &config->log.rotation, request->number ? NULL : reply->fds);
	reply->n_fds = reply->number == 0 && request->number == 0;
	return CODE_OK;
}

HANDLER(backup_file)
{
	if (monitor.options.backup_file == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "this process takes no backups");
	return monitor.options.backup_file(config, request, reply, err);
}

void program_of_peer(int socket, char path[MESSAGE_DATA])
{
	struct ucred peer = { 0 };
	socklen_t len = sizeof peer;
	char link[32];
	ssize_t n;

	getsockopt(socket, SOL_SOCKET, SO_PEERCRED, &peer, &len);
	snprintf(link, sizeof link, "/proc/%d/exe", (int)peer.pid);
	n = readlink(link, path, MESSAGE_DATA - 1);
	path[n > 0 ? n : 0] = '\0';
}

HANDLER(caller_program)
{
	program_of_peer(request->fds[1], reply->data);
	return CODE_OK;
}

static const struct request_type types[MONITOR_REQUESTS] = {
	[MONITOR_NOTIFY] = { notify, 0, 0 },
	[MONITOR_KEY_PROCESS] = { run_key_process, 1, 1, .forks = true },
	[MONITOR_RUN_PROGRAM] = { program_run, MESSAGE_FDS, MESSAGE_FDS, .forks = true },
	[MONITOR_CHECK_SETTINGS] = { check_settings, 2, 2, .forks = true },
	[MONITOR_READ_CONFIG] = { read_config, 1, 2, .forks = true },
	[MONITOR_KEEP_CONFIG] = { keep_config, 1, 1 },
	[MONITOR_OPEN_LOG] = { open_log, 1, 1, .forks = true },
	[MONITOR_BACKUP_FILE] = { backup_file, 1, 1, .forks = true },
	[MONITOR_CALLER_PROGRAM] = { caller_program, 2, 2 },
};

const struct request_type *request_accept(const struct monitor_message *request)
{
	if (request->type < 0 || request->type >= MONITOR_REQUESTS || request->n_fds < types[request->type].min_fds ||
	    request->n_fds > types[request->type].max_fds)
		return NULL;
	if (request->type == MONITOR_READ_CONFIG) { /* the new process fills a file that the monitor keeps */
		if (monitor.candidate > 0)
			close(monitor.candidate);
		monitor.candidate = memfd_create("configuration", MFD_CLOEXEC | MFD_ALLOW_SEALING);
	}
	return &types[request->type];
}

void request_answer(const struct monitor_message *request, monitor_handler *handle, const struct err *refusal)
{
	struct monitor_message reply = { 0 };
	struct err err = { 0 };

	reply.type = (int)(refusal != NULL ? refusal->code : handle(monitor.options.config, request, &reply, &err));
	if (reply.type != CODE_OK)
		err_shorten(reply.data, sizeof reply.data, (refusal ?: &err)->text);
	if (request->n_fds > 0)
		message_send(request->fds[0], &reply);
	message_close(&reply);
}
