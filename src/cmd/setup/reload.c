/* SPDX-License-Identifier: Apache-2.0 */
/* `reload`, which is also the unit's ExecReload: opens the configuration file as root, and passes it to the server. */
#include "config/reload.h"
#include "cmd/commands.h"
#include "daemon/control.h"
#include "monitor/monitor.h"

#include <unistd.h>

struct reload_options {
	struct cli_flags cli;
	const char *config;
	bool check;
};

static enum code reload(struct cli *cli, const void *arg, struct err *err)
{
	const struct reload_options *options = arg;
	struct control_request request = { options->check ? CONTROL_CHECK : CONTROL_RELOAD, options->config, -1 };
	struct err why = { 0 };
	const char *report = "";
	enum code rc = CODE_OK;

	/* The server logs this error, or ignores it if it reads a file of its own. */
	if (config_reload_open(options->config, &request.fd, &why) != CODE_OK)
		request.text = why.text;
	else
		rc = monitor_deliver_config(control_service_path(CONTROL_DELIVERY_SOCKET, cli->arena), request.fd, err);
	if (rc == CODE_OK)
		rc = control_call(&request, cli->arena, &report, err);
	if (request.fd >= 0)
		close(request.fd);
	if (rc != CODE_OK)
		return err_wrap(err, rc, "cannot reload the configuration");
	fputs(report, stdout);
	return CODE_OK;
}

static const struct flag flags[] = {
	FLAG_STRING(struct reload_options, config, "config", "/etc/" NAME "/server.conf",
		    "Path of the file that the unit passes to the server as a credential"),
	FLAG_BOOL(struct reload_options, check, "check", "Let the server check the file, and apply nothing"),
	FLAG_END,
};

const struct cli_command cmd_reload = { { "reload", flags, .lenient = "config" },
					sizeof(struct reload_options),
					reload };
