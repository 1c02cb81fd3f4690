/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_PEER_CONN_H
#define NET_PEER_CONN_H

#include "base/err.h"
#include "base/list.h"
#include "base/loop.h"
#include "net/tcp_packets.h"
#include "net/tls.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* A TLS connection between cluster members, on one event loop. It exists beside conn.h, which all other protocols use,
 * because the peer protocol needs different flow control:
 *
 *  - conn.h stops reading while 64 KiB of output is unsent, which protects a server from clients that do not read. Both
 *    members send Raft traffic unprompted, so two such ends could wait for each other forever. Here reading never
 *    depends on writing; the owner pauses it with stream_pause.
 *  - conn.h asks its owner for output once in each turn of the loop, after the tasks. Here the owner writes and flushes
 *    at any time, and sees how much is unsent. It keeps that amount and the kernel's queue (TCP_NOTSENT_LOWAT) small,
 *    so that a heartbeat does not wait behind a snapshot.
 *
 * Events come from the loop, never from within a call here. */
struct stream;

struct stream_events {
	void (*opened)(void *ctx); /* the handshake is done */
	void (*data)(void *ctx, const uint8_t *data, size_t len);
	void (*drained)(void *ctx); /* the kernel has taken all that waited */
	/* It has ended by itself; `why` OK: the peer closed it. The last event; the stream is gone. */
	void (*closed)(void *ctx, const struct err *why);
};

struct stream_options {
	struct loop *loop;
	int fd; /* a connected TCP socket, non-blocking; taken over, also on failure */
	struct tls_context *tls;
	void *peer; /* of the TLS context's verify callback */
	const struct stream_events *events;
	void *ctx;
	struct link *all; /* a list of the caller's in which the stream stays until it is closed, flushing included */
};
enum code stream_open(const struct stream_options *options, struct stream **out, struct err *err);

/* Encrypts; leaves with stream_flush. After `opened` only. */
void stream_write(struct stream *stream, const void *data, size_t len);
void stream_flush(struct stream *stream);
size_t stream_waiting(const struct stream *stream);   /* bytes that the kernel has not taken */
void stream_pause(struct stream *stream, bool pause); /* no reading; up to 64 KiB may still come */
int stream_fd(const struct stream *stream);
void stream_add_packets(const struct stream *stream, struct tcp_packets *sum); /* NULL adds nothing */

/* No event comes any more. `flush`: what has been written is sent, the peer is given a moment to take it. */
void stream_close(struct stream *stream, bool flush);
/* Breaks what is in the list, without events: before the loop ends. */
void stream_close_all(struct link *all);

#endif
