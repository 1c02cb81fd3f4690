/* SPDX-License-Identifier: Apache-2.0 */
/* The page's files hold no data, so they need no token. Everything below /api/ needs the token in a header. A browser
 * adds no such header to a request of another site, as it would add a cookie. */
#include "cmd/console/routes.h"

#include "base/host_name.h"
#include "base/json_writer.h"
#include "base/offload.h"
#include "cmd/console/page_files.h"
#include "cmd/console/queries.h"
#include "cmd/console/sources.h"

#include <openssl/crypto.h>
#include <stdlib.h>
#include <string.h>

#define JSON "application/json"
#define HEADERS                                                                                                        \
	"Content-Security-Policy: default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "           \
	"connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "                            \
	"require-trusted-types-for 'script'\r\n"                                                                       \
	"Referrer-Policy: no-referrer\r\n"                                                                             \
	"X-Content-Type-Options: nosniff\r\n"                                                                          \
	"Cross-Origin-Opener-Policy: same-origin\r\n"                                                                  \
	"Cross-Origin-Resource-Policy: same-origin\r\n"                                                                \
	"Cache-Control: no-store\r\n"

enum { CALL_TIMEOUT_MS = 8000 };

/* --- answers from a feed --- */

static void answer_feed(const struct console *console, struct feed *feed, struct http_answer *answer)
{
	OWN_READING reading = { 0 };
	const char *json;

	feed_read(feed, &reading);
	json = feed_data(&reading);
	if (json != NULL && feed == console->federation)
		json = ((const struct federation *)feed_data(&reading))->json;
	answer->content_type = JSON;
	json_write(&answer->body, J_BEGIN_OBJECT(NULL));
	feed_put_state(&answer->body, &reading);
	json_write(&answer->body, J_RAW("data", json != NULL ? json : "null"), J_END_OBJECT);
	console_hide_tokens(console, &answer->body);
}

/* --- answers from a worker thread --- */

struct job {
	struct offload_job offload;
	const struct console *console;
	query_fn *search; /* one of these two is set */
	server_query_fn *call;
	char *query;
	struct http_deferred *deferred;
	struct http_answer answer;
};

/* Each work function has its own threads, so requests that wait for a server do not delay searches. */
static void search(struct offload_job *offload)
{
	struct job *job = (struct job *)offload;

	job->search(job->console, job->query, &job->answer.body);
}

static void call_server(struct offload_job *offload)
{
	struct job *job = (struct job *)offload;
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF members = { 0 };
	struct session session;
	struct err err = { 0 };
	enum code rc;

	session_init(&session, job->console->servers, CALL_TIMEOUT_MS);
	session.cli.arena = arena;
	rc = job->call(job->console, &session.cli, job->query, &members, &err);
	session_disconnect(&session);
	if (rc == CODE_OK)
		json_write_object(&job->answer.body, J_OBJECT("data", J_FROM(&members)));
	else
		json_write_object(&job->answer.body, J_STR("code", code_name((int)rc)),
				  J_STR("error", plain_error(err.text)));
}

static void finish(struct offload_job *offload)
{
	struct job *job = (struct job *)offload;

	http_finish(job->deferred, &job->answer);
	free(job->query);
	free(job);
}

static void defer(const struct console *console, const struct http_request *request, struct job what)
{
	struct job *job = xcalloc(1, sizeof *job);

	*job = what;
	job->console = console;
	job->query = xstrdup(request->query);
	job->deferred = http_defer(request);
	job->answer = (struct http_answer){ .status = 200, .content_type = JSON, .headers = HEADERS };
	offload_start(&job->offload, job->call != NULL ? call_server : search, finish);
}

/* --- requests --- */

static void refuse(struct http_answer *answer, int status, const char *text)
{
	answer->status = status;
	buf_printf(&answer->body, "%s\n", text);
}

static bool has_token(const struct console *console, const struct http_request *request)
{
	static const char scheme[] = "Bearer ";
	const char *field = http_head_field(request->head, "Authorization");
	size_t len = strlen(console->token);

	return field != NULL && strlen(field) == strlen(scheme) + len && strncmp(field, scheme, strlen(scheme)) == 0 &&
	       CRYPTO_memcmp(field + strlen(scheme), console->token, len) == 0;
}

static void answer_api(const struct console *console, const char *name, const struct http_request *request,
		       struct http_answer *answer)
{
	if (!has_token(console, request)) {
		answer->headers = HEADERS "WWW-Authenticate: Bearer\r\n";
		refuse(answer, 401, "The token is missing or wrong. Open the URL that `" NAME " console` printed.");
	} else if (strcmp(name, "status") == 0) {
		OWN_READING unused = { 0 };

		feed_read(console->better_server, &unused);
		answer_feed(console, console->status, answer);
	} else if (strcmp(name, "connected") == 0) {
		answer_feed(console, console->connected, answer);
	} else if (strcmp(name, "authorities") == 0) {
		answer_feed(console, console->authorities, answer);
	} else if (strcmp(name, "federation") == 0) {
		answer_feed(console, console->federation, answer);
	} else if (strcmp(name, "entries") == 0) {
		defer(console, request, (struct job){ .search = query_entries });
	} else if (strcmp(name, "agents") == 0) {
		defer(console, request, (struct job){ .search = query_agents });
	} else if (strcmp(name, "explain") == 0) {
		defer(console, request, (struct job){ .call = query_explain });
	} else if (strcmp(name, "history") == 0) {
		answer_feed(console, console->history, answer);
	} else if (strcmp(name, "changes") == 0) {
		defer(console, request, (struct job){ .call = query_changes });
	} else if (strcmp(name, "change") == 0) {
		defer(console, request, (struct job){ .call = query_change });
	} else if (strcmp(name, "entry-history") == 0) {
		defer(console, request, (struct job){ .call = query_entry_history });
	} else if (strcmp(name, "doctor") == 0) {
		answer_feed(console, console->doctor, answer);
	} else if (strcmp(name, "refusals") == 0) {
		answer_feed(console, console->refusals, answer);
	} else if (strcmp(name, "agent-refusals") == 0) {
		defer(console, request, (struct job){ .call = query_agent_refusals });
	} else if (strcmp(name, "usage") == 0) {
		defer(console, request, (struct job){ .call = query_usage });
	} else if (strcmp(name, "holders") == 0) {
		defer(console, request, (struct job){ .call = query_holders });
	} else if (strcmp(name, "roles") == 0) {
		defer(console, request, (struct job){ .call = query_roles });
	} else if (strcmp(name, "logins") == 0) {
		defer(console, request, (struct job){ .call = query_logins });
	} else {
		refuse(answer, 404, "Not found.");
	}
}

void console_handle(void *ctx, const struct http_request *request, struct http_answer *answer)
{
	static const char api[] = "/api/";
	const struct page_file *file = page_file_find(request->path);

	answer->headers = HEADERS;
	/* This defeats DNS rebinding. Any port is accepted, because an SSH tunnel may use another one. */
	if (request->host == NULL || !host_is_loopback(request->host)) {
		refuse(answer, 403, "The console accepts only localhost or a loopback address as the host name.");
	} else if (strcmp(request->method, "GET") != 0) {
		answer->headers = HEADERS "Allow: GET\r\n";
		refuse(answer, 405, "The console is read-only, and accepts only GET.");
	} else if (strncmp(request->path, api, strlen(api)) == 0) {
		answer_api(ctx, request->path + strlen(api), request, answer);
	} else if (file != NULL) {
		answer->content_type = file->content_type;
		buf_puts(&answer->body, file->text);
	} else {
		refuse(answer, 404, "Not found.");
	}
}
