/* SPDX-License-Identifier: Apache-2.0 */
/* Sends every request to an API server, watches included, and decides when to repeat one:
 *
 *   429 or 5xx with Retry-After      after that delay, as client-go does
 *   429 without it, 409 if allowed   twice, after a short delay
 *   401                              once, if the exec plugin or the files provide other credentials
 *
 * All attempts share one deadline. If it leaves no time for another response, the result is the last response and not a
 * timeout. k8s_psat depends on that: callers can cause throttling, so throttling must never look like an outage.
 * Nor must a failure of the exec plugin, which callers could cause by overloading this machine. */
#include "kube/kubeconfig.h"

#include "base/clock.h"
#include "base/cond.h"
#include "base/foreign_text.h"
#include "base/rand.h"
#include "base/span_text.h"
#include "base/task.h"

#include <string.h>

enum {
	ANSWER_MAX = 4 << 20,
	SHOWN_MAX = 512,
	REFUSAL_MAX = 64 << 10,
	REFUSAL_MS = 5 * 1000,
	RETRIES_MAX = 10,
	BLIND_RETRIES_MAX = 2, /* without Retry-After */
	BACKOFF_MS = 100,
	OWN_HEADERS_MAX = 4,
};

struct exchange {
	struct fetcher *fetcher;
	const struct kube *kube;
	const struct kube_request *request;
	struct arena *arena;
	int64_t deadline_ms, timeout_ms; /* of all attempts; of the next attempt */
	struct exec_credential credential;
	uint64_t rejected_run;
	bool reauthenticated;
	int retries;

	const struct json **answer;   /* may be NULL */
	struct fetch_stream **stream; /* NULL: not a watch */

	/* Of the last response. */
	int status;
	int64_t retry_after_ms; /* -1: none */
};

/* --- one attempt --- */

static enum code take_any(void *ctx __attribute__((unused)), X509 *leaf __attribute__((unused)),
			  STACK_OF(X509) * chain __attribute__((unused)), struct err *err __attribute__((unused)))
{
	return CODE_OK;
}

/* An error comes as a Status object; what stands before the API server may answer with anything. */
static enum code refused(const struct kube_request *request, struct fetch_answer *answer, struct arena *arena,
			 struct err *err)
{
	const char *text = buf_text(&answer->body), *message = NULL;
	const struct json *status;

	if (json_parse(text, answer->body.len, arena, &status, NULL) == CODE_OK)
		message = kube_text(status, "message");
	if (message != NULL)
		return err_because(err, CODE_INTERNAL, foreign_reason(FOREIGN_KUBERNETES, message), "%.*s", SHOWN_MAX,
				   message);
	return err_set(err, CODE_INTERNAL, "the server responded with the status code %d%s%.*s", answer->status,
		       request->secret || text[0] == '\0' ? "" : ": ", request->secret ? 0 : SHOWN_MAX, text);
}

/* Go's url.Error: `Post "https://...": why`. */
static enum code unanswered(const struct exchange *x, enum code rc, struct err *err)
{
	char verb[8];

	snprintf(verb, sizeof verb, "%s", x->request->method == NULL ? "GET" : x->request->method);
	for (char *at = verb + 1; *at != '\0'; at++)
		*at = (char)(*at | 0x20);
	return err_wrap(err, rc, "%s \"%s%s\"", verb, x->kube->server, x->request->path);
}

static void set_headers(const struct exchange *x, struct fetch_request *how)
{
	const struct kube_request *request = x->request;
	const struct kube *kube = x->kube;
	const char **headers = arena_alloc(x->arena, (OWN_HEADERS_MAX + kube->n_headers) * sizeof *headers);
	size_t n = 0;

	/* The token signing keys have a media type of their own. */
	headers[n++] = arena_printf(x->arena, "Accept: %s",
				    request->accept != NULL ? request->accept : "application/json, */*");
	if (x->stream == NULL && !kube->skips_compression) /* the API server does not compress a watch */
		headers[n++] = "Accept-Encoding: gzip";
	if (request->type != NULL)
		headers[n++] = arena_printf(x->arena, "Content-Type: %s", request->type);
	if (kube->exec != NULL && x->credential.token != NULL)
		headers[n++] = arena_printf(x->arena, "Authorization: Bearer %s", x->credential.token);
	else if (kube->authorization != NULL)
		headers[n++] = arena_printf(x->arena, "Authorization: %s", kube->authorization);
	for (size_t i = 0; i < kube->n_headers; i++)
		headers[n++] = kube->headers[i];
	how->headers = headers;
	how->n_headers = n;
}

/* The request lives in the arena, because a stream keeps using it. */
static const struct fetch_request *new_request(const struct exchange *x)
{
	struct fetch_request *how = arena_zalloc(x->arena, sizeof *how);
	struct fetch_tls *tls = arena_memdup(x->arena, &x->kube->tls, sizeof *tls);

	if (x->kube->exec != NULL) {
		tls->cert = x->credential.tls.cert;
		tls->key = x->credential.tls.key;
	}
	*how = (struct fetch_request){ .url = arena_printf(x->arena, "%s%s", x->kube->server, x->request->path),
				       .method = x->request->method,
				       .body = x->request->body,
				       .plain = true,
				       .proxy = x->kube->proxy,
				       .keep = x->request->keep,
				       .tls = tls,
				       .verify = x->kube->skips_verify ? take_any : NULL,
				       .max = ANSWER_MAX,
				       .timeout_ms = x->timeout_ms };
	set_headers(x, how);
	return how;
}

/* Returns true for a success. */
static bool note_response(struct exchange *x, int status, const struct fetch_answer *head)
{
	x->status = status;
	if (status == 429 || status >= 500)
		x->retry_after_ms = fetch_retry_after_ms(fetch_header(head, "Retry-After", x->arena), clock_wall_s());
	return status >= 200 && status <= 299;
}

static enum code fetch_object(struct exchange *x, struct err *err)
{
	OWN_FETCH_ANSWER came = { 0 };
	enum code rc = fetch(x->fetcher, new_request(x), &came, err);

	if (x->request->untrusted != NULL)
		*x->request->untrusted = came.unauthentic;
	if (rc != CODE_OK)
		return unanswered(x, rc, err);
	if (!note_response(x, came.status, &came))
		return refused(x->request, &came, x->arena, err);
	if (x->answer != NULL && json_parse(buf_text(&came.body), came.body.len, x->arena, x->answer, err) != CODE_OK)
		return err_wrap(err, CODE_INTERNAL, "the response is not valid JSON");
	return CODE_OK;
}

/* Reads only the start of a long or slow body. */
static enum code read_refusal(const struct exchange *x, struct fetch_stream *stream, struct err *err)
{
	OWN_FETCH_ANSWER came = { .status = x->status };
	int64_t end_ms = clock_sooner(x->deadline_ms, REFUSAL_MS);
	struct span line = { 0 };

	do {
		buf_append(&came.body, line.data, line.len);
		if (fetch_line(stream, end_ms, &line, NULL) != CODE_OK)
			break;
	} while (line.data != NULL && line.len < REFUSAL_MAX - came.body.len);
	return refused(x->request, &came, x->arena, err);
}

static enum code open_stream(struct exchange *x, struct err *err)
{
	OWN_STRUCT(fetch_stream) stream = NULL;
	int status;
	enum code rc = fetch_open(x->fetcher, new_request(x), &stream, &status, err);

	if (rc != CODE_OK)
		return unanswered(x, rc, err);
	if (!note_response(x, status, fetch_stream_head(stream)))
		return read_refusal(x, stream, err);
	*x->stream = TAKE(stream);
	return CODE_OK;
}

static void update_timeout(struct exchange *x)
{
	int64_t left_ms = x->deadline_ms - clock_mono_ms();

	x->timeout_ms = left_ms > 0 ? left_ms : 1;
}

static enum code get_credential(struct exchange *x, struct err *err)
{
	enum code rc = exec_cache_get(x->kube->exec, x->rejected_run, x->deadline_ms, x->arena, &x->credential, err);

	update_timeout(x);
	if (rc == CODE_OK)
		return CODE_OK;
	if (x->request->secret && err->msg_len > 0) /* this error goes to a caller that is not authenticated yet */
		err_set_text(err, rc, "%.*s; the server's log has its output", (int)err->msg_len, err->text);
	return unanswered(x, err_wrap(err, rc, "getting credentials"), err);
}

static enum code attempt(struct exchange *x, struct err *err)
{
	int64_t timeout_ms = x->timeout_ms;

	x->status = KUBE_NO_CREDENTIALS;
	x->retry_after_ms = -1;
	if (x->kube->exec != NULL)
		TRY(get_credential(x, err));
	if (x->timeout_ms >= timeout_ms / 2) /* otherwise a timeout would be the plugin's fault */
		x->status = 0;
	return x->stream != NULL ? open_stream(x, err) : fetch_object(x, err);
}

/* --- repetition --- */

static bool same_credentials(const struct kube *a, const struct kube *b)
{
	return strcmp(a->authorization != NULL ? a->authorization : "",
		      b->authorization != NULL ? b->authorization : "") == 0 &&
	       span_equal(a->tls.cert, b->tls.cert);
}

/* Returns true if the next attempt will have other credentials. */
static bool reauthenticate(struct exchange *x)
{
	struct kube *reloaded;

	x->reauthenticated = true;
	if (x->kube->exec != NULL) {
		x->rejected_run = x->credential.run;
		return true;
	}
	if (kube_find(x->kube->kubeconfig, x->arena, &reloaded, NULL) != CODE_OK ||
	    strcmp(reloaded->server, x->kube->server) != 0 || same_credentials(reloaded, x->kube))
		return false;
	x->kube = reloaded;
	return true;
}

/* Returns the delay before the next attempt, or -1 if there is none. */
static int64_t plan_retry(struct exchange *x)
{
	int64_t delay_ms = x->retry_after_ms > BACKOFF_MS ? x->retry_after_ms : BACKOFF_MS;

	if (x->status == 401)
		return !x->reauthenticated && reauthenticate(x) ? 0 : -1;
	if (x->retry_after_ms < 0) {
		bool is_transient = x->status == 429 || (x->status == 409 && x->request->repeats_conflict);

		if (!is_transient || x->retries >= BLIND_RETRIES_MAX)
			return -1;
		delay_ms <<= x->retries;
	}
	if (x->retries++ == RETRIES_MAX)
		return -1;
	/* The jitter keeps requests that were rejected together from returning together. */
	return delay_ms + (int64_t)((double)(delay_ms < 4000 ? delay_ms : 4000) * rand_unit() / 4);
}

static enum code repeat(struct exchange *x, enum code rc, struct err *err)
{
	int64_t delay_ms;

	while (rc != CODE_OK && (delay_ms = plan_retry(x)) >= 0 && clock_mono_ms() + delay_ms < x->deadline_ms) {
		int64_t retry_after_ms = x->retry_after_ms;
		int status = x->status;
		struct err next = { 0 };
		enum code next_rc;

		if (task_sleep(delay_ms) != CODE_OK)
			return unanswered(x, err_set(err, CODE_CANCELLED, "the request was canceled"), err);
		update_timeout(x);
		next_rc = attempt(x, &next);
		if (next_rc == CODE_DEADLINE_EXCEEDED) {
			x->status = status;
			x->retry_after_ms = retry_after_ms;
			break;
		}
		rc = next_rc;
		*err = next;
	}
	return rc;
}

static enum code exchange(struct exchange *x, int *status, struct err *err)
{
	struct err why = { 0 };
	enum code rc;

	x->timeout_ms = x->request->timeout_ms;
	x->deadline_ms = clock_mono_ms() + x->timeout_ms;
	rc = repeat(x, attempt(x, &why), &why);
	*status = x->status;
	if (x->request->retry_after_ms != NULL)
		*x->request->retry_after_ms = x->retry_after_ms > 0 ? x->retry_after_ms : 0;
	if (rc != CODE_OK && err != NULL)
		*err = why;
	return rc;
}

enum code kube_ask(struct fetcher *fetcher, const struct kube *kube, const struct kube_request *request,
		   struct arena *arena, const struct json **answer, int *status, struct err *err)
{
	struct exchange x = { .fetcher = fetcher, .kube = kube, .request = request, .arena = arena, .answer = answer };

	return exchange(&x, status, err);
}

enum code kube_open(struct fetcher *fetcher, const struct kube *kube, const struct kube_request *request,
		    struct arena *arena, struct fetch_stream **out, int *status, struct err *err)
{
	struct exchange x = { .fetcher = fetcher, .kube = kube, .request = request, .arena = arena, .stream = out };

	return exchange(&x, status, err);
}
