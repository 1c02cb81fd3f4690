/* SPDX-License-Identifier: Apache-2.0 */
/* Translates between HTTP and exchange.h. Requests run on the bundle endpoint's loop, so they never delay an API loop.
 * No error text of this file quotes the request, because any part of it could be a token. */
#include "api/exchange/http.h"

#include "api/call/limit.h"
#include "api/exchange/exchange.h"
#include "base/clock.h"
#include "base/json_writer.h"
#include "base/task.h"
#include "base/url.h"

#include <string.h>

#define GRANT_TYPE "urn:ietf:params:oauth:grant-type:token-exchange"
#define TOKEN_TYPE "urn:ietf:params:oauth:token-type:"
#define NO_STORE "Cache-Control: no-store\r\n"
#define RETRY_AFTER NO_STORE "Retry-After: 5\r\n"
#define INVALID(call, ...) err_set((call)->err, CODE_INVALID_ARGUMENT, __VA_ARGS__)

enum { CALL_MS = 30 * 1000, PARAMETERS_MAX = 64, PENALTY_MS = 2000 };

/* The rows with a text are refusals, which are found by their status. The last row is the default. */
static const struct outcome {
	enum code code;
	int status;
	const char *result, *headers, *oauth_error, *text;
} outcomes[] = {
	{ CODE_OK, 200, "issued" },
	{ CODE_UNAUTHENTICATED, 401, "invalid_token", NO_STORE "WWW-Authenticate: Bearer error=\"invalid_token\"\r\n" },
	{ CODE_PERMISSION_DENIED, 403, "denied" },
	{ CODE_FAILED_PRECONDITION, 400, "ambiguous" },
	{ CODE_INVALID_ARGUMENT, 400, "bad_request" },
	{ CODE_UNIMPLEMENTED, 400, "bad_request", .oauth_error = "unsupported_grant_type" },
	{ CODE_INVALID_ARGUMENT, 405, "bad_request", NO_STORE "Allow: POST\r\n", .text = "use the method POST" },
	{ CODE_INVALID_ARGUMENT, 408, "bad_request", .text = "the body did not arrive within 10 seconds" },
	{ CODE_INVALID_ARGUMENT, 411, "bad_request", .text = "chunked bodies are not supported; send Content-Length" },
	{ CODE_INVALID_ARGUMENT, 413, "bad_request", .text = "the body is larger than 32 KiB" },
	{ CODE_INVALID_ARGUMENT, 431, "bad_request", .text = "the headers are larger than 16 KiB" },
	{ CODE_RESOURCE_EXHAUSTED, 429, "limited", RETRY_AFTER, "temporarily_unavailable", "too many requests" },
	{ CODE_UNAVAILABLE, 503, "unavailable", RETRY_AFTER, "temporarily_unavailable" },
};

static const struct outcome *find_outcome(int refusal, enum code code)
{
	const struct outcome *row = outcomes, *last = &outcomes[sizeof outcomes / sizeof *outcomes - 1];

	while (row < last && (refusal != 0 ? row->status != refusal : row->code != code || row->text != NULL))
		row++;
	return row;
}

/* url_query_value treats a malformed value as absent, which would ignore the client's choice of an ID. */
static enum code check_form(struct call *call, const char *form)
{
	size_t n = 1;

	for (const char *at = form; (at = strpbrk(at, "%&")) != NULL; at++) {
		if (*at == '&' && ++n > PARAMETERS_MAX)
			return INVALID(call, "the request has too many parameters");
		if (*at == '%' && (hex_digit(at[1]) < 0 || hex_digit(at[2]) < 0 || strncmp(at, "%00", 3) == 0))
			return INVALID(call, "a parameter has an invalid percent-encoding");
	}
	return CODE_OK;
}

/* An empty parameter counts as absent, and gives NULL (RFC 6749, section 3.2). */
static enum code read_parameter(struct call *call, const char *form, const char *name, const char **out)
{
	const char *value = url_query_value(form, name, 0, call->arena);

	*out = value != NULL && value[0] != '\0' ? value : NULL;
	return url_query_value(form, name, 1, call->arena) == NULL ? CODE_OK : INVALID(call, "%s is repeated", name);
}

static enum code serve_x509(struct call *call, struct endpoint_request *request, struct buf *out)
{
	const char *token = strchrnul(request->authorization, ' '), *wanted_id;

	TRY(check_form(call, request->query));
	TRY(read_parameter(call, request->query, "spiffe_id", &wanted_id));
	if (strncasecmp(request->authorization, "Bearer ", strlen("Bearer ")) != 0)
		return err_set(call->err, CODE_UNAUTHENTICATED, "send the header Authorization: Bearer TOKEN");
	return exchange_x509(call, token + strspn(token, " "), wanted_id, buf_span(&request->body), out);
}

static bool is_bearer_type(const char *type)
{
	return strcmp(type, TOKEN_TYPE "jwt") == 0 || strcmp(type, TOKEN_TYPE "access_token") == 0;
}

static enum code read_grant(struct call *call, const char *form, const char **token, const char **issued_type)
{
	const char *grant, *type, *actor;

	TRY(read_parameter(call, form, "grant_type", &grant));
	TRY(read_parameter(call, form, "subject_token", token));
	TRY(read_parameter(call, form, "subject_token_type", &type));
	TRY(read_parameter(call, form, "requested_token_type", issued_type));
	TRY(read_parameter(call, form, "actor_token", &actor));
	if (grant != NULL && strcmp(grant, GRANT_TYPE) != 0)
		return err_set(call->err, CODE_UNIMPLEMENTED, "grant_type must be " GRANT_TYPE);
	if (grant == NULL || *token == NULL || type == NULL)
		return INVALID(call, "send a URL-encoded form with grant_type, subject_token and subject_token_type");
	if (!is_bearer_type(type) && strcmp(type, TOKEN_TYPE "id_token") != 0)
		return INVALID(call, "subject_token_type must be " TOKEN_TYPE "jwt, id_token or access_token");
	if (*issued_type != NULL && !is_bearer_type(*issued_type))
		return INVALID(call, "requested_token_type must be " TOKEN_TYPE "jwt or access_token");
	*token = arena_strndup(call->arena, *token, strcspn(*token, "\r\n")); /* curl sends a file's line break */
	return actor == NULL ? CODE_OK : INVALID(call, "delegation is not supported; omit actor_token");
}

static void add_audiences(const char *form, const char *name, struct strings *out, struct arena *arena)
{
	for (size_t i = 0; (out->items[out->n] = url_query_value(form, name, i, arena)) != NULL; i++)
		out->n += out->items[out->n][0] != '\0';
}

static enum code serve_token(struct call *call, struct endpoint_request *request, struct buf *out)
{
	const char *form = buf_text(&request->body), *token, *issued_type, *wanted_id, *items[PARAMETERS_MAX];
	const char *with_query = arena_printf(call->arena, "%s&%s", form, request->query);
	struct strings audiences = { items, 0 };
	Pb__JWTSVID *svid;

	if (strlen(form) != request->body.len)
		return INVALID(call, "the body is not a URL-encoded form");
	TRY(check_form(call, with_query));
	TRY(read_grant(call, form, &token, &issued_type));
	TRY(read_parameter(call, with_query, "spiffe_id", &wanted_id));
	add_audiences(form, "audience", &audiences, call->arena);
	add_audiences(form, "resource", &audiences, call->arena);
	if (audiences.n == 0)
		return INVALID(call, "audience is required; name the service that will verify the JWT-SVID");
	TRY(exchange_jwt(call, token, wanted_id, audiences, &svid));
	json_write_object(out, J_STR("access_token", svid->token),
			  J_STR("issued_token_type", issued_type ?: TOKEN_TYPE "jwt"), J_STR("token_type", "Bearer"),
			  J_NUM("expires_in", svid->expires_at - call_now_s(call)));
	return CODE_OK;
}

/* After the rate limit, the networks take turns. Each request yields once while it holds its turn, so the loop serves
 * its connections after every few verifications. The exchange holds no turn, because it can wait for an issuer. */
static enum code wait_for_start(struct turns *starts, struct call *call, enum limiter limiter)
{
	enum code rc;

	TRY(call_limit_key(call, limiter, arena_printf(call->arena, "exchange %s", call->caller->ip)));
	task_limit(call->deadline_ms);
	TRY(turns_take(starts, call->deadline_ms));
	rc = task_sleep(0);
	turns_give(starts);
	return rc;
}

static void write_answer(const struct outcome *outcome, bool is_oauth, const char *text, struct http_answer *answer)
{
	answer->status = outcome->status;
	answer->headers = outcome->headers ?: NO_STORE;
	answer->content_type = is_oauth ? "application/json" : "application/pem-certificate-chain";
	if (outcome->code == CODE_OK)
		return;
	buf_done(&answer->body);
	if (!is_oauth) {
		answer->content_type = "text/plain; charset=utf-8";
		buf_printf(&answer->body, "%d %s\n", outcome->status, text);
		return;
	}
	if (outcome->status == 401 || outcome->status == 403) /* RFC 8693, section 2.2.2 */
		*answer = (struct http_answer){ 400, answer->content_type, NO_STORE };
	json_write_object(&answer->body, J_STR("error", outcome->oauth_error ?: "invalid_request"),
			  J_STR("error_description", text));
}

static void handle_request(struct endpoint_service *service, struct endpoint_request *request,
			   struct http_answer *answer)
{
	int refusal = strcmp(request->method, "POST") == 0 ? request->refusal : 405;
	bool is_jwt = strcmp(request->path, "/token") == 0;
	char network[IP_PORT_TEXT], address[IP_PORT_TEXT];
	OWN_STRUCT(arena) arena = arena_new();
	struct caller caller = { .address = address, .ip = ip_port_network(&request->from, network) };
	struct call call = { service->api.server, &service->api, .arena = arena, .caller = &caller, .request_id = "" };
	const struct outcome *outcome;
	enum code rc = CODE_OK;

	ip_port_text(&request->from, address);
	call.deadline_ms = clock_mono_ms() + CALL_MS;
	if (refusal == 0 && wait_for_start(&service->starts, &call, is_jwt ? LIMITER_JSR : LIMITER_CSR) != CODE_OK)
		refusal = 429;
	if (refusal == 0)
		rc = (is_jwt ? serve_token : serve_x509)(&call, request, &answer->body);
	outcome = find_outcome(refusal, rc);
	write_answer(outcome, is_jwt, outcome->text ?: call.err->text, answer);
	metric_add(metric_get(METRIC_COUNTER, NAME "_exchanges_total",
			      METRIC_LABELS({ "type", is_jwt ? "jwt" : "x509" },
					    { "result", task_cancelled() ? "canceled" : outcome->result })),
		   1);
	/* Pending requests are limited, so late responses slow down a flood from any number of addresses. */
	if (rc == CODE_UNAUTHENTICATED && call_limit_key(&call, LIMITER_GUESS, "invalid tokens") != CODE_OK)
		task_sleep(PENALTY_MS);
}

static bool has_path(const char *path)
{
	return strcmp(path, "/x509") == 0 || strcmp(path, "/token") == 0;
}

const struct endpoint_service exchange_service = { has_path, handle_request };
