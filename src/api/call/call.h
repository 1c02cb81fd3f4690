/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_CALL_CALL_H
#define API_CALL_CALL_H

#include "base/arena.h"
#include "base/err.h"
#include "base/log.h"
#include "grpc/header.h"
#include "proto/pb.h"
#include "store/view.h"

#include <protobuf-c/protobuf-c.h>
#include <stdbool.h>
#include <stdint.h>

/* One RPC, as its handler sees it. The handler runs as a task on an api loop: straight-line code that may wait in call_propose,
 * call_recv, call_send and task_wait. Everything that the request needs comes from the call's arena, dropped at its end. */

enum who { /* caller classes, spire-api.md 2.2; a route names a set of them */
	WHO_ANY = 1 << 0,
	WHO_LOCAL = 1 << 1,
	WHO_ADMIN = 1 << 2,
	WHO_DOWNSTREAM = 1 << 3,
	WHO_AGENT = 1 << 4,
	WHO_OPERATOR = 1 << 5, /* cluster { admin_ids }: of the cluster commands alone */
};

struct caller {
	enum who as;           /* the class that let it in; WHO_ANY = "nobody" */
	const char *via;       /* "", "transport", "config", "entries", "datastore" */
	bool local;            /* came over the UNIX socket */
	const char *address;   /* "127.0.0.1:41234", "" for local */
	const char *ip;        /* "127.0.0.1": the key of rate limits */
	const char *id;        /* SPIFFE ID of the client certificate, NULL without one */
	const char *serial;    /* its serial number, decimal */
	int64_t not_before_s, not_after_s;
	const struct auth_peer *peer; /* what else the certificate says (api/auth/auth.h); NULL: not looked at again */
	bool tainted;          /* by an authority that is: no admin any more, and no operator */
	uint64_t record;       /* of an agent that was let in: which record it was (struct agent_record's seq) */
	int64_t uid, gid;      /* of a local one */
	const char *program;   /* the path of a local one's program, only if the audit log is on and it could be read; else NULL */
};

struct auth_peer;
struct api_loop; /* one of the loops that serve: its reader, its caches */
struct route;
struct server;
struct grpc_stream;

struct call {
	struct server *server;
	struct api_loop *api;
	const struct route *route;
	struct arena *arena;
	struct caller *caller;
	struct err err[1];     /* what the handler sets when it fails */
	const char *request_id; /* UUIDv4 of this call, for the log; "" until the first use */
	uint32_t items;        /* commands proposed so far: the number of the next one (V14) */
	int64_t deadline_ms;   /* clock_mono_ms; INT64_MAX without one */
	int64_t authorized_ms; /* clock_mono_ms: when its caller's right was looked at last */
	struct buf *raw;       /* set by call_reply_raw */
	struct buf *reply;     /* where a unary answer is gathered; NULL: call_reply_raw makes one */
	struct span request;   /* a unary request as it came */
	uint8_t *request_digest; /* its SHA-256, shared by all commands of a batch; NULL until one needs it */
	bool confirmed;        /* what is read from here on is what the leader has confirmed since the call came */
	int64_t sign_until_ms; /* clock_mono_ms: how long others may take to sign for all of its items; 0: nobody was asked yet */
	bool hang_up;          /* the connection ends after this call: its certificate's authority is gone */
	bool unconfirmed;      /* it was tried in vain: not again */
	struct header *metadata, *trailers; /* of the request; of the answer, the last first */
	const struct log_pair *fields; /* what the lines of this call carry besides (entry_id, ...): a handler's, changed for each item */
	bool logged;           /* the failure in `err` has its line in the log already */
	struct log_pair *audit; /* fields of the call's own record */
	size_t n_audit;
	struct grpc_stream *stream; /* api/grpc.c's */
};

int64_t call_now_s(const struct call *call); /* replica_now_ms: what is signed is valid by other clocks too */
/* The moment by which what the state says of the calling agent's SVID is judged: none. It has shown one that is valid; the record may
 * end earlier, as long as a renewed one is not in it (V4). */
int64_t call_agent_now_s(const struct call *call);

/* A read snapshot on this loop's connection. Pins the task: close it (or let OWN_STRUCT(view) do so) before anything that waits. */
enum code call_view(struct call *call, struct view **out);

/* The certificates of this trust domain's bundle, DER, in the arena. */
enum code call_roots(struct call *call, const struct span **roots, size_t *n);

/* A command of that kind, in the arena. UNAVAILABLE: no leader would take one now. */
Pb__Command *call_command(struct call *call, Pb__Command__KindCase kind);
enum code call_may_propose(struct call *call);

/* Carries out commands through the replica and waits for their outcomes: who calls and the request id are filled in here.
 * The code of a single one is the outcome's (refused = its code and text in call->err, and `out` is set all the same);
 * of several only that of the trip: look at each outcome's code. */
enum code call_propose(struct call *call, Pb__Command *command, Pb__Outcome **out);
enum code call_propose_all(struct call *call, Pb__Command **commands, size_t n, Pb__Outcome **outs);
/* After what takes trust away: waits until every member that answers and holds its ports has applied what is applied here; a
 * trailer names those that are not waited for (V6). Anything but OK: the call has been cancelled, the change is made. */
enum code call_await_members(struct call *call);

/* Waits until this replica holds all that was acknowledged anywhere before the call; once a call. UNAVAILABLE: no leader confirms it
 * (availability.md "Calls"); then it is not tried again. No view may be open. *newer (may be NULL): what was read before may have
 * changed, so look again. A server without other members is its own confirmation. */
enum code call_confirm(struct call *call, bool *newer);

/* The state in *view says no (*rc, its text in call->err). Before the client hears it, the leader must confirm that this state is current.
 * True: it was not, *view is a newer one, look again. False: *rc is the answer, the no or UNAVAILABLE if nobody can confirm it; *view may
 * be closed. */
bool call_look_again(struct call *call, struct view **view, enum code *rc);

/* Until when the signatures of this call are waited for: 10 s from the first one on, or its deadline. */
int64_t call_sign_until_ms(struct call *call);

/* call->err is that of a signature: INTERNAL with this text before it; but that no member could sign stays UNAVAILABLE. */
enum code call_sign_failed(struct call *call, const char *what);

/* Streams. call_recv: the next message, or *out == NULL at the client's half-close. call_send: waits while the client reads slowly.
 * Both end the call, within a second, of a caller who has lost the right to it. */
enum code call_recv(struct call *call, const ProtobufCMessageDescriptor *type, void **out);
enum code call_send(struct call *call, const void *message);
enum code call_send_raw(struct call *call, const struct buf *message);

/* A unary handler that has its answer encoded already takes this and appends the message to it; `reply` is then ignored. */
struct buf *call_reply_raw(struct call *call);

/* A line of the log with the fields that SPIRE gives a call's lines: authorized_as, authorized_via, caller_addr, caller_id or
 * caller_uid..., method, request_id, service, subsystem_name=api; `pairs` besides, ended by LOG_KIND_END. */
void call_log(struct call *call, enum log_level level, const char *msg, const struct log_pair *pairs);
#define CALL_LOG(call, level, msg, ...)                                                                                \
	call_log((call), (level), (msg), (const struct log_pair[]){ __VA_ARGS__ __VA_OPT__(, ) { 0 } })

/* The line that SPIRE's handlers write of a failed call or item, at ERROR (at DEBUG if the client has left meanwhile): "Invalid argument: msg", else "Msg", with error=inner
 * (NULL: none; never for NOT_FOUND). call_log_err takes the two from what err_wrap put together; call_finish calls it for a call that
 * failed and has not been logged. (api/call/fail.c) */
void call_log_failure(struct call *call, enum code code, const char *msg, const char *inner);
void call_log_err(struct call *call, const struct err *err);

/* The audit log (spire-operation.md 7.6), if it is on. call_audit_add: fields of the call's own record, which is written at
 * its end with its status (on success only if the row says so); may be called several times. call_audit_item: a record of one item
 * of a batch, at once: `code` and `text` as in its Status. Texts are copied.
 * The macros evaluate their fields only when the log is on; code that builds fields itself asks call_audits first. */
bool call_audits(const struct call *call);
void call_audit_add(struct call *call, const struct log_pair *pairs);
void call_audit_item(struct call *call, enum code code, const char *text, const struct log_pair *pairs);
#define CALL_AUDIT_ADD(call, ...)                                                                                      \
	(call_audits(call) ? call_audit_add((call), (const struct log_pair[]){ __VA_ARGS__, { 0 } }) : (void)0)
#define CALL_AUDIT_ITEM(call, code, text, ...)                                                                         \
	(call_audits(call) ? call_audit_item((call), (code), (text), (const struct log_pair[]){ __VA_ARGS__, { 0 } })  \
			   : (void)0)

/* Metadata of the request by its lower-case name (the first of that name; NULL: none), and trailers of the answer (copied).
 * call_propose sets the trailer of peers.md "Metadata" itself. */
const char *call_metadata(struct call *call, const char *name);
void call_trailer(struct call *call, const char *name, const char *value);

/* Rate limits (spire-api.md 4.0). Waits for `n` tokens of that limiter for the caller's IP; local callers never wait.
 * RESOURCE_EXHAUSTED with SPIRE's text after "what: ". */
enum limiter { LIMITER_ATTEST, LIMITER_CSR, LIMITER_RENEW, LIMITER_JSR, LIMITER_PUSH_KEY, LIMITER_POST_STATUS, LIMITER_COUNT };
enum code call_limit(struct call *call, enum limiter limiter, unsigned n, const char *what);

/* Connections queue to be let in, or have done so a moment ago. */
bool call_is_in_crowd(const struct call *call);
/* Waits while that is so: 15 s, and half of the call's time, at most. Fails if the call ends. */
enum code call_give_way(struct call *call);

/* --- For the transport (api/grpc.c) and tests. --- */

/* Everything between the request's bytes and the answer's, as a task: decodes, authorizes, runs the handler of call->route, encodes
 * into call->reply, logs, writes the audit record, counts. What it answers is the status of the call; its text is in call->err. */
enum code call_serve(struct call *call);

/* The call's own record of the audit log: at its end, unless it was denied. (api/call/call_log.c) */
void call_audit(struct call *call, enum code code);

#endif
