/* SPDX-License-Identifier: Apache-2.0 */
/* The CLI's client of the token exchange. Each command makes its own key and fetches the bundle, so nothing stays on a
 * shared CI runner, and a CA rotation outdates no file. */
#include "cmd/login/token_exchange.h"

#include "base/clock.h"
#include "base/gojson.h"
#include "base/task.h"
#include "base/text_file.h"
#include "base/token_text.h"
#include "base/url.h"
#include "bundle/pem.h"
#include "ca/key.h"
#include "ca/x509.h"
#include "cli/input.h"
#include "cli/terminal.h"
#include "net/fetch.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#define TOKEN_VARIABLE "TREFOIL_OIDC_TOKEN"
#define FILE_VARIABLE "TREFOIL_OIDC_TOKEN_FILE"
#define CA_VARIABLE "TREFOIL_EXCHANGE_CA"
#define ID_VARIABLE "TREFOIL_EXCHANGE_ID"

enum { REQUEST_MAX_MS = 10 * 1000, PAUSE_MS = 500 };

struct job {
	struct arena *arena;
	struct credentials *out;
	struct err *err;
	enum code rc;
	struct strings urls;
	struct fetcher *fetcher;
	struct fetch_tls tls;
	const char *header, *path;
	struct span csr;
	int64_t end_ms, request_ms, retry_after_ms;
};

static enum code read_endpoints(struct job *job, struct err *err)
{
	char *list = arena_strdup(job->arena, env_text(CLI_EXCHANGE_VARIABLE));
	struct pem_input ca = { .name = env_text(CA_VARIABLE) };

	job->urls.items = arena_alloc(job->arena, strlen(list) * sizeof *job->urls.items);
	do {
		const char *url = strsep(&list, ",");

		url += strspn(url, " ");
		if (strncmp(url, "https://", strlen("https://")) != 0 || !url_is_endpoint(url))
			return err_set(err, CODE_INVALID_ARGUMENT,
				       CLI_EXCHANGE_VARIABLE " must be a comma-separated list of https://HOST[:PORT]");
		job->urls.items[job->urls.n++] = url;
	} while (list != NULL);
	if (ca.name[0] != '\0' &&
	    (cli_read_file(ca.name, job->arena, &ca.bytes, err) != CODE_OK ||
	     pem_read_certs(&ca, job->arena, &(struct span *){ 0 }, &(size_t){ 0 }, err) != CODE_OK))
		return err_wrap(err, CODE_INVALID_ARGUMENT, CA_VARIABLE);
	job->tls.roots = ca.bytes;
	return CODE_OK;
}

/* GitHub Actions answers a request for a token with {"value": TOKEN}, which jobs pipe to the command. */
static enum code read_token_file(const char *path, struct arena *arena, const char **out, struct err *err)
{
	const struct json *response, *value = NULL;
	struct span text;

	TRY(text_file_read_secret(path, TEXT_FILE_MAX, arena, &text, err));
	if (json_parse((const char *)text.data, text.len, arena, &response, &(struct err){ 0 }) == CODE_OK &&
	    response->kind == JSON_OBJECT)
		value = json_get(response, "value");
	if (value == NULL || value->kind != JSON_STRING)
		return text_token(text, path, arena, out, err);
	*out = value->text;
	return CODE_OK;
}

/* Errors appear in the job's log, so none may quote the token, not even a token in the wrong variable. */
static enum code read_token(struct job *job, struct err *err)
{
	const char *token = env_text(TOKEN_VARIABLE), *file = env_text(FILE_VARIABLE);

	if ((token[0] == '\0') == (file[0] == '\0') || strncmp(file, "eyJ", 3) == 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "set either " TOKEN_VARIABLE " to the OIDC token, or " FILE_VARIABLE " to its path");
	if (file[0] != '\0' && read_token_file(input_name(file), job->arena, &token, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, FILE_VARIABLE);
	token = token_trim_jwt(token, job->arena);
	if (token == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "%s holds no JWT; check the step that requests the token",
			       file[0] != '\0' ? input_name(file) : TOKEN_VARIABLE);
	job->header = arena_printf(job->arena, "Authorization: Bearer %s", token);
	return CODE_OK;
}

/* UNAVAILABLE: try again. PERMISSION_DENIED: another URL may work. UNAUTHENTICATED: every node would refuse. */
static enum code explain_status(struct job *job, struct fetch_answer *answer, struct err *err)
{
	const char *body = buf_text(&answer->body), *text = arena_printf(job->arena, "HTTP %d", answer->status);

	if (strtol(body, NULL, 10) == answer->status) /* the exchange's "STATUS REASON", not a proxy's page */
		text = arena_printf(job->arena, "HTTP %.*s", (int)strcspn(body, "\r\n"), body);
	job->retry_after_ms = fetch_retry_after_ms(fetch_header(answer, "Retry-After", job->arena), clock_wall_s());
	if (answer->status >= 500 || answer->status == 429 || answer->status == 408)
		return err_set(err, CODE_UNAVAILABLE, "%s", text);
	if (answer->status == 400)
		return err_set(err, CODE_UNAUTHENTICATED, "%s; " ID_VARIABLE " chooses the SPIFFE ID", text);
	if (answer->status == 401 || answer->status == 403)
		return err_set(err, CODE_UNAUTHENTICATED, "%s; check %s; the server's log has the reason", text,
			       answer->status == 401 ? "the token's audience and age" : "the entries and " ID_VARIABLE);
	return err_set(err, CODE_PERMISSION_DENIED,
		       "%s; the URL must be a bundle endpoint with the token exchange, and must not redirect", text);
}

static enum code fetch_certs(struct job *job, struct fetch_request request, const struct span **out, size_t *n,
			     struct err *err)
{
	OWN_FETCH_ANSWER answer = { 0 };
	struct pem_input in = { .name = request.url };

	request.tls = &job->tls;
	request.max = TEXT_FILE_MAX;
	request.timeout_ms = MAX(MIN(job->request_ms, job->end_ms - clock_mono_ms()), 1);
	if (fetch(job->fetcher, &request, &answer, err) != CODE_OK)
		return err_set(
			err, answer.unauthentic ? CODE_PERMISSION_DENIED : CODE_UNAVAILABLE, "%s%s", err->text,
			answer.unauthentic
				? "; `" NAME
				  " status` reports an expired certificate, and for a private web CA, set " CA_VARIABLE
				  " to its file"
				: "");
	if (answer.status != 200)
		return explain_status(job, &answer, err);
	in.bytes = buf_span(&answer.body);
	if (pem_read_certs(&in, job->arena, (struct span **)out, n, err) != CODE_OK)
		return err_wrap(err, CODE_PERMISSION_DENIED, "the response is not from a token exchange");
	return CODE_OK;
}

static enum code exchange_at(struct job *job, const char *url, struct err *err)
{
	const struct fetch_request post = { url_join(url, job->path, job->arena), "POST", job->csr, &job->header, 1 };
	const struct fetch_request get = { url_join(url, "/bundle.pem", job->arena) };
	struct client_options *options = &job->out->options;

	if (fetch_certs(job, post, &options->chain, &options->n_chain, err) != CODE_OK ||
	    fetch_certs(job, get, &options->roots, &options->n_roots, err) != CODE_OK)
		return err_wrap(err, err->code, "cannot exchange the OIDC token at %s", url);
	return CODE_OK;
}

static void exchange_at_any(void *arg)
{
	struct job *job = arg;

	for (bool first = true;; first = false) {
		bool retry = false;

		for (size_t i = 0; i < job->urls.n; i++) {
			job->rc = exchange_at(job, job->urls.items[i], job->err);
			if (job->rc == CODE_OK || job->rc == CODE_UNAUTHENTICATED)
				return;
			retry |= job->rc == CODE_UNAVAILABLE;
			if (first && (retry || i + 1 < job->urls.n))
				terminal_say("Warning: %s; retrying", printable(job->err->text));
		}
		if (!retry || job->end_ms - clock_mono_ms() - PAUSE_MS < PAUSE_MS)
			return;
		task_sleep(MAX(MIN(job->retry_after_ms, (job->end_ms - clock_mono_ms()) / 2), PAUSE_MS));
	}
}

enum code token_exchange_credentials(int64_t timeout_ms, struct arena *arena, struct credentials *out, struct err *err)
{
	struct job job = { arena, out, err };
	OWN_BUF der = { 0 }, csr = { 0 }, id = { 0 };
	struct loop *loop;

	TRY(read_endpoints(&job, err));
	TRY(read_token(&job, err));
	TRY(key_generate(KEY_EC_P256, &out->key, err));
	TRY(x509_write_csr(out->key, NULL, &(struct x509_attributes){ 0 }, &der, err));
	pem_write(&csr, "CERTIFICATE REQUEST", buf_span(&der));
	url_escape(&id, env_text(ID_VARIABLE), "");
	job.csr = buf_span(&csr);
	job.path = id.len > 0 ? arena_printf(arena, "/x509?spiffe_id=%s", buf_text(&id)) : "/x509";
	job.end_ms = clock_mono_ms() + timeout_ms;
	job.request_ms = MIN(timeout_ms / (int64_t)job.urls.n, REQUEST_MAX_MS); /* a node may hang */
	client_prepare_process();
	loop = loop_new_private("exchange");
	if (loop == NULL)
		return err_errno(err, CODE_UNAVAILABLE, errno, "cannot create an event loop", NULL);
	job.fetcher = fetcher_new(loop);
	if (!loop_run_task(loop, exchange_at_any, &job))
		job.rc = err_set(err, CODE_RESOURCE_EXHAUSTED, "cannot start a task: out of memory");
	loop_free(loop);
	fetcher_free(job.fetcher);
	if (job.rc == CODE_UNAVAILABLE)
		return err_set(err, job.rc, "%s; check the URL, and run `" NAME " status` on a node", err->text);
	return job.rc;
}
