/* SPDX-License-Identifier: Apache-2.0 */
/* `restart`: restarts the service on this machine when the cluster can tolerate it.
 *
 * The package runs this command during an upgrade, so the running server can be of any release. */
#include "base/gotext.h"
#include "cli/terminal.h"
#include "cmd/commands.h"
#include "cmd/setup/restart_turn.h"
#include "config/config.h"
#include "setup/waiter.h"

#include <stdlib.h>
#include <string.h>

struct restart_options {
	struct cli_flags cli;
	const char *config;
	bool expand_env;
};

struct restart {
	struct arena *arena;
	struct unit unit;
	struct unit_state old; /* before the restart */
	struct restart_turn turn;
	bool from_package, expand_env;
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
	const struct config_flags flags = { path, restart->expand_env, "", "", "", "", "", "", "", 0, false };
	const char *argv[] = { program, "validate", "-config", path, restart->expand_env ? "-expandEnv" : NULL, NULL };
	struct config *config = arena_zalloc(restart->arena, sizeof *config);
	struct config_notes notes;

	if (unit_command((const char *[]){ program, "--version", NULL }, restart->arena, &restart->turn.version, err) !=
	    CODE_OK)
		return err_wrap(err, CODE_FAILED_PRECONDITION, "cannot run %s", program);
	if (unit_command(argv, restart->arena, &output, err) != CODE_OK) {
		output = output != NULL ? output : arena_strdup(restart->arena, err->text);
		last = strrchr(output, '\n');
		return err_set(err, CODE_INVALID_ARGUMENT, "version %s rejects %s: %s", restart->turn.version, path,
			       last != NULL ? last + 1 : output);
	}
	if (config_load(&flags, restart->arena, config, &notes, NULL) == CODE_OK)
		restart->turn.socket = config->socket_path;
	return CODE_OK;
}

/* --- restarting --- */

/* Returns why the node is not back yet, or NULL. */
static const char *why_not_back(const struct restart *restart, const struct unit_state *state, struct arena *arena)
{
	if (restart->unit.new_invocation == NULL)
		return "the old process is shutting down";
	if (!state->active)
		return state->status[0] != '\0' ? state->status : "the new process is starting";
	return restart_why_not_up(&restart->turn, state->pid, arena);
}

static enum code await_return(struct restart *restart, struct err *err)
{
	WAITER(waiter, "the server to restart", restart->turn.timeout_ms);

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
	if (unit_launch(&restart->unit, "restart", err) != CODE_OK) {
		restart_give_up_turn(restart->arena);
		return err->code;
	}
	if (await_return(restart, err) != CODE_OK)
		return err_set(err, CODE_UNAVAILABLE,
			       "the service is not ready after the restart: %s; see journalctl -u %s, "
			       "and do not restart another node yet",
			       arena_strdup(restart->arena, err->text), restart->unit.name);
	terminal_say(NAME ": version %s is running", restart->turn.version);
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
	if (restart->from_package && unit_policy_denies(&restart->unit, "restart")) {
		terminal_say(NAME
			     ": policy-rc.d denies the restart, so the old version keeps running. To apply the new "
			     "version, run " NAME " restart");
		return CODE_OK;
	}
	if (validate(restart, path, err) != CODE_OK || restart_await_turn(&restart->turn, err) != CODE_OK)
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
				   .unit = { .setup = &setup, .name = NAME ".service" },
				   .from_package = script != NULL && script[0] != '\0',
				   .expand_env = options->expand_env };
	enum code rc;

	restart.turn.unit = &restart.unit;
	restart.turn.timeout_ms = options->cli.timeout_ns > 1000000 ? options->cli.timeout_ns / 1000000 : 1;
	rc = check_and_restart(&restart, options->config, err);
	return rc == CODE_OK ? rc : err_wrap(err, rc, NAME);
}

static const struct flag flags[] = {
	FLAG_STRING(struct restart_options, config, "config", "/etc/" NAME "/server.conf",
		    "Path of the service's configuration file"),
	FLAG_BOOL(struct restart_options, expand_env, "expandEnv",
		  "Validate the file with your environment variables, for a service that runs with -expandEnv"),
	FLAG_DURATION(struct restart_options, cli.timeout_ns, "timeout", 300 * GO_SECOND,
		      "Time limit for the wait before the restart, and again for the wait after it"),
	FLAG_END,
};

const struct cli_command cmd_restart = {
	{ "restart", flags, .lenient = "config" }, sizeof(struct restart_options), run, .bare = true
};
