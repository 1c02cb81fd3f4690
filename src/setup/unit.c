/* SPDX-License-Identifier: Apache-2.0 */
/* Starts do not block, so that a command can show progress and notice a restart loop. plugin_host/process.h is not
 * used, because it needs an event loop. */
#include "setup/unit.h"

#include "base/clock.h"
#include "base/foreign_text.h"
#include "base/string_list.h"
#include "cli/print.h"
#include "cli/terminal.h"
#include "setup/waiter.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <stdlib.h>
#include <string.h>
#include <sys/statvfs.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
	TIMEOUT_MS = 90000, /* well above TimeoutStopSec of both units */
	OUTPUT_MAX = 256 << 10,
	JOURNAL_LINES = 10,
	EXIT_WAIT_MS = 2000,
	EXIT_POLL_MS = 100,
	FULL_DISK_BYTES = 8 << 20,
	POLICY_DENIES = 101, /* the exit code of policy-rc.d, as deb-systemd-invoke reads it */
};

/* The child gets its own process group, so that Ctrl-C does not cut a step short. Returns an errno. */
static int spawn(const struct child *child, int output, pid_t *pid)
{
	posix_spawn_file_actions_t actions;
	posix_spawnattr_t attributes;
	int why;

	posix_spawn_file_actions_init(&actions);
	posix_spawn_file_actions_adddup2(&actions, output, STDOUT_FILENO);
	posix_spawn_file_actions_adddup2(&actions, output, STDERR_FILENO);
	if (child->input > 0)
		posix_spawn_file_actions_adddup2(&actions, child->input, STDIN_FILENO);
	else
		posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0);
	posix_spawnattr_init(&attributes);
	posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETPGROUP);
	why = posix_spawnp(pid, child->program ?: child->argv[0], &actions, &attributes, (char *const *)child->argv,
			   child->environment != NULL ? (char *const *)child->environment : environ);
	posix_spawnattr_destroy(&attributes);
	posix_spawn_file_actions_destroy(&actions);
	return why;
}

/* Returns false at the time limit. */
static bool read_output(int fd, struct buf *out)
{
	int64_t deadline_ms = clock_mono_ms() + TIMEOUT_MS;

	for (int64_t left_ms = TIMEOUT_MS; left_ms > 0; left_ms = deadline_ms - clock_mono_ms()) {
		char chunk[1024];
		ssize_t n;

		if (poll(&(struct pollfd){ .fd = fd, .events = POLLIN }, 1, (int)left_ms) <= 0)
			continue;
		n = read(fd, chunk, sizeof chunk);
		if (n == 0 || (n < 0 && errno != EINTR))
			return true;
		if (n > 0 && out->len < OUTPUT_MAX)
			buf_append(out, chunk, (size_t)n);
	}
	return false;
}

const char *unit_clean_output(struct buf *output, struct arena *arena)
{
	while (output->len > 0 && output->data[output->len - 1] == '\n')
		output->len--;
	for (size_t i = 0; i < output->len; i++)
		if (output->data[i] < ' ' && output->data[i] != '\n')
			output->data[i] = ' ';
	return arena_strdup(arena, buf_text(output));
}

enum code unit_run_child(const struct child *child, struct arena *arena, const char **out, int *status, struct err *err)
{
	const char *const *argv = child->argv;
	OWN_BUF output = { 0 };
	int ends[2], why;
	bool finished;
	pid_t pid;

	if (pipe2(ends, O_CLOEXEC) != 0)
		return err_errno(err, CODE_INTERNAL, errno, "run", argv[0]);
	why = spawn(child, ends[1], &pid);
	close(ends[1]);
	finished = why == 0 && read_output(ends[0], &output);
	close(ends[0]);
	if (why != 0)
		return err_errno(err, CODE_UNAVAILABLE, why, "run", argv[0]);
	if (!finished)
		kill(-pid, SIGKILL);
	while (waitpid(pid, status, 0) < 0 && errno == EINTR)
		continue;
	if (!finished)
		return err_set(err, CODE_DEADLINE_EXCEEDED, "`%s %s` did not finish within %d s", argv[0], argv[1],
			       TIMEOUT_MS / 1000);
	*out = unit_clean_output(&output, arena);
	if (*status != 0)
		return err_set(err, CODE_UNAVAILABLE, "`%s %s` failed: %s", argv[0], argv[1], buf_text(&output));
	return CODE_OK;
}

enum code unit_command(const char *const *argv, struct arena *arena, const char **out, struct err *err)
{
	return unit_run_child(&(struct child){ argv }, arena, out, &(int){ 0 }, err);
}

bool unit_policy_denies(const struct unit *unit, const char *verb)
{
	const char *argv[] = { "/usr/sbin/policy-rc.d", unit->name, verb, NULL }, *output;
	struct err ignored;
	int status = 0;

	unit_run_child(&(struct child){ argv }, unit->setup->arena, &output, &status, &ignored);
	return WIFEXITED(status) && WEXITSTATUS(status) == POLICY_DENIES;
}

bool unit_has_systemd(void)
{
	return access("/run/systemd/system", F_OK) == 0; /* as sd_booted(3) */
}

/* The rest of the line that begins with `key`. */
static const char *property(struct arena *arena, const char *text, const char *key)
{
	for (const char *line = text; *line != '\0';) {
		size_t len = strcspn(line, "\n");

		if (strncmp(line, key, strlen(key)) == 0)
			return arena_strndup(arena, line + strlen(key), len - strlen(key));
		line += len + (line[len] == '\n');
	}
	return "";
}

enum code unit_state(const struct unit *unit, struct unit_state *out, struct err *err)
{
	static const char wanted[] = "LoadState,UnitFileState,ActiveState,SubState,Job,StatusText,ExecStart,"
				     "InvocationID,MainPID,Result,NRestarts";
	const char *argv[] = { "systemctl", "show", "-p", wanted, unit->name, NULL };
	struct arena *arena = unit->setup->arena;
	const char *text, *load, *active, *program;

	TRY(unit_command(argv, arena, &text, err));
	load = property(arena, text, "LoadState=");
	active = property(arena, text, "ActiveState=");
	program = property(arena, text, "ExecStart={ path=");
	*out = (struct unit_state){
		.installed = strcmp(load, "not-found") != 0,
		.masked = strcmp(load, "masked") == 0,
		.enabled = strcmp(property(arena, text, "UnitFileState="), "enabled") == 0,
		.active = strcmp(active, "active") == 0 || strcmp(active, "reloading") == 0,
		.busy = strcmp(active, "activating") == 0 || strcmp(active, "deactivating") == 0,
		.has_job = atol(property(arena, text, "Job=")) != 0,
		.sub_state = property(arena, text, "SubState="),
		.status = property(arena, text, "StatusText="),
		.program = arena_strndup(arena, program, strcspn(program, " ")),
		.invocation = property(arena, text, "InvocationID="),
		.result = property(arena, text, "Result="),
		.restarts = atol(property(arena, text, "NRestarts=")),
		.pid = (pid_t)atol(property(arena, text, "MainPID=")),
	};
	return CODE_OK;
}

enum code unit_require(const struct unit *unit, const char *alternative, struct err *err)
{
	const char *otherwise = alternative != NULL ? arena_printf(unit->setup->arena, ", or %s", alternative) : "";
	struct unit_state state;

	if (!unit_has_systemd())
		return err_set(err, CODE_FAILED_PRECONDITION, "systemd is not running on this machine%s%s",
			       alternative != NULL ? "; " : "", alternative != NULL ? alternative : "");
	TRY(unit_state(unit, &state, err));
	if (!state.installed)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the unit %s is not installed; install Trefoil as in docs/install.md%s", unit->name,
			       otherwise);
	if (state.masked)
		return err_set(err, CODE_FAILED_PRECONDITION, "the unit %s is masked; run `systemctl unmask %s`%s",
			       unit->name, unit->name, otherwise);
	return CODE_OK;
}

static enum code systemctl(const struct unit *unit, const char *verb, const char *option, struct err *err)
{
	const char *argv[] = { "systemctl", verb, unit->name, option, NULL }, *output;

	setup_say(unit->setup, "%s systemctl %s %s", unit->setup->dry_run ? "Would run" : "Running", verb, unit->name);
	return unit->setup->dry_run ? CODE_OK : unit_command(argv, unit->setup->arena, &output, err);
}

enum code unit_run(const struct unit *unit, const char *verb, struct err *err)
{
	return systemctl(unit, verb, NULL, err);
}

enum code unit_launch(struct unit *unit, const char *verb, struct err *err)
{
	struct unit_state state = { .invocation = "" };

	if (!unit->setup->dry_run)
		TRY(unit_state(unit, &state, err));
	/* If the service is already starting, "start" adopts that process. */
	unit->old_invocation = strcmp(verb, "start") == 0 && state.pid != 0 ? "" : state.invocation;
	unit->new_invocation = NULL;
	unit->launched_s = clock_wall_s();
	return systemctl(unit, verb, "--no-block", err);
}

/* `filter` selects the lines: the service's own, or also systemd's about it. */
static const char *journal(const struct unit *unit, const char *filter, int lines)
{
	struct arena *arena = unit->setup->arena;
	const char *count = arena_printf(arena, "--lines=%d", lines), *text = "";
	const char *since = arena_printf(arena, "--since=@%lld", (long long)unit->launched_s);
	struct err ignored;

	unit_command((const char *[]){ "journalctl", "--sync", NULL }, arena, &text, &ignored);
	if (unit_command((const char *[]){ "journalctl", "--quiet", "--output=cat", filter, count, since, NULL }, arena,
			 &text, &ignored) != CODE_OK)
		return "";
	return text;
}

const char *unit_journal(const struct unit *unit, int lines)
{
	struct arena *arena = unit->setup->arena;
	const char *own = journal(unit, arena_printf(arena, "_SYSTEMD_UNIT=%s", unit->name), lines);

	/* Only systemd can say why a process did not start at all. */
	return own[0] != '\0' ? own : journal(unit, arena_printf(arena, "--unit=%s", unit->name), lines);
}

void unit_print_journal(const struct unit *unit)
{
	const char *text = unit_journal(unit, JOURNAL_LINES);

	if (text[0] != '\0')
		terminal_say("The last log lines of %s:", unit->name);
	for (const char *line = text; *line != '\0';) {
		int len = (int)strcspn(line, "\n");

		terminal_say("    %.*s", len, line);
		line += len + (line[len] == '\n');
	}
}

static bool has_exited(const struct unit *unit, const struct unit_state *state)
{
	if (unit->new_invocation != NULL && strcmp(state->invocation, unit->new_invocation) != 0)
		return true;
	if (unit->new_invocation == NULL && state->has_job)
		return false; /* the state is still that of the old process */
	return !(state->active || state->busy) || strncmp(state->sub_state, "auto-restart", 12) == 0;
}

/* The field `error` of a log line in the text format, or else the whole line. */
static const char *logged_error(struct arena *arena, const char *line)
{
	static const char key[] = " error=\"";
	const char *at = strstr(line, key);
	OWN_BUF text = { 0 };

	if (at == NULL)
		return line;
	for (at += strlen(key); *at != '\0' && *at != '"'; at++) {
		if (at[0] == '\\' && (at[1] == '"' || at[1] == '\\'))
			at++;
		buf_put(&text, (uint8_t)*at);
	}
	return arena_strdup(arena, buf_text(&text));
}

/* The journal can lag behind, or lack the origin of a process's last lines, and with log_file it has no lines at all.
 * Our programs also put a failed start into the Status line, but systemd clears that line at the next start. */
static const char *exit_cause(const struct unit *unit, const struct unit_state *state)
{
	const char *line = unit_journal(unit, 1), *fatal = strstr(line, "level=fatal");
	bool is_same = unit->new_invocation != NULL && strcmp(state->invocation, unit->new_invocation) == 0;

	if (fatal != NULL)
		return fatal;
	if (strstr(line, "level=error") == NULL && is_same && state->status[0] != '\0')
		return state->status;
	return logged_error(unit->setup->arena, line);
}

enum code unit_poll(struct unit *unit, struct unit_state *out, struct err *err)
{
	struct unit_state state;

	TRY(unit_state(unit, &state, err));
	if (unit->new_invocation == NULL && state.invocation[0] != '\0' &&
	    strcmp(state.invocation, unit->old_invocation) != 0)
		unit->new_invocation = state.invocation;
	if (has_exited(unit, &state)) {
		const char *last = exit_cause(unit, &state);

		return err_set(err, CODE_ABORTED, "%s exited%s%s", unit->name, last[0] != '\0' ? ": " : "", last);
	}
	if (unit->new_invocation == NULL && state.has_job) {
		state.active = false;
		state.status = "";
	}
	*out = state;
	return CODE_OK;
}

enum code unit_await_active(struct unit *unit, int64_t timeout_ms, struct err *err)
{
	WAITER(waiter, arena_printf(unit->setup->arena, "%s to start", unit->name), timeout_ms);

	while (!unit->setup->dry_run) {
		struct unit_state state;
		enum code rc = unit_poll(unit, &state, err);

		if (rc == CODE_ABORTED)
			unit_print_journal(unit);
		if (rc != CODE_OK || state.active)
			return rc;
		TRY(waiter_pause(&waiter, state.status, err));
	}
	return CODE_OK;
}

/* An agent that keeps failing delays its exit, with the error in its Status line (agent/restart_delay.c). */
static const char *delayed_error(const struct unit_state *state)
{
	if (foreign_reason(FOREIGN_SERVICE, state->status) != REASON_RESTART_DELAYED)
		return NULL;
	return strchr(state->status, ':') + strlen(": ");
}

/* In a restart loop, systemd has the result and the Status line only between two processes, so this waits for the next
 * exit. False if the service is not set up: `init`, `join` and `enroll` enable the unit. */
static bool read_outage(const struct unit *unit, struct unit_state *state)
{
	for (int64_t until_ms = clock_mono_ms() + EXIT_WAIT_MS;; usleep(EXIT_POLL_MS * 1000)) {
		if (unit_state(unit, state, &(struct err){ 0 }) != CODE_OK)
			return false;
		if (!state->busy || state->pid == 0 || state->restarts == 0 || delayed_error(state) != NULL ||
		    clock_mono_ms() > until_ms)
			return state->enabled || state->busy || state->active;
	}
}

/* The server reads a temporary copy of its configuration, but the user has to edit the original. */
static const char *with_original_path(const char *error, struct arena *arena)
{
	return string_replace(arena, error, "/run/credentials/" NAME ".service/server.conf",
			      "/etc/" NAME "/server.conf");
}

/* On a full disk, the last error may only say "disk I/O error". Both units name their state directory after them. */
static void note_full_disk(struct buf *out, const char *name, struct arena *arena)
{
	const char *directory = arena_printf(arena, "/var/lib/%.*s", (int)strcspn(name, "."), name);
	struct statvfs disk;

	if (statvfs(directory, &disk) == 0 && disk.f_blocks > 0 && disk.f_bavail * disk.f_frsize < FULL_DISK_BYTES)
		buf_printf(out, "The disk of %s is full. Free some space, but delete nothing in that directory.\n",
			   directory);
}

const char *unit_explain_outage(const char *name, struct arena *arena)
{
	struct unit unit = { &(struct setup){ arena }, name };
	struct unit_state state;
	OWN_BUF text = { 0 };
	const char *error;

	if (!unit_has_systemd() || !read_outage(&unit, &state))
		return NULL;
	unit.new_invocation = state.invocation;
	error = delayed_error(&state);
	if (error == NULL && strcmp(state.result, "exit-code") == 0)
		error = exit_cause(&unit, &state);
	if (error != NULL)
		buf_printf(&text, "%s has failed. Its last error: %s\n", name,
			   printable(plain_error(with_original_path(error, arena))));
	else if (strcmp(state.result, "success") != 0)
		buf_printf(&text, "%s has failed with systemd's result '%s'.\n", name, state.result);
	else if (state.active)
		buf_printf(&text, "%s is running. Its configuration may name another socket.\n", name);
	else if (state.busy)
		buf_printf(&text, "%s is starting or stopping%s%s\n", name, state.status[0] != '\0' ? ": " : ".",
			   printable(plain_error(state.status)));
	else
		buf_printf(&text, "%s is stopped.\n", name);
	note_full_disk(&text, name, arena);
	buf_printf(&text, "To read its log, run `journalctl -u %s -n 20` as root", name);
	if (!state.active && !state.busy)
		buf_printf(&text, ". To start it, run `systemctl start %s`", name);
	return arena_strdup(arena, buf_text(&text));
}
