/* SPDX-License-Identifier: Apache-2.0 */
/* `restart`: restarts the service on this machine when the cluster can tolerate it.
 *
 * The package runs this command during an upgrade, so the running server can be of any release, and after a downgrade
 * the installed binary can be older, too. Nodes take turns through the restart lock (cmd/run/restart_lock.h). If a
 * member lacks the lock, they restart in name order instead, with the same pauses as the script of release 0.2.0. */
#include "base/clock.h"
#include "base/gotext.h"
#include "base/rand.h"
#include "cli/client.h"
#include "cli/interrupt.h"
#include "cli/terminal.h"
#include "cmd/commands.h"
#include "cmd/run/control.h"
#include "setup/unit.h"
#include "setup/waiter.h"

#include "cluster.pb-c.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum {
	PAUSE_MS = 15 * 1000,  /* a stopping node drains for 5 s, and the others see it as up until then */
	DEAD_MS = 60 * 1000,   /* a member that is down for so long is not merely restarting */
	SILENT_MS = 30 * 1000, /* for the local server, which may have just lost its leader */
	CALL_MS = 10 * 1000,
	JITTER_MS = 200, /* keeps two nodes from asking for the lock in step */
};

struct restart_options {
	struct cli_flags cli;
	const char *config;
};

struct restart {
	struct arena *arena;
	int64_t timeout_ms;
	struct unit unit;
	struct unit_state old; /* before the restart */
	const char *version;   /* of the installed binary */
	const char *socket;    /* in the configuration; NULL: unknown */
	bool from_package;
};

/* What the local server says about the cluster. */
struct snapshot {
	bool single;
	const Pb__ClusterStatus *status; /* NULL: a single server, or no answer */
	const Pb__ClusterMember *self;
	const char *error;   /* why there is no answer */
	const char *summary; /* each member's name, state and version */
	const char *down;    /* the names of the members that are not up; "": none */
	int64_t down_for_ms; /* all of those have been silent for at least so long */
};

/* --- the installed binary --- */

static bool runs_installed_binary(const struct restart *restart)
{
	const char *argv[] = { "cmp", "-s", arena_printf(restart->arena, "/proc/%d/exe", (int)restart->old.pid),
			       restart->old.program, NULL };
	struct err ignored;
	const char *output;

	return unit_command(argv, restart->arena, &output, &ignored) == CODE_OK;
}

static enum code validate(struct restart *restart, const char *path, struct err *err)
{
	const char *program = restart->old.program, *output = NULL, *last;
	const struct config_flags flags = { path, false, "", "", "", "", "", "", "", 0, false };
	struct config *config = arena_zalloc(restart->arena, sizeof *config);
	struct config_notes notes;

	if (unit_command((const char *[]){ program, "--version", NULL }, restart->arena, &restart->version, err) !=
	    CODE_OK)
		return err_wrap(err, CODE_FAILED_PRECONDITION, "cannot run %s", program);
	if (unit_command((const char *[]){ program, "validate", "-config", path, NULL }, restart->arena, &output,
			 err) != CODE_OK) {
		output = output != NULL ? output : arena_strdup(restart->arena, err->text);
		last = strrchr(output, '\n');
		return err_set(err, CODE_INVALID_ARGUMENT, "version %s rejects %s: %s", restart->version, path,
			       last != NULL ? last + 1 : output);
	}
	if (config_load(&flags, restart->arena, config, &notes, NULL) == CODE_OK)
		restart->socket = config->socket_path;
	return CODE_OK;
}

/* --- the cluster --- */

/* The service has its own /tmp. The usual paths help if socket_path is what the new configuration changes. */
static enum code connect_to_service(const struct restart *restart, pid_t pid, struct arena *arena, struct client **out,
				    struct err *err)
{
	const char *const paths[] = { restart->socket, CLI_SERVICE_SOCKET, CLI_SOCKET_PATH };
	struct client_options options = { .plain_path = true, .connect_timeout_ms = CALL_MS };

	for (size_t i = 0; i < sizeof paths / sizeof paths[0]; i++) {
		if (paths[i] == NULL)
			continue;
		options.unix_path = arena_printf(arena, "/proc/%d/root%s", (int)pid, paths[i]);
		if (access(options.unix_path, F_OK) == 0)
			return client_open(&options, out, err);
	}
	return err_set(err, CODE_UNAVAILABLE, "the server has not opened its socket");
}

static enum code fetch_status(const struct restart *restart, pid_t pid, struct arena *arena, Pb__ClusterStatus **out,
			      struct err *err)
{
	Pb__ClusterStatusRequest request = PB__CLUSTER_STATUS_REQUEST__INIT;
	OWN_STRUCT(client) client = NULL;

	TRY(connect_to_service(restart, pid, arena, &client, err));
	client_timeout(client, CALL_MS);
	return client_call(client, "/" NAME ".cluster.v1.Cluster/Status", &request, &pb__cluster_status__descriptor,
			   arena, (void **)out, err);
}

static bool is_up(const Pb__ClusterMember *member)
{
	return strcmp(member->state, "up") == 0;
}

static void summarize(struct snapshot *now, struct arena *arena)
{
	OWN_BUF summary = { 0 };
	OWN_BUF down = { 0 };

	now->down_for_ms = INT64_MAX;
	for (size_t i = 0; i < now->status->n_members; i++) {
		const Pb__ClusterMember *member = now->status->members[i];

		if (strcmp(member->state, "removed") == 0)
			continue;
		if (strcmp(member->name, now->status->node) == 0)
			now->self = member;
		buf_printf(&summary, "%s %s %s\n", member->name, member->state, member->version);
		if (is_up(member))
			continue;
		buf_printf(&down, "%s%s", down.len > 0 ? ", " : "", printable(member->name));
		if (member->last_contact_ms < now->down_for_ms)
			now->down_for_ms = member->last_contact_ms;
	}
	now->summary = arena_strdup(arena, buf_text(&summary));
	now->down = arena_strdup(arena, buf_text(&down));
}

static struct snapshot take_snapshot(const struct restart *restart, pid_t pid, struct arena *arena)
{
	struct snapshot now = { .summary = "", .down = "", .error = "this node is not a member" };
	struct err err = { 0 };
	Pb__ClusterStatus *status;
	enum code rc = fetch_status(restart, pid, arena, &status, &err);

	if (rc != CODE_OK) {
		now.single = rc == CODE_FAILED_PRECONDITION;
		now.error = arena_strdup(arena, printable(err.text));
		return now;
	}
	now.status = status;
	summarize(&now, arena);
	return now;
}

/* --- waiting for this node's turn --- */

static enum code send_control(enum control_command command, struct arena *arena, struct err *err)
{
	const char *reply;

	return control_call(&(struct control_request){ command, "", -1 }, arena, &reply, err);
}

static void unlock(struct arena *arena)
{
	struct err ignored;

	send_control(CONTROL_UNLOCK, arena, &ignored);
}

/* Without the lock: one pause for each earlier member that may be about to restart. In an upgrade, that is a member
 * with the old version. Returns why this node must wait, or NULL. */
static const char *wait_by_name(const struct restart *restart, const struct snapshot *now, int64_t stable_ms,
				struct arena *arena)
{
	bool is_upgrade = strcmp(now->self->version, restart->version) != 0;
	OWN_BUF earlier = { 0 };
	int64_t pause_ms = 0;

	for (size_t i = 0; i < now->status->n_members; i++) {
		const Pb__ClusterMember *member = now->status->members[i];

		if (!is_up(member) || strcmp(member->name, now->self->name) >= 0 ||
		    (is_upgrade && strcmp(member->version, restart->version) == 0))
			continue;
		buf_printf(&earlier, "%s%s", earlier.len > 0 ? ", " : "", printable(member->name));
		pause_ms += PAUSE_MS;
	}
	if (stable_ms >= pause_ms)
		return NULL;
	return arena_printf(arena, "pausing for %d s in case %s will restart first", (int)(pause_ms / 1000),
			    buf_text(&earlier));
}

/* Returns why this node must wait, or NULL. */
static const char *take_turn(const struct restart *restart, const struct snapshot *now, pid_t pid, int64_t stable_ms,
			     struct arena *arena)
{
	struct err err = { 0 };
	enum code rc = send_control(CONTROL_LOCK, arena, &err);

	if (rc == CODE_UNIMPLEMENTED)
		return wait_by_name(restart, now, stable_ms, arena);
	if (rc != CODE_OK) {
		interrupt_sleep((int64_t)(rand_unit() * JITTER_MS));
		return arena_strdup(arena, err.text);
	}
	/* A member that has stopped since `now` was not asked for the lock. */
	if (strcmp(take_snapshot(restart, pid, arena).summary, now->summary) == 0)
		return NULL;
	unlock(arena);
	return "the state of a member has changed";
}

struct progress {
	const char *summary; /* of the last snapshot */
	int64_t changed_ms;  /* when it last differed from the one before */
	int64_t clear_ms;    /* since when no member has been expected back; 0: one is */
};

/* Sets *wait to the reason for waiting, or to NULL if this node may restart now. Fails if waiting is useless. */
static enum code decide(const struct restart *restart, struct progress *progress, struct arena *arena,
			const char **wait, struct err *err)
{
	struct unit_state state;
	struct snapshot now;
	int64_t now_ms;

	TRY(unit_state(&restart->unit, &state, err));
	now = take_snapshot(restart, state.pid, arena);
	now_ms = clock_mono_ms();
	*wait = NULL;
	if (now.single)
		return CODE_OK;
	if (strcmp(now.summary, progress->summary) != 0)
		*progress = (struct progress){ arena_strdup(restart->arena, now.summary), now_ms, 0 };
	if (now.self == NULL) {
		*wait = arena_printf(arena, "cannot get the cluster status: %s", now.error);
		return now_ms - progress->changed_ms < SILENT_MS ? CODE_OK
								 : err_set(err, CODE_UNAVAILABLE, "%s", *wait);
	}
	if (now.down[0] != '\0') {
		*wait = arena_printf(arena, "not all cluster members are up: %s", now.down);
		if (now.down_for_ms < DEAD_MS && now_ms - progress->changed_ms < DEAD_MS)
			return CODE_OK;
		if (now.status->survives == 0 && now.self->voter)
			return err_set(err, CODE_FAILED_PRECONDITION,
				       "%s; restarting this node would cause quorum loss", *wait);
	}
	if (progress->clear_ms == 0)
		progress->clear_ms = now_ms;
	*wait = take_turn(restart, &now, state.pid, now_ms - progress->clear_ms, arena);
	return CODE_OK;
}

static enum code await_turn(const struct restart *restart, struct err *err)
{
	struct progress progress = { .summary = "", .changed_ms = clock_mono_ms() };
	WAITER(waiter, "a safe time to restart", restart->timeout_ms);

	for (;;) {
		OWN_STRUCT(arena) arena = arena_new();
		const char *wait;

		TRY(decide(restart, &progress, arena, &wait, err));
		if (wait == NULL)
			return CODE_OK;
		TRY(waiter_pause(&waiter, wait, err));
	}
}

/* --- restarting --- */

/* A package must respect the machine's policy (policy-rc.d), which can deny the restart. */
static enum code launch_from_package(struct restart *restart, bool *launched, struct err *err)
{
	const char *argv[] = { "deb-systemd-invoke", "restart", restart->unit.name, NULL }, *output = "";
	struct unit_state state;
	enum code rc;

	restart->unit.old_invocation = restart->old.invocation;
	restart->unit.launched_s = clock_wall_s();
	terminal_say("Running deb-systemd-invoke restart %s", restart->unit.name);
	rc = unit_command(argv, restart->arena, &output, err);
	if (rc != CODE_OK && rc != CODE_DEADLINE_EXCEEDED) /* after a timeout, systemd still has the job */
		return rc;
	if (output[0] != '\0')
		terminal_say("%s", output);
	TRY(unit_state(&restart->unit, &state, err));
	*launched = state.has_job || strcmp(state.invocation, restart->old.invocation) != 0;
	return CODE_OK;
}

/* Returns why the node is not back yet, or NULL. */
static const char *why_not_back(const struct restart *restart, const struct unit_state *state, struct arena *arena)
{
	struct snapshot now;

	if (restart->unit.new_invocation == NULL)
		return "the old process is shutting down";
	if (!state->active)
		return state->status[0] != '\0' ? state->status : "the new process is starting";
	now = take_snapshot(restart, state->pid, arena);
	if (now.single)
		return NULL;
	if (now.self == NULL)
		return now.error;
	if (!now.status->quorum)
		return "this node has no contact with a leader";
	return is_up(now.self) ? NULL : arena_printf(arena, "this node is %s", printable(now.self->state));
}

static enum code await_return(struct restart *restart, struct err *err)
{
	WAITER(waiter, "the server to restart", restart->timeout_ms);

	for (;;) {
		OWN_STRUCT(arena) arena = arena_new();
		struct unit_state state;
		const char *wait;

		TRY(unit_poll(&restart->unit, &state, err));
		wait = why_not_back(restart, &state, arena);
		if (wait == NULL)
			return CODE_OK;
		TRY(waiter_pause(&waiter, wait, err));
	}
}

static enum code restart_service(struct restart *restart, struct err *err)
{
	bool launched = true;
	enum code rc = restart->from_package ? launch_from_package(restart, &launched, err)
					     : unit_launch(&restart->unit, "restart", err);

	if (rc != CODE_OK || !launched) {
		unlock(restart->arena);
		return rc;
	}
	if (await_return(restart, err) != CODE_OK)
		return err_set(err, CODE_UNAVAILABLE,
			       "the service is not ready after the restart: %s; see journalctl -u %s",
			       arena_strdup(restart->arena, err->text), restart->unit.name);
	terminal_say(NAME ": version %s is running", restart->version);
	return CODE_OK;
}

static enum code check_and_restart(struct restart *restart, const char *path, struct err *err)
{
	TRY(setup_require_root(NAME " restart", err));
	TRY(unit_require(&restart->unit, NULL, err));
	TRY(unit_state(&restart->unit, &restart->old, err));
	if (restart->old.pid == 0) {
		terminal_say(NAME ": the service is not running, so there is nothing to restart");
		return CODE_OK;
	}
	if (restart->from_package && runs_installed_binary(restart))
		return CODE_OK; /* the same package was installed again */
	if (validate(restart, path, err) != CODE_OK || await_turn(restart, err) != CODE_OK)
		return err_set(err, CODE_ABORTED, "%s; the service was not restarted. To retry, run " NAME " restart",
			       arena_strdup(restart->arena, err->text));
	return restart_service(restart, err);
}

/* Messages begin with the program's name, because they also appear in the output of dpkg. */
static enum code run(struct cli *cli, const void *arg, struct err *err)
{
	const struct restart_options *options = arg;
	const struct setup setup = { .arena = cli->arena, .out = stderr };
	const char *script = getenv("DPKG_MAINTSCRIPT_NAME");
	struct restart restart = { .arena = cli->arena,
				   .timeout_ms =
					   options->cli.timeout_ns > 1000000 ? options->cli.timeout_ns / 1000000 : 1,
				   .unit = { .setup = &setup, .name = NAME ".service" },
				   .from_package = script != NULL && script[0] != '\0' };
	enum code rc;

	if (cli->rest.argc > 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       NAME ": unexpected argument %s; this command restarts the service on this machine",
			       go_quoted(cli->arena, cli->rest.argv[0]));
	rc = check_and_restart(&restart, options->config, err);
	return rc == CODE_OK ? rc : err_wrap(err, rc, NAME);
}

static const struct flag flags[] = {
	FLAG_STRING(struct restart_options, config, "config", "/etc/" NAME "/server.conf",
		    "Path of the service's configuration file"),
	FLAG_DURATION(struct restart_options, cli.timeout_ns, "timeout", 300 * GO_SECOND,
		      "Time limit for the wait before the restart, and again for the wait after it"),
	FLAG_END,
};

const struct cli_command cmd_restart = {
	{ "restart", flags }, sizeof(struct restart_options), run, .words = true, .bare = true
};
