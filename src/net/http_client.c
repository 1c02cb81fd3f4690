/* SPDX-License-Identifier: Apache-2.0 */
#include "net/http_client.h"

#include "net/proxy.h"
#include "net/roots.h"

#include <stdlib.h>
#include <string.h>

#define NOT_ESCAPED "%/?:@!$&'()*+,;=[]"
enum { READ_SIZE = 8 << 10, QUOTED_MAX = 300, CHUNK_DIGITS_MAX = 16 };

OWNABLE_STRUCT(roots, roots_free)

void http_client_done(struct http_client *client)
{
	http_body_free(client->body);
	task_conn_close(client->conn);
	arena_free(client->arena);
}

/* --- the response --- */

/* Appends one head to `text`. Checks the status line first, because a peer with another protocol may send no more. */
static enum code read_head_lines(struct http_client *client, struct buf *text, struct err *err)
{
	const size_t status_at = strlen("HTTP/1.1 ");
	OWN_BUF line = { 0 };

	TRY(io_read_line(client->in, &line, err));
	if (line.len < status_at || memcmp(line.data, "HTTP/1.", 7) != 0 ||
	    strspn(buf_text(&line) + status_at, "0123456789") != 3)
		return http_head_malformed(err, buf_text(&line));
	client->status = (int)strtol(buf_text(&line) + status_at, NULL, 10);
	for (;;) {
		buf_append(text, line.data, line.len);
		buf_puts(text, "\r\n");
		if (text->len > HTTP_RESPONSE_HEAD_MAX)
			return err_set(err, CODE_UNAVAILABLE, "response headers exceed %d bytes",
				       HTTP_RESPONSE_HEAD_MAX);
		if (line.len == 0)
			return CODE_OK;
		TRY(io_read_line(client->in, &line, err));
	}
}

enum code http_client_read_head(struct http_client *client, struct io_reader in, struct err *err)
{
	OWN_BUF text = { 0 };
	const char *coding;

	client->in = in;
	do {
		text.len = 0;
		TRY(read_head_lines(client, &text, err));
	} while (client->status < 200);
	arena_free(client->arena);
	client->arena = arena_new();
	TRY(http_head_parse(buf_span(&text), client->arena, &client->head, err));
	coding = http_head_field(&client->head, "Transfer-Encoding");
	client->framing = client->head.content_length < 0 ? HTTP_BODY_UNTIL_EOF : HTTP_BODY_COUNTED;
	client->left = client->head.content_length < 0 ? UINT64_MAX : (uint64_t)client->head.content_length;
	if (coding == NULL)
		return CODE_OK;
	client->framing = HTTP_BODY_FIRST_CHUNK;
	client->left = 0;
	return strcasecmp(coding, "chunked") == 0 ? CODE_OK : http_head_malformed(err, coding);
}

/* Chunk extensions are ignored, and trailers are not read. */
static enum code read_chunk_size(struct http_client *client, struct err *err)
{
	OWN_BUF line = { 0 };
	size_t digits;

	if (client->framing == HTTP_BODY_NEXT_CHUNK)
		TRY(io_read_line(client->in, &line, err));
	if (line.len > 0) /* the previous chunk is longer than its size */
		return http_head_malformed(err, buf_text(&line));
	TRY(io_read_line(client->in, &line, err));
	digits = strspn(buf_text(&line), "0123456789abcdefABCDEF");
	if (digits == 0 || digits > CHUNK_DIGITS_MAX || strchr("; \t", line.data[digits]) == NULL)
		return http_head_malformed(err, buf_text(&line));
	client->left = strtoull(buf_text(&line), NULL, 16);
	client->framing = client->left > 0 ? HTTP_BODY_NEXT_CHUNK : HTTP_BODY_COUNTED;
	return CODE_OK;
}

static enum code read_body(void *ctx, void *out, size_t room, size_t *got, struct err *err)
{
	struct http_client *client = ctx;

	*got = 0;
	if (client->left == 0 && client->framing != HTTP_BODY_COUNTED)
		TRY(read_chunk_size(client, err));
	if (client->left == 0)
		return CODE_OK;
	TRY(client->in.read(client->in.ctx, out, client->left < room ? (size_t)client->left : room, got, err));
	client->left -= *got;
	if (*got == 0 && client->framing != HTTP_BODY_UNTIL_EOF)
		return err_set(err, CODE_UNAVAILABLE, "unexpected EOF");
	return CODE_OK;
}

enum code http_client_body(struct http_client *client, struct io_reader *out, struct err *err)
{
	char text[QUOTED_MAX] = "";
	size_t got;
	enum code rc = http_body_open(&client->head, (struct io_reader){ read_body, client }, client->max,
				      &client->body, out, err);

	if (client->status == 200)
		return rc;
	if (rc == CODE_OK)
		out->read(out->ctx, text, sizeof text - 1, &got, NULL);
	text[strcspn(text, "\r\n")] = '\0';
	return err_set(err, CODE_UNAVAILABLE, "unexpected status code %d %s", client->status, text);
}

/* --- the request --- */

static void put_basic(struct buf *head, const char *field, const char *user)
{
	OWN_BUF pair = { 0 };

	if (user == NULL || user[0] == '\0')
		return;
	buf_printf(&pair, "%s%s", user, strchr(user, ':') == NULL ? ":" : "");
	buf_printf(head, "%s: Basic ", field);
	buf_base64(head, pair.data, pair.len, 0);
	buf_puts(head, "\r\n");
}

static enum code round_trip(struct http_client *client, const char *method, const struct http_client_request *request,
			    struct err *err)
{
	OWN_BUF head = { 0 };

	buf_printf(&head, "%s %s HTTP/1.1\r\nHost: %s\r\nUser-Agent: trefoil-agent\r\n", method, request->target,
		   request->host);
	if (request->token != NULL)
		buf_printf(&head, "Authorization: Bearer %s\r\n", request->token);
	put_basic(&head, strcmp(method, "CONNECT") == 0 ? "Proxy-Authorization" : "Authorization", request->user);
	buf_puts(&head, "Connection: close\r\n\r\n");
	task_conn_send(client->conn, buf_span(&head));
	return http_client_read_head(client, task_conn_reader(client->conn), err);
}

enum code http_client_get(struct http_client *client, const struct http_client_request *request, struct err *err)
{
	const struct http_client_request connect = { .host = request->tunnel,
						     .target = request->tunnel,
						     .user = request->proxy_user };

	client->max = request->conn.max;
	TRY(task_conn_open(&request->conn, &client->conn, err));
	if (request->tunnel != NULL) {
		TRY(round_trip(client, "CONNECT", &connect, err));
		if (client->status != 200)
			return err_set(err, CODE_UNAVAILABLE, "proxy %s returned status %d", request->conn.address,
				       client->status);
	}
	if (request->tls != NULL)
		TRY(task_conn_start_tls(client->conn, request->tls, err));
	return round_trip(client, "GET", request, err);
}

/* --- downloads --- */

static enum code choose_route(struct url url, struct arena *arena, struct http_client_request *request, struct err *err)
{
	const char *proxy;

	request->conn.address = url.host = url_address(&url, arena);
	proxy = proxy_for(&url, arena);
	if (proxy == NULL)
		return CODE_OK;
	request->tunnel = url.host;
	if (strstr(proxy, "://") == NULL)
		proxy = arena_printf(arena, "http://%s", proxy);
	if (url_parse(proxy, arena, &url, err) != CODE_OK || strcmp(url.scheme, "http") != 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "HTTPS_PROXY must have the form http://[USER:PASSWORD@]HOST:PORT; alternatively, set "
			       "NO_PROXY or use trust_bundle_path");
	request->proxy_user = url.user;
	request->conn.address = url_address(&url, arena);
	return CODE_OK;
}

static enum code get_url(struct http_client *client, const struct task_conn_options *options, struct roots *roots,
			 const struct url *url, struct arena *arena, struct err *err)
{
	struct task_conn_tls tls = { .name = url->host };
	struct http_client_request request = { .conn = *options, .host = url->host, .user = url->user };
	OWN_BUF target = { 0 };

	url_escape(&target, url->path[0] != '\0' ? url->path : "/", NOT_ESCAPED);
	if (url->has_query)
		url_escape(&target, arena_printf(arena, "?%s", url->query), NOT_ESCAPED);
	request.target = buf_text(&target);
	if (options->unix_path == NULL) {
		roots_refresh(roots);
		tls.roots = roots_current(roots);
		request.tls = &tls;
		TRY(choose_route(*url, arena, &request, err));
	}
	return http_client_get(client, &request, err);
}

static enum code redirect(struct url *url, const char *location, struct arena *arena, struct err *err)
{
	struct url next;

	TRY(url_resolve(url, location, arena, &next, err));
	if (strcmp(next.scheme, url->scheme) != 0)
		return err_set(err, CODE_UNAVAILABLE, "refusing to follow a redirect from %s to %s", url->scheme,
			       next.scheme);
	*url = next;
	return CODE_OK;
}

static enum code read_whole_body(struct http_client *client, struct buf *body, struct err *err)
{
	struct io_reader in;

	TRY(http_client_body(client, &in, err));
	for (size_t got = 1; got > 0; body->len += got) {
		buf_reserve(body, READ_SIZE);
		TRY(in.read(in.ctx, body->data + body->len, READ_SIZE, &got, err));
	}
	return CODE_OK;
}

enum code http_client_download(const struct task_conn_options *options, struct url url, struct buf *body,
			       struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(roots) roots = roots_new();

	for (int redirects = 0; redirects <= HTTP_REDIRECTS_MAX; redirects++) {
		OWN_HTTP_CLIENT client = { 0 };
		const char *location;

		TRY(get_url(&client, options, roots, &url, arena, err));
		location = http_head_field(&client.head, "Location");
		if (client.status / 100 != 3 || location == NULL || location[0] == '\0')
			return read_whole_body(&client, body, err);
		TRY(redirect(&url, location, arena, err));
	}
	return err_set(err, CODE_UNAVAILABLE, "stopped after %d redirects", HTTP_REDIRECTS_MAX);
}
