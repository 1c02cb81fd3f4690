/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_HTTP_CLIENT_H
#define NET_HTTP_CLIENT_H

#include "base/url.h"
#include "net/http_body.h"
#include "net/task_conn.h"

/* The agent's HTTP/1.1 client (RFC 9112): a task sends one GET on a new connection.
 *
 * The server's client, fetch.h, uses libcurl for other methods, connection reuse and all kinds of proxies.
 * The agent runs on every machine, and is linked statically to save memory. libcurl would load some 30 shared
 * libraries into it, including a second copy of OpenSSL. The two clients share the head parser and its limits, gzip,
 * dialing, the choice of a proxy, and root certificates. tests/unit/test_http_clients.c runs the same cases on both. */

struct http_client_request {
	struct task_conn_options conn;
	const char *tunnel;              /* HOST:PORT of the server if `conn` leads to a proxy, else NULL */
	const struct task_conn_tls *tls; /* NULL: plain HTTP */
	const char *host, *target;       /* the Host field; the path and query */
	const char *token;               /* bearer token; may be NULL */
	const char *user, *proxy_user;   /* "name:password" for Basic authentication; may be NULL */
};

struct http_client { /* initialize with { 0 } */
	int status;
	struct http_head head;

	struct arena *arena;
	struct task_conn *conn;
	struct io_reader in;
	size_t max; /* of the decoded body */
	struct http_body *body;
	enum { HTTP_BODY_UNTIL_EOF, HTTP_BODY_COUNTED, HTTP_BODY_FIRST_CHUNK, HTTP_BODY_NEXT_CHUNK } framing;
	uint64_t left; /* bytes of the body, or of the current chunk */
};
void http_client_done(struct http_client *client);
#define OWN_HTTP_CLIENT __attribute__((cleanup(http_client_done))) struct http_client

/* Sends the request, and reads the head of the response. Does not follow redirects. */
enum code http_client_get(struct http_client *client, const struct http_client_request *request, struct err *err);

/* The second half of http_client_get: reads a head from `in`, and skips interim (1xx) responses. */
enum code http_client_read_head(struct http_client *client, struct io_reader in, struct err *err);

/* Returns a reader of the decoded body. UNAVAILABLE, quoting the body, unless the status is 200. */
enum code http_client_body(struct http_client *client, struct io_reader *out, struct err *err);

/* Downloads an HTTPS URL, through HTTPS_PROXY if that applies. If `options` has a Unix socket, sends plain HTTP to that
 * socket instead. Follows redirects that keep the scheme, and decompresses gzip up to options->max bytes. */
enum code http_client_download(const struct task_conn_options *options, struct url url, struct buf *body,
			       struct err *err);

#endif
