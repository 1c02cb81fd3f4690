/* SPDX-License-Identifier: Apache-2.0 */
/* The command `enroll`. It makes its checks and attests first. Only then does it stop an old agent, write the files,
 * and start the service. Every step can be repeated with the same token. */
#include "agent/commands/enroll.h"

#include "agent/commands/commands.h"
#include "base/clock.h"
#include "base/file.h"
#include "base/gotext.h"
#include "base/gotime.h"
#include "base/path.h"
#include "base/string_list.h"
#include "cli/client.h"
#include "cli/token_argument.h"
#include "health.pb-c.h"
#include "net/place.h"
#include "setup/unit.h"
#include "setup/waiter.h"

#include <string.h>

#define UNIT NAME "-agent.service"
#define NO_START "pass -no-start to only attest and write the files"

enum { CHECK_MS = 2000 };

/* --- the agent on this machine --- */

static enum code check_health(const char *socket_path, struct err *err)
{
	const struct client_options options = { .unix_path = socket_path,
						.plain_path = true,
						.connect_timeout_ms = CHECK_MS };
	const Pb__HealthCheckRequest request = PB__HEALTH_CHECK_REQUEST__INIT;
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(client) client = NULL;
	Pb__HealthCheckResponse *reply;

	TRY(client_open(&options, &client, err));
	client_timeout(client, CHECK_MS);
	TRY(client_rpc(client, RPC(Check, &request, &reply), arena, err));
	if (reply->status != PB__HEALTH_CHECK_RESPONSE__SERVING_STATUS__SERVING)
		return err_set(err, CODE_UNAVAILABLE, "the agent is not ready; see `journalctl -u " NAME "-agent`");
	return CODE_OK;
}

static bool listens(const char *socket_path)
{
	return place_probe(socket_path, &(pid_t){ 0 }) == 0;
}

/* Returns the flag that `word` passes, if the service would then miss the identity or the socket of this enrollment. */
static const char *conflicting_flag(const char *word)
{
	static const char *const flags[] = { "-joinToken", "-joinTokenFile", "-config",
					     "-dataDir",   "-socketPath",    "-trustDomain" };

	word += word[0] == '-' && word[1] == '-';
	for (size_t i = 0; i < sizeof flags / sizeof flags[0]; i++)
		if (strcmp(word, flags[i]) == 0)
			return flags[i];
	return NULL;
}

static enum code check_service_flags(const struct enrollment *e, struct err *err)
{
	static const char path[] = "/etc/" NAME "/agent.env", separators[] = " \t\r=\"'\\";
	struct span text;
	char *rest, *line;

	if (file_read(path, e->setup.arena, &text, NULL) != CODE_OK)
		return CODE_OK;
	rest = arena_strdup(e->setup.arena, (const char *)text.data);
	/* TREFOIL_FLAGS can continue over several lines, so only comments are skipped. */
	while ((line = strsep(&rest, "\n")) != NULL) {
		if (strchr("#;", line[strspn(line, " \t")]) != NULL)
			continue;
		for (const char *word; (word = strsep(&line, separators)) != NULL;)
			if (conflicting_flag(word) != NULL)
				return err_set(
					err, CODE_FAILED_PRECONDITION,
					"%s passes %s to the agent, which would override this enrollment; remove "
					"that flag from TREFOIL_FLAGS, and " ENROLL_AGAIN,
					path, conflicting_flag(word));
	}
	return CODE_OK;
}

/* A token that is pasted on the wrong machine must not take the SVIDs away from that machine's workloads. */
static enum code check_replaceable(struct enrollment *e, const struct unit *unit, struct err *err)
{
	struct stored_identity old = agent_stored_identity(e->old_data_dir, e->old_keys_path, e->setup.arena);
	struct unit_state state = { 0 };

	if (!e->options->no_start)
		TRY(unit_state(unit, &state, err));
	if (state.pid == 0 && !state.busy && (listens(e->old_socket) || listens(e->config.socket_path)))
		return err_set(err, CODE_FAILED_PRECONDITION, "an agent is running at %s; stop it, and " ENROLL_AGAIN,
			       listens(e->old_socket) ? e->old_socket : e->config.socket_path);
	e->replaced_id = old.spiffe_id;
	if (!state.active || old.spiffe_id == NULL || old.expires_s <= clock_wall_s() || e->options->replace)
		return CODE_OK;
	return err_set(err, CODE_ALREADY_EXISTS,
		       "this machine already runs an enrolled agent, %s; pass -replace to give it the identity of this "
		       "token instead (the token was not used)",
		       printable(old.spiffe_id));
}

/* --- the service --- */

static enum code await_sync(const struct enrollment *e, struct unit *unit, struct err *err)
{
	WAITER(waiter, "the agent to sync with a server", e->timeout_ms);

	for (;;) {
		struct unit_state state;
		struct err why = { 0 };

		TRY(unit_poll(unit, &state, err));
		if (check_health(e->config.socket_path, &why) == CODE_OK)
			return CODE_OK;
		TRY(waiter_pause(&waiter, why.text, err));
	}
}

static enum code start(const struct enrollment *e, struct unit *unit, bool config_changed, struct err *err)
{
	const struct config_agent *agent = e->config.agent;
	struct unit_state state;
	struct err ignored;
	enum code rc;

	TRY(unit_state(unit, &state, err));
	if (!state.enabled)
		TRY(unit_run(unit, "enable", err));
	TRY(unit_launch(unit, config_changed && state.active ? "restart" : "start", err));
	rc = unit_await_active(unit, e->timeout_ms, err);
	if (rc == CODE_OK && !e->setup.dry_run && (agent->serves_workload_api || agent->serves_sds))
		rc = await_sync(e, unit, err);
	if (rc != CODE_ABORTED)
		return rc;
	unit_run(unit, "stop", &ignored); /* or systemd would restart it forever */
	return err_wrap(err, rc, "the agent failed and was stopped; fix the cause, and run this command again");
}

static enum code stop(const struct unit *unit, struct err *err)
{
	struct unit_state state;

	TRY(unit_state(unit, &state, err));
	return state.active || state.busy ? unit_run(unit, "stop", err) : CODE_OK;
}

/* --- the command --- */

static void report(struct cli *cli, const struct enrollment *e)
{
	const struct enroll_options *o = e->options;
	const struct enrollment_token *token = &e->token;
	const char *alias = arena_printf(cli->arena, "spiffe://%s%s", token->trust_domain, token->alias_path);
	const char *parent_id = token->alias_path[0] != '\0' ? alias : e->agent_id;

	if (cli_json(cli)) {
		print_object(stdout, J_OPT("agent_id", o->dry_run ? NULL : e->agent_id),
			     J_OPT("parent_id", o->dry_run && parent_id != alias ? NULL : parent_id),
			     J_STR("config", e->config_path), J_STR("socket_path", e->config.socket_path),
			     J_BOOL("started", !o->no_start && !o->dry_run), J_BOOL("dry_run", o->dry_run),
			     J_OPT("replaced_agent_id", e->replaced_id));
		return;
	}
	if (o->dry_run) { /* the agent's ID contains the join token, which is still a secret */
		printf("\nDry run: nothing was changed, and the token was not used.\n");
		return;
	}
	printf("\nThe agent is enrolled%s.\n", o->no_start ? "" : " and running");
	printf("Agent ID  : %s\nParent ID : %s\n", e->agent_id, parent_id);
	printf("Socket    : unix://%s\n\n", printable(e->config.socket_path));
	if (o->no_start) {
		struct stored_identity own =
			agent_stored_identity(e->config.data_dir, e->config.agent->keys_path, cli->arena);
		char when[GO_TIME_MAX];

		printf("Start the agent before its SVID expires at %s:\n\n    " NAME "-agent run -config %s\n\n",
		       go_time_rfc3339(own.expires_s, when), shell_word(cli->arena, e->config_path));
	}
	if (e->replaced_id != NULL)
		printf("The previous agent stays enrolled until you evict it, and can delay a CA rotation.\n"
		       "Unless another machine uses that identity, run this on a server:\n\n"
		       "    " NAME " agent evict -spiffeID %s\n\n",
		       printable(e->replaced_id));
	printf("To register a workload, run a command such as this on a server:\n\n"
	       "    " NAME " entry create -parentID %s -spiffeID /web -selector unix:user:web\n",
	       parent_id == alias ? token->alias_path : parent_id);
}

static enum code enroll(struct enrollment *e, struct unit *unit, struct err *err)
{
	struct stored_identity own =
		agent_stored_identity(e->config.data_dir, e->config.agent->keys_path, e->setup.arena);
	bool is_enrolled = enroll_is_own(e, own), config_changed;

	if (is_enrolled) { /* with an expired SVID, the agent returns when it starts */
		setup_say(&e->setup, "The agent has already attested with this token");
	} else {
		TRY(check_replaceable(e, unit, err));
		if (!e->options->no_start)
			TRY(check_service_flags(e, err));
		TRY(enroll_stage_identity(e, err));
		if (!e->options->no_start)
			TRY(stop(unit, err));
	}
	TRY(enroll_write_config(e, &config_changed, err));
	if (!is_enrolled)
		TRY(enroll_install_identity(e, err));
	enroll_remove_staged(e);
	return e->options->no_start ? CODE_OK : start(e, unit, config_changed, err);
}

static enum code check_flags(const struct enroll_options *o, struct arena *arena, struct err *err)
{
	if (!o->no_start && strcmp(path_join(arena, o->config, NULL), ENROLL_CONFIG) != 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "the service reads " ENROLL_CONFIG "; with another -config, " NO_START);
	return CODE_OK;
}

static enum code run(struct cli *cli, const void *options, struct err *err)
{
	const struct enroll_options *o = options;
	struct enrollment *e = arena_zalloc(cli->arena, sizeof *e);
	struct unit unit = { &e->setup, UNIT };

	e->options = o;
	e->setup = (struct setup){ cli->arena, cli_json(cli) ? stderr : stdout, o->dry_run };
	e->timeout_ms = o->cli.timeout_ns > 0 ? (o->cli.timeout_ns - 1) / 1000000 + 1 : 0;
	TRY(token_argument(cli->rest, cli->arena, &e->token_text, err));
	TRY(enrollment_token_decode(e->token_text, cli->arena, &e->token, err));
	e->agent_id = arena_printf(cli->arena, "spiffe://%s/spire/agent/join_token/%s", e->token.trust_domain,
				   e->token.join_token);
	TRY(check_flags(o, cli->arena, err));
	if (!o->no_start) {
		TRY(setup_require_root(NAME "-agent enroll", err));
		TRY(unit_require(&unit, NO_START, err));
	}
	TRY(setup_lock(&e->setup, o->config, err));
	TRY(enroll_plan_config(e, err));
	TRY(enroll(e, &unit, err));
	report(cli, e);
	return CODE_OK;
}

static const struct flag flags[] = {
	CLI_OUTPUT_FLAG(struct enroll_options),
	FLAG_DURATION(struct enroll_options, cli.timeout_ns, "timeout", 60 * GO_SECOND,
		      "How long to wait for the servers, and for the service; 0 means no limit"),
	FLAG_STRING(struct enroll_options, config, "config", ENROLL_CONFIG,
		    "Path of the configuration file. Another path requires -no-start"),
	FLAG_STRING(struct enroll_options, data_dir, "dataDir", "",
		    "Path of the data directory (default: as configured, or " ENROLL_DATA_DIR ")"),
	FLAG_STRING(struct enroll_options, socket_path, "socketPath", "",
		    "Path of the Workload API socket (default: as configured, or " ENROLL_SOCKET ")"),
	FLAG_BOOL(struct enroll_options, dry_run, "dry-run",
		  "Verify the servers, and show the files and commands, but change nothing and keep the token unused"),
	FLAG_BOOL(struct enroll_options, no_start, "no-start",
		  "Only attest and write the files, so that you can edit them, or start the agent without systemd"),
	FLAG_BOOL(struct enroll_options, force, "force",
		  "Replace a configuration file that you have written or edited, and keep a backup of it"),
	FLAG_BOOL(struct enroll_options, replace, "replace", "Replace the identity of an agent that is running"),
	FLAG_END,
};

const struct cli_command cmd_agent_enroll = { { "enroll", flags, "TOKEN", .lenient = "dataDir socketPath",
						.last_wins = "config" },
					      sizeof(struct enroll_options),
					      run };
