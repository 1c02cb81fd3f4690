/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_FETCH_H
#define NET_FETCH_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"
#include "base/ip_port.h"
#include "base/loop.h"
#include "base/own.h"

#include <openssl/x509.h>

/* Requests over HTTPS to servers that strangers run, for the tasks of one loop. TLS 1.2 and later; a connection for
 * each request unless it says `keep`, none is resumed; proxies and authorities as the environment says (net/proxy.h, net/roots.h). A redirect
 * of a GET is followed to the same host and port, or anywhere if the request says so; of anything else not at all. */
struct fetcher;
struct fetcher *fetcher_new(struct loop *loop); /* on the loop's thread, or before it runs */
void fetcher_free(struct fetcher *fetcher);     /* after its loop; NULL is fine */

/* May the holder of this chain answer? `leaf` is in `chain` too. */
typedef enum code fetch_verify_fn(void *ctx, X509 *leaf, STACK_OF(X509) * chain, struct err *err);

/* PEM; empty: the system's roots, no certificate of ours. */
struct fetch_tls {
	struct span roots, cert, key;
	const char
		*dial; /* HOST:PORT in place of the URL's, which the certificate has to name; NULL: as the URL says */
};

struct fetch_request {
	const char *url;
	const char *method;         /* NULL: GET; "HEAD" has no body */
	struct span body;           /* of a method other than GET; must stay */
	const char *const *headers; /* "Name: value" */
	size_t n_headers;
	bool plain;  /* http:// will do, too: an address that the operator chose, or the machine's own metadata */
	bool direct; /* never by a proxy */
	const char *proxy; /* a URL as libcurl takes it, for any host; NULL: the environment decides */
	/* Over a connection that an earlier request has left open, if it was to the same place by the same `tls`; who answers is not looked
	 * at again then. It stays open. Not where tls->dial is given: such a connection could lead elsewhere. */
	bool keep;
	/* Redirects lead to other hosts too, by the same rules of who may answer there: `verify`, or the system's roots
	 * and the new URL's host. They get no `headers` and no client certificate. */
	bool anywhere;
	const struct fetch_tls *tls; /* NULL: nothing of it */
	/* NULL: the chain must lead to one of the system's roots, and the certificate must name the URL's host. */
	fetch_verify_fn *verify;
	void *ctx;
	size_t max;         /* bytes of an answer; a larger one is an error */
	int64_t timeout_ms; /* for all of it */
	int64_t connect_ms; /* for the TCP connection, and again for the TLS handshake; 0: 30 s */
};

struct fetch_answer {
	int status;
	struct buf body;
	struct buf headers; /* "name: value" lines; of the last answer, if there were several */
	char *leaf_uri;     /* the SPIFFE ID in the server's certificate, NULL if it has none: set on failure too */
	bool unauthentic;   /* it failed at who the server is */
	char peer[IP_PORT_TEXT]; /* of the first new connection; "": there was none, or only one to a proxy */
};
void fetch_answer_done(struct fetch_answer *answer);
/* The first header of that name, in any case, in the arena; NULL: there is none. */
const char *fetch_header(const struct fetch_answer *answer, const char *name, struct arena *arena);
/* Converts a Retry-After value (seconds, or an HTTP date) to a delay of at most a year. -1: NULL or malformed. */
int64_t fetch_retry_after_ms(const char *value, int64_t now_s);
#define OWN_FETCH_ANSWER __attribute__((cleanup(fetch_answer_done))) struct fetch_answer

/* From a task of the loop; `out` is zeroed. OK: an answer came, whatever its status. UNAVAILABLE, DEADLINE_EXCEEDED,
 * RESOURCE_EXHAUSTED (too large), PERMISSION_DENIED (not followed, or `verify`'s no): what went wrong, in Go's words
 * where it has some, without the URL. CANCELLED: the task was. */
enum code fetch(struct fetcher *fetcher, const struct fetch_request *request, struct fetch_answer *out,
		struct err *err);

/* An answer that goes on, line by line as it comes: by one task, from its opening to its end. `request` and what it names must stay as
 * long; its `timeout_ms` is for the head of the answer, its `max` for a line. Redirects are not followed. */
struct fetch_stream;
enum code fetch_open(struct fetcher *fetcher, const struct fetch_request *request, struct fetch_stream **out, int *status,
		     struct err *err);
/* Without its line's end, and good until the task waits again. Data NULL: there is no more, and nothing was cut off (the last one may lack its
 * end). DEADLINE_EXCEEDED: nothing whole has come by then, and one may go on; after any other error one may not. */
enum code fetch_line(struct fetch_stream *stream, int64_t deadline_ms, struct span *line, struct err *err);
const struct fetch_answer *fetch_stream_head(const struct fetch_stream *stream); /* for fetch_header */
void fetch_close(struct fetch_stream *stream); /* at any time; NULL is fine */
OWNABLE_STRUCT(fetch_stream, fetch_close)

/* The addresses of a URL's host, each as `peer` and `dial` have it. None after a failure. From a task. */
size_t fetch_addresses(const char *url, int64_t timeout_ms, struct arena *arena, const char ***out);

#endif
