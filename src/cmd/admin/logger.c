/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/logger.h"
#include "cmd/commands.h"

static enum code run_get(struct cli *cli, const void *options __attribute__((unused)), struct err *err)
{
	return cli_logger_get(cli, cli_call, err);
}

static enum code run_set(struct cli *cli, const void *options, struct err *err)
{
	return cli_logger_set(cli, cli_call, options, err);
}

static enum code run_reset(struct cli *cli, const void *options __attribute__((unused)), struct err *err)
{
	return cli_logger_reset(cli, cli_call, err);
}

static const struct flag no_flags[] = { CLI_FLAGS(struct logger_options), FLAG_END };
static const struct flag set_flags[] = { CLI_FLAGS(struct logger_options), LOGGER_LEVEL_FLAG, FLAG_END };

const struct cli_command cmd_logger_get = {
	{ "logger get", no_flags }, sizeof(struct logger_options), run_get, .scope = SCOPE_SOCKET
};
const struct cli_command cmd_logger_set = { { "logger set", set_flags, "[LEVEL]", .argument = "level",
					      .lenient = "level" },
					    sizeof(struct logger_options),
					    run_set,
					    .scope = SCOPE_SOCKET };
const struct cli_command cmd_logger_reset = {
	{ "logger reset", no_flags }, sizeof(struct logger_options), run_reset, .scope = SCOPE_SOCKET
};
