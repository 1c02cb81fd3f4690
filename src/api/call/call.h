/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_CALL_CALL_H
#define API_CALL_CALL_H

#include "base/arena.h"
#include "base/err.h"
#include "base/log.h"
#include "base/metric.h"
#include "grpc/server.h"
#include "proto/pb.h"
#include "store/view.h"

#include <protobuf-c/protobuf-c.h>
#include <stdbool.h>
#include <stdint.h>

/* One RPC, as its handler sees it. The handler runs as a task on an API loop, and may wait. The data of the request is
 * in the call's arena, which is freed when the call is over. A function that fails leaves its text in call->err. */

enum who { /* classes of callers (spire-api.md 2.2) */
	   WHO_ANY = 1 << 0,
	   WHO_LOCAL = 1 << 1,
	   WHO_ADMIN = 1 << 2,
	   WHO_DOWNSTREAM = 1 << 3,
	   WHO_AGENT = 1 << 4,
	   WHO_OPERATOR = 1 << 5, /* cluster { admin_ids }: only for the cluster commands */
	   WHO_ROLE = 1 << 6,     /* never in a route's set, which has `permissions` for these callers */
};

struct caller {
	enum who as;         /* the class that it is authorized as; WHO_ANY is "nobody" in the log */
	const char *via;     /* "", "transport", "config", "entries", "datastore", "login", "membership" */
	bool local;          /* on the UNIX socket */
	const char *address; /* "127.0.0.1:41234"; "" if local */
	const char *ip;      /* "127.0.0.1": the key of rate limits */
	const char *id;      /* SPIFFE ID of the client certificate; NULL without one */
	const char *serial;  /* of that certificate, in decimal */
	int64_t not_before_s, not_after_s;
	struct auth_peer *peer;    /* the certificate's chain (api/auth/auth.h); NULL: it is not checked again */
	bool tainted;              /* its authority is tainted, so it cannot be an administrator or an operator */
	uint64_t record;           /* of an authorized agent: the `seq` of its struct agent_record */
	const struct roles *roles; /* with WHO_ROLE; NULL: the caller's rights are not restricted (store/role.h) */
	int64_t uid, gid;          /* of a local caller */
	const char *program;       /* the executable of a local caller, for the audit log; may be NULL */
};

struct api_loop;
struct call;
struct server;

/* `request` is the decoded message and `reply` an initialized one to fill. Both are in the call's arena. */
typedef enum code unary_handler(struct call *call, const void *request, void *reply);
typedef enum code stream_handler(struct call *call);

struct route_metrics {
	_Atomic(char *) name; /* see route_metric */
	struct metric_site calls, rate_limits;
};

struct route {                /* one RPC: a row of the table in api/route.c */
	const char *service;  /* "spire.api.server.entry.v1.Entry" */
	const char *method;   /* "GetEntry" */
	unsigned who;         /* a set of enum who */
	unsigned permissions; /* a role with any of these (enum permission) may call it; 0: no role may */
	bool tcp;             /* reachable on the TCP listener */
	bool read;            /* for an administrator, the read is linearizable */
	bool audit;           /* a success has an audit record; a batch has one for each item instead */
	unary_handler *unary;
	stream_handler *stream; /* both NULL: authorized callers get UNIMPLEMENTED */
	const ProtobufCMessageDescriptor *request, *reply;
	const char *path; /* "/spire.api.server.entry.v1.Entry/GetEntry" */
	struct route_metrics *metrics;
};

const char *route_service(const struct route *route); /* for the log: "agent.v1.Agent" */
const char *route_metric(const struct route *route);  /* "rpc.agent.v1.agent.attest_agent" */

struct call_conn { /* what the calls of one connection share */
	struct grpc_conn grpc;
	struct api_loop *api;
	struct caller caller;       /* each call gets a copy */
	struct call *parked;        /* a unary call whose reply is held back; see call_park */
	struct news_watch *watch;   /* api/handlers/news.h; may be NULL */
	struct sync_answer *synced; /* api/handlers/sync_answer.h; may be NULL */
	bool is_first, is_urgent;   /* see struct api_socket */
	int64_t accepted_ms;        /* of a TCP connection, until its first write; see first_writes.h */

	struct agent_cache *agent_cache; /* api/call/cached.h; may be NULL */
	struct last_sync *last_sync;     /* api/svc_sync.h; may be NULL */
};

/* For base/urgency.h. An agent that renews by attesting has no certificate, so its own claim gives it the lowest. */
unsigned call_conn_urgency(const struct call_conn *conn);

struct call_transport { /* carries the messages of a stream; `send` may take the buffer's contents */
	enum code (*recv)(struct call *call, const ProtobufCMessageDescriptor *type, struct arena *arena, void **out);
	enum code (*send)(struct call *call, struct buf *message);
};

struct call { /* times are by clock_mono_ms */
	struct server *server;
	struct api_loop *api;
	const struct route *route;
	struct arena *arena;
	struct caller *caller;
	struct err err[1];
	const char *request_id;   /* a UUID for the log; "" until its first use */
	uint32_t items;           /* commands proposed so far, which numbers the next one (V14) */
	int64_t deadline_ms;      /* INT64_MAX: none */
	int64_t authorized_ms;    /* when the caller was last authorized */
	int64_t sign_until_ms;    /* see call_sign_until_ms; 0 until then */
	struct span request;      /* of a unary call, encoded */
	uint8_t *request_digest;  /* its SHA-256; NULL until a command needs it */
	size_t decoded;           /* the memory of the last decoded request, charged by call_hold */
	struct buf reply;         /* of a unary call, encoded */
	bool has_raw_reply;       /* set by call_reply_raw */
	bool confirmed;           /* call_confirm succeeded, so reads are linearizable */
	bool unconfirmed;         /* call_confirm failed, and does not try again */
	bool hang_up;             /* drain the connection after this call, because its certificate's CA is revoked */
	bool logged;              /* the failure in `err` is already in the log */
	uint64_t bundle_sequence; /* of the local bundle that the reply of News.Sync delivers or confirms; 0: none */
	struct header *metadata, *trailers;
	const struct log_pair *fields; /* added to the call's log lines; a batch changes them for each item */
	struct log_pair *audit;        /* fields of the call's audit record */
	size_t n_audit;
	const struct call_transport *transport;
	struct grpc_call *grpc; /* this and `conn` are NULL if the transport is not gRPC */
	struct call_conn *conn;
};

int64_t call_now_s(const struct call *call); /* the cluster's time (replica_now_ms) */
/* The time against which the caller's agent record expires. It is 0 for an authorized agent: its certificate is valid,
 * and the record may not hold its renewal yet (V4). */
int64_t call_agent_now_s(const struct call *call);

/* Opens a read transaction. Close it, or let OWN_STRUCT(view) close it, before the task waits. */
enum code call_view(struct call *call, struct view **out);

/* The certificates of this trust domain's bundle, DER, in the arena. */
enum code call_roots(struct call *call, const struct span **roots, size_t *n);

/* A new command in the arena. */
Pb__Command *call_command(struct call *call, Pb__Command__KindCase kind);
/* For a change that another task or member proposes for the caller, and that must fail once the right is lost. */
const Pb__CallerRight *call_right(struct call *call);
enum code call_may_propose(struct call *call); /* UNAVAILABLE: there is no leader */

/* Proposes commands in the caller's name, and waits for their outcomes. call_propose returns the outcome's code, and
 * sets `out` for a refusal too. call_propose_all only reports whether there are outcomes: check the code of each.
 * It proposes a long list in parts, between which the commands of other callers are committed. */
enum code call_propose(struct call *call, Pb__Command *command, Pb__Outcome **out);
enum code call_propose_all(struct call *call, Pb__Command **commands, size_t n, Pb__Outcome **outs);
/* After a revocation: waits until every reachable member in service has applied what this node has. A trailer names
 * the other members (V6). If this fails, the change is committed all the same. */
enum code call_await_members(struct call *call);

/* ReadIndex: waits until this replica has every write that was acknowledged before the call. Asks the leader at most
 * once for each call. UNAVAILABLE: no leader answers (availability.md "Calls"). No view may be open. Sets *newer
 * (may be NULL) if earlier reads may be outdated. A server without a cluster succeeds at once. */
enum code call_confirm(struct call *call, bool *newer);

/* Confirms a denial (*rc) that rests on *view, before the client gets it. Returns true if *view is now a newer one,
 * to be read again. Otherwise *rc is the denial, or UNAVAILABLE without a leader, and *view may be closed. */
bool call_look_again(struct call *call, struct view **view, enum code *rc);

/* The deadline for all signatures of the call: 10 s after the first one was requested, or the call's deadline. */
int64_t call_sign_until_ms(struct call *call);

/* Prefixes `what` to a signing error and returns INTERNAL, unless the error is UNAVAILABLE or CANCELLED. */
enum code call_sign_failed(struct call *call, const char *what);

/* For streams. call_recv sets *out to NULL at the client's half-close. call_send waits for a slow client. Both fail
 * within a second after the caller has lost its right to the call. */
enum code call_recv(struct call *call, const ProtobufCMessageDescriptor *type, void **out);
/* Decodes into `arena` instead of the call's arena, so that a long stream can free each message. */
enum code call_recv_into(struct call *call, const ProtobufCMessageDescriptor *type, struct arena *arena, void **out);
enum code call_send(struct call *call, const void *message);
enum code call_send_raw(struct call *call, const struct buf *message);

/* The buffer for a unary handler that encodes its reply itself. The handler's `reply` is then ignored. */
struct buf *call_reply_raw(struct call *call);

/* For a unary handler, while no other call of the connection is parked. If the handler succeeds, its task exits and
 * its reply is held back until call_unpark, `until_ms`, or the connection drains. The raw reply may still change. */
void call_park(struct call *call, int64_t until_ms);
void call_unpark(struct call_conn *conn); /* does nothing if no call is parked */

/* Logs a line with SPIRE's fields for a call (authorized_as, caller_id, method, ...) and with `pairs`. */
void call_log(struct call *call, enum log_level level, const char *msg, const struct log_pair *pairs);
#define CALL_LOG(call, level, msg, ...)                                                                                \
	call_log((call), (level), (msg), (const struct log_pair[]){ __VA_ARGS__ __VA_OPT__(, ) { 0 } })

/* Logs a failed call or item as SPIRE does: "Invalid argument: msg" or "Msg", with error=inner unless that is NULL or
 * the code is NOT_FOUND. The level is ERROR, or DEBUG after a cancellation. call_log_err splits a wrapped error. */
void call_log_failure(struct call *call, enum code code, const char *msg, const char *inner);
void call_log_err(struct call *call, const struct err *err);

/* Prefixes `msg` to the error of a failed command. The code becomes INTERNAL, as in SPIRE, unless it says that a retry
 * may help or that the caller lost its right. */
enum code call_failed(struct call *call, enum code rc, const char *msg);
/* Logs and returns INTERNAL, "msg: could not parse token 'x'". */
enum code call_bad_token(struct call *call, const char *msg, const char *token);

/* A list of at most `max` log fields, always terminated. pairs_new allocates it in the call's arena. */
struct pairs {
	struct log_pair *items;
	size_t n, max;
};
struct pairs pairs_new(struct call *call, size_t max);
void pairs_add(struct pairs *pairs, struct log_pair pair);
#define PAIR(pairs, ...) pairs_add((pairs), (struct log_pair)__VA_ARGS__)

/* Log fields that live as long as the call. */
#define CALL_PAIRS(call, ...)                                                                                          \
	((const struct log_pair *)arena_memdup((call)->arena, (const struct log_pair[]){ __VA_ARGS__, { 0 } },         \
					       sizeof((const struct log_pair[]){ __VA_ARGS__, { 0 } })))

/* The audit log (spire-operation.md 7.6). call_audit_add copies fields into the call's record, which call_audit writes
 * when the call is over. call_audit_item writes the record of a batch item at once. The macros evaluate their fields
 * only if the audit log is enabled; code that builds fields itself checks call_audits first. */
bool call_audits(const struct call *call);
void call_audit_add(struct call *call, const struct log_pair *pairs);
void call_audit(struct call *call, enum code code);
void call_audit_item(struct call *call, enum code code, const char *text, const struct log_pair *pairs);
void call_audit_await(struct call *call); /* before the reply: gives the log a moment to write the records */
#define CALL_AUDIT_ADD(call, ...)                                                                                      \
	(call_audits(call) ? call_audit_add((call), (const struct log_pair[]){ __VA_ARGS__, { 0 } }) : (void)0)
#define CALL_AUDIT_ITEM(call, code, text, ...)                                                                         \
	(call_audits(call) ? call_audit_item((call), (code), (text), (const struct log_pair[]){ __VA_ARGS__, { 0 } })  \
			   : (void)0)

/* The first request header with this lowercase name, or NULL. call_trailer copies a trailer into the call. */
const char *call_metadata(struct call *call, const char *name);
void call_trailer(struct call *call, const char *name, const char *value);

/* Rate limits (spire-api.md 4.0). Waits for `n` tokens for the caller's SPIFFE ID, or for its IP address if it has no
 * certificate. Local callers never wait. Fails with RESOURCE_EXHAUSTED, and SPIRE's text after "what: ". */
enum limiter {
	LIMITER_ATTEST,
	LIMITER_CSR,
	LIMITER_RENEW,
	LIMITER_JSR,
	LIMITER_PUSH_KEY,
	LIMITER_POST_STATUS,
	LIMITER_ATTEMPT, /* attestations that need an attestor's work, including those that fail */
	LIMITER_GUESS,   /* attestations that a lookup can reject: join tokens */
	LIMITER_REPEAT,  /* attestations with the same payload */
	LIMITER_CA_HANDOVER,
	LIMITER_COUNT,
};
enum code call_limit(struct call *call, enum limiter limiter, unsigned n, const char *what);

/* Like call_limit for an attestation, in stages, so that failures do not delay other agents at the same address.
 * An attempt for which `is_futile` (may be NULL) returns true takes no token of LIMITER_ATTEST. Sets *has_token. If the
 * attestation then fails, call_refund_attestation returns the token. */
typedef bool futile_fn(struct call *call, struct span payload);
enum code call_limit_attestation(struct call *call, struct span payload, futile_fn *is_futile, bool *has_token);
void call_refund_attestation(struct call *call);

/* Charges memory that the handler holds to its caller, until call_release or until the handler returns. Fails with
 * RESOURCE_EXHAUSTED, and charges nothing, if the amount is large and the caller is already over its quota. */
enum code call_hold(struct call *call, size_t bytes);
void call_release(struct call *call, size_t bytes);

/* Are connections waiting for a handshake, or were they a moment ago? */
bool call_is_in_crowd(const struct call *call);
/* Waits while they are, for at most 15 s or half of the call's remaining time. Fails if the call is canceled. */
enum code call_give_way(struct call *call);

#endif
