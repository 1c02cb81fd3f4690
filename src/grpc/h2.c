/* SPDX-License-Identifier: Apache-2.0 */
/* HTTP/2 over a connection, by nghttp2. It alone (and client.c) sees that library.
 *
 *   conn: data --> nghttp2 --> on_begin_headers, on_header, on_frame (begin, end), on_data, on_stream_close (gone)
 *   conn: writable --> nghttp2 --> h2_send.c, the answers' half
 *
 * Windows are opened by hand: the connection's at once, a stream's when its receiver has done with the bytes, so that one
 * slow stream does not stop the others. Frames that cost the client less than the server (early resets, SETTINGS and
 * pings) are paid from a bucket; a client that empties it gets ENHANCE_YOUR_CALM. nghttp2 itself limits unsent
 * acknowledgments, CONTINUATION frames and sizes.
 */
#include "grpc/h2.h"

#include "base/clock.h"
#include "base/limits.h"
#include "base/list.h"
#include "base/rand.h"
#include "grpc/h2_inside.h"

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
	CONNECTION_WINDOW = 1 << 20,
	STREAM_WINDOW_MAX = 1 << 20,    /* for a message that is known to be large; 64 KiB otherwise */
	DEFLATE_TABLE = 512,            /* we index three headers */
	STREAM_COST = 5 << 10,          /* memory of a call that has no more than its headers */
	KEEPALIVE_MS = 2 * 3600 * 1000, /* grpc-go's defaults */
	KEEPALIVE_WAIT_MS = 20 * 1000,
	ACK_MS = 20,               /* of a PING: want_write */
	DRAIN_PING_MS = 60 * 1000, /* a client that does not answer the PING */
};
enum { BUCKET = 1000, BUCKET_PER_S = 33 }; /* as nghttp2's later versions do for resets */
enum { COST_RESET = 1, COST_EMPTY_DATA = 1, COST_SETTINGS = 10, COST_PING = 30 };
enum { PING_LEN = 8 };

static const uint8_t drain_ping[PING_LEN + 1] = "draining", alive_ping[PING_LEN + 1] = "alive???";

/* --- time --- */

static int64_t min64(int64_t a, int64_t b)
{
	return a < b ? a : b;
}

static void begin_age(struct h2 *h2, int64_t now_ms)
{
	h2->age_ms = now_ms + (int64_t)((double)h2->max_age_ms * (0.9 + 0.2 * rand_unit()));
}

static void set_timer(struct h2 *h2)
{
	int64_t at = min64(min64(h2->settings_by_ms, h2->age_ms), min64(h2->drain_ms, h2->finish_ms));
	int64_t now = clock_mono_ms();

	at = min64(at, min64(min64(h2->wake_ms, h2->ack_ms), h2->probe_ms));
	at = min64(at, h2->ping_ms != INT64_MAX ? h2->ping_ms + KEEPALIVE_WAIT_MS : h2->heard_ms + KEEPALIVE_MS);
	conn_timer(h2->conn, at > now ? at - now : 0);
}

/* The connection's owner knows what memory its streams take. */
void h2_hold(struct h2 *h2, ptrdiff_t bytes)
{
	if (h2->events->held != NULL && bytes != 0)
		h2->events->held(h2->ctx, bytes);
}

void h2_log_limit(const struct h2 *h2, enum conn_limit limit)
{
	conn_limit_log(limit, conn_fd(h2->conn), NULL);
}

/* Takes from the bucket; an empty one ends the connection. */
static void charge(struct h2 *h2, int cost)
{
	int64_t now = clock_mono_ms();

	h2->tokens += (double)(now - h2->tokens_ms) * BUCKET_PER_S / 1000;
	if (h2->tokens > BUCKET)
		h2->tokens = BUCKET;
	h2->tokens_ms = now;
	h2->tokens -= cost;
	if (h2->tokens >= 0)
		return;
	h2_log_limit(h2, CONN_LIMIT_FRAMES);
	nghttp2_session_terminate_session(h2->session, NGHTTP2_ENHANCE_YOUR_CALM);
}

/* A rapid reset cancels a call before its response. SPIFFE libraries cancel a stream after its first response, for each
 * SVID that they fetch. So each response pays for one reset. `stream` is NULL if the response has closed it. */
static void charge_reset(struct h2 *h2, const struct h2_stream *stream)
{
	if (h2->free_resets > 0 && (stream == NULL || stream->has_sent_headers))
		h2->free_resets--;
	else
		charge(h2, COST_RESET);
}

/* --- the end --- */

static void drop_stream(struct h2_stream *stream)
{
	struct h2 *h2 = stream->h2;

	list_remove(&stream->link);
	conn_set_busy(h2->conn, !list_empty(&h2->streams));
	h2_free_answer(stream);
	h2_hold(h2, -(ptrdiff_t)(STREAM_COST + stream->headers_size));
	if (stream->user != NULL)
		h2->events->gone(stream->user);
	else
		arena_free(stream->arena);
	free(stream->trailers);
	free(stream);
}

/* Everything but the connection, which has gone or been given up. */
static void finish(struct h2 *h2, const struct err *why)
{
	h2->dead = true;
	while (!list_empty(&h2->streams))
		drop_stream(LIST_ITEM(h2->streams.next, struct h2_stream, link));
	nghttp2_session_del(h2->session);
	if (h2->slot.bytes != NULL)
		slab_put(h2->slab, h2->slot.bytes);
	h2->events->closed(h2->ctx, why);
	free(h2);
}

static void give_up(struct h2 *h2, bool flush, const struct err *why)
{
	if (h2->dead)
		return;
	h2->dead = true;
	conn_close(h2->conn, flush);
	finish(h2, why);
}

static bool is_over(const struct h2 *h2)
{
	return !nghttp2_session_want_read(h2->session) && !nghttp2_session_want_write(h2->session);
}

/* --- nghttp2's callbacks: in --- */

static int on_begin_headers(nghttp2_session *session, const nghttp2_frame *frame, void *arg)
{
	struct h2 *h2 = arg;
	struct h2_stream *stream;

	if (frame->hd.type != NGHTTP2_HEADERS || frame->headers.cat != NGHTTP2_HCAT_REQUEST)
		return 0;
	stream = xcalloc(1, sizeof *stream);
	stream->h2 = h2;
	stream->id = frame->hd.stream_id;
	stream->arena = arena_new();
	stream->headers_end = &stream->headers;
	stream->last = &stream->first;
	list_push(&h2->streams, &stream->link);
	conn_set_busy(h2->conn, true);
	h2_hold(h2, STREAM_COST);
	nghttp2_session_set_stream_user_data(session, stream->id, stream);
	return 0;
}

static int refuse_headers(nghttp2_session *session, const struct h2_stream *stream, uint32_t code)
{
	nghttp2_submit_rst_stream(session, NGHTTP2_FLAG_NONE, stream->id, code);
	return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
}

static int on_header(nghttp2_session *session, const nghttp2_frame *frame, const uint8_t *name, size_t name_len,
		     const uint8_t *value, size_t value_len, uint8_t flags, void *arg)
{
	struct h2_stream *stream = nghttp2_session_get_stream_user_data(session, frame->hd.stream_id);
	struct h2 *h2 = arg;
	struct header *header;
	size_t size;

	(void)flags;
	if (stream == NULL || stream->user != NULL) /* trailers of a request mean nothing in gRPC */
		return 0;
	if (!h2_header_fits(&stream->seen, name, name_len, value, value_len))
		return refuse_headers(session, stream, NGHTTP2_PROTOCOL_ERROR);
	size = name_len + value_len + 32; /* as SETTINGS_MAX_HEADER_LIST_SIZE counts */
	if (stream->headers_size + size > h2->headers_max)
		return refuse_headers(session, stream, NGHTTP2_INTERNAL_ERROR);
	stream->headers_size += size;
	h2_hold(h2, (ptrdiff_t)size);
	header = arena_alloc(stream->arena, sizeof *header);
	header->name = arena_strndup(stream->arena, (const char *)name, name_len);
	header->value = arena_strndup(stream->arena, (const char *)value, value_len);
	header->next = NULL;
	*stream->headers_end = header;
	stream->headers_end = &header->next;
	return 0;
}

static void stream_frame(struct h2 *h2, const nghttp2_frame *frame, struct h2_stream *stream)
{
	if (frame->hd.type == NGHTTP2_HEADERS && frame->headers.cat == NGHTTP2_HCAT_REQUEST) {
		struct arena *arena = stream->arena;

		if (!h2_headers_are_whole(stream->seen)) {
			refuse_headers(h2->session, stream, NGHTTP2_PROTOCOL_ERROR);
			return;
		}
		stream->arena = NULL;
		stream->user = h2->events->begin(h2->ctx, stream, arena, stream->headers);
	}
	if (frame->hd.type == NGHTTP2_DATA && frame->hd.length == 0 && !(frame->hd.flags & NGHTTP2_FLAG_END_STREAM))
		charge(h2, COST_EMPTY_DATA);
	if ((frame->hd.flags & NGHTTP2_FLAG_END_STREAM) && stream->user != NULL && !stream->client_ended) {
		stream->client_ended = true;
		h2->events->end(stream->user);
	}
}

static void ping(struct h2 *h2, const nghttp2_ping *frame)
{
	if (!(frame->hd.flags & NGHTTP2_FLAG_ACK)) { /* nghttp2 answers it */
		if (!h2->sent_since_ping)
			charge(h2, COST_PING);
		h2->sent_since_ping = false;
		h2->pinged = true;
		return;
	}
	h2->ping_ms = INT64_MAX;
	if (memcmp(frame->opaque_data, drain_ping, PING_LEN) == 0 && h2->drain_ms != INT64_MAX) {
		h2->drain_ms = INT64_MAX;
		nghttp2_submit_goaway(h2->session, NGHTTP2_FLAG_NONE,
				      nghttp2_session_get_last_proc_stream_id(h2->session), NGHTTP2_NO_ERROR, NULL, 0);
	}
}

static int on_frame(nghttp2_session *session, const nghttp2_frame *frame, void *arg)
{
	struct h2 *h2 = arg;
	struct h2_stream *stream;

	switch (frame->hd.type) {
	case NGHTTP2_HEADERS:
	case NGHTTP2_DATA:
		stream = nghttp2_session_get_stream_user_data(session, frame->hd.stream_id);
		if (stream != NULL)
			stream_frame(h2, frame, stream);
		break;
	case NGHTTP2_RST_STREAM:
		charge_reset(h2, nghttp2_session_get_stream_user_data(session, frame->hd.stream_id));
		break;
	case NGHTTP2_SETTINGS:
		h2->settings_by_ms = INT64_MAX;
		if (!(frame->hd.flags & NGHTTP2_FLAG_ACK))
			charge(h2, COST_SETTINGS);
		break;
	case NGHTTP2_PING:
		ping(h2, &frame->ping);
		break;
	default:
		break;
	}
	return 0;
}

static int on_data(nghttp2_session *session, uint8_t flags, int32_t id, const uint8_t *data, size_t len, void *arg)
{
	struct h2_stream *stream = nghttp2_session_get_stream_user_data(session, id);
	struct h2 *h2 = arg;

	(void)flags;
	nghttp2_session_consume_connection(session, len);
	if (stream != NULL && stream->user != NULL && !stream->finished)
		h2->events->data(stream->user, data, len);
	else if (stream != NULL)
		nghttp2_session_consume_stream(session, id, len); /* nobody listens */
	return 0;
}

static int on_stream_close(nghttp2_session *session, int32_t id, uint32_t code, void *arg)
{
	struct h2_stream *stream = nghttp2_session_get_stream_user_data(session, id);

	(void)code, (void)arg;
	if (stream != NULL)
		drop_stream(stream);
	return 0;
}

/* When a Go client closes a connection, its GOAWAY names one of its own streams. nghttp2 answers with an error. */
static int on_invalid_frame(nghttp2_session *session, const nghttp2_frame *frame, int error, void *arg)
{
	struct h2 *h2 = arg;

	(void)session, (void)error;
	if (frame->hd.type == NGHTTP2_GOAWAY)
		h2->is_closed_by_client = true;
	return 0;
}

/* nghttp2 closes a session at its own limits, and explains some of them in the frame. */
static void log_goaway(const struct h2 *h2, const nghttp2_goaway *frame)
{
	char detail[128];

	if (frame->error_code == NGHTTP2_NO_ERROR || h2->tokens < 0 || h2->is_closed_by_client)
		return;
	snprintf(detail, sizeof detail, "%s%s%.*s", nghttp2_http2_strerror(frame->error_code),
		 frame->opaque_data_len > 0 ? ": " : "", (int)frame->opaque_data_len,
		 frame->opaque_data_len > 0 ? (const char *)frame->opaque_data : "");
	conn_limit_log(CONN_LIMIT_HTTP2, conn_fd(h2->conn), detail);
}

static int on_frame_sent(nghttp2_session *session, const nghttp2_frame *frame, void *arg)
{
	struct h2 *h2 = arg;
	struct h2_stream *stream;

	if (frame->hd.type == NGHTTP2_GOAWAY && frame->goaway.last_stream_id == INT32_MAX)
		nghttp2_submit_ping(session, NGHTTP2_FLAG_NONE,
				    drain_ping); /* nghttp2 would send it first, if it could */
	if (frame->hd.type == NGHTTP2_GOAWAY)
		log_goaway(h2, &frame->goaway);
	if (frame->hd.type != NGHTTP2_HEADERS && frame->hd.type != NGHTTP2_DATA)
		return 0;
	h2->sent_since_ping = true;
	stream = nghttp2_session_get_stream_user_data(session, frame->hd.stream_id);
	if (stream == NULL)
		return 0;
	h2->free_resets += !stream->has_sent_headers;
	stream->has_sent_headers = true;
	if ((frame->hd.flags & NGHTTP2_FLAG_END_STREAM) && !stream->client_ended)
		nghttp2_submit_rst_stream(session, NGHTTP2_FLAG_NONE, stream->id, NGHTTP2_NO_ERROR);
	return 0;
}

/* --- the session --- */

static nghttp2_session_callbacks *callbacks;
static nghttp2_option *option;
static pthread_once_t set_up_once = PTHREAD_ONCE_INIT;

/* It came with nghttp2's own limit on resets: in 1.57, and in the security updates of older versions. */
__attribute__((weak)) void nghttp2_option_set_stream_reset_rate_limit(nghttp2_option *, uint64_t, uint64_t);

static void set_up(void) /* what all sessions share and nothing changes */
{
	if (nghttp2_session_callbacks_new(&callbacks) != 0 || nghttp2_option_new(&option) != 0)
		out_of_memory(0);
	nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks, on_begin_headers);
	nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
	nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_frame);
	nghttp2_session_callbacks_set_on_invalid_frame_recv_callback(callbacks, on_invalid_frame);
	nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data);
	nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_stream_close);
	h2_set_send_callbacks(callbacks);
	nghttp2_session_callbacks_set_on_frame_send_callback(callbacks, on_frame_sent);
	nghttp2_option_set_no_auto_window_update(option, 1);
	nghttp2_option_set_no_closed_streams(option, 1);
	nghttp2_option_set_no_http_messaging(option, 1); /* h2_request.c */
	nghttp2_option_set_max_outbound_ack(option, 100);
	nghttp2_option_set_max_deflate_dynamic_table_size(option, DEFLATE_TABLE);
	/* That limit counts every reset, so charge_reset replaces it. No connection has this many streams. */
	if (nghttp2_option_set_stream_reset_rate_limit != NULL)
		nghttp2_option_set_stream_reset_rate_limit(option, UINT32_MAX, UINT32_MAX);
}

static void begin_session(struct h2 *h2)
{
	const nghttp2_settings_entry settings[] = {
		{ NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, h2->streams_max },
		{ NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, (uint32_t)h2->headers_max },
		{ NGHTTP2_SETTINGS_NO_RFC7540_PRIORITIES, 1 },
	};
	nghttp2_mem mem = h2_memory(h2->slab != NULL ? &h2->slot : NULL);

	if (h2->slab != NULL)
		h2->slot.bytes = slab_get(h2->slab);
	pthread_once(&set_up_once, set_up);
	if (nghttp2_session_server_new3(&h2->session, callbacks, h2, option, &mem) != 0)
		out_of_memory(0);
	nghttp2_submit_settings(h2->session, NGHTTP2_FLAG_NONE, settings, sizeof settings / sizeof settings[0]);
	nghttp2_session_set_local_window_size(h2->session, NGHTTP2_FLAG_NONE, 0, CONNECTION_WINDOW);
}

static void submit_drain(struct h2 *h2)
{
	nghttp2_submit_shutdown_notice(h2->session); /* the PING follows it: on_frame_sent */
	if (h2->events->drains != NULL)
		h2->events->drains(h2->ctx);
}

/* --- the connection's events --- */

static void conn_opened(void *ctx)
{
	struct h2 *h2 = ctx;

	h2->events->opened(h2->ctx); /* it may say h2_allow */
	begin_session(h2);
	h2->settings_by_ms += clock_mono_ms();
	if (h2->drains)
		submit_drain(h2);
	set_timer(h2);
	conn_want_write(h2->conn); /* our SETTINGS */
}

/* grpc-go sends a PING after each answer, which a busy client's next call brings along. To acknowledge it by itself would double
 * the writes of both ends: it waits a moment for that call's answer. */
static void want_write(struct h2 *h2)
{
	if (h2->reading) /* conn_data comes here when it is done */
		return;
	if (h2->ack_ms != INT64_MAX && h2->backlog == 0 && nghttp2_session_get_outbound_queue_size(h2->session) == 1)
		return;
	if (nghttp2_session_want_write(h2->session))
		conn_want_write(h2->conn);
}

static void conn_data(void *ctx, const uint8_t *data, size_t len)
{
	struct h2 *h2 = ctx;
	const struct err fine = { 0 };
	struct err err = { 0 };
	bool was_idle = list_empty(&h2->streams);
	ssize_t taken;

	h2->pinged = false;
	h2->heard_ms = clock_mono_ms();
	if (h2->events->heard != NULL)
		h2->events->heard(h2->ctx);
	h2->reading = true;
	taken = nghttp2_session_mem_recv(h2->session, data, len);
	h2->reading = false;
	if (taken < 0) {
		if (taken == NGHTTP2_ERR_FLOODED)
			nghttp2_session_terminate_session(h2->session, NGHTTP2_ENHANCE_YOUR_CALM);
		if (taken != NGHTTP2_ERR_BAD_CLIENT_MAGIC)
			conn_limit_log(CONN_LIMIT_HTTP2, conn_fd(h2->conn), nghttp2_strerror((int)taken));
		err_set(&err, CODE_UNAVAILABLE, "HTTP/2: %s", nghttp2_strerror((int)taken));
		give_up(h2, true, &err);
	} else if (is_over(h2)) {
		give_up(h2, true, &fine);
	} else {
		if (was_idle && h2->pinged && !list_empty(&h2->streams)) {
			h2->ack_ms = min64(h2->ack_ms, h2->heard_ms + ACK_MS);
			set_timer(h2);
		}
		want_write(h2);
	}
}

static void conn_writable(void *ctx)
{
	struct h2 *h2 = ctx;
	const struct err fine = { 0 };
	struct err err = { 0 };
	int status = nghttp2_session_send(h2->session);

	h2->ack_ms = INT64_MAX;
	if (h2->dead)
		return; /* conn_close asks for the last output */
	if (status != 0) {
		err_set(&err, CODE_UNAVAILABLE, "HTTP/2: %s", nghttp2_strerror(status));
		give_up(h2, true, &err);
	} else if (is_over(h2)) {
		give_up(h2, true, &fine);
	} else if (nghttp2_session_want_write(h2->session)) {
		conn_want_write(h2->conn); /* the connection was full */
	}
}

static void conn_tick(void *ctx)
{
	struct h2 *h2 = ctx;
	int64_t now = clock_mono_ms();
	struct err err = { 0 };

	h2->ack_ms = INT64_MAX;
	if (h2->settings_by_ms <= now) {
		h2_log_limit(h2, CONN_LIMIT_REQUEST_TIME);
		err_set(&err, CODE_DEADLINE_EXCEEDED, "timed out waiting for the client to start HTTP/2");
		give_up(h2, true, &err);
		return;
	}
	if (h2->ping_ms != INT64_MAX && h2->ping_ms + KEEPALIVE_WAIT_MS <= now) {
		h2_log_limit(h2, CONN_LIMIT_KEEPALIVE);
		err_set(&err, CODE_UNAVAILABLE, "the client did not answer a keepalive ping");
		give_up(h2, false, &err);
		return;
	}
	if (h2->wake_ms <= now) {
		h2->wake_ms = INT64_MAX;
		h2->events->woken(h2->ctx);
	}
	if (h2->finish_ms <= now) {
		if (h2->is_too_old)
			h2_log_limit(h2, CONN_LIMIT_AGE);
		err_set(&err, CODE_UNAVAILABLE, "this node is no longer serving the connection");
		give_up(h2, false, &err);
		return;
	}
	if (h2->age_ms <= now && h2->events->may_stay != NULL && h2->events->may_stay(h2->ctx))
		begin_age(h2, now);
	if (h2->age_ms <= now) {
		h2->is_too_old = h2->leave_ms != INT64_MAX;
		h2_drain(h2, DRAIN_PING_MS, h2->leave_ms);
	}
	if (h2->drain_ms <= now) {
		h2->drain_ms = INT64_MAX;
		nghttp2_submit_goaway(h2->session, NGHTTP2_FLAG_NONE,
				      nghttp2_session_get_last_proc_stream_id(h2->session), NGHTTP2_NO_ERROR, NULL, 0);
	}
	if (h2->ping_ms == INT64_MAX && h2->heard_ms + KEEPALIVE_MS <= now) {
		h2->ping_ms = now;
		nghttp2_submit_ping(h2->session, NGHTTP2_FLAG_NONE, alive_ping);
	}
	if (h2->probe_ms <= now) {
		h2->probe_ms = INT64_MAX;
		nghttp2_submit_ping(h2->session, NGHTTP2_FLAG_NONE, alive_ping);
	}
	conn_want_write(h2->conn);
	set_timer(h2);
}

static void conn_closed(void *ctx, const struct err *why)
{
	struct h2 *h2 = ctx;

	if (!h2->dead)
		finish(h2, why);
}

static bool conn_may_read(void *ctx)
{
	const struct h2 *h2 = ctx;

	return h2->events->may_read == NULL || h2->events->may_read(h2->ctx);
}

/* --- the interface --- */

enum code h2_open(struct conn_pool *pool, const struct h2_options *options, struct h2 **out, struct err *err)
{
	static const struct conn_events events = {
		.opened = conn_opened,
		.data = conn_data,
		.writable = conn_writable,
		.timer = conn_tick,
		.closed = conn_closed,
		.may_read = conn_may_read,
	};
	struct h2 *h2 = xcalloc(1, sizeof *h2);
	struct conn_options conn = {
		.fd = options->fd,
		.slot = options->slot,
		.tcp = options->tcp,
		.tls = options->tls,
		.handshake_ms = options->handshake_ms > 0 ? options->handshake_ms : LIMIT_HANDSHAKE_MS,
		.events = &events,
		.ctx = h2,
		.peer = options->ctx,
		.divert = options->divert,
		.never_lingers = options->never_lingers,
	};
	bool is_open = options->tls == NULL || options->conn != NULL;
	int64_t now = clock_mono_ms();
	enum code rc = CODE_OK;

	h2->events = options->events;
	h2->ctx = options->ctx;
	list_init(&h2->streams);
	h2->tokens = BUCKET;
	h2->tokens_ms = h2->heard_ms = now;
	h2->ping_ms = h2->drain_ms = h2->finish_ms = h2->age_ms = h2->wake_ms = h2->ack_ms = INT64_MAX;
	h2->probe_ms = INT64_MAX;
	h2->max_age_ms = options->max_age_ms;
	if (h2->max_age_ms > 0)
		begin_age(h2, now);
	h2->conn = options->conn;
	if (h2->conn != NULL)
		conn_hand_over(h2->conn, &events, h2);
	else
		rc = conn_open(pool, &conn, &h2->conn, err);
	if (rc != CODE_OK) {
		free(h2);
		return rc;
	}
	h2->slab = options->slab;
	h2->leave_ms = INT64_MAX;
	h2->streams_max = LIMIT_STREAMS;
	h2->headers_max = LIMIT_HEADERS;
	h2->settings_by_ms = conn.handshake_ms; /* from when the connection is open */
	*out = h2;
	if (is_open) {
		begin_session(h2);
		h2->settings_by_ms += now;
		set_timer(h2);
		conn_want_write(h2->conn);
	}
	return CODE_OK;
}

void h2_drain(struct h2 *h2, int64_t ping_ms, int64_t finish_ms)
{
	h2->age_ms = INT64_MAX;
	if (finish_ms != INT64_MAX)
		h2->finish_ms = min64(h2->finish_ms, clock_mono_ms() + finish_ms);
	if (h2->drains) {
		if (h2->session != NULL)
			set_timer(h2);
		return;
	}
	h2->drains = true;
	h2->drain_ms = clock_mono_ms() + ping_ms;
	if (h2->session == NULL)
		return; /* once it is open */
	submit_drain(h2);
	conn_want_write(h2->conn);
	set_timer(h2);
}

void h2_abort(struct h2 *h2)
{
	h2_end(h2, "the server is stopping");
}

void h2_end(struct h2 *h2, const char *text)
{
	struct err why = { 0 };

	err_set(&why, CODE_UNAVAILABLE, "%s", text);
	give_up(h2, false, &why);
}

void h2_allow(struct h2 *h2, uint32_t streams, size_t headers, int64_t leave_ms)
{
	h2->streams_max = streams;
	h2->headers_max = headers;
	h2->leave_ms = leave_ms;
}

void h2_wake(struct h2 *h2, int64_t at_ms)
{
	h2->wake_ms = at_ms;
	set_timer(h2);
}

void h2_probe(struct h2 *h2, int64_t at_ms)
{
	h2->probe_ms = at_ms;
	set_timer(h2);
}

int64_t h2_heard_ms(const struct h2 *h2)
{
	return h2->heard_ms;
}

bool h2_has_input(const struct h2 *h2)
{
	return conn_has_input(h2->conn);
}

void h2_reset(struct h2_stream *stream, uint32_t code)
{
	stream->finished = true;
	nghttp2_submit_rst_stream(stream->h2->session, NGHTTP2_FLAG_NONE, stream->id, code);
	conn_want_write(stream->h2->conn);
}

void h2_consumed(struct h2_stream *stream, size_t n)
{
	nghttp2_session_consume_stream(stream->h2->session, stream->id, n);
	want_write(stream->h2);
}

void h2_expect(struct h2_stream *stream, size_t n)
{
	if (n > STREAM_WINDOW_MAX)
		n = STREAM_WINDOW_MAX;
	if ((size_t)nghttp2_session_get_stream_effective_local_window_size(stream->h2->session, stream->id) < n)
		nghttp2_session_set_local_window_size(stream->h2->session, NGHTTP2_FLAG_NONE, stream->id, (int32_t)n);
	want_write(stream->h2);
}
