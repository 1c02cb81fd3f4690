/* SPDX-License-Identifier: Apache-2.0 */
/* Answers: headers, messages, trailers. Messages wait in chunks of their stream, and go from there to the connection without a
 * copy in nghttp2. */
#include "base/arena.h"
#include "grpc/h2_inside.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

enum { HEADERS_MAX = 16 }; /* of an answer */

struct h2_chunk {
	struct h2_chunk *next;
	uint8_t head[5];
	size_t at; /* in head and body together */
	struct buf body;
};

static void queue(struct h2_stream *stream, ptrdiff_t bytes) /* more, or less, of its answer waits here */
{
	stream->queued += (size_t)bytes;
	stream->h2->backlog += (size_t)bytes;
	h2_hold(stream->h2, bytes);
}

void h2_free_answer(struct h2_stream *stream)
{
	while (stream->first != NULL) {
		struct h2_chunk *chunk = stream->first;

		stream->first = chunk->next;
		buf_done(&chunk->body);
		free(chunk);
	}
	stream->last = &stream->first;
	queue(stream, -(ptrdiff_t)stream->queued);
}

/* --- nghttp2's callbacks: out --- */

static ssize_t on_send(nghttp2_session *session, const uint8_t *data, size_t len, int flags, void *arg)
{
	struct h2 *h2 = arg;

	(void)session, (void)flags;
	if (!conn_room(h2->conn))
		return NGHTTP2_ERR_WOULDBLOCK;
	conn_write(h2->conn, data, len);
	return (ssize_t)len;
}

static size_t index_it(const char *name)
{
	return strcmp(name, ":status") == 0 || strcmp(name, "content-type") == 0 || strcmp(name, "grpc-status") == 0;
}

/* What changes from call to call stays out of the compression's table. */
static size_t to_nv(const struct header *headers, nghttp2_nv nv[HEADERS_MAX])
{
	size_t n = 0;

	for (; headers != NULL && n < HEADERS_MAX; headers = headers->next)
		nv[n++] = (nghttp2_nv){ (uint8_t *)headers->name, (uint8_t *)headers->value, strlen(headers->name),
					strlen(headers->value),
					index_it(headers->name) ? NGHTTP2_NV_FLAG_NONE : NGHTTP2_NV_FLAG_NO_INDEX };
	return n;
}

static ssize_t read_data(nghttp2_session *session, int32_t id, uint8_t *out, size_t size, uint32_t *flags,
			 nghttp2_data_source *source, void *arg)
{
	struct h2_stream *stream = source->ptr;
	size_t n = stream->queued < size ? stream->queued : size;
	nghttp2_nv nv[HEADERS_MAX];

	(void)out, (void)arg;
	if (n == 0 && !stream->finished) {
		stream->deferred = true;
		return NGHTTP2_ERR_DEFERRED;
	}
	*flags |= NGHTTP2_DATA_FLAG_NO_COPY;
	if (n == stream->queued && stream->finished) {
		*flags |= NGHTTP2_DATA_FLAG_EOF;
		if (stream->trailers != NULL) {
			*flags |= NGHTTP2_DATA_FLAG_NO_END_STREAM;
			nghttp2_submit_trailer(session, id, nv, to_nv(stream->trailers, nv));
		}
	}
	return (ssize_t)n;
}

/* `len` bytes of the chunks' front to the connection. */
static void move(struct h2_stream *stream, size_t len)
{
	struct h2 *h2 = stream->h2;

	queue(stream, -(ptrdiff_t)len);
	while (len > 0) {
		struct h2_chunk *chunk = stream->first;
		bool head;
		const uint8_t *from;
		size_t n;

		assert(chunk != NULL); /* `len` is no more than what is queued */
		head = chunk->at < sizeof chunk->head;
		from = head ? chunk->head + chunk->at : chunk->body.data + chunk->at - sizeof chunk->head;
		n = (head ? sizeof chunk->head : sizeof chunk->head + chunk->body.len) - chunk->at;

		if (n > len)
			n = len;
		conn_write(h2->conn, from, n);
		len -= n;
		chunk->at += n;
		if (chunk->at < sizeof chunk->head + chunk->body.len)
			continue;
		stream->first = chunk->next;
		if (stream->first == NULL)
			stream->last = &stream->first;
		buf_done(&chunk->body);
		free(chunk);
	}
}

static int send_data(nghttp2_session *session, nghttp2_frame *frame, const uint8_t *head, size_t len,
		     nghttp2_data_source *source, void *arg)
{
	struct h2_stream *stream = source->ptr;
	struct h2 *h2 = arg;

	(void)session, (void)frame;
	if (!conn_room(h2->conn))
		return NGHTTP2_ERR_WOULDBLOCK;
	conn_write(h2->conn, head, 9); /* a frame's header; no padding: we ask for none */
	move(stream, len);
	h2->events->sent(stream->user);
	return 0;
}

void h2_set_send_callbacks(nghttp2_session_callbacks *callbacks)
{
	nghttp2_session_callbacks_set_send_callback(callbacks, on_send);
	nghttp2_session_callbacks_set_send_data_callback(callbacks, send_data);
}

/* --- the interface --- */

void h2_respond(struct h2_stream *stream, const struct header *headers, bool end)
{
	nghttp2_data_provider provider = { .source.ptr = stream, .read_callback = read_data };
	nghttp2_nv nv[HEADERS_MAX];

	assert(!stream->responded);
	stream->responded = true;
	stream->finished = end;
	nghttp2_submit_response(stream->h2->session, stream->id, nv, to_nv(headers, nv), end ? NULL : &provider);
	conn_want_write(stream->h2->conn);
}

void h2_continue(struct h2_stream *stream)
{
	const nghttp2_nv status = { (uint8_t *)":status", (uint8_t *)"100", 7, 3, NGHTTP2_NV_FLAG_NONE };

	nghttp2_submit_headers(stream->h2->session, NGHTTP2_FLAG_NONE, stream->id, NULL, &status, 1, NULL);
	conn_want_write(stream->h2->conn);
}

static void resume(struct h2_stream *stream)
{
	if (stream->deferred) {
		stream->deferred = false;
		nghttp2_session_resume_data(stream->h2->session, stream->id);
	}
	conn_want_write(stream->h2->conn);
}

void h2_send(struct h2_stream *stream, const uint8_t head[5], struct buf *body)
{
	struct h2_chunk *chunk = xcalloc(1, sizeof *chunk);

	assert(stream->responded && !stream->finished);
	memcpy(chunk->head, head, sizeof chunk->head);
	chunk->body = *body;
	*body = (struct buf){ 0 };
	*stream->last = chunk;
	stream->last = &chunk->next;
	queue(stream, (ptrdiff_t)(sizeof chunk->head + chunk->body.len));
	resume(stream);
}

/* A list in one block. */
static struct header *copy_headers(const struct header *list)
{
	size_t n = 0, size = 0;
	struct header *copy;
	char *text;

	for (const struct header *header = list; header != NULL; header = header->next, n++)
		size += strlen(header->name) + strlen(header->value) + 2;
	if (n == 0)
		return NULL;
	copy = xmalloc(n * sizeof *copy + size);
	text = (char *)(copy + n);
	for (size_t i = 0; i < n; i++, list = list->next) {
		copy[i].next = i + 1 < n ? &copy[i + 1] : NULL;
		copy[i].name = text;
		text = stpcpy(text, list->name) + 1;
		copy[i].value = text;
		text = stpcpy(text, list->value) + 1;
	}
	return copy;
}

void h2_finish(struct h2_stream *stream, const struct header *trailers)
{
	assert(stream->responded && !stream->finished);
	stream->finished = true;
	stream->trailers = copy_headers(trailers);
	resume(stream);
}

size_t h2_queued(const struct h2_stream *stream)
{
	return stream->queued;
}

size_t h2_backlog(const struct h2 *h2)
{
	return h2->backlog;
}
