/* SPDX-License-Identifier: Apache-2.0 */
#ifndef GRPC_TRANSPORT_H
#define GRPC_TRANSPORT_H

/* What channel.c, channel_stream.c and transport.c share. Other files use channel.h and channel_stream.h. */

#include "base/list.h"
#include "base/task.h"
#include "grpc/channel_stream.h"
#include "grpc/frame.h"

struct transport;

struct transport_events {
	void (*ready)(void *ctx); /* the server's SETTINGS have arrived */
	/* The last event. `why` is NULL if the transport has finished draining. Its streams fail afterwards. */
	void (*closed)(void *ctx, struct transport *transport, const struct err *why);
};

enum transport_state { TRANSPORT_HANDSHAKE, TRANSPORT_PREFACE, TRANSPORT_READY, TRANSPORT_DRAINING };

/* One HTTP/2 connection of a channel. */
struct transport {
	struct link link; /* in its channel */
	const struct transport_events *events;
	void *ctx;
	struct conn *conn;
	struct nghttp2_session *session;
	char *authority;
	enum transport_state state;
	bool tls, closing;
	struct link streams;
	uint32_t n_started;
	int64_t received_ms, ping_ms; /* see struct channel_activity */
	bool has_pinged;              /* since the last response */
	struct fence *fence;          /* may be NULL */
	unsigned fence_version;       /* the last one that has accepted this server */
};

struct unread_message {
	struct link link;
	struct buf bytes;
};

/* Until it ends, a stream is in the queue of its channel or on a transport. */
struct channel_stream {
	struct link link;
	struct channel *channel;
	struct transport *transport;
	int32_t id;
	struct arena *arena; /* of `call` and `headers` */
	struct channel_call call;
	struct wait wait; /* done when anything changes */
	void (*notify)(void *ctx);
	void *ctx;

	struct buf out;
	size_t out_at;
	bool out_closed;

	struct frame_reader reader;
	struct link unread;
	size_t unread_size;
	struct header *headers; /* and trailers; the last first */
	size_t headers_size;
	int64_t received_ms;

	bool ended, lost;
	bool refused; /* the server has not processed it */
	struct err status;
};

/* Takes over a connected socket as conn_open does, but ignores the events in `options`. */
enum code transport_open(struct conn_pool *pool, const struct conn_options *options, const char *authority,
			 int32_t window, const struct transport_events *events, struct transport **out,
			 struct err *err);
/* Reports `closed` and fails the streams. `goodbye` sends TLS's close_notify. Not from within an event. */
void transport_close(struct transport *transport, bool goodbye, const char *why);
void transport_drain(struct transport *transport);         /* it closes itself after its last stream */
bool transport_takes_streams(struct transport *transport); /* false after a GOAWAY */
void transport_ping(struct transport *transport);

void transport_start_stream(struct transport *transport, struct channel_stream *stream);
void transport_resume_stream(struct channel_stream *stream); /* `out` has changed */
/* Ends an open stream with its `status`, and resets it if it is on a transport. The stream's owner may free it. */
void transport_end_stream(struct channel_stream *stream, bool lost);

struct channel_stream *channel_stream_new(struct channel *channel, const struct channel_call *call); /* not started */

/* Starts the stream on the channel's connection, or queues it until there is one. */
void channel_start_stream(struct channel *channel, struct channel_stream *stream);

/* Sets grpc-go's text for a wait that ended with DEADLINE_EXCEEDED or CANCELLED. */
static inline enum code context_error(enum code rc, struct err *err)
{
	if (rc == CODE_OK)
		return rc;
	return err_set(err, rc, "context %s", rc == CODE_CANCELLED ? "canceled" : "deadline exceeded");
}

#endif
