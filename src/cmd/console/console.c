/* SPDX-License-Identifier: Apache-2.0 */
/* `console`: serves a read-only web page on loopback (docs/operate/console.md). It changes and stores nothing, so a
 * signal needs no handler. It opens no browser, because the token would be visible in the arguments of that process. */
#include "base/rand.h"
#include "cli/client.h"
#include "cli/terminal.h"
#include "cmd/cluster/status_report.h"
#include "cmd/commands.h"
#include "cmd/console/entry_checks.h"
#include "cmd/console/queries.h"
#include "cmd/console/routes.h"
#include "cmd/console/sources.h"

#include <stdio.h>

#define ADDRESS "127.0.0.1"

enum { TOKEN_BYTES = 16 };

struct console_options {
	struct cli_flags cli;
	int64_t port;
};

static void start_feeds(struct console *console)
{
	console->status = feed_start(&status_source, console);
	console->better_server = feed_start(&better_server_source, console);
	console->connected = feed_start(&connected_source, console);
	console->authorities = feed_start(&authorities_source, console);
	console->federation = feed_start(&federation_source, console);
	console->entries = feed_start(&entries_source, console);
	console->agents = feed_start(&agents_source, console);
	console->contacts = feed_start(&contacts_source, console);
	console->history = feed_start(&history_source, console);
	console->entry_checks = feed_start(&entry_checks_source, console);
	console->refusals = feed_start(&refusals_source, console);
	console->doctor = feed_start(&doctor_source, console);
}

static enum code run(struct cli *cli, const void *given, struct err *err)
{
	const struct console_options *options = given;
	struct console console = { 0 };
	const struct http_options http = { .share = SHARE_ADMIN, .handler = console_handle, .ctx = &console };
	uint8_t token[TOKEN_BYTES];
	struct status_report report;
	const struct roles *roles;
	struct listener *listener;
	struct loop *loop;
	const char *url;

	if (options->port < 0 || options->port > UINT16_MAX)
		return err_set(err, CODE_INVALID_ARGUMENT, "-port must be between 0 and 65535");
	/* Wrong flags or credentials fail here, with the messages of any other command. */
	TRY(caller_roles_fetch(cli, &roles, err));
	if (roles == NULL)
		TRY(status_report_collect(cli, &report, err));
	client_close(TAKE(cli->client));
	loop = loop_new("console");
	loop_disable_heartbeat(loop);
	if (listener_tcp(loop, ADDRESS, (int)options->port, &listener, err) != CODE_OK) {
		loop_free(loop);
		return err_wrap(err, err->code, "cannot serve the console; choose another -port");
	}
	rand_bytes(token, sizeof token);
	console.token = arena_hex(cli->arena, token, sizeof token);
	console.servers = servers_new(cli);
	servers_set_roles(console.servers, roles);
	start_feeds(&console);
	http_serve(loop, listener, &http);

	/* A browser sends the fragment to no server, not even in a Referer. */
	url = arena_printf(cli->arena, "http://" ADDRESS ":%d/#token=%s", listener_port(listener), console.token);
	if (cli_json(cli))
		print_object(stdout, J_STR("url", url));
	else
		puts(url);
	fflush(stdout);
	terminal_say("Open this URL to see the console of %s. Press Ctrl-C to stop.",
		     printable(roles != NULL ? roles->td : report.status->trust_domain));
	loop_run(loop);
	return CODE_OK;
}

static const struct flag flags[] = {
	CLI_FLAGS(struct console_options),
	FLAG_INT(struct console_options, port, "port", 0, "Port to listen on at " ADDRESS "; 0 selects a free port"),
	FLAG_END,
};

const struct cli_command cmd_console = { { "console", flags }, sizeof(struct console_options), run };
