/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_LIB_FAKE_GRPC_H
#define TESTS_LIB_FAKE_GRPC_H

#include "ca/svid.h"
#include "net/identity.h"

#include <stdatomic.h>

/* A gRPC server with TLS on 127.0.0.0/8 that misbehaves on demand, for tests of clients. It has its own thread. */

#define FAKE_SERVER_ID "spiffe://example.org/spire/server"

enum fake_mode {
	FAKE_ANSWERS,     /* echoes the request, with the trailer x-server: its address */
	FAKE_HANGS,       /* answers PINGs, but no calls */
	FAKE_DEAD,        /* reads and ignores everything after the TLS handshake */
	FAKE_UNAVAILABLE, /* fails each call */
	FAKE_GOES_AWAY,   /* sends a GOAWAY that excludes the next call, and then changes to FAKE_ANSWERS */
	FAKE_HOLDS,       /* leaves the next call unanswered, and then changes to FAKE_ANSWERS */
	FAKE_RELEASES,    /* answers the held call together with the next one, and then changes to FAKE_ANSWERS */
};

struct fake_grpc {
	char address[32];
	int port;
	_Atomic enum fake_mode mode;
	atomic_int connections, calls, resets, pings;
	atomic_int deadlines;     /* calls with grpc-timeout */
	atomic_int client_serial; /* of the last client certificate */
};

/* Listens on a free port. The server takes over the identity; NULL: a valid SVID of FAKE_SERVER_ID. */
struct fake_grpc *fake_grpc_start(const char *ip, struct identity *identity);
void fake_grpc_stop(struct fake_grpc *server);
OWNABLE_STRUCT(fake_grpc, fake_grpc_stop)

/* A certificate from the test CA. Fields that are not set make a valid SVID of FAKE_SERVER_ID. */
struct fake_svid {
	const char *san, *serial, *constraints, *key_usage, *not_before, *not_after; /* see struct pki_cert */
	bool foreign;                                                                /* from another CA */
};
struct identity *fake_svid(const struct fake_svid *svid);
const Pb__Bundle *fake_bundle(void); /* of the test CA */

/* Runs a function as a task on a new loop, until it returns. */
void run_in_task(void (*run)(void *arg), void *arg);
/* Waits in a task until the counter has reached `n`. Returns false after 30 s. */
bool await_count(atomic_int *counter, int n);

#endif
