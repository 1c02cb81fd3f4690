/* SPDX-License-Identifier: Apache-2.0 */
/* HTTP/2 as the server reads it, with HPACK and gRPC's messages in it: frames of a client after its preface. Each stream
 * that begins goes, the connection ends, and what they held is given back. */
#include "fuzz/sent.h"
#include "grpc/frame.h"
#include "grpc/h2.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct client { /* of one connection */
	int streams;
	ptrdiff_t held;
	bool closed;
};

struct call {
	struct client *client;
	struct h2_stream *stream;
	struct arena *arena;
	struct frame_reader reader;
	bool answered;
};

static void answer(struct call *call, enum code code, const struct err *err)
{
	if (call->answered)
		return;
	call->answered = true;
	h2_finish(call->stream, frame_status(code, err, NULL, call->arena));
}

static void *begin(void *ctx, struct h2_stream *stream, struct arena *arena, struct header *headers)
{
	static const struct header status = { NULL, ":status", "200" };
	struct call *call = xcalloc(1, sizeof *call);
	struct frame_request request;
	struct err err = { 0 };
	int http_status;
	enum code rc;

	*call = (struct call){ .client = ctx, .stream = stream, .arena = arena };
	call->client->streams++;
	h2_respond(stream, &status, false);
	rc = frame_parse_request(headers, arena, &request, &http_status, &err);
	if (rc != CODE_OK)
		answer(call, rc, &err);
	return call;
}

static void take(void *user, const uint8_t *data, size_t len)
{
	const uint8_t *end = data + len;
	struct call *call = user;
	struct err err = { 0 };
	bool whole;

	h2_consumed(call->stream, len);
	while (data < end && !call->answered) {
		OWN_BUF body = { 0 };
		uint8_t head[FRAME_HEAD];

		if (frame_read(&call->reader, &data, end, &whole, &err) != CODE_OK) {
			answer(call, err.code, &err);
		} else if (whole) { /* it comes back */
			buf_append(&body, call->reader.message.data, call->reader.message.len);
			frame_head(head, body.len);
			frame_next(&call->reader);
			h2_send(call->stream, head, &body);
		}
	}
}

static void end(void *user)
{
	answer(user, CODE_OK, NULL);
}

static void sent(void *user)
{
	(void)user;
}

static void gone(void *user)
{
	struct call *call = user;

	call->client->streams--;
	frame_done(&call->reader);
	arena_free(call->arena);
	free(call);
}

static void opened(void *ctx)
{
	(void)ctx;
}

static void closed(void *ctx, const struct err *why)
{
	(void)why;
	((struct client *)ctx)->closed = true;
}

static void held(void *ctx, ptrdiff_t bytes)
{
	((struct client *)ctx)->held += bytes;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static const struct h2_events events = { begin, take, end, sent, gone, opened, closed, held, NULL };
	static struct conn_pool *pool;
	static struct loop *loop;
	struct client client = { 0 };
	struct h2_options options = { .events = &events, .ctx = &client };
	struct err err = { 0 };
	struct h2 *h2;
	int far;

	if (loop == NULL) {
		loop = loop_new("fuzz");
		pool = conn_pool_new(loop);
	}
	options.fd = sent_open("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", 24, data, size, &far);
	if (h2_open(pool, &options, &h2, &err) != CODE_OK)
		abort();
	for (int quiet = 0; quiet < 3 && !client.closed;) {
		quiet = loop_turn(loop) ? 0 : quiet + 1;
		sent_drain(far);
	}
	if (!client.closed)
		h2_abort(h2);
	if (!client.closed || client.streams != 0 || client.held != 0)
		abort();
	close(far);
	while (loop_turn(loop))
		;
	return 0;
}
