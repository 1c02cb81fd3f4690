/* SPDX-License-Identifier: Apache-2.0 */
/* The gRPC client transport: one HTTP/2 connection on nghttp2, and its streams.
 *
 *   HANDSHAKE --TLS is done--> PREFACE --the server's SETTINGS--> READY --transport_drain--> DRAINING
 *
 * A stream belongs to its caller. nghttp2 points to it only until it ends, so every callback looks the stream up by its
 * ID. nghttp2 opens the receive windows as data arrives; UNREAD_MAX bounds what a slow caller can accumulate. */
#include "grpc/transport.h"

#include "base/clock.h"
#include "base/limits.h"
#include "grpc/h2_inside.h"
#include "grpc/metadata.h"

#include <nghttp2/nghttp2.h>

#include <stdlib.h>
#include <string.h>

enum { UNREAD_MAX = 16 * LIMIT_MESSAGE, WINDOWS_PER_CONNECTION = 4 };

/* --- the end of a stream --- */

static void close_if_drained(struct transport *transport)
{
	if (transport->state != TRANSPORT_DRAINING || !list_empty(&transport->streams))
		return;
	nghttp2_submit_goaway(transport->session, NGHTTP2_FLAG_NONE, 0, NGHTTP2_NO_ERROR, NULL, 0);
	conn_want_write(transport->conn);
}

static void detach(struct channel_stream *stream)
{
	struct transport *transport = TAKE(stream->transport);

	list_remove(&stream->link);
	nghttp2_session_set_stream_user_data(transport->session, stream->id, NULL);
	close_if_drained(transport);
}

static void reset(struct channel_stream *stream, uint32_t code)
{
	nghttp2_submit_rst_stream(stream->transport->session, NGHTTP2_FLAG_NONE, stream->id, code);
	conn_want_write(stream->transport->conn);
}

static void notify(struct channel_stream *stream)
{
	wait_done(&stream->wait);
	if (stream->notify != NULL)
		stream->notify(stream->ctx);
}

void transport_end_stream(struct channel_stream *stream, bool lost)
{
	if (stream->transport != NULL) {
		reset(stream, NGHTTP2_CANCEL);
		detach(stream);
	}
	list_remove(&stream->link);
	stream->ended = true;
	stream->lost = lost;
	notify(stream);
}

static void learn_epoch(struct transport *transport, const struct header *trailers)
{
	const struct epoch epoch = epoch_parse(header_find(trailers, TRAILER_EPOCH));

	if (epoch.number == 0 || fence_refuses(transport->fence, &epoch))
		return;
	fence_learn(transport->fence, &epoch);
	transport->fence_version = transport->fence->version;
}

/* The server has sent END_STREAM. */
static void complete(struct channel_stream *stream)
{
	if (stream->transport->fence != NULL)
		learn_epoch(stream->transport, stream->headers);
	if (frame_parse_status(stream->headers, stream->arena, &stream->status) == CODE_OK && stream->reader.n_head > 0)
		err_set(&stream->status, CODE_INTERNAL, "unexpected EOF");
	if (nghttp2_session_get_stream_local_close(stream->transport->session, stream->id) == 0)
		reset(stream, NGHTTP2_NO_ERROR); /* the rest of the request cannot change the status */
	detach(stream);
	transport_end_stream(stream, false);
}

/* --- nghttp2's callbacks --- */

static void note_response(struct channel_stream *stream)
{
	stream->received_ms = stream->transport->received_ms = clock_mono_ms();
	stream->transport->has_pinged = false;
}

static int on_header(nghttp2_session *session, const nghttp2_frame *frame, const uint8_t *name, size_t name_len,
		     const uint8_t *value, size_t value_len, uint8_t flags, void *arg)
{
	struct channel_stream *stream = nghttp2_session_get_stream_user_data(session, frame->hd.stream_id);
	struct header *header;

	(void)flags, (void)arg;
	if (stream == NULL)
		return 0;
	stream->headers_size += name_len + value_len + 32;
	if (stream->headers_size > LIMIT_HEADERS)
		return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
	header = arena_alloc(stream->arena, sizeof *header);
	header->name = arena_strndup(stream->arena, (const char *)name, name_len);
	header->value = arena_strndup(stream->arena, (const char *)value, value_len);
	header->next = stream->headers;
	stream->headers = header;
	return 0;
}

static enum code read_messages(struct channel_stream *stream, const uint8_t *at, const uint8_t *end, struct err *err)
{
	while (at < end) {
		struct unread_message *message;
		bool whole;

		TRY(frame_read(&stream->reader, &at, end, &whole, err));
		if (!whole)
			break;
		message = xmalloc(sizeof *message);
		message->bytes = stream->reader.message;
		stream->reader.message = (struct buf){ 0 };
		frame_next(&stream->reader);
		list_push(&stream->unread, &message->link);
		stream->unread_size += sizeof *message + message->bytes.len;
		if (stream->unread_size > UNREAD_MAX + stream->reader.max)
			return err_set(err, CODE_RESOURCE_EXHAUSTED, "the server sent too many unread messages");
	}
	return CODE_OK;
}

static int on_data(nghttp2_session *session, uint8_t flags, int32_t id, const uint8_t *data, size_t len, void *arg)
{
	struct channel_stream *stream = nghttp2_session_get_stream_user_data(session, id);
	size_t unread_size;

	(void)flags, (void)arg;
	if (stream == NULL)
		return 0;
	note_response(stream);
	unread_size = stream->unread_size;
	if (read_messages(stream, data, data + len, &stream->status) != CODE_OK)
		transport_end_stream(stream, false);
	else if (stream->unread_size > unread_size)
		notify(stream);
	return 0;
}

static int on_frame(nghttp2_session *session, const nghttp2_frame *frame, void *arg)
{
	struct channel_stream *stream = nghttp2_session_get_stream_user_data(session, frame->hd.stream_id);
	struct transport *transport = arg;

	if (frame->hd.type == NGHTTP2_SETTINGS && transport->state == TRANSPORT_PREFACE) {
		transport->state = TRANSPORT_READY;
		transport->events->ready(transport->ctx);
	}
	if (stream == NULL || (frame->hd.type != NGHTTP2_HEADERS && frame->hd.type != NGHTTP2_DATA))
		return 0;
	if (frame->hd.type == NGHTTP2_HEADERS)
		note_response(stream);
	if (frame->hd.flags & NGHTTP2_FLAG_END_STREAM)
		complete(stream);
	return 0;
}

/* A stream that is still attached here was reset, or was excluded by a GOAWAY. */
static int on_stream_close(nghttp2_session *session, int32_t id, uint32_t code, void *arg)
{
	struct channel_stream *stream = nghttp2_session_get_stream_user_data(session, id);
	enum code rc = code == NGHTTP2_REFUSED_STREAM        ? CODE_UNAVAILABLE
		       : code == NGHTTP2_CANCEL              ? CODE_CANCELLED
		       : code == NGHTTP2_ENHANCE_YOUR_CALM   ? CODE_RESOURCE_EXHAUSTED
		       : code == NGHTTP2_INADEQUATE_SECURITY ? CODE_PERMISSION_DENIED
							     : CODE_INTERNAL;

	(void)arg;
	if (stream == NULL)
		return 0;
	err_set(&stream->status, rc, "stream terminated by RST_STREAM with error code: %s",
		nghttp2_http2_strerror(code));
	stream->refused = code == NGHTTP2_REFUSED_STREAM && stream->headers == NULL;
	detach(stream);
	transport_end_stream(stream, code == NGHTTP2_REFUSED_STREAM);
	return 0;
}

static ssize_t read_request(nghttp2_session *session, int32_t id, uint8_t *out, size_t size, uint32_t *flags,
			    nghttp2_data_source *source, void *arg)
{
	struct channel_stream *stream = nghttp2_session_get_stream_user_data(session, id);
	size_t n;

	(void)source, (void)arg;
	if (stream == NULL || (stream->out.len == 0 && !stream->out_closed))
		return NGHTTP2_ERR_DEFERRED;
	n = stream->out.len - stream->out_at < size ? stream->out.len - stream->out_at : size;
	if (n > 0)
		memcpy(out, stream->out.data + stream->out_at, n);
	stream->out_at += n;
	if (stream->out_at < stream->out.len)
		return (ssize_t)n;
	stream->out.len = stream->out_at = 0;
	if (stream->out_closed)
		*flags |= NGHTTP2_DATA_FLAG_EOF;
	wait_done(&stream->wait); /* for channel_stream_flush */
	return (ssize_t)n;
}

static void start_session(struct transport *transport, int32_t window)
{
	const nghttp2_settings_entry settings[] = {
		{ NGHTTP2_SETTINGS_ENABLE_PUSH, 0 },
		{ NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, (uint32_t)window },
		{ NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, LIMIT_HEADERS },
	};
	nghttp2_mem mem = h2_memory(NULL);
	nghttp2_session_callbacks *callbacks;

	if (nghttp2_session_callbacks_new(&callbacks) != 0)
		out_of_memory(0);
	nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
	nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data);
	nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_frame);
	nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_stream_close);
	if (nghttp2_session_client_new3(&transport->session, callbacks, transport, NULL, &mem) != 0)
		out_of_memory(0);
	nghttp2_session_callbacks_del(callbacks);
	nghttp2_submit_settings(transport->session, NGHTTP2_FLAG_NONE, settings, sizeof settings / sizeof settings[0]);
	nghttp2_session_set_local_window_size(transport->session, NGHTTP2_FLAG_NONE, 0,
					      WINDOWS_PER_CONNECTION * window);
	conn_want_write(transport->conn);
}

/* --- the connection's events --- */

/* The socket is closed. `why` is NULL after a drain. */
static void destroy(struct transport *transport, const struct err *why)
{
	transport->events->closed(transport->ctx, transport, why);
	while (!list_empty(&transport->streams)) {
		struct channel_stream *stream = LIST_ITEM(transport->streams.next, struct channel_stream, link);

		err_set(&stream->status, CODE_UNAVAILABLE, "error reading from server: %s", why->text);
		detach(stream);
		transport_end_stream(stream, true);
	}
	nghttp2_session_del(transport->session);
	free(transport->authority);
	free(transport);
}

void transport_close(struct transport *transport, bool goodbye, const char *why)
{
	struct err err = { 0 };

	err_set(&err, CODE_UNAVAILABLE, "%s", why);
	transport->closing = true;
	conn_close(transport->conn, goodbye);
	destroy(transport, transport->state == TRANSPORT_DRAINING && list_empty(&transport->streams) ? NULL : &err);
}

/* Closes the transport if nghttp2 has failed with `result`, or has nothing left to do. */
static bool close_if_over(struct transport *transport, ssize_t result)
{
	if (result < 0)
		transport_close(transport, false, nghttp2_strerror((int)result));
	else if (!nghttp2_session_want_read(transport->session) && !nghttp2_session_want_write(transport->session))
		transport_close(transport, true, "EOF");
	else
		return false;
	return true;
}

static void on_opened(void *ctx)
{
	struct transport *transport = ctx;

	if (!tls_alpn_agreed(conn_tls(transport->conn))) {
		transport_close(transport, true,
				"the server does not support HTTP/2 (no ALPN protocol was negotiated)");
		return;
	}
	transport->state = TRANSPORT_PREFACE;
	conn_want_write(transport->conn);
}

static void on_bytes(void *ctx, const uint8_t *data, size_t len)
{
	struct transport *transport = ctx;

	transport->ping_ms = 0;
	if (!close_if_over(transport, nghttp2_session_mem_recv(transport->session, data, len)) &&
	    nghttp2_session_want_write(transport->session))
		conn_want_write(transport->conn);
}

static void on_writable(void *ctx)
{
	struct transport *transport = ctx;

	if (transport->closing)
		return;
	while (conn_room(transport->conn)) {
		const uint8_t *data;
		ssize_t n = nghttp2_session_mem_send(transport->session, &data);

		if (n <= 0) {
			close_if_over(transport, n);
			return;
		}
		conn_write(transport->conn, data, (size_t)n);
	}
	conn_want_write(transport->conn);
}

static void on_closed(void *ctx, const struct err *why)
{
	static const struct err eof = { .code = CODE_UNAVAILABLE, .text = "EOF" };

	destroy(ctx, why->code == CODE_OK ? &eof : why);
}

/* --- the interface --- */

enum code transport_open(struct conn_pool *pool, const struct conn_options *options, const char *authority,
			 int32_t window, const struct transport_events *events, struct transport **out, struct err *err)
{
	static const struct conn_events conn_events = {
		.opened = on_opened, .data = on_bytes, .writable = on_writable, .closed = on_closed
	};
	struct transport *transport = xcalloc(1, sizeof *transport);
	struct conn_options own = *options;

	own.events = &conn_events;
	own.ctx = transport;
	own.reads_to_end = true;
	own.any_protocol = true; /* on_opened checks it */
	if (conn_open(pool, &own, &transport->conn, err) != CODE_OK) {
		free(transport);
		return err->code;
	}
	transport->events = events;
	transport->ctx = options->ctx;
	transport->authority = xstrdup(authority);
	transport->tls = options->tls != NULL;
	transport->state = transport->tls ? TRANSPORT_HANDSHAKE : TRANSPORT_PREFACE;
	list_init(&transport->streams);
	start_session(transport, window);
	*out = transport;
	return CODE_OK;
}

void transport_drain(struct transport *transport)
{
	transport->state = TRANSPORT_DRAINING;
	close_if_drained(transport);
}

bool transport_takes_streams(struct transport *transport)
{
	return nghttp2_session_check_request_allowed(transport->session) != 0;
}

void transport_ping(struct transport *transport)
{
	transport->has_pinged = true;
	transport->ping_ms = clock_mono_ms();
	nghttp2_submit_ping(transport->session, NGHTTP2_FLAG_NONE, NULL);
	conn_want_write(transport->conn);
}

static void add_field(struct buf *fields, const char *name, const char *value)
{
	const nghttp2_nv field = { (uint8_t *)name, (uint8_t *)value, strlen(name), strlen(value), 0 };

	buf_append(fields, &field, sizeof field);
}

void transport_start_stream(struct transport *transport, struct channel_stream *stream)
{
	const nghttp2_data_provider provider = { .read_callback = read_request };
	int64_t left_ms = stream->call.deadline_ms - clock_mono_ms();
	char timeout[FRAME_TIMEOUT];
	OWN_BUF fields = { 0 };

	add_field(&fields, ":method", "POST");
	add_field(&fields, ":scheme", transport->tls ? "https" : "http");
	add_field(&fields, ":path", stream->call.path);
	add_field(&fields, ":authority", transport->authority);
	add_field(&fields, "content-type", "application/grpc");
	add_field(&fields, "te", "trailers");
	if (stream->call.deadline_ms != INT64_MAX) {
		frame_write_timeout(timeout, left_ms > 0 ? left_ms : 0);
		add_field(&fields, "grpc-timeout", timeout);
	}
	for (const struct header *header = stream->call.metadata; header != NULL; header = header->next)
		add_field(&fields, header->name, header->value);
	stream->id = nghttp2_submit_request(transport->session, NULL, (const nghttp2_nv *)(void *)fields.data,
					    fields.len / sizeof(nghttp2_nv), &provider, stream);
	stream->transport = transport;
	list_push(&transport->streams, &stream->link);
	transport->n_started++;
	conn_want_write(transport->conn);
}

void transport_resume_stream(struct channel_stream *stream)
{
	if (stream->transport == NULL)
		return;
	nghttp2_session_resume_data(stream->transport->session, stream->id);
	conn_want_write(stream->transport->conn);
}
