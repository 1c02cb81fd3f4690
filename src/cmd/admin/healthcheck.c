/* SPDX-License-Identifier: Apache-2.0 */
/* `healthcheck` of the server. */
#include "cli/health.h"
#include "cmd/commands.h"

static enum code run_healthcheck(struct cli *cli, const void *options, struct err *err)
{
	enum code rc = health_report(cli, options, &health_server, err);

	return rc == CODE_OK ? rc : err_wrap(err, rc, "server is unhealthy");
}

static const struct flag health_flags[] = {
	CLI_SOCKET_FLAG(struct health_options),
	HEALTH_FLAGS,
	FLAG_END,
};

const struct cli_command cmd_healthcheck = {
	{ "healthcheck", health_flags }, sizeof(struct health_options), run_healthcheck, .scope = SCOPE_SOCKET
};
