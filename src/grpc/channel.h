/* SPDX-License-Identifier: Apache-2.0 */
#ifndef GRPC_CHANNEL_H
#define GRPC_CHANNEL_H

#include "base/err.h"
#include "base/own.h"
#include "ca/svid.h"
#include "grpc/epoch.h"
#include "net/conn.h"

#include <stdbool.h>
#include <stdint.h>

/* A gRPC client channel: the way to a service, over a UNIX socket or over TCP with TLS. The channel connects when a
 * stream (channel_stream.h) needs it, and connects again after a connection is lost. Any number of tasks of one event
 * loop may share it. Nothing here blocks the loop. Errors have grpc-go's codes and texts. */
struct channel;

/* The channel copies the strings. */
struct channel_options {
	/* NULL: the channel has a pool of its own, and must be freed before its loop. */
	struct conn_pool *pool;

	const char *unix_path; /* NULL: TCP */
	const char *unix_name; /* what errors call the socket; NULL: unix_path */
	bool is_default_path;  /* unix_path is a default, so it must pass place_check_owner (net/place.h) */

	/* HOST:PORT. They are tried in order, and after the last comes the first. The IP addresses of a host name race
	 * against each other (net/race.h). */
	const char *const *addresses;
	size_t n_addresses;
	/* Treats each IP address of each name as a server of its own, and starts at a random one. */
	bool round_robin;

	/* Required for TCP. Borrowed, and read in each handshake, so its owner may change it at any time. */
	const struct svid_trust *server;
	bool only_pq;        /* requires a post-quantum key exchange */
	bool is_interactive; /* see TLS_INTERACTIVE */
	bool small_packets;  /* see dialing_connect_small */
	bool plaintext;      /* TCP without TLS and without `server`; only for a loopback address */

	/* For each address, up to the server's SETTINGS. 0: first 2 s for each address, and then a longer time. */
	int64_t connect_timeout_ms;
	const char *authority; /* NULL: the address, or "localhost" for a UNIX socket */
	int32_t window;        /* the receive window of a stream in bytes; 0: 1 MiB */
	uint32_t max_streams;  /* a connection is replaced after this many streams; 0: 2^29 */

	/* Optional. A connection was lost, or no address could be reached. It must not call the channel. */
	void (*on_failure)(void *ctx);
	void *ctx;
};

/* Does not connect. Fails only if TLS cannot be set up. */
enum code channel_new(const struct channel_options *options, struct channel **out, struct err *err);

/* Closes the connections and fails the open streams, which stay valid until they are freed. No task may be waiting in
 * channel_connect or in a unary call. Call it on the loop's thread, or while the loop does not run. NULL is fine. */
void channel_free(struct channel *channel);
OWNABLE_STRUCT(channel, channel_free)

/* For one of very many clients without a connect timeout, whose abandoned attempts would overload the servers. A dial
 * and a handshake may then take 10 s, and twice as long after each timeout, up to `timeout_ms` or two minutes. Above
 * 5 s, the channel also skips its short attempts. */
void channel_set_handshake_timeout(struct channel *channel, int64_t timeout_ms);

/* For an agent. Shortly before its SVID expires, the channel asks overloaded servers for priority (TLS_URGENT). */
void channel_set_expiry(struct channel *channel, int64_t not_after_s);

/* Replaces the addresses for later connections, and copies them. Those after the first `n_preferred` are resolved and
 * dialed only if no preferred address answers. */
void channel_set_addresses(struct channel *channel, const char *const *addresses, size_t n, size_t n_preferred);

/* Sets the client certificate, and takes a reference. Open streams finish on their connection; later streams get a new
 * one. */
void channel_set_identity(struct channel *channel, struct identity *identity);

/* Borrows the fence, and updates it from the servers' responses. Once it has an epoch, each new connection begins with
 * a check. A server that the fence refuses gets no other call, and counts as unreachable, with REASON_RETIRED. */
void channel_set_fence(struct channel *channel, struct fence *fence);

/* Waits in a task until the channel has a connection. Each address is tried. UNAVAILABLE (`connection error: desc =
 * ...`) has the last failure, or with REASON_UNVERIFIED that of a server whose chain was not trusted. If the task is
 * cancelled or reaches its task_limit, the attempt continues for other callers. */
enum code channel_connect(struct channel *channel, struct err *err);

enum channel_disconnect {
	CHANNEL_RECONNECT, /* open streams finish; the next connection goes to the same address */
	CHANNEL_FAILOVER,  /* open streams finish; the next connection goes to the next address */
	CHANNEL_ABORT,     /* the server is dead: like FAILOVER, but open streams fail at once */
};
/* Stops using the current connection, if there is one. */
void channel_disconnect(struct channel *channel, enum channel_disconnect how);

/* Identifies the current connection, or the next if there is none. It grows when a connection is lost or given up. */
uint64_t channel_generation(const struct channel *channel);
const char *channel_address(const struct channel *channel); /* of the current connection; NULL: there is none */
const char *channel_target(const struct channel *channel);  /* the same address before its name was resolved */
size_t channel_n_endpoints(const struct channel *channel);  /* how many servers the last attempt could choose from */

#endif
