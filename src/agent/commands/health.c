/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/health.h"
#include "agent/commands/ask.h"
#include "agent/commands/commands.h"
#include "health.pb-c.h"

struct agent_health_options {
	struct health_options health; /* first */
	bool live;
};

static enum code ask_live(struct cli *cli, struct rpc rpc, struct err *err)
{
	Pb__HealthCheckRequest request = PB__HEALTH_CHECK_REQUEST__INIT;

	request.service = "live";
	rpc.request = &request;
	return ask(cli, rpc, err);
}

static enum code healthcheck(struct cli *cli, const void *data, struct err *err)
{
	const struct agent_health_options *options = data;
	const struct health_subject agent = { "agent", "Agent", options->live ? ask_live : ask };
	enum code rc = health_report(cli, &options->health, &agent, err);

	return rc == CODE_OK ? rc : err_wrap(err, rc, "Agent is unhealthy");
}

static const struct flag flags[] = {
	ASK_SOCKET_FLAG(struct health_options),
	CLI_OURS(struct health_options, cli.timeout_ns, "timeout", FLAG_TYPE_DURATION, NULL, CLI_TIMEOUT_NS,
		 "Time limit for the check"),
	HEALTH_FLAGS,
	CLI_OURS(struct agent_health_options, live, "live", FLAG_TYPE_BOOL, NULL, 0,
		 "Check liveness instead of readiness; needs -socketPath $RUNTIME_DIRECTORY/status.sock"),
	FLAG_END,
};
const struct cli_command cmd_agent_healthcheck = {
	{ "health", flags }, sizeof(struct agent_health_options), healthcheck, .bare = true
};
