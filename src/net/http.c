/* SPDX-License-Identifier: Apache-2.0 */
/* One read buffer a connection. An answer is made when the connection takes output, so the next request is looked at
 * when the answer before it is on its way; those that came in one piece are answered in one piece. */
#include "net/http.h"

#include "base/arena.h"
#include "base/clock.h"
#include "net/conn_limit.h"
#include "net/proxy_protocol.h"

#include <assert.h>
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <time.h>

enum { HEAD_MAX = 16 << 10, HEAD_MS = 10 * 1000, IDLE_MS = 60 * 1000, PIPELINE_MAX = 64 << 10 };
enum { SLICE_US = 1000 }; /* of serving pipelined requests, before the loop's other work runs */

struct http_server {
	struct http_options options;
	struct listener *listener;
	struct conn_pool *pool;
	void (*done)(void *ctx);
	void *done_ctx;
};

struct http_connection {
	struct http_server *server;
	struct conn *conn;
	struct ip_port from;
	struct buf in;
	size_t awaited;   /* the length of the head and body of a request whose body is incomplete, or 0 */
	bool last, begun; /* no request is read any more; a head has begun and its time runs */
	bool is_paused;   /* its time slice is used up, and the timer continues it */
	bool is_head;     /* the current request's method is HEAD */
	bool is_past_proxy_header;
	struct http_deferred *deferred; /* the current request's answer has not been sent */
};

struct http_deferred {
	struct http_connection *connection; /* NULL: it is closed */
	bool is_finished;
	struct http_answer answer;
	void (*release)(void *ctx);
	void *release_ctx;
};

static void free_deferred(struct http_deferred *deferred)
{
	if (deferred->release != NULL)
		deferred->release(deferred->release_ctx);
	buf_done(&deferred->answer.body);
	free(deferred);
}

static void forget(struct http_connection *c)
{
	if (c->deferred != NULL && (c->deferred->is_finished || c->deferred->release != NULL))
		free_deferred(c->deferred);
	else if (c->deferred != NULL)
		c->deferred->connection = NULL;
	buf_done(&c->in);
	free(c);
}

static void hang_up(struct http_connection *c, bool flush)
{
	conn_close(c->conn, flush);
	forget(c);
}

static const char *reason(int status)
{
	static const char *const reasons[600] = {
		[200] = "OK",
		[400] = "Bad Request",
		[401] = "Unauthorized",
		[403] = "Forbidden",
		[404] = "Not Found",
		[405] = "Method Not Allowed",
		[408] = "Request Timeout",
		[411] = "Length Required",
		[413] = "Content Too Large",
		[429] = "Too Many Requests",
		[431] = "Request Header Fields Too Large",
		[503] = "Service Unavailable",
	};

	return reasons[status] ?: "Internal Server Error";
}

static void send_answer(struct http_connection *c, const struct http_answer *answer, bool without_body)
{
	char date[64], head[512];
	time_t now = time(NULL);
	struct tm tm;
	int len;

	gmtime_r(&now, &tm);
	strftime(date, sizeof date, "%a, %d %b %Y %H:%M:%S GMT", &tm);
	len = snprintf(head, sizeof head,
		       "HTTP/1.1 %d %s\r\nContent-Type: %s\r\nDate: %s\r\nContent-Length: %zu\r\n%s%s", answer->status,
		       reason(answer->status), answer->content_type, date, answer->body.len,
		       answer->no_cache ? "Cache-Control: no-cache\r\n" : "", c->last ? "Connection: close\r\n" : "");
	assert(len > 0 && (size_t)len < sizeof head);
	conn_write(c->conn, head, (size_t)len);
	if (answer->headers != NULL)
		conn_write(c->conn, answer->headers, strlen(answer->headers));
	conn_write(c->conn, "\r\n", 2);
	if (!without_body)
		conn_write(c->conn, answer->body.data, answer->body.len);
}

static void refuse(struct http_connection *c, int status)
{
	struct http_answer answer = { .status = status, .content_type = "text/plain; charset=utf-8" };

	c->last = true;
	buf_printf(&answer.body, "%d %s\n", status, reason(status));
	send_answer(c, &answer, false);
	buf_done(&answer.body);
}

/* Sets the path, the query and, if the target has one, the host. Returns false if the target is malformed. A server
 * must also accept the absolute form, "http://host/path", which clients send to proxies (RFC 9112, section 3.2.2). */
static bool split_target(char *target, struct arena *arena, struct http_request *request)
{
	size_t scheme = strncasecmp(target, "http://", 7) == 0 ? 7 : strncasecmp(target, "https://", 8) == 0 ? 8 : 0;
	char *query = target;
	size_t host;

	request->path = strsep(&query, "?");
	request->query = query != NULL ? query : "";
	if (scheme == 0)
		return target[0] == '/';
	host = strcspn(target + scheme, "/");
	request->host = arena_strndup(arena, target + scheme, host);
	request->path = target[scheme + host] != '\0' ? target + scheme + host : "/";
	return host > 0;
}

/* Splits "GET /path?query HTTP/1.1" in place. Returns the version, or NULL if the line is malformed. */
static const char *split_request_line(char *line, struct arena *arena, struct http_request *request)
{
	char *method = strsep(&line, " "), *target = strsep(&line, " ");

	if (line == NULL || method[0] == '\0')
		return NULL;
	*request = (struct http_request){ .method = method };
	if (!split_target(target, arena, request))
		return NULL;
	return strcmp(line, "HTTP/1.1") == 0 || strcmp(line, "HTTP/1.0") == 0 ? line : NULL;
}

/* The parser tolerates bare LFs, folded lines and odd field names. A proxy could read such a head differently, and then
 * disagree about the body's length (RFC 9112, section 11.2). `text` has been parsed, so it has no NUL. */
static bool is_strict_head(struct span text)
{
	for (size_t i = 1; i < text.len; i++) {
		size_t end = i + 1;

		if ((text.data[i] == '\n') != (text.data[i - 1] == '\r'))
			return false;
		if (text.data[i] != '\n' || i + 3 >= text.len)
			continue;
		while (isalnum(text.data[end]) || strchr("!#$%&'*+-.^_`|~", text.data[end]) != NULL)
			end++;
		if (end == i + 1 || text.data[end] != ':')
			return false;
	}
	return true;
}

static bool reads_body(const struct http_connection *c, const struct http_request *request)
{
	return c->server->options.body_max > 0 && strcmp(request->method, "POST") == 0;
}

/* Sets the request's body or refusal. Returns false if the body is incomplete. */
static bool read_body(struct http_connection *c, size_t head_len, const char *version, struct http_request *request)
{
	static const char proceed[] = "HTTP/1.1 100 Continue\r\n\r\n";
	size_t len = request->head->content_length > 0 ? (size_t)request->head->content_length : 0;
	const char *expect = http_head_field(request->head, "Expect") ?: "";

	if (http_head_field(request->head, "Transfer-Encoding") != NULL)
		request->refusal = 411;
	else if (len > c->server->options.body_max)
		request->refusal = 413;
	else if (head_len + len <= c->in.len)
		request->body = (struct span){ c->in.data + head_len, len };
	else
		c->awaited = head_len + len;
	if (c->awaited > 0 && strcasecmp(expect, "100-continue") == 0 && strcmp(version, "HTTP/1.1") == 0)
		conn_write(c->conn, proceed, strlen(proceed));
	return c->awaited == 0;
}

/* Returns the length of the body that it has used. */
static size_t serve_head(struct http_connection *c, struct span text)
{
	const struct http_options *options = &c->server->options;
	struct http_answer answer = { .status = 200, .content_type = "text/plain; charset=utf-8" };
	OWN_STRUCT(arena) arena = arena_new();
	const char *version, *connection;
	struct http_request request;
	struct http_head head;

	if (http_head_parse(text, arena, &head, NULL) != CODE_OK ||
	    (version = split_request_line(head.start_line, arena, &request)) == NULL ||
	    (reads_body(c, &request) && !is_strict_head(text))) {
		refuse(c, 400);
		return 0;
	}
	request.head = &head;
	if (reads_body(c, &request) && !read_body(c, text.len, version, &request))
		return 0;
	connection = http_head_field(&head, "Connection");
	c->last = strcmp(version, "HTTP/1.0") == 0 || (connection != NULL && strcasecmp(connection, "close") == 0) ||
		  head.content_length > (int64_t)request.body.len ||
		  http_head_field(&head, "Transfer-Encoding") != NULL;
	c->is_head = strcmp(request.method, "HEAD") == 0;
	request.host = request.host != NULL ? request.host : http_head_field(&head, "Host");
	request.from = c->from;
	request.connection = c;
	options->handler(options->ctx, &request, &answer);
	if (c->deferred == NULL)
		send_answer(c, &answer, c->is_head);
	buf_done(&answer.body);
	return request.body.len;
}

struct http_deferred *http_defer(const struct http_request *request)
{
	struct http_connection *c = request->connection;

	assert(c->deferred == NULL);
	c->deferred = xcalloc(1, sizeof *c->deferred);
	c->deferred->connection = c;
	return c->deferred;
}

void http_finish(struct http_deferred *deferred, struct http_answer *answer)
{
	deferred->answer = *answer;
	deferred->is_finished = true;
	answer->body = (struct buf){ 0 };
	if (deferred->connection == NULL)
		free_deferred(deferred);
	else
		conn_want_write(deferred->connection->conn);
}

void http_on_release(struct http_deferred *deferred, void (*release)(void *ctx), void *ctx)
{
	deferred->release = release;
	deferred->release_ctx = ctx;
}

/* Returns true if it has sent an answer. */
static bool send_deferred(struct http_connection *c)
{
	if (c->deferred == NULL || !c->deferred->is_finished)
		return false;
	send_answer(c, &c->deferred->answer, c->is_head);
	free_deferred(TAKE(c->deferred));
	return true;
}

/* Returns false if more bytes must arrive first. */
static bool pass_proxy_header(struct http_connection *c)
{
	ssize_t len = proxy_protocol_length(buf_span(&c->in));

	if (len > 0 && c->server->options.skips_proxy_header)
		buf_consume(&c->in, (size_t)len);
	else if (len > 0)
		proxy_protocol_warn(conn_fd(c->conn));
	c->is_past_proxy_header = len >= 0 || !c->server->options.skips_proxy_header;
	return c->is_past_proxy_header;
}

/* Answers the next buffered request. Returns false if no complete request has arrived. */
static bool next_request(struct http_connection *c)
{
	size_t len;

	if (!c->is_past_proxy_header && !pass_proxy_header(c))
		return false;
	len = http_head_length((struct span){ c->in.data, c->in.len < HEAD_MAX ? c->in.len : HEAD_MAX });
	if ((len == 0 && c->in.len < HEAD_MAX) || c->in.len < c->awaited)
		return false;
	c->awaited = 0;
	if (len == 0) {
		conn_limit_log(CONN_LIMIT_REQUEST_SIZE, conn_fd(c->conn), NULL);
		refuse(c, 431);
	} else {
		len += serve_head(c, (struct span){ c->in.data, len });
	}
	if (c->awaited > 0)
		return false;
	send_deferred(c); /* the handler may have finished it */
	buf_consume(&c->in, len);
	c->begun = false;
	return true;
}

/* A request has HEAD_MS from its first byte on, however it trickles in. */
static void set_time(struct http_connection *c)
{
	if (c->in.len > 0 && c->begun)
		return;
	c->begun = c->in.len > 0;
	conn_timer(c->conn, c->begun ? HEAD_MS : IDLE_MS);
}

/* --- events of the connection --- */

static void conn_opened(void *ctx)
{
	struct http_connection *c = ctx;
	struct http_server *server = c->server;
	struct conn *conn = c->conn;
	struct ip_port from = c->from;

	if (server->options.other != NULL && tls_alpn_agreed(conn_tls(conn))) {
		forget(c);
		server->options.other(server->options.ctx, server->pool, conn, &from);
		return;
	}
	conn_timer(conn, HEAD_MS);
}

static void conn_data(void *ctx, const uint8_t *data, size_t len)
{
	struct http_connection *c = ctx;

	if (c->in.len > PIPELINE_MAX) { /* it sends on while we answer */
		conn_limit_log(CONN_LIMIT_REQUEST_SIZE, conn_fd(c->conn), NULL);
		hang_up(c, false);
		return;
	}
	buf_append(&c->in, data, len);
	if (c->is_paused || c->deferred != NULL)
		return;
	set_time(c);
	conn_want_write(c->conn);
}

static void conn_writable(void *ctx)
{
	struct http_connection *c = ctx;
	int64_t until_us = clock_mono_us() + SLICE_US;
	bool served = send_deferred(c);

	while (!c->last && !c->is_paused && c->deferred == NULL && conn_room(c->conn) && next_request(c)) {
		served = true;
		c->is_paused = c->deferred == NULL && c->in.len > 0 && clock_mono_us() > until_us;
	}
	if (c->deferred != NULL) {
		conn_timer(c->conn, -1); /* the handler's owner limits the time */
		return;
	}
	if (c->last) {
		hang_up(c, true);
		return;
	}
	if (c->is_paused) {
		conn_timer(c->conn, 1);
		return;
	}
	if (served) {
		if (c->in.len == 0)
			buf_done(&c->in);
		set_time(c);
	}
	if (!conn_room(c->conn))
		conn_want_write(c->conn);
}

static void conn_tick(void *ctx)
{
	struct http_connection *c = ctx;

	if (!c->is_paused) {
		if (c->begun) /* closing an idle connection is normal in HTTP/1.1 */
			conn_limit_log(CONN_LIMIT_REQUEST_TIME, conn_fd(c->conn), NULL);
		hang_up(c, false);
		return;
	}
	c->is_paused = false;
	set_time(c);
	conn_want_write(c->conn);
}

static void conn_closed(void *ctx, const struct err *why __attribute__((unused)))
{
	forget(ctx);
}

/* --- the server --- */

static void accepted(void *ctx, int fd)
{
	static const struct conn_events events = { conn_opened, conn_data, conn_writable, conn_tick, conn_closed };
	struct http_server *server = ctx;
	struct http_connection *c = xcalloc(1, sizeof *c);
	const struct conn_options options = {
		.fd = fd,
		.slot = conn_share_add(server->options.share, fd),
		.tcp = true,
		.tls = server->options.tls,
		.peer = server->options.peer,
		.handshake_ms = HEAD_MS,
		.any_protocol = true,
		.events = &events,
		.ctx = c,
	};
	struct err err;

	c->server = server;
	ip_port_there(fd, &c->from);
	if (conn_open(server->pool, &options, &c->conn, &err) != CODE_OK) {
		free(c);
		return;
	}
	conn_timer(c->conn, HEAD_MS);
}

struct http_server *http_serve(struct loop *loop, struct listener *listener, const struct http_options *options)
{
	struct http_server *server = xcalloc(1, sizeof *server);

	server->options = *options;
	server->listener = listener;
	server->pool = conn_pool_new(loop);
	listener_use_share(listener, options->share);
	listener_accept(listener, accepted, server);
	return server;
}

enum code http_listen(struct loop *loop, const char *address, int port, const struct http_options *options,
		      struct http_server **out, struct err *err)
{
	struct listener *listener;

	TRY(listener_tcp(loop, address, port, &listener, err));
	*out = http_serve(loop, listener, options);
	return CODE_OK;
}

static void pool_ended(void *ctx)
{
	struct http_server *server = ctx;

	if (server->done != NULL)
		server->done(server->done_ctx);
	free(server);
}

void http_close_then(struct http_server *server, void (*done)(void *ctx), void *ctx)
{
	if (server == NULL)
		return;
	server->done = done;
	server->done_ctx = ctx;
	listener_close(server->listener);
	conn_pool_end(server->pool, pool_ended, server);
}

void http_close(struct http_server *server)
{
	http_close_then(server, NULL, NULL);
}
