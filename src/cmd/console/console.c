/* SPDX-License-Identifier: Apache-2.0 */
/* `console`: serves a read-only web page on loopback (docs/operate/console.md). It changes and stores nothing, so a
 * signal needs no handler. It opens no browser, because the token would be visible in the arguments of that process. */
#include "base/path.h"
#include "base/rand.h"
#include "base/string_list.h"
#include "cli/client.h"
#include "cli/command.h"
#include "cli/context.h"
#include "cli/credentials.h"
#include "cli/reach.h"
#include "cli/terminal.h"
#include "cmd/cluster/status_report.h"
#include "cmd/commands.h"
#include "cmd/console/entry_checks.h"
#include "cmd/console/queries.h"
#include "cmd/console/routes.h"
#include "cmd/console/sources.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define ADDRESS "127.0.0.1"

enum { TOKEN_BYTES = 16 };

struct console_options {
	struct cli_flags cli;
	int64_t port;
};

const struct command *console_commands;

/* --- commands for the page --- */

static void put_flag(struct buf *out, const char *name, const char *value, struct arena *arena)
{
	buf_printf(out, " -%s %s", name, shell_word(arena, value));
}

static void put_path_flag(struct buf *out, const char *name, const char *path, struct arena *arena)
{
	const char *base = path[0] == '/' ? "/" : getcwd(arena_alloc(arena, PATH_MAX), PATH_MAX);

	if (path[0] != '\0')
		put_flag(out, name, path_join(arena, base ?: ".", path), arena);
}

/* The flags that select this console's cluster, whatever the directory, environment and current context are. */
static const char *connection_flags(const struct cli *cli)
{
	const struct context *context = reach_context(cli->reach);
	const struct cli_flags *flags = cli->flags;
	struct arena *arena = cli->arena;
	OWN_BUF out = { 0 }, servers = { 0 };

	put_flag(&out, "context", context != NULL ? context->name : CONTEXT_LOCAL, arena);
	for (size_t i = 0; reach_server(cli->reach, i) != NULL; i++)
		buf_printf(&servers, "%s%s", i > 0 ? "," : "", reach_server(cli->reach, i));
	if (servers.len == 0)
		put_path_flag(&out, "socketPath", reach_socket(cli->reach), arena);
	else if (context == NULL || flags->servers[0] != '\0' || env_text(CLI_SERVERS_VARIABLE)[0] != '\0')
		put_flag(&out, "server", buf_text(&servers), arena);
	if (flags->workload_socket[0] != '\0') {
		put_path_flag(&out, "workloadSocket", flags->workload_socket, arena);
	} else if (servers.len > 0 && context == NULL && !credentials_use_exchange(flags)) {
		put_path_flag(&out, "svid", flags->svid[0] != '\0' ? flags->svid : env_text(CLI_SVID_VARIABLE), arena);
		put_path_flag(&out, "key", flags->key[0] != '\0' ? flags->key : env_text(CLI_KEY_VARIABLE), arena);
		put_path_flag(&out, "bundle", flags->bundle[0] != '\0' ? flags->bundle : env_text(CLI_BUNDLE_VARIABLE),
			      arena);
	}
	return arena_strdup(arena, buf_text(&out));
}

/* The flags, and the commands that can use them. The page offers no other command of this program for copying. */
static const char *describe_connection(const struct cli *cli)
{
	OWN_BUF names = { 0 };

	for (const struct command *command = console_commands; command->words != NULL; command++)
		if (command->client != NULL && flags_find(&command->client->flags, "context", strlen("context")) &&
		    (command->client->scope == SCOPE_CLUSTER || !reach_by_tcp(cli->reach)))
			json_write(&names, J_STR(NULL, command->words));
	return json_object_text(cli->arena, J_STR("flags", connection_flags(cli)), J_ARRAY("commands", J_FROM(&names)));
}

/* --- the command --- */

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
	console.connection = describe_connection(cli);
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
