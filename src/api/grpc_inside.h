/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_GRPC_INSIDE_H
#define API_GRPC_INSIDE_H

#include "api/auth/auth.h"
#include "api/call/call.h"
#include "base/task.h"
#include "grpc/frame.h"
#include "grpc/h2.h"
#include "grpc/quota.h"
#include "server/server.h"

/* What grpc.c (streams) and grpc_conn.c (connections) share. On the api loop's thread. */

struct grpc_conn {
	struct link link; /* of api->conns, while h2 is there */
	struct api_loop *api;
	struct h2 *h2; /* NULL: it has ended */
	unsigned refs; /* h2's, and one a stream */
	struct caller caller;
	struct auth_peer auth;
	char address[IP_PORT_TEXT], ip[IP_PORT_TEXT];
	char neighbours[IP_PORT_TEXT]; /* whose share of the anonymous' a client has: its address, of IPv6 the /64 */
	char *id, *program;
	bool agent;           /* counted in `agents` */
	size_t inbox;         /* bytes of messages of all streams */
	struct link held_off; /* streams whose call waits for the backlog to shrink */
	struct link silent;   /* streams whose first message is not here yet, the oldest first */
	bool drains;          /* its client has been told to go */
	struct grpc_stream *parked; /* see grpc_park; NULL: none */
	int64_t parked_until_ms;
	struct news_watch *watch; /* api/handlers/news.h; NULL: it has not asked for any */
	struct sync_answer *synced; /* api/handlers/sync_answer.h; may be NULL */
	/* what it may use up */
	enum quota_kind kind;
	struct quota *quota;
	ptrdiff_t held, told; /* memory of its streams; as much of it as `quota` knows of */
	struct link quiet;    /* of api->quiet[kind]: who has said nothing for the longest is first */
	int64_t moved_ms;     /* there, to the end */
};

struct message_in {
	struct link link;
	struct buf bytes;
};

struct grpc_stream {
	struct grpc_conn *conn;
	struct h2_stream *h2; /* NULL: gone */
	struct arena *arena;  /* NULL: the call is over */
	struct call *call;
	struct task *task; /* while it runs */
	const char *content_type;
	struct link held_off;
	struct link silent;
	int64_t begun_ms;
	/* in */
	struct frame_reader reader;
	size_t charged;      /* of conn->inbox */
	struct link queue;   /* whole messages of a streaming call */
	size_t queued, held; /* bytes of them; bytes of window kept back */
	struct buf current;  /* what grpc_recv answered last, or the unary request */
	bool ended;          /* the client has half-closed */
	struct err *broken;  /* what comes after the queue: a frame that was none */
	struct wait readable;
	/* out */
	struct buf reply;
	bool started, responded, done;
	struct wait writable;
};

/* --- grpc_conn.c --- */

void grpc_conn_unref(struct grpc_conn *conn);
void grpc_conn_heard(struct grpc_conn *conn); /* the client does something: others are quieter */
void grpc_conn_hold(struct grpc_conn *conn, ptrdiff_t bytes); /* more memory, or less, waits for it */

/* --- grpc.c: the events of a connection's streams (grpc/h2.h) --- */

void *grpc_stream_begin(void *conn, struct h2_stream *h2, struct arena *arena, struct header *headers);
void grpc_stream_data(void *user, const uint8_t *data, size_t len);
void grpc_stream_end(void *user);
void grpc_stream_sent(void *user);
void grpc_stream_gone(void *user);
void grpc_streams_expire(struct grpc_conn *conn); /* those that have been silent or parked for too long; `woken` */

/* For a unary handler, while no other call of the connection is parked: its task ends, and a good answer is held back until
 * grpc_unpark, that moment, or the draining of the connection. Meanwhile stream->call stays, and its raw reply may be changed. */
void grpc_park(struct grpc_stream *stream, int64_t until_ms);
void grpc_unpark(struct grpc_conn *conn); /* harmless if none is */

#endif
