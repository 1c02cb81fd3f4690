/* SPDX-License-Identifier: Apache-2.0 */
/* The texts can hold secrets, so they travel in a file that exists only in memory. An environment variable names its
 * descriptor. Each field is a marker, '+' or '-' for NULL, and a text that ends with NUL. */
#include "daemon/handover.h"

#include "base/fault.h"
#include "base/file.h"
#include "base/hangup.h"
#include "base/io_source.h"
#include "base/log_queue.h"
#include "base/systemd.h"
#include "cli/print.h"
#include "monitor/monitor.h"
#include "setup/unit.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#define VARIABLE "TREFOIL_HANDOVER"
#define MAGIC NAME " handover "
#define SELF "/proc/self/exe" /* still this version after an upgrade has replaced the file */

enum { HANDOVER_MAX = 64 << 20, CHECK_MS = 90 * 1000 };
enum { RESTART_FILE, CHECK_FILES = 64 }; /* the numbers of the files in data_dir */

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
	    !file_read_fd(fd, HANDOVER_MAX, &bytes) || bytes.len < sizeof head)
		return out;
	at = buf_text(&bytes) + sizeof head;
	end = buf_text(&bytes) + bytes.len;
	out.purpose = (enum handover_purpose)(head[strlen(MAGIC)] - '0');
	out.file = next_field(&at, end, arena);
	out.settings = next_field(&at, end, arena);
	out.old_settings = next_field(&at, end, arena);
	out.failure = next_field(&at, end, arena);
	out.running.trust_domain = next_field(&at, end, arena);
	out.running.data_dir = next_field(&at, end, arena);
	out.running.ports = next_field(&at, end, arena);
	out.running.key_store = next_field(&at, end, arena);
	out.running.journal = next_field(&at, end, arena);
	return out;
}

struct handover handover_receive(int argc, char **argv, struct arena *arena)
{
	const char *variable = getenv(VARIABLE);
	int fd = variable != NULL ? (int)strtol(variable, NULL, 10) : -1;
	struct handover received = { 0 };

	unsetenv(VARIABLE);
	remember_start(argc, argv, arena);
	if (fd >= 0)
		received = read_handover(fd, arena);
	if (received.file != NULL && fd != STDIN_FILENO)
		close(fd);
	if (received.file != NULL) /* an exec of SELF names the process "exe" */
		prctl(PR_SET_NAME, program_invocation_short_name);
	return received;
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

static void encode(const struct handover *handover, const char *file, struct buf *bytes)
{
	const struct running *running = &handover->running;
	const char *const fields[] = {
		file,
		handover->settings,
		handover->old_settings,
		handover->failure,
		running->trust_domain,
		running->data_dir,
		running->ports,
		running->key_store,
		running->journal,
	};

	buf_printf(bytes, MAGIC "%d", handover->purpose);
	for (size_t i = 0; i < sizeof fields / sizeof *fields; i++) {
		buf_printf(bytes, "%c%s", fields[i] != NULL ? '+' : '-', fields[i] ?: "");
		buf_put(bytes, '\0');
	}
}

static enum code write_handover(const struct handover *handover, int *fd, struct err *err)
{
	OWN_BUF bytes = { 0 };

	encode(handover, handover->file, &bytes);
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

static enum code replace_process(const struct handover *handover, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	char *path = realpath(SELF, arena_alloc(arena, PATH_MAX)); /* NULL after an upgrade has replaced it */
	int fd;

	TRY(write_handover(handover, &fd, err));
	hangup_before_exec();
	if (fcntl(fd, F_SETFD, 0) == 0)
		execve(path ?: SELF, (char *const *)start.argv, (char *const *)environment_with(fd, arena));
	err_errno_text(err, CODE_INTERNAL, errno, "cannot run the server with the new shared settings", NULL);
	close(fd);
	return CODE_INTERNAL;
}

static const char *stored_path(const struct config *config, int number, struct arena *arena)
{
	return arena_printf(arena, "%s/node/handover-%d", config->data_dir, number);
}

/* --- in the monitor --- */

enum code handover_read_stored(const struct config *config, const char *file, int number, struct arena *arena,
			       struct handover *out, struct err *err)
{
	const char *path = stored_path(config, number, arena);
	int fd = open(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);

	if (fd < 0)
		return err_errno(err, CODE_UNAVAILABLE, errno, "open", path);
	*out = read_handover(fd, arena);
	out->file = file;
	close(fd);
	unlink(path);
	if (out->settings == NULL || out->purpose > HANDOVER_NEXT_START ||
	    (out->purpose == HANDOVER_NEXT_START && out->running.key_store == NULL) ||
	    (out->purpose == HANDOVER_START) != (number == RESTART_FILE))
		return err_set(err, CODE_DATA_LOSS, "%s is damaged", path);
	return CODE_OK;
}

static void exec_stored(const struct config *config, const char *file, int number)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct handover handover;
	struct err err = { 0 };

	if (handover_read_stored(config, file, number, arena, &handover, &err) == CODE_OK)
		replace_process(&handover, &err);
	show_error("", err.text);
}

void handover_exec_check(const struct config *config, const char *file, int number, int output)
{
	if (number != RESTART_FILE && setpgid(0, 0) == 0 && dup2(output, STDOUT_FILENO) >= 0 &&
	    dup2(output, STDERR_FILENO) >= 0)
		exec_stored(config, file, number);
	_exit(1);
}

void handover_exec_restart(const struct config *config, const char *file)
{
	exec_stored(config, file, RESTART_FILE);
}

/* --- in the server --- */

/* The shared settings hold no secret. */
static enum code store(const struct config *config, const struct handover *handover, int number, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF bytes = { 0 };

	encode(handover, NULL, &bytes);
	return file_replace(stored_path(config, number, arena), buf_span(&bytes), NULL, err);
}

static enum code await_check(int number, bool is_next_start, int output, int *status, struct err *err)
{
	struct monitor_message message = { MONITOR_CHECK_SETTINGS, number, .fds = { output }, .n_fds = 1 };
	bool has_ended;
	int channel;

	message.data[0] = is_next_start ? MONITOR_NEWEST_FILE : '\0';
	TRY(monitor_call(&message, MONITOR_CALL_MS, &channel, err));
	has_ended = message_receive(channel, CHECK_MS, &message) && message.type == MESSAGE_WAIT_STATUS;
	close(channel);
	*status = message.number;
	if (has_ended && *status == 0)
		return CODE_OK;
	return err_set(err, CODE_UNAVAILABLE, "the check of the settings was killed, or hangs");
}

/* These two have the results of unit_run_child. */
static enum code run_by_monitor(const struct config *config, const struct handover *handover, struct arena *arena,
				const char **out, int *status, struct err *err)
{
	static atomic_uint n_checks;
	int number = (int)(n_checks++ % CHECK_FILES) + 1, output;
	OWN_BUF text = { 0 };
	enum code rc;

	TRY(store(config, handover, number, err));
	output = memfd_create("check", MFD_CLOEXEC);
	if (output < 0)
		return err_errno(err, CODE_UNAVAILABLE, errno, "cannot start the check of the settings", NULL);
	rc = await_check(number, handover->purpose == HANDOVER_NEXT_START, output, status, err);
	lseek(output, 0, SEEK_SET);
	file_read_fd(output, FILE_READ_MAX, &text);
	close(output);
	*out = unit_clean_output(&text, arena);
	return rc;
}

static enum code run_directly(const struct handover *handover, struct arena *arena, const char **out, int *status,
			      struct err *err)
{
	struct child child = { start.argv, SELF, environment_with(STDIN_FILENO, arena) };
	enum code rc;

	TRY(write_handover(handover, &child.input, err));
	rc = unit_run_child(&child, arena, out, status, err);
	close(child.input);
	return rc;
}

enum code handover_to_child(const struct config *config, const struct handover *handover, struct arena *arena,
			    const char **out, struct err *err)
{
	int status = 0;
	enum code rc = monitor_runs() ? run_by_monitor(config, handover, arena, out, &status, err)
				      : run_directly(handover, arena, out, &status, err);

	if (rc == CODE_UNAVAILABLE && WIFEXITED(status) && WEXITSTATUS(status) != 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "%s", *out);
	if (rc == CODE_UNAVAILABLE && WIFSIGNALED(status) && WTERMSIG(status) == SIGALRM)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "the check did not finish in time; a disk, a plugin or a backup destination hangs");
	return rc;
}

enum code handover_restart(const struct config *config, const struct handover *handover, struct err *err)
{
	systemd_say(SYSTEMD_STARTING, "Restarting to apply the shared settings");
	log_flush();
	if (!monitor_runs())
		return replace_process(handover, err);
	TRY(store(config, handover, RESTART_FILE, err));
	_exit(MONITOR_EXIT_RESTART);
}
