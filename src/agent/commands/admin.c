/* SPDX-License-Identifier: Apache-2.0 */
/* The commands that call the agent's admin socket: `logger` and `debug getinfo`. */
#include "agent/commands/ask.h"
#include "agent/commands/commands.h"
#include "agent_api.pb-c.h"
#include "base/gotime.h"
#include "cli/debug_info.h"
#include "cli/logger.h"

#include <stdio.h>

/* --- logger --- */

/* The agent's Logger service has the server's methods and messages. */
static enum code ask_logger(struct cli *cli, struct rpc rpc, struct err *err)
{
	rpc.method = arena_printf(cli->arena, "/spire.api.agent.logger.v1.Logger%s", strrchr(rpc.method, '/'));
	return ask_admin(cli, rpc, err);
}

static enum code run_get(struct cli *cli, const void *options __attribute__((unused)), struct err *err)
{
	return cli_logger_get(cli, ask_logger, err);
}

static enum code run_set(struct cli *cli, const void *options, struct err *err)
{
	return cli_logger_set(cli, ask_logger, options, err);
}

static enum code run_reset(struct cli *cli, const void *options __attribute__((unused)), struct err *err)
{
	return cli_logger_reset(cli, ask_logger, err);
}

static const struct flag flags[] = { ASK_ADMIN_FLAGS(struct logger_options), FLAG_END };
static const struct flag set_flags[] = { ASK_ADMIN_FLAGS(struct logger_options), LOGGER_LEVEL_FLAG, FLAG_END };

const struct cli_command cmd_agent_logger_get = { { "logger get", flags }, sizeof(struct logger_options), run_get };
const struct cli_command cmd_agent_logger_set = {
	{ "logger set", set_flags, "[LEVEL]", .argument = "level", .lenient = "level" },
	sizeof(struct logger_options),
	run_set,
};
const struct cli_command cmd_agent_logger_reset = { { "logger reset", flags },
						    sizeof(struct logger_options),
						    run_reset };

/* --- debug getinfo --- */

struct info_options {
	struct cli_flags cli;
};

static void print_info(const Pb__AgentInfo *info)
{
	char uptime[GO_DURATION_MAX], when[GO_TIME_MAX];

	printf("Agent Debug Info:\n");
	printf("  Uptime:                          %s\n", go_format_duration(info->uptime * GO_SECOND, uptime));
	printf("  Last Sync Success:               %s\n",
	       info->last_sync_success == 0 ? "(never)" : go_time_rfc3339(info->last_sync_success, when));
	printf("  Cached X.509 SVIDs:              %d\n", info->cached_x509_svids_count);
	printf("  Cached JWT SVIDs:                %d\n", info->cached_jwt_svids_count);
	printf("  Cached SVID Store X.509 SVIDs:   %d\n", info->cached_svidstore_x509_svids_count);
	print_svid_chain(info->svid_chain, info->n_svid_chain);
}

static enum code run_getinfo(struct cli *cli, const void *options __attribute__((unused)), struct err *err)
{
	const Pb__Empty request = PB__EMPTY__INIT;
	Pb__AgentInfo *info;
	const struct rpc rpc =
		RPC_INIT("GetInfo", &request, &info, "/spire.agent.debug.v1.Debug/", Empty, AgentInfo, agent_info);

	TRY(ask_admin(cli, rpc, err));
	if (cli_json(cli))
		return cli_print_json(info, err);
	print_info(info);
	return CODE_OK;
}

static const struct flag info_flags[] = { ASK_ADMIN_FLAGS(struct info_options), FLAG_END };
const struct cli_command cmd_agent_getinfo = { { "debug getinfo", info_flags },
					       sizeof(struct info_options),
					       run_getinfo };
