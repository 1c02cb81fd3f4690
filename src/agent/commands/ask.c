/* SPDX-License-Identifier: Apache-2.0 */
#include "agent/commands/ask.h"

#include "base/blocking.h"
#include "base/foreign_text.h"
#include "cli/client.h"
#include "cli/terminal.h"
#include "grpc/workload.h"
#include "net/place.h"
#include "setup/unit.h"

#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define NO_AGENT "No agent is listening at " CONFIG_AGENT_SOCKET " or " ASK_SERVICE_SOCKET ".\n"

const char ask_default_socket[] = CONFIG_AGENT_SOCKET;

static struct {
	const char *named; /* by the flag or the variable; "": by neither; NULL: not determined yet */
	bool has_searched;
	bool misses_service;         /* the last call found no Workload API where the service has it */
	char advice[PATH_MAX + 256]; /* for the last call; empty: none */
} discovery;

/* --- finding the socket, in the same order as cli/reach.c --- */

static const char *named_socket(struct cli *cli)
{
	const char *typed = cli->flags->socket_path, *address = getenv(ASK_SOCKET_VARIABLE), *path;
	struct err why = { 0 };

	if (typed != ask_default_socket && typed[0] != '\0')
		return typed;
	if (address == NULL || address[0] == '\0')
		return "";
	if (config_workload_api_path(ASK_SOCKET_VARIABLE, address, cli->arena, &path, &why) == CODE_OK)
		return path;
	if (!flags_are_spires()) /* no error, because spire-agent and earlier releases ignore the variable */
		terminal_say("Warning: %s; ignoring it", why.text);
	return "";
}

static const char *usual_socket(void)
{
	static const struct client_sockets sockets = { "agent", CONFIG_AGENT_SOCKET, ASK_SERVICE_SOCKET,
						       ASK_SOCKET_VARIABLE };
	const char *path = client_find_socket(&sockets, discovery.has_searched);

	discovery.has_searched = true;
	return path;
}

const char *ask_trusted_socket(struct cli *cli)
{
	BLOCKING_ALLOWED; /* connecting looks up the same paths */

	if (discovery.named == NULL)
		discovery.named = named_socket(cli);
	if (discovery.named[0] != '\0')
		return discovery.named;
	if (access(ASK_SERVICE_SOCKET, F_OK) != 0 &&
	    place_check_owner(CONFIG_AGENT_SOCKET, &(struct err){ 0 }) == CODE_OK &&
	    access(CONFIG_AGENT_SOCKET, F_OK) == 0)
		return CONFIG_AGENT_SOCKET;
	return ASK_SERVICE_SOCKET;
}

/* `is_early`: the command has also tried the socket that an agent opens before it has attested. */
static void note_advice(const char *path, bool is_early, const struct err *err)
{
	if (err->reason == REASON_SOCKET_OWNER) /* that error has its remedy */
		return;
	if (err->reason == REASON_NO_HANDSHAKE)
		snprintf(discovery.advice, sizeof discovery.advice,
			 "The agent at %s does not answer. Check whether its process is stopped or hung",
			 printable(path));
	else if (access(path, W_OK) != 0 && errno == EACCES)
		snprintf(discovery.advice, sizeof discovery.advice,
			 "The current user cannot open %s. Check the permissions of its directories, or run the "
			 "command as root",
			 printable(path));
	else
		discovery.misses_service = discovery.named[0] == '\0' || strcmp(path, ASK_SERVICE_SOCKET) == 0;
	if (discovery.misses_service && discovery.named[0] == '\0')
		snprintf(discovery.advice, sizeof discovery.advice,
			 NO_AGENT "Start the agent, or specify its socket (-socketPath or " ASK_SOCKET_VARIABLE ").\n"
				  "%sTo set up an agent on this machine, run `" NAME "-agent enroll TOKEN`",
			 is_early ? ""
				  : "An agent opens its socket after it has attested; "
				    "run `" NAME "-agent status` as root.\n");
}

void ask_print_advice(void)
{
	static char printed[sizeof discovery.advice];
	static bool asked_systemd;

	if (flags_are_spires())
		return;
	if (discovery.misses_service && !asked_systemd) {
		OWN_STRUCT(arena) arena = arena_new();
		const char *outage = unit_explain_outage(NAME "-agent.service", arena);

		asked_systemd = true;
		if (outage != NULL) { /* replaces the advice to enroll */
			fprintf(stderr, "%s%s\n", discovery.advice[0] != '\0' ? NO_AGENT : "", outage);
			memcpy(printed, discovery.advice, sizeof printed);
		}
	}
	if (discovery.advice[0] == '\0' || strcmp(discovery.advice, printed) == 0)
		return;
	memcpy(printed, discovery.advice, sizeof printed);
	terminal_say("%s", discovery.advice);
}

/* Searches for each connection, because `api watch` may run before the agent starts. */
static enum code connect_to_agent(struct cli *cli, const char *fallback, int64_t ms, struct err *err)
{
	struct client_options options = { .plain_path = true, .connect_timeout_ms = ms };
	struct err ignored;
	bool searches;
	enum code rc;

	if (discovery.named == NULL)
		discovery.named = named_socket(cli);
	searches = discovery.named[0] == '\0';
	options.unix_path = searches ? usual_socket() : discovery.named;
	options.is_default_path = searches;
	discovery.advice[0] = '\0';
	discovery.misses_service = false;
	rc = client_open(&options, &cli->client, err);
	if (rc != CODE_OK && fallback != NULL && (searches || strcmp(discovery.named, ASK_SERVICE_SOCKET) == 0)) {
		struct client_options other = options;

		other.unix_path = fallback;
		if (client_open(&other, &cli->client, &ignored) == CODE_OK) {
			discovery.misses_service = true; /* a new process does not know why the last one has exited */
			return CODE_OK;
		}
	}
	if (rc != CODE_OK)
		note_advice(options.unix_path, fallback != NULL && geteuid() == 0, err);
	return rc;
}

/* --- calls --- */

static enum code begin(struct cli *cli, const char *fallback, struct rpc rpc, struct err *err)
{
	int64_t ms = cli->flags->timeout_ns > 0 ? (cli->flags->timeout_ns - 1) / 1000000 + 1 : 0;

	client_close(TAKE(cli->client));
	TRY(connect_to_agent(cli, fallback, ms, err));
	client_timeout(cli->client, ms);
	client_metadata(cli->client, "workload.spiffe.io", "true");
	client_metadata(cli->client, METADATA_EMPTY_BUNDLES, "true"); /* so the numbers of -write do not shift */
	TRY(client_stream(cli->client, rpc.method, err));
	cli->sent = true;
	TRY(client_send(cli->client, rpc.request, err));
	return client_send_end(cli->client, err);
}

enum code ask_next(struct cli *cli, struct rpc rpc, struct err *err)
{
	void *message;
	enum code rc = client_recv(cli->client, rpc.reply_type, cli_replies(cli), &message, err);

	if (rc == CODE_PERMISSION_DENIED && foreign_reason(FOREIGN_SPIRE, err->text) == REASON_NO_IDENTITY)
		snprintf(discovery.advice, sizeof discovery.advice, "%s", ASK_REFUSAL_ADVICE);
	if (rc != CODE_OK)
		return cli_refusal(rc, err);
	if (message == NULL)
		return err_set(err, CODE_UNAVAILABLE, "EOF");
	rpc_set_reply(rpc, message);
	return CODE_OK;
}

enum code ask_or_fall_back(struct cli *cli, const char *fallback, struct rpc rpc, struct err *err)
{
	enum code rc;

	terminal_busy("Waiting for the agent");
	rc = begin(cli, fallback, rpc, err);
	return terminal_idle_after(rc == CODE_OK ? ask_next(cli, rpc, err) : cli_refusal(rc, err));
}

enum code ask(struct cli *cli, struct rpc rpc, struct err *err)
{
	return ask_or_fall_back(cli, NULL, rpc, err);
}

static int by_key(const void *a, const void *b)
{
	return strcmp((*(Pb__WorkloadBundle *const *)a)->key, (*(Pb__WorkloadBundle *const *)b)->key);
}

void sort_bundles(Pb__WorkloadBundle **bundles, size_t n)
{
	if (n > 0)
		qsort(bundles, n, sizeof *bundles, by_key);
}
