/* SPDX-License-Identifier: Apache-2.0 */
#include "agent/commands/ask.h"
#include "agent/commands/commands.h"
#include "cli/health.h"

static enum code healthcheck(struct cli *cli, const void *options, struct err *err)
{
	static const struct health_subject agent = { "agent", "Agent", ask };
	enum code rc = health_report(cli, options, &agent, err);

	return rc == CODE_OK ? rc : err_wrap(err, rc, "Agent is unhealthy");
}

static const struct flag flags[] = {
	ASK_SOCKET_FLAG(struct health_options),
	CLI_OURS(struct health_options, cli.timeout_ns, "timeout", FLAG_TYPE_DURATION, NULL, CLI_TIMEOUT_NS,
		 "Time limit for the check"),
	HEALTH_FLAGS,
	FLAG_END,
};
const struct cli_command cmd_agent_healthcheck = { { "health", flags }, sizeof(struct health_options), healthcheck, .bare = true };
