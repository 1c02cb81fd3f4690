/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/reach.h"

#include "base/clock.h"
#include "base/duration_text.h"
#include "base/foreign_text.h"
#include "base/rand.h"
#include "base/token_text.h"
#include "cli/cli.h"
#include "cli/credentials.h"
#include "cli/terminal.h"
#include "grpc/frame.h"
#include "grpc/metadata.h"
#include "net/place.h"

#include <errno.h>
#include <inttypes.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <time.h>
#include <unistd.h>

enum { SERVERS_MAX = 64, CONNECT_MS = 5000, ATTEMPT_MIN_MS = 2000, PAUSE_MS = 100, PAUSE_MAX_MS = 1000 };
enum { CONNECT_MIN_MS = 1000 };
enum { SOCKET_CONNECT_MS = 20 * 1000 }; /* as in SPIRE's CLI */
enum { KEEP_MAX_MS = 12 * 3600 * 1000 };
enum { NOTICE_MS = 2000, EXPIRY_WARNING_S = 3 * 24 * 3600 };

struct reach {
	struct arena *arena;
	struct credentials credentials;
	struct context context;           /* if the credentials are a login */
	bool learns;                      /* `servers` are those of the context, and the members' addresses are added */
	bool updates_context;             /* with the address that has answered, and those of the members */
	bool unanswered;                  /* the last call has reached no server */
	bool warned;                      /* that the login expires soon */
	bool denied;                      /* the last call was denied to an SVID */
	const char *unused;               /* the context or variable that a command for this node has ignored */
	const char *servers[SERVERS_MAX]; /* none: the socket */
	const char *socket;
	bool searched, failed; /* nobody has named the socket; the last try to connect to it has failed */
	bool hung;             /* in that try, the server accepted the connection and did not answer */
	bool restores;         /* see reach_advise_restore */
	size_t n, at;
	size_t attempts; /* of the current call, including the current one */
	int64_t timeout_ms, retry_ms; /* as in struct cli_flags */
	char request_keep[24]; /* for how many seconds a write may be sent again */
	char change[17];       /* makes all calls of the command one change in the history */
	const char *note;      /* percent-encoded; NULL: none */
};

/* --- flags --- */

enum code reach_split(const char *list, struct arena *arena, struct strings *out, struct err *err)
{
	char *text = arena_strdup(arena, list), *save = NULL;

	*out = (struct strings){ arena_alloc(arena, SERVERS_MAX * sizeof *out->items) };
	for (char *word = strtok_r(text, ", ", &save); word != NULL; word = strtok_r(NULL, ", ", &save)) {
		const char *colon = strrchr(word, ':');

		if (strstr(word, "://") != NULL)
			return err_set(err, CODE_INVALID_ARGUMENT, "-server: expected HOST:PORT, got the URL '%s'",
				       word);
		if (colon == NULL || colon == word || colon[1] == '\0')
			return err_set(err, CODE_INVALID_ARGUMENT, "-server: expected HOST:PORT, got '%s'", word);
		if (out->n == SERVERS_MAX)
			return err_set(err, CODE_INVALID_ARGUMENT, "-server: more than %d servers", SERVERS_MAX);
		out->items[out->n++] = word;
	}
	return CODE_OK;
}

const char *reach_default_context(struct arena *arena)
{
	return env_text(CLI_CONTEXT_VARIABLE)[0] != '\0' ? env_text(CLI_CONTEXT_VARIABLE) : context_current(arena);
}

const char *reach_overriding_variable(void)
{
	static const char *const names[] = { CLI_SERVERS_VARIABLE, CLI_CONTEXT_VARIABLE, CLI_OWN_SOCKET_VARIABLE,
					     CLI_SOCKET_VARIABLE };

	for (size_t i = 0; i < sizeof names / sizeof names[0]; i++)
		if (env_text(names[i])[0] != '\0')
			return names[i];
	return NULL;
}

static void use_servers(struct reach *reach, struct strings servers)
{
	for (reach->n = 0; reach->n < servers.n; reach->n++)
		reach->servers[reach->n] = servers.items[reach->n];
}

static bool names_a_socket(const struct cli_flags *flags)
{
	return flags->socket_path[0] != '\0' && strcmp(flags->socket_path, CLI_SOCKET_PATH) != 0;
}

static bool types_a_socket(const struct cli_flags *flags)
{
	return flags->socket_path != cli_default_socket && flags->socket_path[0] != '\0';
}

/* The flag, then a socket or a context that a flag names, then the environment. */
static const char *server_list(const struct cli_flags *flags)
{
	if (flags->servers[0] != '\0')
		return flags->servers;
	if (names_a_socket(flags) || flags->instance[0] != '\0' || flags->context[0] != '\0')
		return "";
	return env_text(CLI_SERVERS_VARIABLE);
}

/* The context that applies without -context. Scripts that call spire-server never get one by default. */
static const char *default_context(const struct reach *reach, const struct cli_flags *flags)
{
	if (reach->n == 0 && (types_a_socket(flags) || flags->instance[0] != '\0'))
		return CONTEXT_LOCAL;
	if (env_text(CLI_CONTEXT_VARIABLE)[0] != '\0')
		return env_text(CLI_CONTEXT_VARIABLE);
	return flags_are_spires() || (reach->n == 0 && !reach->searched) ? CONTEXT_LOCAL
									 : context_current(reach->arena);
}

static enum code use_context(struct reach *reach, const char *name, struct err *err)
{
	TRY(context_read(name, reach->arena, &reach->context, err));
	reach->learns = reach->n == 0;
	reach->updates_context = reach->learns || !reach->context.fixed_addresses;
	if (reach->learns)
		use_servers(reach, reach->context.addresses);
	return credentials_of_context(&reach->context, reach->arena, &reach->credentials, err);
}

/* A context that the command line does not name must not surprise the user. */
static enum code check_default_context(const struct reach *reach, const struct cli_flags *flags, const char *name,
				       struct err *err)
{
	static atomic_flag said = ATOMIC_FLAG_INIT;

	if (reach->n > 0 || strcmp(name, CONTEXT_LOCAL) == 0)
		return CODE_OK;
	if (flags->svid[0] != '\0' || flags->workload_socket[0] != '\0')
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "-svid and -workloadSocket require -server; without them, the context '%s' is used",
			       name);
	if (env_text(CLI_CONTEXT_VARIABLE)[0] == '\0' && access(CLI_SERVICE_SOCKET, F_OK) == 0 &&
	    !atomic_flag_test_and_set(&said))
		terminal_say("Note: using the context '%s', not the server on this machine", printable(name));
	return CODE_OK;
}

static enum code choose_credentials(struct reach *reach, const struct cli_flags *flags, struct err *err)
{
	const char *name = flags->context;

	if (name[0] != '\0' && strcmp(name, CONTEXT_LOCAL) != 0) {
		if (flags->svid[0] != '\0' || flags->workload_socket[0] != '\0')
			return err_set(err, CODE_INVALID_ARGUMENT,
				       "-context cannot be combined with -svid or -workloadSocket");
		if (flags->scope == SCOPE_SOCKET)
			return err_set(
				err, CODE_INVALID_ARGUMENT,
				"this command works only on a node's socket; run it on the node, without -context");
	} else if (name[0] == '\0') {
		/* A job must not fall back to a login or a socket that its runner happens to have. */
		if (reach->n == 0 && credentials_use_exchange(flags) && flags->scope != SCOPE_SOCKET &&
		    !types_a_socket(flags) && flags->instance[0] == '\0')
			return err_set(err, CODE_INVALID_ARGUMENT,
				       CLI_EXCHANGE_VARIABLE " also needs the API's address in " CLI_SERVERS_VARIABLE);
		name = reach->n > 0 && credentials_name_svid(flags) ? CONTEXT_LOCAL : default_context(reach, flags);
		if (reach->n == 0 && flags->scope != SCOPE_CLUSTER && strcmp(name, CONTEXT_LOCAL) != 0) {
			reach->unused = arena_printf(reach->arena, "the context '%s'", name);
			name = CONTEXT_LOCAL;
		}
		TRY(check_default_context(reach, flags, name, err));
	}
	if (strcmp(name, CONTEXT_LOCAL) != 0)
		return use_context(reach, name, err);
	return reach->n > 0 ? credentials_of_svid(flags, reach->arena, &reach->credentials, err) : CODE_OK;
}

static const char *usual_socket(bool quiet)
{
	static const struct client_sockets sockets = { "server", CLI_SOCKET_PATH, CLI_SERVICE_SOCKET,
						       CLI_OWN_SOCKET_VARIABLE };

	return client_find_socket(&sockets, quiet);
}

/* spire-operation.md 2.1. "": nobody names one. */
static enum code named_socket(const struct cli_flags *flags, struct arena *arena, const char **out, struct err *err)
{
	*out = types_a_socket(flags) ? flags->socket_path : env_text(CLI_OWN_SOCKET_VARIABLE);
	if (!names_a_socket(flags) && flags->instance[0] != '\0')
		TRY(client_instance_socket(CLI_TEMPLATE_VARIABLE, flags->instance, arena, out, err));
	if ((*out)[0] == '\0')
		*out = env_text(CLI_SOCKET_VARIABLE);
	return CODE_OK;
}

static enum code allocate(const struct cli_flags *flags, struct arena *arena, struct reach **out, struct err *err)
{
	struct reach *reach = *out = arena_zalloc(arena, sizeof *reach);

	reach->arena = arena;
	reach->timeout_ms = flags->timeout_ns / 1000000;
	if (reach->timeout_ms <= 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "-timeout must be at least 1ms");
	reach->retry_ms = flags->retry_ns > 0 ? MIN(flags->retry_ns / 1000000, reach->timeout_ms) : reach->timeout_ms;
	snprintf(reach->request_keep, sizeof reach->request_keep, "%" PRId64, (reach->timeout_ms + 999) / 1000);
	snprintf(reach->change, sizeof reach->change, "%016" PRIx64, rand_u64());
	if (flags->note != NULL && flags->note[0] != '\0')
		reach->note = frame_percent_encode(flags->note, arena);
	return CODE_OK;
}

enum code reach_for_context(const struct cli_flags *flags, const struct context *context, const uint8_t *token_key,
			    struct arena *arena, struct reach **out, struct err *err)
{
	struct reach *reach;

	TRY(allocate(flags, arena, out, err));
	reach = *out;
	reach->context = *context;
	reach->socket = usual_socket(true);
	reach->searched = true;
	reach->warned = true;
	reach->credentials.token_key = token_key;
	use_servers(reach, context->addresses);
	return credentials_of_context(&reach->context, arena, &reach->credentials, err);
}

/* Two flags that name a server can name different clusters. */
static void warn_of_ignored_flag(const struct cli_flags *flags)
{
	bool has_login = flags->context[0] != '\0' && strcmp(flags->context, CONTEXT_LOCAL) != 0;
	const char *winner = flags->servers[0] != '\0' ? "server" : has_login ? "context" : NULL;

	if (winner != NULL && (types_a_socket(flags) || flags->instance[0] != '\0'))
		terminal_say("Warning: -%s is ignored, because -%s is given",
			     types_a_socket(flags) ? "socketPath" : "instance", winner);
	else if (names_a_socket(flags) && flags->instance[0] != '\0')
		terminal_say("Warning: -instance is ignored, because -socketPath is given");
}

enum code reach_new(const struct cli_flags *flags, struct arena *arena, struct reach **out, struct err *err)
{
	struct strings servers;
	struct reach *reach;

	TRY(allocate(flags, arena, out, err));
	reach = *out;
	warn_of_ignored_flag(flags);
	TRY(reach_split(server_list(flags), arena, &servers, err));
	use_servers(reach, servers);
	if (reach->n > 0 && flags->scope == SCOPE_SOCKET && flags->servers[0] == '\0') {
		reach->unused = CLI_SERVERS_VARIABLE;
		reach->n = 0;
	}
	TRY(named_socket(flags, arena, &reach->socket, err));
	reach->searched = reach->socket[0] == '\0';
	TRY(choose_credentials(reach, flags, err));
	if (reach->searched)
		reach->socket = usual_socket(reach->n > 0);
	return CODE_OK;
}

void reach_free(struct reach *reach)
{
	if (reach != NULL)
		credentials_done(&reach->credentials);
}

bool reach_by_tcp(const struct reach *reach)
{
	return reach->n > 0;
}

const char *reach_server(const struct reach *reach, size_t n)
{
	return n < reach->n ? reach->servers[n] : NULL;
}

const struct context *reach_context(const struct reach *reach)
{
	return reach->credentials.context;
}

const char *reach_spiffe_id(const struct reach *reach)
{
	return reach->credentials.spiffe_id;
}

const char *reach_place(const struct reach *reach)
{
	if (reach->n == 0)
		return arena_printf(reach->arena, "socket %s", reach->socket);
	if (reach_context(reach) == NULL)
		return arena_printf(reach->arena, "server %s", reach->servers[reach->at]);
	return arena_printf(reach->arena, "context '%s', server %s", reach->context.name, reach->servers[reach->at]);
}

const char *reach_socket(const struct reach *reach)
{
	/* The caller treats the path as named, and so does not check its owner. */
	bool is_unsafe = reach->searched && place_check_owner(reach->socket, &(struct err){ 0 }) != CODE_OK;

	return is_unsafe ? CLI_SERVICE_SOCKET : reach->socket;
}

#define OFFLINE_RESTORE                                                                                                \
	"If all servers are lost, do not create a new cluster. Restore a backup, with its keys and agents: "           \
	"`" NAME " init -restore BACKUP -identity KEY` (see docs/incidents/disaster-recovery.md)"

void reach_advise_restore(struct reach *reach)
{
	reach->restores = true;
}

const char *(*reach_explain_outage)(const char *unit, struct arena *arena);

#define NO_SERVER "No server is listening at " CLI_SOCKET_PATH " or " CLI_SERVICE_SOCKET ".\n"

/* On a machine that is set up, the advice to set it up would hide the cause, and could lead to a second cluster. */
static const char *advise_on_missing_server(const struct reach *reach, struct arena *arena)
{
	bool means_service = reach->searched || strcmp(reach->socket, CLI_SERVICE_SOCKET) == 0;
	const char *outage =
		means_service && reach_explain_outage != NULL ? reach_explain_outage(NAME ".service", arena) : NULL;

	if (!reach->searched)
		return outage;
	if (outage != NULL)
		return arena_printf(arena, NO_SERVER "%s", outage);
	return NO_SERVER "Start the server, or specify its socket (-socketPath or " CLI_OWN_SOCKET_VARIABLE
			 ") or its address (-server or " CLI_SERVERS_VARIABLE ").\n" OFFLINE_RESTORE ".\n"
			 "To set up a server on this machine, run `" NAME " init` or `" NAME " join TOKEN`.\n"
			 "For a cluster on other machines, run `" NAME " login token` on one of its nodes, "
			 "and then `" NAME " login TOKEN` here";
}

const char *reach_advice(const struct reach *reach, struct arena *arena)
{
	if (reach->denied && reach->credentials.exchanged)
		return arena_printf(arena, "%s has no role for this command. Give it one with `" NAME " role set`",
				    printable(reach->credentials.spiffe_id));
	if (reach->denied)
		return arena_printf(
			arena,
			"%s is not an administrator on %s. Add it to admin_ids in the server block of every "
			"node and reload the nodes, give it a role with `" NAME " role set`, or use `" NAME " login`",
			printable(reach->credentials.spiffe_id), reach->servers[reach->at]);
	if (reach->unanswered && reach->learns)
		return arena_printf(
			arena,
			"No server answers at any address of the context '%s'. If the servers have "
			"moved, %s",
			printable(reach->context.name),
			reach->context.fixed_addresses
				? "log in again with a token from `" NAME " login token`"
				: "run one command with -server HOST:PORT of a current member, which updates "
				  "the context");
	if (!reach->failed)
		return NULL;
	if (reach->hung)
		return arena_printf(arena,
				    "The server at %s does not answer. Check whether its process is stopped or hung. "
				    "In a cluster, run the command on another node",
				    reach->socket);
	if (access(reach->socket, W_OK) != 0 && errno == EACCES)
		return arena_printf(
			arena,
			"The current user cannot open %s. Run the command as root or as a member of the server's group",
			reach->socket);
	if (reach->unused != NULL)
		return arena_printf(arena, "This command does not use %s. Run the command on a node", reach->unused);
	if (reach->restores)
		return "No server is listening on this machine's socket. Without -config, this command restores only "
		       "entries and federation into a running cluster.\n" OFFLINE_RESTORE ".\n"
		       "If the cluster still exists, start the server, or use -socketPath, -server or a login";
	return advise_on_missing_server(reach, arena);
}

void reach_set_timeout(struct reach *reach, int64_t ms)
{
	reach->timeout_ms = reach->retry_ms = ms;
}

/* --- connecting --- */

enum code reach_connect(const struct reach *reach, const char *address, int64_t timeout_ms, struct client **out,
			struct err *err)
{
	const struct client_options local = { .unix_path = reach->socket,
					      .is_default_path = reach->searched,
					      .connect_timeout_ms = timeout_ms };
	OWN_STRUCT(arena) arena = arena_new();
	const Pb__LoginFacts *facts;

	if (address == NULL)
		return client_open(&local, out, err);
	return credentials_connect(&reach->credentials, address, timeout_ms > 0 ? timeout_ms : CONNECT_MS, arena,
				   &facts, out, err);
}

static void add_once(struct strings *list, size_t max, const char *address, struct arena *arena)
{
	if (list->n < max && token_is_address(address) && !strings_have(list, address))
		list->items[list->n++] = arena_strdup(arena, address);
}

/* The next command begins with the address that has answered, and knows the members of today. */
static void learn_addresses(struct reach *reach, const Pb__LoginFacts *facts, struct arena *arena)
{
	struct strings *stored = &reach->context.addresses, servers = { reach->servers, reach->n };
	struct strings wanted = { arena_alloc(arena, CONTEXT_ADDRESSES_MAX * sizeof *wanted.items) };
	bool keeps = reach->context.fixed_addresses || facts->n_addresses == 0, same;

	add_once(&wanted, CONTEXT_ADDRESSES_MAX, reach->servers[reach->at], arena);
	for (size_t i = 0; i < (keeps ? stored->n : facts->n_addresses); i++)
		add_once(&wanted, CONTEXT_ADDRESSES_MAX, keeps ? stored->items[i] : facts->addresses[i], arena);
	same = wanted.n == stored->n;
	for (size_t i = 0; i < wanted.n; i++) {
		same = same && strcmp(wanted.items[i], stored->items[i]) == 0;
		add_once(&servers, SERVERS_MAX, wanted.items[i], reach->arena);
	}
	if (reach->learns)
		reach->n = servers.n;
	if (!same && wanted.n > 0)
		context_update_addresses(&reach->context, wanted);
}

static void warn_of_expiry(struct reach *reach, const Pb__LoginFacts *facts)
{
	if (reach->warned || facts->seconds_left > EXPIRY_WARNING_S || terminal_width(stderr) == 0 ||
	    facts->seconds_left > facts->lifetime_s / 10)
		return;
	reach->warned = true;
	terminal_say("Warning: the login of context '%s' expires in %s; get a new token with `" NAME
		     " login token` on a server",
		     reach->context.name, duration_rounded(facts->seconds_left, reach->arena));
}

static enum code open_client(struct reach *reach, int64_t wait_ms, struct client **out, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const Pb__LoginFacts *facts;
	enum code rc;

	if (reach->n == 0) {
		if (reach->searched && reach->failed) /* it may have been started since */
			reach->socket = usual_socket(false);
		wait_ms = wait_ms > ATTEMPT_MIN_MS ? wait_ms : ATTEMPT_MIN_MS;
		rc = reach_connect(reach, NULL, wait_ms < SOCKET_CONNECT_MS ? wait_ms : SOCKET_CONNECT_MS, out, err);
		reach->failed = rc != CODE_OK && err->reason != REASON_SOCKET_OWNER; /* that error has its remedy */
		reach->hung = reach->failed && err->reason == REASON_NO_HANDSHAKE;
		return rc;
	}
	TRY(credentials_connect(&reach->credentials, reach->servers[reach->at],
				wait_ms < CONNECT_MS ? wait_ms : CONNECT_MS, arena, &facts, out, err));
	if (facts != NULL && reach->updates_context)
		learn_addresses(reach, facts, arena);
	if (facts != NULL)
		warn_of_expiry(reach, facts);
	return CODE_OK;
}

/* --- a call --- */

static bool is_read(const char *method)
{
	static const char *const verbs[] = { "Get",          "List",   "Count", "Check",   "Mint",
					     "SnapshotSave", "Status", "Wait",  "History", "Find" };
	const char *name = strrchr(method, '/') + 1;

	for (size_t i = 0; i < sizeof verbs / sizeof verbs[0]; i++)
		if (strncmp(name, verbs[i], strlen(verbs[i])) == 0)
			return true;
	return false;
}

/* What an attempt may take: the time that is left, or half of it if there are other servers. */
static int64_t attempt_ms(const struct reach *reach, int64_t end_ms)
{
	int64_t left_ms = end_ms - clock_mono_ms(), half_ms = left_ms / 2;

	if (reach->n > 1 && left_ms > ATTEMPT_MIN_MS)
		left_ms = half_ms > ATTEMPT_MIN_MS ? half_ms : ATTEMPT_MIN_MS;
	return left_ms > 1 ? left_ms : 1;
}

/* Servers that hang must leave time for each server that the call has not tried yet. */
static int64_t connect_ms(const struct reach *reach, int64_t end_ms)
{
	int64_t waiting = (int64_t)reach->n - (int64_t)reach->attempts;
	int64_t share_ms = (end_ms - clock_mono_ms()) / (MAX(waiting, 0) + 1), limit_ms = attempt_ms(reach, end_ms);

	return MIN(MAX(share_ms, CONNECT_MIN_MS), limit_ms);
}

static enum code attempt(struct reach *reach, struct client **client, struct reach_call *call, const char *request_id,
			 int64_t began_ms, struct err *err)
{
	int64_t timeout_ms = attempt_ms(reach, began_ms + reach->timeout_ms);
	bool limits_keep = request_id != NULL && !call->transfer && reach->timeout_ms <= KEEP_MAX_MS;
	enum code rc;

	if (*client == NULL)
		TRY(open_client(reach, connect_ms(reach, began_ms + reach->retry_ms), client, err));
	client_metadata(*client, METADATA_REQUEST_ID, request_id);
	/* With this the server holds few request IDs at a time, even for a script with many writes. */
	client_metadata(*client, METADATA_REQUEST_KEEP, limits_keep ? reach->request_keep : NULL);
	client_metadata(*client, METADATA_CHANGE, reach->change);
	client_metadata(*client, METADATA_NOTE, reach->note);
	client_timeout(*client, timeout_ms);
	rc = call->attempt(*client, call, err);
	/* SPIRE's text for a denial names no cause, and must stay as it is. */
	reach->denied = rc == CODE_PERMISSION_DENIED && reach->credentials.spiffe_id != NULL &&
			foreign_reason(FOREIGN_SPIRE, err->text) == REASON_NOT_ALLOWED;
	return rc;
}

/* Of the failed attempts of a call, the one that got furthest explains the most. */
struct failures {
	enum progress { NOT_CONNECTED, NO_HANDSHAKE, LOGIN_UNCHECKED, REFUSED, NOT_ANSWERED, ANSWERED } progress;
	struct err best;
	bool any_was_lost, best_was_lost;
};

static void note_failure(struct failures *failures, const struct client *client, enum code rc, const struct err *err)
{
	enum progress progress = rc == CODE_PERMISSION_DENIED ? REFUSED : NOT_CONNECTED;
	bool was_lost = client != NULL && reach_was_lost(client);

	if (progress == NOT_CONNECTED && (err->reason == REASON_HANDSHAKE || err->reason == REASON_OTHER_SERVER))
		progress = NO_HANDSHAKE;
	if (err->reason == REASON_LOGIN_UNCHECKED)
		progress = LOGIN_UNCHECKED;
	if (err->reason == REASON_RETIRED)
		progress = REFUSED;
	if (client != NULL)
		progress = rc == CODE_UNAVAILABLE && client_trailer(client, "grpc-status") != NULL ? ANSWERED
												   : NOT_ANSWERED;
	failures->any_was_lost |= was_lost;
	if (progress < failures->progress)
		return;
	failures->progress = progress;
	failures->best = *err;
	failures->best.code = rc;
	failures->best_was_lost = was_lost;
}

static enum code give_up(struct reach *reach, const struct failures *failures, bool is_write, struct err *err)
{
	reach->unanswered = failures->progress == NOT_CONNECTED;
	*err = failures->best;
	if (is_write && failures->any_was_lost && !failures->best_was_lost)
		err_set(err, failures->best.code, "%s (the outcome of another attempt is unknown)",
			failures->best.text);
	return failures->best.code;
}

enum code reach_call(struct reach *reach, struct client **client, struct reach_call *call, struct err *err)
{
	int64_t began_ms = clock_mono_ms(), end_ms = began_ms + reach->retry_ms, backoff_ms = PAUSE_MS;
	bool has_id = reach->n > 0 && !is_read(call->method), quiet = call->transfer;
	struct failures failures = { 0 };
	size_t refusals = 0; /* in a row; another server may accept the credentials, if an address has a new owner */
	char request_id[37];

	reach->unanswered = false;
	if (has_id)
		rand_uuid4(request_id);
	for (reach->attempts = 1;; reach->attempts++) {
		enum code rc = attempt(reach, client, call, has_id ? request_id : NULL, began_ms, err);
		bool refused = rc == CODE_PERMISSION_DENIED && *client == NULL;
		bool retryable = refused || rc == CODE_UNAVAILABLE || (rc == CODE_DEADLINE_EXCEEDED && !call->transfer);
		int64_t pause_ms;

		refusals = refused ? refusals + 1 : 0;
		if (!retryable || call->final || reach->n == 0 || refusals >= reach->n)
			return rc;
		note_failure(&failures, *client, rc, err);
		client_close(TAKE(*client));
		if (!quiet && clock_mono_ms() - began_ms > NOTICE_MS) {
			terminal_say("No server has answered yet; retrying for up to %s in all: %s",
				     duration_exact(reach->retry_ms * 1000000, reach->arena),
				     printable(plain_error(failures.best.text)));
			quiet = true;
		}
		reach->at = (reach->at + 1) % reach->n;
		pause_ms = reach->attempts % reach->n == 0 ? backoff_ms : 0;
		if (clock_mono_ms() + pause_ms >= end_ms)
			return give_up(reach, &failures, has_id, err);
		if (pause_ms == 0)
			continue;
		nanosleep(&(struct timespec){ pause_ms / 1000, pause_ms % 1000 * 1000000 }, NULL);
		backoff_ms = 2 * pause_ms < PAUSE_MAX_MS ? 2 * pause_ms : PAUSE_MAX_MS;
	}
}

bool reach_was_lost(const struct client *client)
{
	return client_trailer(client, "grpc-status") == NULL || client_trailer(client, TRAILER_OUTCOME) != NULL;
}
