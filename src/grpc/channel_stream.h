/* SPDX-License-Identifier: Apache-2.0 */
#ifndef GRPC_CHANNEL_STREAM_H
#define GRPC_CHANNEL_STREAM_H

#include "base/arena.h"
#include "base/buf.h"
#include "grpc/channel.h"
#include "grpc/header.h"

#include <protobuf-c/protobuf-c.h>

/* The client's end of one gRPC call on a channel. A function that takes `err` waits, so it must run in a task, and one
 * task at a time may wait for a stream. Every wait ends with DEADLINE_EXCEEDED at the call's deadline or the task's
 * task_limit, and with CANCELLED if the task is cancelled. The call then stays open until it is freed.
 *
 * Errors carry the status code and message alone, without "rpc error: ...". A denied agent's error has its reason. */
struct channel_stream;

/* The stream copies all of it. */
struct channel_call {
	const char *path;              /* "/package.Service/Method" */
	const struct header *metadata; /* optional */
	int64_t deadline_ms;           /* clock_mono_ms, sent as grpc-timeout; 0 or INT64_MAX: none */
	size_t message_max;            /* of a response; 0: LIMIT_MESSAGE */
};

/* Makes a unary call. `reply` points to a pointer, which receives a message of `type` in the arena. */
enum code channel_unary(struct channel *channel, const struct channel_call *call, const void *request,
			const ProtobufCMessageDescriptor *type, struct arena *arena, void *reply, struct err *err);

/* Starts a call and never returns NULL. If the channel has no connection, the stream waits for one, and fails with the
 * error of channel_connect if none can be made. */
struct channel_stream *channel_stream_open(struct channel *channel, const struct channel_call *call);
void channel_stream_free(struct channel_stream *stream); /* resets a call that is still open; NULL is fine */
OWNABLE_STRUCT(channel_stream, channel_stream_free)

/* These queue data, and do nothing after the call has ended: channel_stream_recv reports why. */
void channel_stream_send(struct channel_stream *stream, const void *message);
void channel_stream_send_bytes(struct channel_stream *stream, struct span message);
void channel_stream_close_send(struct channel_stream *stream);
/* Waits until flow control has let the queued data out, or the call has ended. */
enum code channel_stream_flush(struct channel_stream *stream, struct err *err);

/* Waits for the next message, which is returned as by channel_unary. After the last message it returns the call's
 * status, and for OK sets the reply to NULL. */
enum code channel_stream_recv(struct channel_stream *stream, const ProtobufCMessageDescriptor *type,
			      struct arena *arena, void *reply, struct err *err);

/* channel_unary on a new stream, for callers that need the trailers. If the server refuses the stream before it has
 * processed it (GOAWAY, REFUSED_STREAM), the request is sent once more. */
enum code channel_stream_unary(struct channel_stream *stream, const void *request,
			       const ProtobufCMessageDescriptor *type, struct arena *arena, void *reply,
			       struct err *err);

/* A response header or trailer, valid as long as the stream; NULL: none. */
const char *channel_stream_trailer(const struct channel_stream *stream, const char *name);

/* Resets a call that is still open, and gives it this status. The call counts as lost. */
void channel_stream_cancel(struct channel_stream *stream, enum code code, const char *text);

/* --- for callers with their own timeouts, or without a task --- */

/* Waits until a message is unread or the call has ended, but not beyond `deadline_ms`. */
enum code channel_stream_wait(struct channel_stream *stream, int64_t deadline_ms, struct err *err);

/* From now on `notify` is called when messages arrive and when the call ends. It may free streams, and must not call
 * the channel. A call can have ended before channel_stream_open returns. */
void channel_stream_notify(struct channel_stream *stream, void (*notify)(void *ctx), void *ctx);

bool channel_stream_take(struct channel_stream *stream, struct buf *out);     /* false: no message is unread */
const struct err *channel_stream_status(const struct channel_stream *stream); /* NULL: the call is open */
/* The call has ended without a status from the server: its connection failed, or it was refused or cancelled. */
bool channel_stream_lost(const struct channel_stream *stream);

/* Signs of life on the connection of an open call, as clock_mono_ms; 0: none. */
struct channel_activity {
	int64_t stream_ms;     /* the last response bytes of this call */
	int64_t connection_ms; /* the last response bytes of any call */
	int64_t ping_ms;       /* a PING was sent, and no byte has arrived since */
};
struct channel_activity channel_stream_activity(const struct channel_stream *stream);

/* Sends a PING, unless one is unanswered. Unless the server has `permitted` more, at most one is sent between two
 * responses: grpc-go closes a connection that sends more. */
void channel_stream_ping(struct channel_stream *stream, bool permitted);

#endif
