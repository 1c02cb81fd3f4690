/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_HTTP_H
#define NET_HTTP_H

#include "base/buf.h"
#include "base/err.h"
#include "base/ip_port.h"
#include "base/loop.h"
#include "net/conn.h"
#include "net/http_head.h"
#include "net/listener.h"
#include "net/tls.h"

/* A small HTTP/1.1 server (RFC 9112), plain or over TLS, for health, metrics, bundles and the console.
 * Connections are kept open between requests, unless a request has a body that is not read (see body_max).
 * Limits: 16 KiB of request line and headers; 10 s for a handshake, 10 s for a request once begun, and 60 s between
 * requests; the connections of its share (net/conn_share.h). */
struct http_server;

struct http_request {
	const char *method; /* "GET" */
	const char *path;   /* without the query */
	const char *query;  /* as written, without "?"; "": none. See url_query_value */
	const char *host;   /* of an absolute target, or else the Host field; NULL: neither */
	const struct http_head *head;
	struct ip_port from;
	struct span body;
	int refusal;                        /* 411 or 413 if the body of a POST could not be read, or else 0 */
	struct http_connection *connection; /* for http_defer */
};

struct http_answer {
	int status;               /* 200 */
	const char *content_type; /* a constant */
	const char *headers;      /* a constant with further header lines, each ending with CRLF; or NULL */
	bool no_cache;            /* caches must ask again for each request */
	struct buf body;
};

/* On the loop's thread; `answer` is 200 with an empty body until it says otherwise. */
typedef void http_handler(void *ctx, const struct http_request *request, struct http_answer *answer);

/* For a handler whose answer takes time. The server then ignores `answer`, and the connection's later requests wait.
 * The request is valid only in the handler. */
struct http_deferred *http_defer(const struct http_request *request);
/* Call it once, on the loop's thread, even if the client has left or the server is closed.
 * Takes the answer's body, and frees `deferred`. */
void http_finish(struct http_deferred *deferred, struct http_answer *answer);
/* `release` is called once, when the answer is sent or the connection closes. Do not call http_finish after that. */
void http_on_release(struct http_deferred *deferred, void (*release)(void *ctx), void *ctx);

struct http_options {
	struct tls_context *tls; /* NULL: plain. It must outlive the server's loop */
	void *peer;              /* of its verify callback */
	enum conn_share share;   /* also counts the connections that `other` takes */
	http_handler *handler;
	void *ctx; /* of both callbacks */
	/* TLS: the client has agreed to the context's protocol, which is not HTTP/1.1: the connection is the callee's
	 * from here on (conn_hand_over). NULL: it is HTTP/1.1 all the same. */
	void (*other)(void *ctx, struct conn_pool *pool, struct conn *conn, const struct ip_port *from);
	bool skips_proxy_header; /* of any sender, so `from` stays the sender's address */
	size_t body_max; /* of a POST, at most 32 KiB; 0: no body is read */
};

/* On a socket that listens (taken over). On the loop's thread or before it runs. */
struct http_server *http_serve(struct loop *loop, struct listener *listener, const struct http_options *options);

/* Listens at once, or an error in the form "listen tcp 127.0.0.1:80: bind: address already in use". `address` is a name
 * or an IP address. On the loop's thread or before it runs. */
enum code http_listen(struct loop *loop, const char *address, int port, const struct http_options *options,
		      struct http_server **out, struct err *err);

/* Stops listening, closes every connection at once, those that `other` took too. Freed by the loop once all handles are
 * closed; `http_close_then` calls `done` after that. NULL is fine. */
void http_close(struct http_server *server);
void http_close_then(struct http_server *server, void (*done)(void *ctx), void *ctx);

#endif
