/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_SYNC_UPLINK_H
#define AGENT_SYNC_UPLINK_H

#include "config/config.h"
#include "net/conn.h"
#include "types.pb-c.h"

/* Calls to the servers, from any task of the loop, over one connection. It is made when it is needed: to the addresses of all names in turn,
 * beginning anywhere, and to the next one when a server is unavailable or silent (silence.c). */
struct uplink;

/* *trusted is looked at in each handshake; NULL: any server of the trust domain's name will do. */
enum code uplink_new(const struct config *config, struct conn_pool *pool, const Pb__Bundle *const *trusted, struct uplink **out, struct err *err);
void uplink_free(struct uplink *uplink); /* after the pool's connections have ended; NULL is fine */
void uplink_set_identity(struct uplink *uplink, struct identity *identity); /* for the calls from now on */
void uplink_hang_up(struct uplink *uplink);                                 /* once its calls have ended */

/* UNAVAILABLE; with REASON_UNVERIFIED if a server has answered whose CA is not trusted. */
enum code uplink_connect(struct uplink *uplink, struct err *err);

/* Changes whenever a connection is lost or left: a call that has failed meanwhile is worth another attempt. */
uint64_t uplink_generation(const struct uplink *uplink);

/* How often the server permits a PING during a long poll; 0: never. */
void uplink_set_ping_interval(struct uplink *uplink, int64_t interval_ms);

/* When a call is given up before its patience is over. */
enum call_kind {
	CALL_REPEATABLE, /* when its server is silent, or answers no calls */
	CALL_RENEWAL,    /* only when its server is silent: a late duplicate would replace the agent's new SVID */
	CALL_ONCE,       /* never: it may spend a join token */
	CALL_LONG_POLL,  /* when a PING is not answered, or together with other calls: its own silence is normal */
};

struct method {
	const char *path; /* a constant */
	const ProtobufCMessageDescriptor *reply; /* for uplink_call */
	int64_t patience_ms; /* for each answer, or for the next bytes of one */
	enum call_kind kind;
};

/* Texts of errors are grpc-go's; a denied agent's has its reason. `method` is static. */
struct exchange;
enum code exchange_open(struct uplink *uplink, const struct method *method, struct exchange **out, struct err *err);
void exchange_send(struct exchange *exchange, const void *message, bool last); /* NULL: nothing but the end */
/* `reply` points at a pointer to that type; that is NULL at the call's good end. */
enum code exchange_recv(struct exchange *exchange, const ProtobufCMessageDescriptor *type, struct arena *arena, void *reply, struct err *err);
enum code exchange_expect(struct exchange *exchange, const ProtobufCMessageDescriptor *type, struct arena *arena, void *reply, struct err *err);
void exchange_finish(struct exchange *exchange); /* waits for the server's end of it, whatever that says */
void exchange_close(struct exchange *exchange);
OWNABLE_STRUCT(exchange, exchange_close)

#define API "/spire.api.server."
enum { PATIENCE_MS = 10 * 1000, PATIENCE_TO_SIGN_MS = 30 * 1000 /* servers hold back what is beyond their rate limits */ };

/* One message each way; repeated at other servers if its server is unavailable or silent. */
enum code uplink_call(struct uplink *uplink, const struct method *method, const void *request, struct arena *arena, void *reply, struct err *err);

#endif
