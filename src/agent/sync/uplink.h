/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_SYNC_UPLINK_H
#define AGENT_SYNC_UPLINK_H

#include "config/config.h"
#include "grpc/channel_stream.h"

/* The agent's calls to the servers, from any task of its loop. The uplink is a gRPC channel over all addresses of all
 * server names, plus the policy of when to move to the next server: after UNAVAILABLE, or after silence (silence.c).
 * Errors have grpc-go's texts, with "rpc error: ...". A denied agent's error has its reason. */
struct uplink;

enum code uplink_new(const struct config *config, struct conn_pool *pool, struct uplink **out, struct err *err);
void uplink_free(struct uplink *uplink); /* after the loop has stopped; NULL is fine */

/* Borrows the bundle that verifies servers. With NULL, as at first, a server needs only the right SPIFFE ID. */
void uplink_set_bundle(struct uplink *uplink, const Pb__Bundle *bundle);
/* See channel_set_addresses. Long polls report the addresses, so that `cluster remove` can warn about this agent. */
void uplink_set_addresses(struct uplink *uplink, struct strings addresses, size_t n_preferred);
void uplink_set_fence(struct uplink *uplink, struct fence *fence); /* see channel_set_fence */
/* Asks the server at `address`, on a connection of its own, whether it has contact with a leader. Waits. */
bool uplink_probe_leader(const struct uplink *uplink, const char *address);
void uplink_leave(struct uplink *uplink); /* moves to the next address; open calls finish, except long polls */
struct channel *uplink_channel(const struct uplink *uplink);

uint64_t uplink_connection(const struct uplink *uplink); /* identifies the current connection, or the next; never 0 */

/* Sets the client certificate of the next connection, and takes a reference. The current connection stays in use until
 * uplink_switch_identity, which returns false if no certificate was waiting. */
void uplink_set_next_identity(struct uplink *uplink, struct identity *identity);
bool uplink_switch_identity(struct uplink *uplink);

/* UNAVAILABLE; with REASON_UNVERIFIED if a server has answered whose CA is not trusted. */
enum code uplink_connect(struct uplink *uplink, struct err *err);

/* For how long a server may at least be silent before the agent leaves it, unless the agent is in a hurry. */
void uplink_set_patience(struct uplink *uplink, int64_t ms);
void uplink_hurry(struct uplink *uplink); /* a workload waits for the open calls, or for the next ones */

/* How often the server permits a PING during a long poll; 0: never. */
void uplink_set_ping_interval(struct uplink *uplink, int64_t interval_ms);
int64_t uplink_ping_interval_ms(const struct uplink *uplink);
/* The time of the last PING that was answered during a long poll; 0: none. */
int64_t uplink_long_poll_heard_ms(const struct uplink *uplink);

/* When a call is given up before its timeout. */
enum call_kind {
	CALL_REPEATABLE, /* when its server is silent, or answers no calls */
	CALL_URGENT,     /* the same, and as early in a large fleet as in a small one: a workload waits */
	CALL_RENEWAL,    /* only when its server is silent: a late duplicate would replace the agent's new SVID */
	CALL_ONCE,       /* never: an attestation, which SPIRE accepts only once */
	CALL_LONG_POLL,  /* when a PING is not answered, or together with other calls: its own silence is normal */
};

/* Must be static. */
struct method {
	const char *path;
	const ProtobufCMessageDescriptor *reply; /* for uplink_call */
	int64_t timeout_ms;                      /* for each response, or for the next bytes of one */
	enum call_kind kind;
};

#define API "/spire.api.server."
enum { CALL_TIMEOUT_MS = 10 * 1000 };
enum { SIGN_TIMEOUT_MS = 30 * 1000 }; /* servers delay requests that exceed their rate limits */

/* A unary call, which is repeated at other servers if its server is unavailable or silent. `reply` points to a pointer,
 * which receives a message in the arena. */
enum code uplink_call(struct uplink *uplink, const struct method *method, const void *request, struct arena *arena,
		      void *reply, struct err *err);
enum code uplink_call_once(struct uplink *uplink, const struct method *method, const void *request, struct arena *arena,
			   void *reply, struct err *err); /* not repeated */

/* A streaming call, which is not repeated. */
struct uplink_stream;
enum code uplink_open(struct uplink *uplink, const struct method *method, struct uplink_stream **out, struct err *err);
void uplink_send(struct uplink_stream *stream, const void *message);
/* Waits for the next response. INTERNAL: the server has completed the call without one. */
enum code uplink_recv(struct uplink_stream *stream, const ProtobufCMessageDescriptor *type, struct arena *arena,
		      void *reply, struct err *err);
/* Half-closes and waits for the status, which it ignores. A server logs a call that is reset instead as an error. */
void uplink_finish(struct uplink_stream *stream);
void uplink_close(struct uplink_stream *stream);
OWNABLE_STRUCT(uplink_stream, uplink_close)

#endif
