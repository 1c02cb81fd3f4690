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

#define WAITING "Waiting for the agent"
#define NO_AGENT "No agent is listening at " CONFIG_AGENT_SOCKET " or " ASK_SERVICE_SOCKET ".\n"

const char ask_default_socket[] = CONFIG_AGENT_SOCKET;
const char ask_default_admin_socket[] = ASK_ADMIN_SOCKET;

static struct {
	const char *named; /* by the flag or the variable; "": by neither; NULL: not determined yet */
	bool has_searched;
	bool misses_service;         /* the last call found no Workload API where the service has it */
	char advice[PATH_MAX + 256]; /* for the last call; empty: none */
} discovery;

/* --- finding the socket, in the same order as cli/reach.c --- */

enum code ask_set_instance(void *field, const char *text, struct arena *arena, struct err *err)
{
	*(const char **)field = "";
	return text[0] == '\0' ? CODE_OK : client_instance_socket(ASK_TEMPLATE_VARIABLE, text, arena, field, err);
}

static const char *named_socket(struct cli *cli)
{
	const char *typed = cli->flags->socket_path, *address = getenv(ASK_SOCKET_VARIABLE), *path;
	const char *instance = cli->flags->instance, *spire = getenv(ASK_SPIRE_VARIABLE);
	struct err why = { 0 };

	if (instance[0] != '\0') {
		if (typed[0] == '\0' || strcmp(typed, CONFIG_AGENT_SOCKET) == 0)
			return instance;
		terminal_say("Warning: -instance is ignored, because -socketPath is given");
	}
	if (typed != ask_default_socket && typed[0] != '\0')
		return typed;
	if (spire != NULL && spire[0] != '\0')
		return spire;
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

/* Returns false if the cause is not known: probably no agent listens at `path`. */
static bool note_socket_advice(const char *path, const struct err *err)
{
	if (err->reason == REASON_SOCKET_OWNER) /* that error has its remedy */
		return true;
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
		return false;
	return true;
}

static void note_admin_advice(void)
{
	snprintf(discovery.advice, sizeof discovery.advice,
		 "This command needs the agent's admin socket. Set admin_socket_path in the agent's configuration, "
		 "and pass that path with -socketPath");
}

/* `is_early`: the command has also tried the socket that an agent opens before it has attested. */
static void note_advice(const char *path, bool is_early, const struct err *err)
{
	if (note_socket_advice(path, err))
		return;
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

static int64_t timeout_ms(const struct cli *cli)
{
	return cli->flags->timeout_ns > 0 ? (cli->flags->timeout_ns - 1) / 1000000 + 1 : 0;
}

/* Searches for each connection, because `api watch` may run before the agent starts. */
static enum code connect_to_agent(struct cli *cli, const char *fallback, struct err *err)
{
	struct client_options options = { .plain_path = true, .connect_timeout_ms = timeout_ms(cli) };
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

static enum code connect_to_admin(struct cli *cli, struct err *err)
{
	const char *path = cli->flags->socket_path[0] != '\0' ? cli->flags->socket_path : ask_default_admin_socket;
	const struct client_options options = { .unix_path = path,
						.is_default_path = path == ask_default_admin_socket,
						.plain_path = true,
						.connect_timeout_ms = timeout_ms(cli) };
	enum code rc = client_open(&options, &cli->client, err);

	if (rc != CODE_OK && !note_socket_advice(path, err))
		note_admin_advice();
	return rc;
}

/* --- calls --- */

static enum code begin(struct cli *cli, struct rpc rpc, struct err *err)
{
	client_timeout(cli->client, timeout_ms(cli));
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

/* `connected` is the result of the attempt to connect. */
static enum code first_answer(struct cli *cli, enum code connected, struct rpc rpc, struct err *err)
{
	enum code rc = connected == CODE_OK ? begin(cli, rpc, err) : connected;

	return rc == CODE_OK ? ask_next(cli, rpc, err) : cli_refusal(rc, err);
}

enum code ask_or_fall_back(struct cli *cli, const char *fallback, struct rpc rpc, struct err *err)
{
	client_close(TAKE(cli->client));
	return BUSY(WAITING, first_answer(cli, connect_to_agent(cli, fallback, err), rpc, err));
}

enum code ask_admin(struct cli *cli, struct rpc rpc, struct err *err)
{
	enum code rc = BUSY(WAITING, first_answer(cli, connect_to_admin(cli, err), rpc, err));

	if (rc == CODE_UNIMPLEMENTED) /* probably the Workload API socket */
		note_admin_advice();
	return rc;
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
