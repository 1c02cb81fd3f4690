/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_LIB_GRPC_STUB_H
#define TESTS_LIB_GRPC_STUB_H

#include "base/buf.h"
#include "base/err.h"

#include <openssl/ssl.h>
#include <stdbool.h>

/* A small gRPC server whose responses come from a handler, for fake servers and plugins. It uses nghttp2 directly
 * instead of the transport under test, and works only inside grpc_stub_poll. */
struct grpc_stub;

struct grpc_stub_call {
	const char *path, *method; /* "/package.Service/Method" and "Method" */
	const char *headers;       /* "name: value\n" for each */
	X509 *client_cert;         /* NULL: none */
	bool stays_open;           /* unless the handler sets this, the call ends with OK when the client half-closes */
};

typedef void grpc_stub_handler(struct grpc_stub_call *call, struct span request); /* once for each message */

/* Takes over the listening socket. `tls` is NULL for plaintext, and otherwise must outlive the server. */
struct grpc_stub *grpc_stub_new(int listen_fd, SSL_CTX *tls, grpc_stub_handler *handler);
void grpc_stub_free(struct grpc_stub *server);

/* Waits up to `timeout_ms` for input (-1: no limit), and handles it. */
void grpc_stub_poll(struct grpc_stub *server, int timeout_ms);
void grpc_stub_disconnect(struct grpc_stub *server); /* closes all connections */

void grpc_stub_send(struct grpc_stub_call *call, const void *message);
void grpc_stub_send_bytes(struct grpc_stub_call *call, struct span message);
void grpc_stub_finish(struct grpc_stub_call *call, const struct err *status); /* NULL: OK */

#endif
