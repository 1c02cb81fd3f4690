/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/reach.h"

#include "base/clock.h"
#include "base/file_access.h"
#include "base/id.h"
#include "base/path.h"
#include "base/rand.h"
#include "bundle/pem.h"
#include "ca/key.h"
#include "ca/x509.h"
#include "cli/cli.h"
#include "cli/input.h"
#include "cli/terminal.h"
#include "grpc/metadata.h"
#include "grpc/workload.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

enum { SERVERS_MAX = 64, CONNECT_MS = 5000, ATTEMPT_MIN_MS = 2000, PAUSE_MS = 100, PAUSE_MAX_MS = 1000, KEEP_MAX_MS = 12 * 3600 * 1000 };

enum { NOTICE_MS = 2000 };

struct reach {
	struct client_options options;
	EVP_PKEY *key;
	struct own_svid *svid; /* of an agent; NULL: from files */
	const char *servers[SERVERS_MAX]; /* none: the socket */
	const char *socket;
	bool searched, failed; /* nobody has named the socket; the last try to connect to it has failed */
	size_t n, at;
	int64_t timeout_ms;
	char request_keep[24]; /* for how many seconds a write may be sent again */
};

/* --- flags --- */

static enum code split(const char *list, struct arena *arena, struct reach *reach, struct err *err)
{
	char *text = arena_strdup(arena, list), *save = NULL;

	for (char *word = strtok_r(text, ", ", &save); word != NULL; word = strtok_r(NULL, ", ", &save)) {
		const char *colon = strrchr(word, ':');

		if (colon == NULL || colon == word || colon[1] == '\0')
			return err_set(err, CODE_INVALID_ARGUMENT, "-server: expected HOST:PORT, got '%s'", word);
		if (reach->n == SERVERS_MAX)
			return err_set(err, CODE_INVALID_ARGUMENT, "-server: more than %d servers", SERVERS_MAX);
		reach->servers[reach->n++] = word;
	}
	return CODE_OK;
}

static enum code read_certs(const char *flag, const char *path, struct arena *arena, const struct span **out, size_t *n,
			    struct err *err)
{
	struct pem_input in = { .name = input_name(path) };
	struct span *certs;

	TRY(cli_read_file(path, arena, &in.bytes, err));
	if (pem_read_certs(&in, arena, &certs, n, err) != CODE_OK)
		return err_set(err, CODE_INVALID_ARGUMENT, "-%s %s: %s", flag, path, err->text);
	if (in.skipped.n > 0)
		fprintf(stderr, "Warning: -%s: skipped a PEM block: %s\n", flag, pem_skipped_text(&in, arena));
	*out = certs;
	return CODE_OK;
}

static enum code read_key(const char *path, struct arena *arena, EVP_PKEY **out, struct err *err)
{
	struct span text;
	enum code rc;

	TRY(cli_read_file(path, arena, &text, err));
	file_access_warn(path, FILE_SECRET);
	rc = key_parse_pem(text, input_name(path), out, err);
	explicit_bzero((void *)text.data, text.len);
	return rc == CODE_OK ? rc : err_wrap(err, rc, "-key %s", path);
}

struct svid_request {
	int64_t timeout_ms;
	struct arena *arena;
	Pb__WorkloadX509SVIDResponse *response;
};

static enum code request_svids(struct channel *channel, void *arg, struct err *err)
{
	struct svid_request *request = arg;
	OWN_STRUCT(channel_stream) stream = workload_watch(channel, clock_mono_ms() + request->timeout_ms);

	TRY(channel_stream_recv(stream, &pb__workload_x509_svidresponse__descriptor, request->arena, &request->response,
				err));
	if (request->response == NULL || request->response->n_svids == 0)
		return err_set(err, CODE_UNAVAILABLE, "the agent returned no X509-SVID for this process");
	return CODE_OK;
}

/* Fetches the first X509-SVID that the agent has for this process. */
static enum code fetch_svid(struct reach *reach, const char *socket, struct arena *arena, struct err *err)
{
	const struct client_options options = { .unix_path = socket, .connect_timeout_ms = reach->timeout_ms };
	struct svid_request request = { reach->timeout_ms, arena, NULL };
	OWN_STRUCT(client) client = NULL;
	enum code rc;

	if (client_open(&options, &client, err) != CODE_OK ||
	    client_run(client, request_svids, &request, err) != CODE_OK)
		return err_wrap(err, err->code, "cannot fetch an X509-SVID from the Workload API at \"%s\"", socket);
	rc = workload_svid(request.response->svids[0], NULL, &reach->svid, err);
	workload_wipe(request.response);
	if (rc != CODE_OK)
		return err_wrap(err, rc, "cannot use the X509-SVID '%s' from the Workload API at \"%s\"",
				request.response->svids[0]->spiffe_id, socket);
	return CODE_OK;
}

/* From an agent, as any workload gets it. */
static enum code fetch_identity(struct reach *reach, const struct cli_flags *flags, struct arena *arena, struct err *err)
{
	struct client_options *options = &reach->options;

	if (flags->svid[0] != '\0' || flags->key[0] != '\0' || flags->bundle[0] != '\0')
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "-workloadSocket cannot be combined with -svid, -key or -bundle");
	TRY(fetch_svid(reach, flags->workload_socket, arena, err));
	options->chain = reach->svid->chain;
	options->n_chain = reach->svid->n_chain;
	options->roots = reach->svid->roots;
	options->n_roots = reach->svid->n_roots;
	options->key = reach->svid->key;
	options->server_id = id_of_server(reach->svid->td, arena);
	return CODE_OK;
}

static const char *variable(const char *name)
{
	const char *text = getenv(name);

	return text == NULL ? "" : text;
}

/* A flag, then its variable, then the file of that name in a folder that stands for the SVID. */
static struct cli_flags find_identity(struct cli_flags flags, struct arena *arena)
{
	struct stat st;

	flags.svid = flags.svid[0] != '\0' ? flags.svid : variable(CLI_SVID_VARIABLE);
	flags.key = flags.key[0] != '\0' ? flags.key : variable(CLI_KEY_VARIABLE);
	flags.bundle = flags.bundle[0] != '\0' ? flags.bundle : variable(CLI_BUNDLE_VARIABLE);
	if (stat(flags.svid, &st) != 0 || !S_ISDIR(st.st_mode))
		return flags;
	flags.key = flags.key[0] != '\0' ? flags.key : path_join(arena, flags.svid, "key.pem");
	flags.bundle = flags.bundle[0] != '\0' ? flags.bundle : path_join(arena, flags.svid, "bundle.pem");
	flags.svid = path_join(arena, flags.svid, "svid.pem");
	return flags;
}

/* The servers are those of the trust domain of the SVID. */
static enum code read_identity(struct reach *reach, const struct cli_flags *flags, struct arena *arena, struct err *err)
{
	struct client_options *options = &reach->options;
	const struct cli_flags files = find_identity(*flags, arena);
	struct x509_facts facts;
	struct spiffe_id id;

	if (flags->workload_socket[0] != '\0')
		return fetch_identity(reach, flags, arena, err);
	if (files.svid[0] == '\0' || files.key[0] == '\0' || files.bundle[0] == '\0')
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "-server requires an admin X509-SVID: pass -svid, -key and -bundle, or -workloadSocket "
			       "to fetch it from an agent; you can also set -svid or " CLI_SVID_VARIABLE
			       " (currently '%s') to a directory written by `" NAME " x509 mint -write`",
			       files.svid);
	TRY(read_certs("svid", files.svid, arena, &options->chain, &options->n_chain, err));
	TRY(read_certs("bundle", files.bundle, arena, &options->roots, &options->n_roots, err));
	TRY(read_key(files.key, arena, &reach->key, err));
	options->key = reach->key;
	TRY(x509_read(options->chain[0], arena, &facts, err));
	if (facts.n_uris != 1 || id_parse(facts.uri, arena, &id, err) != CODE_OK)
		return err_set(err, CODE_INVALID_ARGUMENT, "-svid %s: not an X509-SVID", files.svid);
	options->server_id = id_of_server(id.td, arena);
	return CODE_OK;
}

static bool names_a_socket(const struct cli_flags *flags)
{
	return flags->socket_path[0] != '\0' && strcmp(flags->socket_path, CLI_SOCKET_PATH) != 0;
}

/* The flag, then a socket that a flag names, then the environment. */
static const char *server_list(const struct cli_flags *flags)
{
	if (flags->servers[0] != '\0')
		return flags->servers;
	return names_a_socket(flags) || flags->instance[0] != '\0' ? "" : variable(CLI_SERVERS_VARIABLE);
}

static bool answers(const char *path)
{
	const struct client_options options = { .unix_path = path, .connect_timeout_ms = ATTEMPT_MIN_MS };
	OWN_STRUCT(client) client = NULL;
	struct err ignored;

	return client_open(&options, &client, &ignored) == CODE_OK;
}

/* SPIRE's place comes first: scripts that name none have always meant it. */
static const char *usual_socket(void)
{
	if (access(CLI_SERVICE_SOCKET, F_OK) != 0 && errno != EACCES)
		return CLI_SOCKET_PATH;
	if (!answers(CLI_SOCKET_PATH))
		return CLI_SERVICE_SOCKET;
	if (!flags_are_spires())
		fprintf(stderr, "Warning: using the server at " CLI_SOCKET_PATH ", not the one at " CLI_SERVICE_SOCKET
				"; set " CLI_OWN_SOCKET_VARIABLE " to choose\n");
	return CLI_SOCKET_PATH;
}

/* spire-operation.md 2.1. "": nobody names one. */
static enum code named_socket(const struct cli_flags *flags, struct arena *arena, const char **out, struct err *err)
{
	bool typed = flags->socket_path != cli_default_socket && flags->socket_path[0] != '\0';
	const char *template = variable(CLI_TEMPLATE_VARIABLE), *place;

	*out = typed ? flags->socket_path : variable(CLI_OWN_SOCKET_VARIABLE);
	if (!names_a_socket(flags) && flags->instance[0] != '\0') {
		if (template[0] == '\0')
			return err_set(err, CODE_INVALID_ARGUMENT, "you must define " CLI_TEMPLATE_VARIABLE " to use the instance flag");
		place = strstr(template, "%i");
		if (place == NULL)
			return err_set(err, CODE_INVALID_ARGUMENT, "failed to find %%i in " CLI_TEMPLATE_VARIABLE);
		*out = arena_printf(arena, "%.*s%s%s", (int)(place - template), template, flags->instance, place + 2);
	}
	if ((*out)[0] == '\0')
		*out = variable(CLI_SOCKET_VARIABLE);
	return CODE_OK;
}

enum code reach_new(const struct cli_flags *flags, struct arena *arena, struct reach **out, struct err *err)
{
	struct reach *reach = arena_zalloc(arena, sizeof *reach);

	*out = reach; /* at once: what it owns is freed in any case */
	reach->timeout_ms = flags->timeout_ns / 1000000;
	if (reach->timeout_ms <= 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "-timeout must be at least 1ms");
	snprintf(reach->request_keep, sizeof reach->request_keep, "%" PRId64, (reach->timeout_ms + 999) / 1000);
	TRY(split(server_list(flags), arena, reach, err));
	TRY(named_socket(flags, arena, &reach->socket, err));
	reach->searched = reach->socket[0] == '\0';
	if (reach->searched)
		reach->socket = usual_socket();
	if (reach->n > 0)
		return read_identity(reach, flags, arena, err);
	reach->options.unix_path = reach->socket;
	return CODE_OK;
}

void reach_free(struct reach *reach)
{
	if (reach == NULL)
		return;
	EVP_PKEY_free(reach->key);
	own_svid_free(reach->svid);
}

bool reach_by_tcp(const struct reach *reach)
{
	return reach->n > 0;
}

const char *reach_server(const struct reach *reach, size_t n)
{
	return n < reach->n ? reach->servers[n] : NULL;
}

const struct client_options *reach_options(const struct reach *reach)
{
	return &reach->options;
}

const char *reach_socket(const struct reach *reach)
{
	return reach->socket;
}

const char *reach_advice(const struct reach *reach, struct arena *arena)
{
	if (!reach->failed)
		return NULL;
	if (access(reach->socket, W_OK) != 0 && errno == EACCES)
		return arena_printf(
			arena,
			"The current user cannot open %s. Run the command as root or as a member of the server's group",
			reach->socket);
	if (!reach->searched)
		return NULL;
	return "No server is listening at " CLI_SOCKET_PATH " or " CLI_SERVICE_SOCKET
	       ".\nStart the server, or specify its socket (-socketPath or " CLI_OWN_SOCKET_VARIABLE
	       ") or its address (-server or " CLI_SERVERS_VARIABLE ")";
}

void reach_set_timeout(struct reach *reach, int64_t ms)
{
	reach->timeout_ms = ms;
}

static enum code open_client(struct reach *reach, int64_t wait_ms, struct client **out, struct err *err)
{
	enum code rc;

	if (reach->n > 0) {
		reach->options.tcp = reach->servers[reach->at];
		reach->options.connect_timeout_ms = wait_ms < CONNECT_MS ? wait_ms : CONNECT_MS;
	} else if (reach->searched && reach->failed) { /* it may have been started since */
		reach->options.unix_path = reach->socket = usual_socket();
	}
	rc = client_open(&reach->options, out, err);
	reach->failed = reach->n == 0 && rc != CODE_OK;
	return rc;
}

/* --- a call --- */

static bool is_read(const char *method)
{
	static const char *const verbs[] = {
		"Get", "List", "Count", "Check", "Mint", "SnapshotSave", "Status", "Wait"
	};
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

static enum code attempt(struct reach *reach, struct client **client, struct reach_call *call, const char *request_id,
			 int64_t end_ms, struct err *err)
{
	int64_t timeout_ms = attempt_ms(reach, end_ms);
	bool limits_keep = request_id != NULL && !call->transfer && reach->timeout_ms <= KEEP_MAX_MS;

	if (*client == NULL)
		TRY(open_client(reach, timeout_ms, client, err));
	client_metadata(*client, METADATA_REQUEST_ID, request_id);
	/* With this the server holds few request IDs at a time, even for a script with many writes. */
	client_metadata(*client, METADATA_REQUEST_KEEP, limits_keep ? reach->request_keep : NULL);
	client_timeout(*client, timeout_ms);
	return call->attempt(*client, call, err);
}

enum code reach_call(struct reach *reach, struct client **client, struct reach_call *call, struct err *err)
{
	int64_t began_ms = clock_mono_ms(), end_ms = began_ms + reach->timeout_ms, backoff_ms = PAUSE_MS;
	bool has_id = reach->n > 0 && !is_read(call->method), quiet = call->transfer;
	char request_id[37];

	if (has_id)
		rand_uuid4(request_id);
	for (size_t attempts = 1;; attempts++) {
		enum code rc = attempt(reach, client, call, has_id ? request_id : NULL, end_ms, err);
		bool retryable = rc == CODE_UNAVAILABLE || (rc == CODE_DEADLINE_EXCEEDED && !call->transfer);
		int64_t pause_ms;

		if (!retryable || call->final || reach->n == 0)
			return rc;
		client_close(TAKE(*client));
		if (!quiet && clock_mono_ms() - began_ms > NOTICE_MS) {
			terminal_say("No server has answered yet; retrying until -timeout expires: %s", err->text);
			quiet = true;
		}
		reach->at = (reach->at + 1) % reach->n;
		pause_ms = attempts % reach->n == 0 ? backoff_ms : 0;
		if (clock_mono_ms() + pause_ms >= end_ms)
			return rc;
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
