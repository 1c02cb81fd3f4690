/* SPDX-License-Identifier: Apache-2.0 */
/* `settings show`, `set`, `unset` and `import`, and `upstreamauthority use`. */
#include "cli/terminal.h"
#include "cmd/cluster/backup_source.h"
#include "cmd/commands.h"
#include "cmd/settings/change.h"

#include <string.h>

static const struct flag change_flags[] = { CHANGE_FLAGS, CHANGE_YES_FLAG, FLAG_END };

static enum code run_show(struct cli *cli, const void *options __attribute__((unused)), struct err *err)
{
	Pb__Settings *settings;

	TRY(change_fetch(cli, (struct strings){ 0 }, &settings, err));
	if (cli_json(cli))
		return cli_print_json(settings, err);
	for (size_t i = 0; i < settings->n_settings; i++)
		printf("%s = %s\n", printable(settings->settings[i]->key), printable(settings->settings[i]->value));
	if (settings->n_settings == 0)
		printf("There are no shared settings.\n");
	for (size_t i = 0; i < settings->n_warnings; i++)
		terminal_say("Warning: %s", printable(settings->warnings[i]));
	change_warn_of_members(settings, cli->arena);
	return CODE_OK;
}

static const struct flag show_flags[] = { CLI_FLAGS(struct change_options), FLAG_END };
const struct cli_command cmd_settings_show = { { "settings show", show_flags },
					       sizeof(struct change_options),
					       run_show };

/* Splits KEY=VALUE, and returns the value or NULL. A quoted name in the key can have an equals sign. */
static const char *cut_value(char *text)
{
	for (bool is_quoted = false; *text != '=' || is_quoted;
	     text += is_quoted && text[0] == '\\' && text[1] ? 2 : 1) {
		if (*text == '\0')
			return NULL;
		is_quoted ^= *text == '"';
	}
	*text = '\0';
	return text + 1;
}

static enum code run_set(struct cli *cli, const void *options, struct err *err)
{
	Pb__SettingsChangeRequest request = PB__SETTINGS_CHANGE_REQUEST__INIT;

	for (int i = 0; i < cli->rest.argc; i++) {
		char *key = arena_strdup(cli->arena, cli->rest.argv[i]);
		const char *value = cut_value(key);

		if (value == NULL)
			break;
		if (value[0] == '\0') /* probably an unset variable of the shell */
			return err_set(err, CODE_INVALID_ARGUMENT,
				       "%s has no value; to remove a setting, use `" NAME " settings unset`",
				       printable(key));
		change_add(&request, key, value, cli->arena);
	}
	if (request.n_set == 0 || request.n_set != (size_t)cli->rest.argc)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "expected KEY=VALUE without spaces, as in `" NAME " settings set server.ca_ttl=48h`");
	return change_run(cli, options, request, NULL, err);
}

const struct cli_command cmd_settings_set = { { "settings set", change_flags, "KEY=VALUE..." },
					      sizeof(struct change_options),
					      run_set };

static enum code run_unset(struct cli *cli, const void *options, struct err *err)
{
	Pb__SettingsChangeRequest request = PB__SETTINGS_CHANGE_REQUEST__INIT;

	if (cli->rest.argc == 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "expected a key, as in `" NAME " settings unset server.ca_ttl`");
	request.unset = (const char **)cli->rest.argv;
	request.n_unset = (size_t)cli->rest.argc;
	return change_run(cli, options, request, NULL, err);
}

const struct cli_command cmd_settings_unset = { { "settings unset", change_flags, "KEY..." },
						sizeof(struct change_options),
						run_unset };

struct import_options {
	struct change_options change;
	const char *config;
	bool expand_env;
};

static enum code run_import(struct cli *cli, const void *arg, struct err *err)
{
	const struct import_options *options = arg;
	const struct backup_source_flags flags = { options->config, .expand_env = options->expand_env };
	struct config *config = arena_zalloc(cli->arena, sizeof *config);
	struct settings settings = { cli->arena };
	struct strings unshared;

	TRY(backup_source_load(&flags, cli->arena, config, err));
	if (config->is_generated)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "%s has no settings of your own; run this command on a node whose file you have edited",
			       options->config);
	unshared = settings_import(&settings, config, false);
	for (size_t i = 0; i < unshared.n; i++)
		terminal_say("Warning: %s cannot be shared, so each new node needs it in its own files",
			     printable(unshared.items[i]));
	return change_run(cli, &options->change, change_request(&settings),
			  "The files still have the last word. Delete a setting from them before you change it.\n",
			  err);
}

static const struct flag import_flags[] = {
	CHANGE_FLAGS,
	CHANGE_YES_FLAG,
	FLAG_STRING(struct import_options, config, "config", "/etc/" NAME "/server.conf",
		    "Path of the configuration file"),
	FLAG_BOOL(struct import_options, expand_env, "expandEnv",
		  "Expand environment variables ($NAME) in the configuration file"),
	FLAG_END,
};
const struct cli_command cmd_settings_import = { { "settings import", import_flags, .last_wins = "config" },
						 sizeof(struct import_options),
						 run_import };

static enum code run_use_upstream(struct cli *cli, const void *options, struct err *err)
{
	struct settings settings = { cli->arena };

	if (cli->rest.argc != 1 || cli->rest.argv[0][0] != '/')
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "expected the absolute path of a directory on the nodes, as in `" NAME
			       " upstreamauthority use " SETTINGS_UPSTREAM_DIR "`");
	TRY(settings_use_upstream(&settings, cli->rest.argv[0], err));
	return change_run(cli, options, change_request(&settings),
			  "\nThe nodes keep their present CAs until the next rotation. To replace them now, run:\n\n"
			  "    " NAME " ca rotate -kind x509\n",
			  err);
}

static const struct flag use_flags[] = { CHANGE_FLAGS, FLAG_END };
const struct cli_command cmd_upstreamauthority_use = { { "upstreamauthority use", use_flags, "DIR" },
						       sizeof(struct change_options),
						       run_use_upstream };
