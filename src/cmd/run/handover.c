/* SPDX-License-Identifier: Apache-2.0 */
/* The texts can hold secrets, so they travel in a file that exists only in memory. An environment variable names its
 * descriptor. Each field is a marker, '+' or '-' for NULL, and a text that ends with NUL. */
#include "cmd/run/handover.h"

#include "base/fault.h"
#include "base/file.h"
#include "base/hangup.h"
#include "base/io_source.h"
#include "base/log_queue.h"
#include "base/systemd.h"
#include "monitor/monitor.h"
#include "setup/unit.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#define VARIABLE "TREFOIL_HANDOVER"
#define MAGIC NAME " handover "
#define SELF "/proc/self/exe" /* still this version after an upgrade has replaced the file */

enum { HANDOVER_MAX = 64 << 20 };

static struct {
	const char **argv;
	const char **environment; /* the first place is free for VARIABLE */
	size_t n_environment;
} start;

static void remember_start(int argc, char **argv, struct arena *arena)
{
	size_t n = 0;

	start.argv = arena_zalloc(arena, ((size_t)argc + 4) * sizeof *start.argv);
	start.argv[n++] = program_invocation_name;
	if (fault_is_allowed())
		start.argv[n++] = FAULT_FLAG;
	start.argv[n++] = "run";
	for (int i = 0; i < argc; i++)
		start.argv[n++] = arena_strdup(arena, argv[i]);
	for (start.n_environment = 2; environ[start.n_environment - 2] != NULL;)
		start.n_environment++;
	start.environment = arena_zalloc(arena, start.n_environment * sizeof *start.environment);
	memcpy(start.environment + 1, environ, (start.n_environment - 1) * sizeof *environ);
}

static const char *next_field(const char **at, const char *end, struct arena *arena)
{
	const char *field = *at;

	if (field >= end)
		return NULL;
	*at += strlen(field) + 1;
	return field[0] == '+' ? arena_strdup(arena, field + 1) : NULL;
}

/* A tool that repeats a process with its environment passes the variable without the file. */
static struct handover read_handover(int fd, struct arena *arena)
{
	struct handover out = { 0 };
	char head[sizeof MAGIC];
	const char *at, *end;
	OWN_BUF bytes = { 0 };

	if (file_pread(fd, head, sizeof head, 0) != sizeof head || memcmp(head, MAGIC, strlen(MAGIC)) != 0 ||
	    !file_read_fd(fd, HANDOVER_MAX, &bytes))
		return out;
	if (fd != STDIN_FILENO)
		close(fd);
	at = buf_text(&bytes) + sizeof head;
	end = buf_text(&bytes) + bytes.len;
	out.purpose = (enum handover_purpose)(head[strlen(MAGIC)] - '0');
	out.file = next_field(&at, end, arena);
	out.settings = next_field(&at, end, arena);
	out.old_settings = next_field(&at, end, arena);
	out.failure = next_field(&at, end, arena);
	out.monitor = (int)strtol(next_field(&at, end, arena) ?: "", NULL, 10);
	return out;
}

struct handover handover_receive(int argc, char **argv, struct arena *arena)
{
	const char *variable = getenv(VARIABLE);
	int fd = variable != NULL ? (int)strtol(variable, NULL, 10) : -1;

	unsetenv(VARIABLE);
	remember_start(argc, argv, arena);
	return fd >= 0 ? read_handover(fd, arena) : (struct handover){ 0 };
}

enum code handover_load(const struct handover *handover, const char *settings, const struct config_flags *flags,
			struct arena *arena, struct config *out, struct config_notes *notes, struct err *err)
{
	struct span text = { (const uint8_t *)handover->file, handover->file != NULL ? strlen(handover->file) : 0 };
	const struct io_reader source = io_from_span(&text);
	struct config_flags all = *flags;

	if (handover->file != NULL) {
		all.source = &source;
		all.settings = settings;
		all.expand_env = false; /* already done */
	}
	TRY(config_load(&all, arena, out, notes, err));
	out->has_password &= !flags->expand_env;
	return CODE_OK;
}

static enum code write_handover(const struct handover *handover, int *fd, struct err *err)
{
	const char *const fields[] = { handover->file, handover->settings, handover->old_settings, handover->failure };
	OWN_BUF bytes = { 0 };

	buf_printf(&bytes, MAGIC "%d", handover->purpose);
	for (size_t i = 0; i < sizeof fields / sizeof *fields; i++) {
		buf_printf(&bytes, "%c%s", fields[i] != NULL ? '+' : '-', fields[i] ?: "");
		buf_put(&bytes, '\0');
	}
	if (handover->purpose == HANDOVER_START)
		buf_printf(&bytes, "+%d", monitor_descriptor());
	*fd = memfd_create("handover", MFD_CLOEXEC);
	if (*fd >= 0 && file_pwrite(*fd, bytes.data, bytes.len, 0))
		return CODE_OK;
	err_errno_text(err, CODE_UNAVAILABLE, errno, "cannot pass the configuration to a new process", NULL);
	if (*fd >= 0)
		close(*fd);
	return CODE_UNAVAILABLE;
}

static const char **environment_with(int fd, struct arena *arena)
{
	const char **all = arena_memdup(arena, start.environment, start.n_environment * sizeof *all);

	all[0] = arena_printf(arena, VARIABLE "=%d", fd);
	return all;
}

static int spawn_by_monitor(const struct child *child, int output, pid_t *pid)
{
	const struct handover *handover = child->ctx;
	const struct strings texts = MESSAGE_TEXTS(handover->settings, handover->old_settings);

	*pid = monitor_spawn(
		&(struct monitor_message){ MONITOR_CHECK_SETTINGS, { handover->purpose }, texts, { output }, 1 });
	return *pid < 0 ? errno : 0;
}

void handover_exec_check(const char *file, const struct monitor_message *request)
{
	const struct handover handover = { request->numbers[0] == HANDOVER_PROPOSAL ? HANDOVER_PROPOSAL
										    : HANDOVER_CHECK,
					   file, request->texts.items[0], request->texts.items[1] };
	int fd;

	if (write_handover(&handover, &fd, NULL) == CODE_OK && setpgid(0, 0) == 0 && dup2(fd, STDIN_FILENO) >= 0 &&
	    dup2(request->fds[0], STDOUT_FILENO) >= 0 && dup2(request->fds[0], STDERR_FILENO) >= 0)
		execve(SELF, (char *const *)start.argv, (char *const *)environment_with(STDIN_FILENO, arena_new()));
}

enum code handover_to_child(const struct handover *handover, struct arena *arena, const char **out, struct err *err)
{
	struct child child = { start.argv, SELF, environment_with(STDIN_FILENO, arena) };
	int status = 0;
	enum code rc;

	child.spawn = monitor_starts_programs() ? spawn_by_monitor : NULL;
	child.ctx = handover;
	TRY(write_handover(handover, &child.input, err));
	rc = unit_run_child(&child, arena, out, &status, err);
	close(child.input);
	if (rc == CODE_UNAVAILABLE && WIFEXITED(status) && WEXITSTATUS(status) != 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "%s", *out);
	if (rc == CODE_UNAVAILABLE && WIFSIGNALED(status) && WTERMSIG(status) == SIGALRM)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "the check did not finish in time; a disk, a plugin or a backup destination hangs");
	return rc;
}

enum code handover_restart(const struct handover *handover, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	char *path = realpath(SELF, arena_alloc(arena, PATH_MAX)); /* the process keeps its name with the real path */
	int fd;

	TRY(write_handover(handover, &fd, err));
	systemd_say(SYSTEMD_STARTING, "Restarting to apply the shared settings");
	log_flush();
	hangup_before_exec();
	if (monitor_descriptor() > 0)
		fcntl(monitor_descriptor(), F_SETFD, 0);
	if (fcntl(fd, F_SETFD, 0) == 0)
		execve(path ?: SELF, (char *const *)start.argv, (char *const *)environment_with(fd, arena));
	err_errno_text(err, CODE_INTERNAL, errno, "cannot restart with the new shared settings", NULL);
	close(fd);
	return CODE_INTERNAL;
}
