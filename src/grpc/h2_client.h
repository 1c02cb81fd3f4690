/* SPDX-License-Identifier: Apache-2.0 */
#ifndef GRPC_H2_CLIENT_H
#define GRPC_H2_CLIENT_H

#include "base/buf.h"
#include "base/err.h"
#include "grpc/header.h"
#include "net/conn.h"

#include <stdbool.h>
#include <stdint.h>

/* The client's side of gRPC on one connection, with many calls at once. On its loop's thread; nothing here waits: what comes is told by
 * events, from the loop alone. (A caller that blocks: client/client.h.) */
struct h2_client;
struct h2_call;

struct h2_call_events {
	void (*message)(void *user, struct buf *message); /* a whole one; may be taken */
	/* How it ended; OK: as it should. `lost`: the server has not said so, the connection went, or took no more calls. The last event of
	 * a call, which is gone. */
	void (*ended)(void *user, const struct err *status, bool lost);
};

/* The connection has ended, after `ended` of all its calls; the client is gone. */
typedef void h2_client_closed_fn(void *ctx, const struct h2_client *client, const struct err *why);

/* Speaks HTTP/2 on a connected socket, without TLS and without asking first. `fd` is taken over, also on failure. */
enum code h2_client_open(struct conn_pool *pool, int fd, h2_client_closed_fn *closed, void *ctx, struct h2_client **out, struct err *err);
/* The same by TLS, as `options` say but for their events. `opened`: the handshake is done. `server_name` has to stay. */
enum code h2_client_open_tls(struct conn_pool *pool, const struct conn_options *options, void (*opened)(void *ctx), h2_client_closed_fn *closed,
			     struct h2_client **out, struct err *err);
bool h2_client_takes_calls(struct h2_client *client); /* not after the server's GOAWAY */
/* Ends what is under way with UNAVAILABLE, calls `closed`. Not from within an event. */
void h2_client_close(struct h2_client *client, const char *why);
void h2_client_retire(struct h2_client *client); /* no more calls; it closes itself when the last one has ended */
uint32_t h2_client_begun(const struct h2_client *client); /* calls: there can be 2^30 on one connection */

/* `path` is "/package.Service/Method"; `metadata` may be NULL; `timeout_ms` is told to the server, below 0: there is none. (To hold it
 * is up to who calls.) Never NULL: what is wrong is said by `ended`. */
struct h2_call *h2_call_begin(struct h2_client *client, const char *path, const struct header *metadata, int64_t timeout_ms,
			      const struct h2_call_events *events, void *user);
void h2_call_send(struct h2_call *call, struct span message); /* copied */
void h2_call_send_end(struct h2_call *call);
void h2_call_cancel(struct h2_call *call); /* no event comes any more */

/* Signs of life on a call's connection, as clock_mono_ms; 0: none. */
struct h2_activity {
	int64_t call_ms;     /* the last bytes of an answer to this call */
	int64_t any_call_ms; /* the last bytes of an answer to any call */
	int64_t ping_ms;     /* a PING was sent, and no byte has arrived since */
};
struct h2_activity h2_call_activity(const struct h2_call *call);
/* Sends a PING, unless one is unanswered. If the server has not `invited` them, at most one goes out between two
 * answers: grpc-go closes a connection that sends more. */
void h2_call_ping(struct h2_call *call, bool invited);

/* A stream that was reset with this code of RFC 9113, as grpc-go tells it. */
enum code h2_reset_status(uint32_t code, struct err *err);

#endif
