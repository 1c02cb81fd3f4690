/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_CONN_H
#define API_CONN_H

#include "base/ip_port.h"
#include "net/conn_share.h"
#include "net/tls.h"
#include "server/server.h"

/* The API's connections. Call these functions on the thread of the API loop, unless noted. */

struct api_socket {
	int fd;
	struct tls_context *tls; /* NULL: the UNIX socket */
	struct conn_slot *slot;  /* of the UNIX socket */
	bool is_first;           /* no other connection from its address was waiting for a handshake */
	bool is_urgent;          /* it had to wait, and its ClientHello has TLS_URGENT */
	struct ip_port from;     /* of a TCP client */
	/* May be NULL. Called when the ClientHello has arrived. Returns true if another loop has taken the socket. */
	bool (*divert)(struct api_loop *api, const struct api_socket *socket);
};

/* Serves an accepted socket, and takes ownership of its descriptor and its slot. */
void api_conn_accept(struct api_loop *api, const struct api_socket *socket);

/* The verify callback of `tls`. */
enum code api_conn_verify_client(void *peer, X509 *leaf, STACK_OF(X509) * chain, struct err *err);

/* Sends GOAWAY on all connections of the loop. Calls in flight have `finish_ms` to finish; INT64_MAX: no limit. */
void api_conn_drain_all(struct api_loop *api, int64_t finish_ms);

/* Frees a file descriptor by closing an anonymous connection, or else an idle one. `from` is the client that needs the
 * descriptor, or NULL. Returns false if this loop has no such connection. */
bool api_conn_evict_one(struct api_loop *api, const struct ip_port *from);

/* Records a finished call of an agent, for Cluster.AgentContacts. */
struct call;
void api_conn_note_call(struct call *call, enum code rc);

size_t api_conn_agents(void); /* the number of agents' connections on all loops; thread-safe */

#endif
