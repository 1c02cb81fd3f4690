/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_TLS_H
#define NET_TLS_H

#include "base/buf.h"
#include "base/err.h"
#include "net/identity.h"

#include <openssl/x509.h>
#include <stdbool.h>

/* TLS as bytes in, bytes out: no socket, no waiting. TLS 1.2 and later, no session tickets, no resumption, no
 * renegotiation; a session at rest holds no buffers. spire-api.md section 3. */

struct config_tls;

enum tls_alpn { TLS_ALPN_H2, TLS_ALPN_HTTP11 };

/* Is this chain that of somebody whom we let in? `leaf` comes first in `chain` too. `peer` is what tls_new got.
 * Anything but OK: alert bad_certificate. Whether the peer holds the leaf's key is checked by TLS itself. */
typedef enum code tls_verify_fn(void *peer, X509 *leaf, STACK_OF(X509) * chain, struct err *err);

/* A second ALPN name, which no server selects. It shows an overloaded server that somebody waits for this handshake. */
#define TLS_INTERACTIVE NAME "-interactive"
/* Another such name, followed by a digit: the client is an agent with that urgency (base/urgency.h). */
#define TLS_URGENT NAME "-urgent-"

struct tls_options {
	bool client;
	bool is_interactive; /* a client: also offers TLS_INTERACTIVE */
	enum tls_alpn alpn; /* the one protocol that is offered */
	/* NULL, or the name of the one protocol in its place, up to 30 characters: both ends must speak it. */
	const char *protocol;
	bool also_http11; /* a server: a client that offers HTTP/1.1 only is told that this is agreed, and one that
			     speaks HTTP without TLS, what is wrong */
	bool only_tls13;
	bool only_pq; /* with a post-quantum key exchange, which TLS 1.3 alone has; FAILED_PRECONDITION: tls_check_pq */
	const struct config_tls *policy; /* a server: restrictions of net/tls_policy.h; NULL: none */
	bool mutual; /* a server: a client that shows no certificate is refused; `verify` is set */
	/* The identity to show, asked for at each new session: a reference, or NULL: none (a server then refuses the
	 * handshake). */
	struct identity *(*identity)(void *ctx);
	void *ctx;
	/* Server: a client that offers "acme-tls/1" alone validates our hold on a name (RFC 8737): it is shown this
	 * (`ctx` is that of `identity`; NULL: nothing to show, the handshake fails), and no protocol follows. NULL: there
	 * is no such client. */
	struct identity *(*acme)(void *ctx);
	/* Server: the client's certificate is asked for, and checked if it comes; NULL: it is not asked for.
	 * Client: checks the server's; NULL: any will do. */
	tls_verify_fn *verify;
};

/* Settings that sessions share. One per thread: nothing in it is locked. */
struct tls_context;
enum code tls_context_new(const struct tls_options *options, struct tls_context **out, struct err *err);
void tls_context_free(struct tls_context *context); /* no session may be left; NULL is fine */
OWNABLE_STRUCT(tls_context, tls_context_free)
void tls_offer_protocols(const struct tls_context *context, unsigned urgency); /* for a client's later sessions */

/* FAILED_PRECONDITION: the OpenSSL that we run with has no post-quantum key exchange. With one that has it, it is what peers
 * that know it, too, get. */
enum code tls_check_pq(struct err *err);

struct tls;

/* What goes to the peer is appended to `wire`, which must live as long as the session (it may be shared by many). */
enum code tls_new(struct tls_context *context, void *peer, struct buf *wire, struct tls **out, struct err *err);
void tls_session_free(struct tls *tls); /* NULL is fine. OpenSSL 3.5's libssl.a defines the name tls_free. */
OWNABLE_STRUCT(tls, tls_session_free)

void tls_name_server(struct tls *tls, const char *host); /* SNI, by which balancers choose; an IP address is not told */

enum tls_result {
	TLS_OK,
	TLS_WANT, /* nothing more to be had from the bytes given: all of them are taken */
	TLS_END,  /* the peer has said that it will send no more */
	TLS_FAILED,
};

/* Gives bytes from the peer. They are taken by the calls below and must stay until those answer TLS_WANT. */
void tls_input(struct tls *tls, const void *data, size_t len);

/* One step of the handshake: OK once it is done. A client's first call needs no input. FAILED: err says why, and the
 * alert, if one is due, is in `wire`. */
enum tls_result tls_handshake(struct tls *tls, struct err *err);

/* Up to `cap` bytes of plaintext, after the handshake. OK: *n > 0. */
enum tls_result tls_read(struct tls *tls, void *out, size_t cap, size_t *n, struct err *err);

/* Encrypts all of it. INTERNAL: the session is broken. */
enum code tls_write(struct tls *tls, const void *data, size_t len, struct err *err);

void tls_goodbye(struct tls *tls); /* close_notify, once */

bool tls_alpn_agreed(const struct tls *tls);            /* did the peer agree to the context's protocol? */
const char *tls_version(const struct tls *tls);         /* "TLSv1.3" */

/* Sets "fmt: <the library's first reason>" and drains its queue. */
#define tls_err(err, code, ...) (tls_err_text((err), (code), __VA_ARGS__), err_same_code(code)) /* base/err.h */
void tls_err_text(struct err *err, enum code code, const char *fmt, ...) __attribute__((format(printf, 3, 4)));

#endif
