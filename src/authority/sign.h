/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AUTHORITY_SIGN_H
#define AUTHORITY_SIGN_H

#include "authority/slots.h"
#include "base/arena.h"
#include "ca/jwt.h"
#include "ca/x509.h"
#include "server/server.h"

/* What a node serves and signs is signed by its own authority, or, as long as agents cannot know that one, by a member
 * with one that they do (availability.md V8). The template is decided here: the other one adds issuer, serial and
 * times. From a task of any loop. */

struct signed_x509 { /* all in the arena */
	struct x509_svid svid;
	const struct span *above; /* what follows it in a chain */
	size_t n_above;
};

/* The present keyring, if its authority of that kind may be used now: a reference. NULL: a member must sign. On a server without other members: what there is, or NULL. */
struct keyring *sign_own(const struct server *server, enum authority_kind kind);

/* `keyring` as sign_own gave it: is a signature waited for? No view may be open then. */
bool sign_waits(const struct keyring *keyring, enum authority_kind kind);

/* Has the keyring an authority of that kind that is in time? */
bool sign_may_use(const struct server *server, const struct keyring *keyring, enum authority_kind kind);
/* UNIMPLEMENTED: the configuration wants no JWT-SVIDs. */
enum code sign_check_jwt(const struct server *server, struct err *err);
/* What this server signs with and shows has begun. UNAVAILABLE: it has not, so no client takes it: the reason. */
enum code sign_check_begun(const struct server *server, struct err *err);

/* `keyring` as sign_own gave it. Codes and texts are those of x509_issue and so on; UNAVAILABLE: no member that could
 * has signed by `deadline_ms`, or within 10 s. An own key that is elsewhere is waited for as long as its holder does. */
enum code sign_x509(struct server *server, struct keyring *keyring, const struct x509_request *request,
		    int64_t deadline_ms, struct arena *arena, struct signed_x509 *out, struct err *err);
/* How many requests to collect for sign_x509_many. With 1, use only sign_x509. */
size_t sign_batch_size(const struct server *server, const struct keyring *keyring);
/* Signs all requests with one message to the key process. NULL: call sign_x509 for each, which reports the cause or
 * asks another member. */
struct signed_x509 *sign_x509_many(const struct keyring *keyring, const struct x509_request *requests, size_t n,
				   struct arena *arena);
enum code sign_downstream(struct server *server, struct keyring *keyring, struct span spki, int64_t ttl_s,
			  int64_t deadline_ms, struct arena *arena, struct signed_x509 *out, struct err *err);
enum code sign_jwt(struct server *server, struct keyring *keyring, const struct jwt_request *request,
		   int64_t deadline_ms, struct arena *arena, struct jwt_svid *out, struct err *err);

/* Does the node's own signature of that kind call the key process, an HSM or an external plugin? */
bool sign_needs_plugin(const struct server *server, const struct keyring *keyring, enum authority_kind kind);
/* UNAVAILABLE: the key of that kind is in the key process, which is down. */
enum code sign_check_key_process(const struct server *server, enum authority_kind kind, struct err *err);
/* UNAVAILABLE: a plugin that signing needs does not answer, and no other member can sign. */
enum code sign_check_plugins(const struct server *server, struct err *err);

/* Can anything be signed for agents and shown to them: an own SVID, and for each kind an authority, here or in reach?
 */
bool sign_is_ready(const struct server *server);

/* Could another member sign for agents at this node? */
bool sign_by_others(const struct server *server, enum authority_kind kind);

/* May a member sign, as far as its last words go, or may it be starting: it has been heard of within 5 s. */
enum { SIGN_REACH_MS = 5000 };
struct replica_member;
bool sign_reaches(const struct replica_member *member, enum authority_kind kind, int64_t now_ms);

#endif
