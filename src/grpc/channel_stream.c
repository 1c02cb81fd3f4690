/* SPDX-License-Identifier: Apache-2.0 */
/* Client streams and unary calls for tasks. transport.c fills a stream with messages and its status; the functions here
 * wait for that. Messages that arrived before the status are delivered before it. */
#include "grpc/transport.h"

#include "base/limits.h"
#include "proto/pb.h"

#include <stdlib.h>

struct channel_stream *channel_stream_new(struct channel *channel, const struct channel_call *call)
{
	struct channel_stream *stream = xcalloc(1, sizeof *stream);
	struct arena *arena = stream->arena = arena_new();
	struct header *metadata = NULL, **tail = &metadata;

	for (const struct header *from = call->metadata; from != NULL; from = from->next) {
		*tail = arena_alloc(arena, sizeof **tail);
		**tail = (struct header){ NULL, arena_strdup(arena, from->name), arena_strdup(arena, from->value) };
		tail = &(*tail)->next;
	}
	stream->call = (struct channel_call){ arena_strdup(arena, call->path), metadata,
					      call->deadline_ms != 0 ? call->deadline_ms : INT64_MAX };
	stream->channel = channel;
	stream->reader.max = call->message_max;
	list_init(&stream->link);
	list_init(&stream->unread);
	return stream;
}

struct channel_stream *channel_stream_open(struct channel *channel, const struct channel_call *call)
{
	struct channel_stream *stream = channel_stream_new(channel, call);

	channel_start_stream(channel, stream);
	return stream;
}

void channel_stream_cancel(struct channel_stream *stream, enum code code, const char *text)
{
	if (stream->ended)
		return;
	err_set(&stream->status, code, "%s", text);
	transport_end_stream(stream, true);
}

void channel_stream_free(struct channel_stream *stream)
{
	struct buf message;

	if (stream == NULL)
		return;
	stream->notify = NULL;
	if (!stream->ended)
		transport_end_stream(stream, true);
	while (channel_stream_take(stream, &message))
		buf_done(&message);
	buf_done(&stream->out);
	frame_done(&stream->reader);
	arena_free(stream->arena);
	free(stream);
}

static enum code wait_for_change(struct channel_stream *stream, int64_t deadline_ms, struct err *err)
{
	if (deadline_ms > stream->call.deadline_ms)
		deadline_ms = stream->call.deadline_ms;
	stream->wait.done = false;
	return context_error(task_wait(&stream->wait, deadline_ms), err);
}

/* --- sending --- */

void channel_stream_send_bytes(struct channel_stream *stream, struct span message)
{
	uint8_t head[FRAME_HEAD];

	if (stream->ended)
		return;
	frame_head(head, message.len);
	buf_append(&stream->out, head, sizeof head);
	buf_append(&stream->out, message.data, message.len);
	transport_resume_stream(stream);
}

void channel_stream_send(struct channel_stream *stream, const void *message)
{
	OWN_BUF bytes = { 0 };

	if (pb_encode(message, &bytes)) {
		channel_stream_send_bytes(stream, buf_span(&bytes));
	} else if (!stream->ended) {
		err_set(&stream->status, CODE_INTERNAL, PB_NOT_ENCODED);
		transport_end_stream(stream, false);
	}
}

void channel_stream_close_send(struct channel_stream *stream)
{
	stream->out_closed = true;
	transport_resume_stream(stream);
}

enum code channel_stream_flush(struct channel_stream *stream, struct err *err)
{
	while (!stream->ended && stream->out.len > 0)
		TRY(wait_for_change(stream, INT64_MAX, err));
	return CODE_OK;
}

/* --- receiving --- */

bool channel_stream_take(struct channel_stream *stream, struct buf *out)
{
	struct unread_message *message = LIST_ITEM(stream->unread.next, struct unread_message, link);

	if (list_empty(&stream->unread))
		return false;
	list_remove(&message->link);
	stream->unread_size -= sizeof *message + message->bytes.len;
	*out = message->bytes;
	free(message);
	return true;
}

enum code channel_stream_wait(struct channel_stream *stream, int64_t deadline_ms, struct err *err)
{
	while (!stream->ended && list_empty(&stream->unread))
		TRY(wait_for_change(stream, deadline_ms, err));
	return CODE_OK;
}

enum code channel_stream_recv(struct channel_stream *stream, const ProtobufCMessageDescriptor *type,
			      struct arena *arena, void *reply, struct err *err)
{
	size_t decoded_max = (stream->reader.max ?: LIMIT_MESSAGE) * (LIMIT_DECODED / LIMIT_MESSAGE);
	OWN_BUF message = { 0 };

	*(void **)reply = NULL;
	TRY(channel_stream_wait(stream, INT64_MAX, err));
	if (!channel_stream_take(stream, &message)) {
		if (stream->status.code != CODE_OK && err != NULL)
			*err = stream->status;
		return stream->status.code;
	}
	if (pb_parse_within(type, buf_span(&message), arena, decoded_max, reply, err) != CODE_OK)
		return err_wrap(err, CODE_INTERNAL, "grpc: failed to unmarshal the received message");
	return CODE_OK;
}

/* --- unary calls --- */

static enum code send_request(struct channel_stream *stream, const void *request, struct err *err)
{
	channel_stream_send(stream, request);
	channel_stream_close_send(stream);
	return channel_stream_wait(stream, INT64_MAX, err);
}

enum code channel_stream_unary(struct channel_stream *stream, const void *request,
			       const ProtobufCMessageDescriptor *type, struct arena *arena, void *reply,
			       struct err *err)
{
	void *response, *second;

	TRY(send_request(stream, request, err));
	if (stream->refused) {
		stream->ended = stream->lost = stream->refused = false;
		stream->status = (struct err){ 0 };
		stream->out.len = stream->out_at = 0;
		channel_start_stream(stream->channel, stream);
		TRY(send_request(stream, request, err));
	}
	TRY(channel_stream_recv(stream, type, arena, &response, err));
	if (response == NULL)
		return err_set(err, CODE_INTERNAL, "the server returned OK without a response message");
	TRY(channel_stream_recv(stream, type, arena, &second, err));
	if (second != NULL)
		return err_set(err, CODE_INTERNAL, "the server returned more than one response message");
	*(void **)reply = response;
	return CODE_OK;
}

enum code channel_unary(struct channel *channel, const struct channel_call *call, const void *request,
			const ProtobufCMessageDescriptor *type, struct arena *arena, void *reply, struct err *err)
{
	OWN_STRUCT(channel_stream) stream = channel_stream_open(channel, call);

	return channel_stream_unary(stream, request, type, arena, reply, err);
}

/* --- the state of a stream --- */

void channel_stream_notify(struct channel_stream *stream, void (*notify)(void *ctx), void *ctx)
{
	stream->notify = notify;
	stream->ctx = ctx;
}

const char *channel_stream_trailer(const struct channel_stream *stream, const char *name)
{
	return header_find(stream->headers, name);
}

const struct err *channel_stream_status(const struct channel_stream *stream)
{
	return stream->ended ? &stream->status : NULL;
}

bool channel_stream_lost(const struct channel_stream *stream)
{
	return stream->lost;
}

struct channel_activity channel_stream_activity(const struct channel_stream *stream)
{
	const struct transport *transport = stream->transport;

	if (transport == NULL)
		return (struct channel_activity){ 0 };
	return (struct channel_activity){ stream->received_ms, transport->received_ms, transport->ping_ms };
}

void channel_stream_ping(struct channel_stream *stream, bool permitted)
{
	struct transport *transport = stream->transport;

	if (transport != NULL && transport->ping_ms == 0 && (permitted || !transport->has_pinged))
		transport_ping(transport);
}
