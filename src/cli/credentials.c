/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/credentials.h"

#include "base/clock.h"
#include "base/file_access.h"
#include "base/gotime.h"
#include "base/id.h"
#include "base/path.h"
#include "base/reason.h"
#include "bundle/pem.h"
#include "ca/key.h"
#include "ca/x509.h"
#include "cli/input.h"
#include "cli/login_hello.h"
#include "grpc/workload.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#define NEW_SVID "create a new SVID with `" NAME " x509 mint -write` on a voter, or use `" NAME " login`, which lasts"

enum { CLOCK_TOLERANCE_S = 20 }; /* a smaller error can pass while the command retries */

credentials_exchange_fn *credentials_exchange;

/* --- an X509-SVID --- */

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
static enum code fetch_svid(const struct cli_flags *flags, struct arena *arena, struct own_svid **out, struct err *err)
{
	const char *socket = flags->workload_socket;
	struct svid_request request = { flags->timeout_ns / 1000000, arena, NULL };
	const struct client_options options = { .unix_path = socket, .connect_timeout_ms = request.timeout_ms };
	OWN_STRUCT(client) client = NULL;
	enum code rc;

	if (client_open(&options, &client, err) != CODE_OK ||
	    client_run(client, request_svids, &request, err) != CODE_OK)
		return err_wrap(err, err->code, "cannot fetch an X509-SVID from the Workload API at \"%s\"", socket);
	rc = workload_svid(request.response->svids[0], NULL, out, err);
	workload_wipe(request.response);
	if (rc != CODE_OK)
		return err_wrap(err, rc, "cannot use the X509-SVID '%s' from the Workload API at \"%s\"",
				request.response->svids[0]->spiffe_id, socket);
	return CODE_OK;
}

/* From an agent, as any workload gets it. */
static enum code fetch_identity(const struct cli_flags *flags, struct arena *arena, struct credentials *out,
				struct err *err)
{
	struct client_options *options = &out->options;

	if (flags->svid[0] != '\0' || flags->key[0] != '\0' || flags->bundle[0] != '\0')
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "-workloadSocket cannot be combined with -svid, -key or -bundle");
	TRY(fetch_svid(flags, arena, &out->svid, err));
	out->spiffe_id = out->svid->id;
	options->chain = out->svid->chain;
	options->n_chain = out->svid->n_chain;
	options->roots = out->svid->roots;
	options->n_roots = out->svid->n_roots;
	options->key = out->svid->key;
	options->server_id = id_of_server(out->svid->td, arena);
	return CODE_OK;
}

const char *env_text(const char *name)
{
	const char *text = getenv(name);

	return text == NULL ? "" : text;
}

/* A flag, then its variable, then the file of that name in a folder that stands for the SVID. */
static struct cli_flags find_identity(struct cli_flags flags, struct arena *arena)
{
	struct stat st;

	flags.svid = flags.svid[0] != '\0' ? flags.svid : env_text(CLI_SVID_VARIABLE);
	flags.key = flags.key[0] != '\0' ? flags.key : env_text(CLI_KEY_VARIABLE);
	flags.bundle = flags.bundle[0] != '\0' ? flags.bundle : env_text(CLI_BUNDLE_VARIABLE);
	if (stat(flags.svid, &st) != 0 || !S_ISDIR(st.st_mode))
		return flags;
	flags.key = flags.key[0] != '\0' ? flags.key : path_join(arena, flags.svid, "key.pem");
	flags.bundle = flags.bundle[0] != '\0' ? flags.bundle : path_join(arena, flags.svid, "bundle.pem");
	flags.svid = path_join(arena, flags.svid, "svid.pem");
	return flags;
}

bool credentials_use_exchange(const struct cli_flags *flags)
{
	return credentials_exchange != NULL && env_text(CLI_EXCHANGE_VARIABLE)[0] != '\0' && flags->svid[0] == '\0' &&
	       flags->workload_socket[0] == '\0';
}

bool credentials_name_svid(const struct cli_flags *flags)
{
	return flags->svid[0] != '\0' || flags->workload_socket[0] != '\0' || env_text(CLI_SVID_VARIABLE)[0] != '\0' ||
	       credentials_use_exchange(flags);
}

/* The servers are those of the trust domain of the SVID. */
static enum code use_svid(const char *source, struct arena *arena, struct credentials *out, struct x509_facts *facts,
			  struct err *err)
{
	struct spiffe_id id;

	TRY(x509_read(out->options.chain[0], arena, facts, err));
	if (facts->n_uris != 1 || id_parse(facts->uri, arena, &id, err) != CODE_OK)
		return err_set(err, CODE_INVALID_ARGUMENT, "%s: not an X509-SVID", source);
	out->options.key = out->key;
	out->options.server_id = id_of_server(id.td, arena);
	out->spiffe_id = id.text;
	return CODE_OK;
}

enum code credentials_of_svid(const struct cli_flags *flags, struct arena *arena, struct credentials *out,
			      struct err *err)
{
	struct client_options *options = &out->options;
	const struct cli_flags files = find_identity(*flags, arena);
	struct x509_facts facts;
	char time[GO_TIME_MAX];

	if (flags->workload_socket[0] != '\0')
		return fetch_identity(flags, arena, out, err);
	out->exchanged = credentials_use_exchange(flags);
	if (out->exchanged) {
		TRY(credentials_exchange(flags->timeout_ns / 1000000, arena, out, err));
		return use_svid("the response of the token exchange", arena, out, &facts, err);
	}
	if (files.svid[0] == '\0' || files.key[0] == '\0' || files.bundle[0] == '\0')
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "-server requires an admin X509-SVID or a login: run `" NAME
			       " login`, or pass -svid, -key and -bundle, or -workloadSocket "
			       "to fetch an SVID from an agent; you can also set -svid or " CLI_SVID_VARIABLE
			       " (currently '%s') to a directory written by `" NAME " x509 mint -write`",
			       files.svid);
	TRY(read_certs("svid", files.svid, arena, &options->chain, &options->n_chain, err));
	TRY(read_certs("bundle", files.bundle, arena, &options->roots, &options->n_roots, err));
	TRY(read_key(files.key, arena, &out->key, err));
	TRY(use_svid(arena_printf(arena, "-svid %s", files.svid), arena, out, &facts, err));
	if (facts.not_after_s <= clock_wall_s())
		return err_set(err, CODE_INVALID_ARGUMENT, "%s expired at %s; " NEW_SVID, files.svid,
			       go_time_rfc3339(facts.not_after_s, time));
	out->svid_path = files.svid;
	out->bundle_path = files.bundle;
	return CODE_OK;
}

/* --- a login --- */

enum code credentials_of_context(const struct context *context, struct arena *arena, struct credentials *out,
				 struct err *err)
{
	const char *path = context_path(context->name, arena);
	struct span *chain = arena_alloc(arena, sizeof *chain);
	OWN_BUF cert = { 0 };

	if (key_parse_pem(context->key_pem, path, &out->key, err) != CODE_OK ||
	    login_certificate(out->key, context->login_id, &cert, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "cannot use the key in %s; log in again", path);
	*chain = (struct span){ arena_memdup(arena, cert.data, cert.len), cert.len };
	out->options = (struct client_options){ .chain = chain, .n_chain = 1, .key = out->key, .login = context };
	out->context = context;
	return CODE_OK;
}

void credentials_done(struct credentials *credentials)
{
	EVP_PKEY_free(credentials->key);
	own_svid_free(credentials->svid);
}

/* --- connecting --- */

/* Files do not change while the command runs, so another attempt at this server would fail in the same way. */
static enum code explain_handshake(const struct credentials *credentials, const char *address, enum code rc,
				   struct err *err)
{
	if (err->reason == REASON_WRONG_PROTOCOL)
		return err_set(err, CODE_PERMISSION_DENIED, "%s", err->text);
	if (credentials->exchanged && (err->reason == REASON_UNVERIFIED || err->reason == REASON_REJECTED))
		return err_wrap(err, CODE_PERMISSION_DENIED,
				"the exchanged SVID does not work at %s (check the address and this machine's clock; "
				"after a CA rotation or the SVID's expiry, run the command again)",
				address);
	if (credentials->svid_path != NULL && err->reason == REASON_UNVERIFIED)
		return err_wrap(err, CODE_PERMISSION_DENIED,
				"%s lacks the CA that the server at %s uses now (" NEW_SVID
				"), or this machine's clock is wrong",
				credentials->bundle_path, address);
	if (credentials->svid_path != NULL && err->reason == REASON_REJECTED)
		return err_wrap(err, CODE_PERMISSION_DENIED,
				"the server at %s rejects %s, whose CA was revoked or is not of this cluster (" NEW_SVID
				")",
				address, credentials->svid_path);
	return rc;
}

/* A login has just received the server's own bundle, so the usual reason why it cannot verify the server is time. */
static enum code explain_clock(const Pb__LoginFacts *facts, const char *address, enum code rc, struct err *err)
{
	int64_t now_s = clock_wall_s();
	char here[GO_TIME_MAX], there[GO_TIME_MAX];

	if (err->reason != REASON_UNVERIFIED ||
	    (facts->now >= now_s - CLOCK_TOLERANCE_S && facts->now <= now_s + CLOCK_TOLERANCE_S))
		return rc;
	return err_set(err, CODE_PERMISSION_DENIED,
		       "cannot verify the server at %s, because its time is %s and this machine's time is %s; correct "
		       "the clock that is wrong",
		       address, go_time_rfc3339(facts->now, there), go_time_rfc3339(now_s, here));
}

enum code credentials_connect(const struct credentials *credentials, const char *address, int64_t timeout_ms,
			      struct arena *arena, const Pb__LoginFacts **facts, struct client **out, struct err *err)
{
	struct client_options options = credentials->options;
	enum code rc;

	options.tcp = address;
	options.connect_timeout_ms = timeout_ms;
	*facts = NULL;
	if (credentials->token_key != NULL) /* the servers do not know the client key yet */
		options.n_chain = 0;
	if (credentials->context != NULL)
		TRY(login_hello(credentials->context, credentials->token_key, &options, arena, facts, err));
	rc = client_open(&options, out, err);
	if (rc == CODE_OK)
		return rc;
	rc = explain_handshake(credentials, address, rc, err);
	return *facts != NULL ? explain_clock(*facts, address, rc, err) : rc;
}
