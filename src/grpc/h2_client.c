/* SPDX-License-Identifier: Apache-2.0 */
/* The client's side, by nghttp2.
 *
 *   h2_call_begin --HEADERS--> open --message()...--> closed: ended()
 *                                |
 *                                +--h2_call_cancel: RST_STREAM, and nobody is told--> closed
 *
 * Windows are opened by nghttp2 as data comes: who calls keeps an eye on what he has not looked at yet. A call belongs to nghttp2's
 * stream: it is freed when that is closed, or with the connection. */
#include "grpc/h2_client.h"

#include "base/arena.h"
#include "base/clock.h"
#include "base/limits.h"
#include "base/list.h"
#include "grpc/frame.h"
#include "grpc/h2_client_session.h"

#include <nghttp2/nghttp2.h>

#include <stdlib.h>
#include <string.h>

enum { WINDOW = 1 << 20, METADATA_MAX = 8 };

struct h2_client {
	struct conn *conn;
	nghttp2_session *session;
	const char *server_name; /* NULL: no TLS */
	void (*opened)(void *ctx);
	h2_client_closed_fn *closed;
	void *ctx;
	struct link calls;
	uint32_t begun;
	int64_t answered_ms, ping_ms; /* struct h2_activity */
	bool has_pinged;              /* since the last answer */
	struct err status; /* of the call that ends: too large for each stack frame */
	bool dead;
};

struct h2_call {
	struct link link;
	struct h2_client *client;
	const struct h2_call_events *events; /* NULL: cancelled */
	void *user;
	int32_t stream;
	int64_t answered_ms;
	struct buf out; /* to be sent */
	size_t out_at;
	bool out_end, was_reset;
	struct frame_reader reader;
	struct arena *arena;
	struct header *headers; /* the last first */
	size_t headers_size;
	struct err *broken; /* what came is no gRPC */
};

/* --- the end --- */

static void call_free(struct h2_call *call)
{
	list_remove(&call->link);
	buf_done(&call->out);
	frame_done(&call->reader);
	arena_free(call->arena);
	free(call->broken);
	free(call);
}

static void call_end(struct h2_call *call, const struct err *status, bool lost)
{
	const struct h2_call_events *events = call->events;
	void *user = call->user;

	call_free(call);
	if (events != NULL)
		events->ended(user, status, lost);
}

/* All but the connection. */
static void finish(struct h2_client *client, const struct err *why)
{
	struct err lost = *why;

	client->dead = true;
	if (lost.code == CODE_OK)
		err_set(&lost, CODE_UNAVAILABLE, "EOF");
	err_wrap(&lost, CODE_UNAVAILABLE, "error reading from server");
	while (!list_empty(&client->calls)) {
		struct h2_call *call = LIST_ITEM(client->calls.next, struct h2_call, link);

		if (call->stream > 0)
			nghttp2_session_set_stream_user_data(client->session, call->stream, NULL);
		call_end(call, &lost, true);
	}
	nghttp2_session_del(client->session);
	client->closed(client->ctx, client, why);
	free(client);
}

static void give_up(struct h2_client *client, const struct err *why)
{
	if (client->dead)
		return;
	client->dead = true;
	conn_close(client->conn, false);
	finish(client, why);
}

void h2_client_close(struct h2_client *client, const char *text)
{
	struct err why = { 0 };

	err_set(&why, CODE_UNAVAILABLE, "%s", text);
	give_up(client, &why);
}

void h2_client_retire(struct h2_client *client)
{
	nghttp2_submit_goaway(client->session, NGHTTP2_FLAG_NONE, 0, NGHTTP2_NO_ERROR, NULL, 0);
	conn_want_write(client->conn);
}

uint32_t h2_client_begun(const struct h2_client *client)
{
	return client->begun;
}

enum code h2_reset_status(uint32_t code, struct err *err)
{
	enum code rc = code == NGHTTP2_REFUSED_STREAM        ? CODE_UNAVAILABLE
		       : code == NGHTTP2_CANCEL              ? CODE_CANCELLED
		       : code == NGHTTP2_ENHANCE_YOUR_CALM   ? CODE_RESOURCE_EXHAUSTED
		       : code == NGHTTP2_INADEQUATE_SECURITY ? CODE_PERMISSION_DENIED
							     : CODE_INTERNAL;

	return err_set(err, rc, "stream terminated by RST_STREAM with error code: %s", nghttp2_http2_strerror(code));
}

/* --- nghttp2's callbacks --- */

static void note_answer(struct h2_call *call)
{
	call->answered_ms = call->client->answered_ms = clock_mono_ms();
	call->client->has_pinged = false;
}

static int on_header(nghttp2_session *session, const nghttp2_frame *frame, const uint8_t *name, size_t name_len,
		     const uint8_t *value, size_t value_len, uint8_t flags, void *arg)
{
	struct h2_call *call = nghttp2_session_get_stream_user_data(session, frame->hd.stream_id);
	struct header *header;

	(void)flags, (void)arg;
	if (call == NULL)
		return 0;
	call->headers_size += name_len + value_len + 32;
	if (call->headers_size > LIMIT_HEADERS)
		return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
	header = arena_alloc(call->arena, sizeof *header);
	header->name = arena_strndup(call->arena, (const char *)name, name_len);
	header->value = arena_strndup(call->arena, (const char *)value, value_len);
	header->next = call->headers;
	call->headers = header;
	return 0;
}

static void break_off(struct h2_call *call, const struct err *why)
{
	call->broken = xmemdup(why, sizeof *why);
	nghttp2_submit_rst_stream(call->client->session, NGHTTP2_FLAG_NONE, call->stream, NGHTTP2_CANCEL);
}

static int on_data(nghttp2_session *session, uint8_t flags, int32_t stream, const uint8_t *data, size_t len, void *arg)
{
	struct h2_call *call = nghttp2_session_get_stream_user_data(session, stream);
	const uint8_t *at = data, *end = data + len;
	struct err err = { 0 };
	bool whole;

	(void)flags, (void)arg;
	if (call != NULL)
		note_answer(call);
	while (call != NULL && call->events != NULL && call->broken == NULL && at < end) {
		if (frame_read(&call->reader, &at, end, &whole, &err) != CODE_OK) {
			break_off(call, &err);
		} else if (whole) {
			call->events->message(call->user, &call->reader.message);
			frame_next(&call->reader);
		}
	}
	return 0;
}

static int on_frame(nghttp2_session *session, const nghttp2_frame *frame, void *arg)
{
	struct h2_call *call = nghttp2_session_get_stream_user_data(session, frame->hd.stream_id);

	(void)arg;
	if (call != NULL && frame->hd.type == NGHTTP2_RST_STREAM)
		call->was_reset = true;
	if (call != NULL && frame->hd.type == NGHTTP2_HEADERS)
		note_answer(call);
	if (call != NULL && (frame->hd.type == NGHTTP2_HEADERS || frame->hd.type == NGHTTP2_DATA) &&
	    (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) && !call->out_end) /* it has its status, whatever we would still say */
		nghttp2_submit_rst_stream(session, NGHTTP2_FLAG_NONE, frame->hd.stream_id, NGHTTP2_NO_ERROR);
	return 0;
}

static void read_status(struct h2_call *call, uint32_t code, struct err *status)
{
	*status = (struct err){ 0 };
	if (call->broken != NULL)
		*status = *call->broken;
	else if (header_find(call->headers, "grpc-status") == NULL && (call->was_reset || code != NGHTTP2_NO_ERROR))
		h2_reset_status(code, status);
	else if (frame_parse_status(call->headers, call->arena, status) == CODE_OK && call->reader.n_head > 0)
		err_set(status, CODE_INTERNAL, "unexpected EOF");
}

static int on_close(nghttp2_session *session, int32_t stream, uint32_t code, void *arg)
{
	struct h2_call *call = nghttp2_session_get_stream_user_data(session, stream);
	struct h2_client *client = arg;

	if (call != NULL && !client->dead) {
		read_status(call, code, &client->status);
		call_end(call, &client->status, code == NGHTTP2_REFUSED_STREAM);
	}
	return 0;
}

static ssize_t read_body(nghttp2_session *session, int32_t stream, uint8_t *out, size_t size, uint32_t *flags,
			 nghttp2_data_source *source, void *arg)
{
	struct h2_call *call = source->ptr;
	size_t n = call->out.len - call->out_at;

	(void)session, (void)stream, (void)arg;
	if (n > size)
		n = size;
	if (n > 0)
		memcpy(out, call->out.data + call->out_at, n);
	call->out_at += n;
	if (call->out_at < call->out.len)
		return (ssize_t)n;
	call->out.len = call->out_at = 0;
	if (call->out_end)
		*flags |= NGHTTP2_DATA_FLAG_EOF;
	else if (n == 0)
		return NGHTTP2_ERR_DEFERRED;
	return (ssize_t)n;
}

static nghttp2_session *new_session(struct h2_client *client)
{
	const struct h2_client_events events = { on_header, on_data, on_frame, on_close };

	return h2_client_session(&events, WINDOW, 4, client);
}

/* --- the connection's events --- */

static bool is_over(const struct h2_client *client)
{
	return !nghttp2_session_want_read(client->session) && !nghttp2_session_want_write(client->session);
}

static void conn_data(void *ctx, const uint8_t *data, size_t len)
{
	struct h2_client *client = ctx;
	ssize_t taken = nghttp2_session_mem_recv(client->session, data, len);
	struct err err = { 0 };

	client->ping_ms = 0;
	if (taken < 0) {
		err_set(&err, CODE_UNAVAILABLE, "HTTP/2: %s", nghttp2_strerror((int)taken));
		give_up(client, &err);
	} else if (is_over(client)) {
		give_up(client, &err);
	} else if (nghttp2_session_want_write(client->session)) {
		conn_want_write(client->conn);
	}
}

static void conn_writable(void *ctx)
{
	struct h2_client *client = ctx;
	struct err err = { 0 };

	while (!client->dead && conn_room(client->conn)) {
		const uint8_t *data;
		ssize_t n = nghttp2_session_mem_send(client->session, &data);

		if (n < 0) {
			err_set(&err, CODE_UNAVAILABLE, "HTTP/2: %s", nghttp2_strerror((int)n));
			give_up(client, &err);
			return;
		}
		if (n == 0 && is_over(client))
			give_up(client, &err);
		if (n == 0)
			return;
		conn_write(client->conn, data, (size_t)n);
	}
	if (!client->dead)
		conn_want_write(client->conn);
}

static void conn_closed(void *ctx, const struct err *why)
{
	struct h2_client *client = ctx;

	if (!client->dead)
		finish(client, why);
}

static void conn_opened(void *ctx)
{
	struct h2_client *client = ctx;

	conn_want_write(client->conn);
	client->opened(client->ctx);
}

bool h2_client_takes_calls(struct h2_client *client)
{
	return nghttp2_session_check_request_allowed(client->session) != 0;
}

enum code h2_client_open(struct conn_pool *pool, int fd, h2_client_closed_fn *closed, void *ctx, struct h2_client **out, struct err *err)
{
	return h2_client_open_tls(pool, &(struct conn_options){ .fd = fd, .ctx = ctx }, NULL, closed, out, err);
}

enum code h2_client_open_tls(struct conn_pool *pool, const struct conn_options *options, void (*opened)(void *ctx), h2_client_closed_fn *closed,
			     struct h2_client **out, struct err *err)
{
	static const struct conn_events events = { .opened = conn_opened, .data = conn_data, .writable = conn_writable, .closed = conn_closed };
	struct h2_client *client = xcalloc(1, sizeof *client);
	struct conn_options own = *options;
	enum code rc;

	own.events = &events;
	own.ctx = client;
	rc = conn_open(pool, &own, &client->conn, err);
	if (rc != CODE_OK) {
		free(client);
		return rc;
	}
	client->closed = closed;
	client->opened = opened;
	client->server_name = options->server_name;
	client->ctx = options->ctx;
	list_init(&client->calls);
	client->session = new_session(client);
	conn_want_write(client->conn);
	*out = client;
	return CODE_OK;
}

/* --- calls --- */

static nghttp2_nv pair(const char *name, const char *value)
{
	return (nghttp2_nv){ (uint8_t *)name, (uint8_t *)value, strlen(name), strlen(value), NGHTTP2_NV_FLAG_NONE };
}

struct h2_call *h2_call_begin(struct h2_client *client, const char *path, const struct header *metadata, int64_t timeout_ms,
			      const struct h2_call_events *events, void *user)
{
	struct h2_call *call = xcalloc(1, sizeof *call);
	nghttp2_data_provider provider = { .source.ptr = call, .read_callback = read_body };
	nghttp2_nv nv[7 + METADATA_MAX];
	char timeout[FRAME_TIMEOUT];
	size_t n = 0;

	*call = (struct h2_call){ .client = client, .events = events, .user = user, .arena = arena_new() };
	list_push(&client->calls, &call->link);
	client->begun++;
	nv[n++] = pair(":method", "POST");
	nv[n++] = pair(":scheme", client->server_name != NULL ? "https" : "http");
	nv[n++] = pair(":path", path);
	nv[n++] = pair(":authority", client->server_name != NULL ? client->server_name : "unused"); /* as SPIRE */
	nv[n++] = pair("content-type", "application/grpc");
	nv[n++] = pair("te", "trailers");
	if (timeout_ms >= 0) {
		frame_write_timeout(timeout, timeout_ms);
		nv[n++] = pair("grpc-timeout", timeout);
	}
	for (; metadata != NULL && n < sizeof nv / sizeof nv[0]; metadata = metadata->next)
		nv[n++] = pair(metadata->name, metadata->value);
	call->stream = nghttp2_submit_request(client->session, NULL, nv, n, &provider, call);
	conn_want_write(client->conn);
	return call;
}

void h2_call_send(struct h2_call *call, struct span message)
{
	uint8_t head[FRAME_HEAD];

	frame_head(head, message.len);
	buf_append(&call->out, head, sizeof head);
	buf_append(&call->out, message.data, message.len);
	nghttp2_session_resume_data(call->client->session, call->stream);
	conn_want_write(call->client->conn);
}

void h2_call_send_end(struct h2_call *call)
{
	call->out_end = true;
	nghttp2_session_resume_data(call->client->session, call->stream);
	conn_want_write(call->client->conn);
}

struct h2_activity h2_call_activity(const struct h2_call *call)
{
	return (struct h2_activity){ call->answered_ms, call->client->answered_ms, call->client->ping_ms };
}

void h2_call_ping(struct h2_call *call, bool invited)
{
	struct h2_client *client = call->client;

	if (client->ping_ms != 0 || (client->has_pinged && !invited))
		return;
	client->has_pinged = true;
	client->ping_ms = clock_mono_ms();
	nghttp2_submit_ping(client->session, NGHTTP2_FLAG_NONE, NULL);
	conn_want_write(client->conn);
}

void h2_call_cancel(struct h2_call *call)
{
	struct h2_client *client = call->client;

	call->events = NULL;
	nghttp2_submit_rst_stream(client->session, NGHTTP2_FLAG_NONE, call->stream, NGHTTP2_CANCEL);
	conn_want_write(client->conn);
}
