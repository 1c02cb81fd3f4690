/* SPDX-License-Identifier: Apache-2.0 */
#ifndef GRPC_SERVER_H
#define GRPC_SERVER_H

#include "base/list.h"
#include "grpc/account.h"
#include "grpc/h2.h"

#include <protobuf-c/protobuf-c.h>

/* The gRPC server under the server's API, the agent's sockets and the plugins' host services. It owns method lookup,
 * framing, flow control, deadlines, accounting and the lifetime of calls. Its users add authentication, limits, logs
 * and metrics through hooks. Status codes and texts are those of grpc-go. A connection and its calls stay on one loop.
 *
 *                 request           backlog is small          `run` returns
 *     RECEIVING ----------> QUEUED ------------------> RUNNING -------------> PARKED <--> `resume`
 *         |                   |                           |                     |
 *         +-------------------+---------------------------+---------------------+--> FINISHED
 *                          grpc_finish, the deadline, or the client cancels
 *
 * Only a running call has a task, and its owner (base/owner.h) is the connection's account. The calls of a connection
 * start a few at a time, so a burst of requests neither takes a stack each nor outruns the limit on unsent responses.
 * A parked call has no stack, and a parked stream has no arena either. */

#define GRPC_TOO_MANY_CALLS "the server has too many calls in flight"

enum grpc_type { GRPC_UNARY, GRPC_SERVER_STREAM, GRPC_BIDI_STREAM };
enum grpc_state { GRPC_RECEIVING, GRPC_QUEUED, GRPC_RUNNING, GRPC_PARKED, GRPC_FINISHED };

struct grpc_method {
	const char *service, *name;
	enum grpc_type type;
	const void *handler; /* for the hooks */
};

struct grpc_conn {     /* the first member of the user's connection */
	struct h2 *h2; /* NULL once the connection is closed */
	struct link calls;
	size_t inbox; /* bytes of requests that its calls hold */

	/* Set by the user, and changed only while there are no calls. Zero means none, unless noted. */
	struct account *account;
	size_t message_max; /* of a request; 0: LIMIT_MESSAGE */
	size_t decoded_max; /* of a decoded request; 0: LIMIT_DECODED */
	size_t backlog_max; /* no call starts while more bytes of responses are unsent */
	ptrdiff_t slack;    /* bytes by which the account may lag, which saves atomic operations */

	/* Private. */
	const struct grpc_server *server;
	ptrdiff_t uncharged;
	int64_t wake_ms;
	struct link queue;   /* of the QUEUED calls, in order */
	unsigned n_starting; /* tasks that have not reached their handler yet */
	bool has_blocked;    /* a task waits in grpc_await_room */
	bool is_draining;
};

struct grpc_call { /* the first member of the user's call */
	struct grpc_conn *conn;
	const struct grpc_method *method;
	struct arena *arena; /* holds the request headers */
	int64_t deadline_ms; /* from grpc-timeout, by clock_mono_ms; INT64_MAX: none */
	enum grpc_state state;
	enum code status; /* once it is finished */
	bool has_responded;
	bool is_half_closed;
	bool starts_early; /* set by `admit`: a bidirectional stream runs without waiting for its first message */

	/* Private. */
	bool is_resume_deferred;
	struct link link;
	struct h2_stream *stream; /* NULL once the stream is closed */
	struct task *task;
	struct grpc_io *io;
	const char *content_type;
	int64_t timer_ms;
};

struct grpc_call_hooks { /* `admit` and `done` are optional, and so is `resume` if nothing can call it */
	size_t size;     /* of the user's call, which the server allocates and zeroes */
	/* The headers name a registered method. An error becomes the status of the call. */
	enum code (*admit)(struct grpc_call *call, struct header *headers, struct err *err);
	/* Runs in the call's task. If it returns without grpc_finish, the call is parked. */
	void (*run)(struct grpc_call *call);
	/* The timer of a call without a task has expired, or a parked call has an event: input on a bidirectional
	 * stream, a draining connection, or grpc_resume. Must not wait, and may send one message. */
	void (*resume)(struct grpc_call *call);
	/* Follows every `admit`, once the call is finished and has no task. The arena is still valid. */
	void (*done)(struct grpc_call *call);
};

struct grpc_conn_hooks { /* all are optional */
	/* A call or request bytes were just charged to the connection. An error fails the call. */
	enum code (*check_quota)(struct grpc_conn *conn, enum resource resource, struct err *err);
	void (*charged)(struct grpc_conn *conn, ptrdiff_t bytes); /* the account's bytes have changed */
	void (*opened)(struct grpc_conn *conn);                   /* the TLS handshake is complete */
	void (*closed)(struct grpc_conn *conn, const struct err *why);
	void (*release)(struct grpc_conn *conn); /* its last task has returned too; the server frees it next */
	bool (*is_memory_tight)(const struct grpc_conn *conn); /* true lowers backlog_max to LIMIT_OUTBOX */
	bool (*may_read)(struct grpc_conn *conn);              /* false postpones a read until the next poll */
	bool (*may_stay)(struct grpc_conn *conn);              /* see h2_events */
	void (*heard)(struct grpc_conn *conn);                 /* see h2_events */
	void (*await_admission)(struct grpc_conn *conn);       /* in the task of a call, before its handler */
};

struct grpc_server { /* read-only once it has connections, so loops can share it */
	const struct grpc_call_hooks *call;
	struct grpc_conn_hooks conn;
	struct buf methods; /* to be freed by the user */
};

void grpc_register(struct grpc_server *server, struct grpc_method method);

/* Serves a connection, and takes ownership of `conn`, which is from xcalloc. The server sets the `events` and `ctx` of
 * the options; `conn` is the peer of a TLS verify callback. A failure is reported through the `closed` hook. */
void grpc_accept(const struct grpc_server *server, struct grpc_conn *conn, struct conn_pool *pool,
		 struct h2_options options);

/* Charges memory to the connection's account, or refunds it. The server charges for headers and queued messages. */
void grpc_charge(struct grpc_conn *conn, ptrdiff_t bytes);

/* Like grpc_charge, for memory of a running handler. What is left is refunded when its task returns. */
void grpc_hold(struct grpc_call *call, ptrdiff_t bytes);

/* Waits while the connection has too many unsent bytes for the handler to build a response, or the call too many for
 * grpc_send to take one. Fails like task_wait. A call has room when it starts, but any wait may change that. */
enum code grpc_await_room(struct grpc_call *call, int64_t until_ms);
enum code grpc_await_outbox(struct grpc_call *call, int64_t until_ms);

/* The encoded request of a unary call. Valid until the `done` hook, unless grpc_recv consumes it. */
struct span grpc_request(const struct grpc_call *call);

/* Would grpc_recv return without waiting? grpc_await waits for that, and fails like task_wait. */
bool grpc_readable(const struct grpc_call *call);
enum code grpc_await(struct grpc_call *call, int64_t until_ms);

/* Decodes the next request into `arena`, waiting until the deadline. *out is NULL after the client's half-close. */
enum code grpc_recv(struct grpc_call *call, const ProtobufCMessageDescriptor *type, struct arena *arena, void **out,
		    struct err *err);

/* Queues a response and leaves `message` empty. Waits while the call has more than LIMIT_OUTBOX bytes unsent. Refuses a
 * large response with RESOURCE_EXHAUSTED if the connection is far above its backlog_max. */
enum code grpc_send(struct grpc_call *call, struct buf *message, struct err *err);

/* Sends the status, unless the call is already finished. `err` may be NULL for OK. If the call has no task, the `done`
 * hook runs before this function returns. */
void grpc_finish(struct grpc_call *call, enum code code, const struct err *err, const struct header *trailers);

/* Calls the `resume` hook if the call is parked. While earlier responses are unsent, the hook is deferred until they
 * have left, so a slow client gets only the latest state. */
void grpc_resume(struct grpc_call *call);

/* Calls the `resume` hook at that time, or later if the call is still running. Leaving RECEIVING clears the timer. */
void grpc_set_timer(struct grpc_call *call, int64_t at_ms);

#endif
