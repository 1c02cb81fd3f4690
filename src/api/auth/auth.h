/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_AUTH_AUTH_H
#define API_AUTH_AUTH_H

#include "api/call/call.h"
#include "config/config.h"
#include "base/id.h"
#include "base/limits.h"
#include "ca/x509.h"

#include <openssl/x509.h>

/* Who is it, and may it: the client's certificate at the handshake (spire-api.md section 3), the caller of a call (2.2
 * to 2.4). */

/* Is this moment over for good? By this clock, the cluster's (V13), and the time as it was before a clock jumped: who is told so may throw
 * away what it cannot get again. */
bool auth_is_over(const struct server *server, int64_t end_s);

/* --- The handshake --- */

enum { AUTH_ANCHOR_LEN = 32, AUTH_KEY_LEN = 32 };

struct auth_peer {                    /* of an accepted client certificate */
	const char *id;               /* its SPIFFE ID or "login:NAME/ID", in the arena given */
	char serial[SERIAL_TEXT_MAX]; /* decimal */
	int64_t not_before_s, not_after_s;
	uint8_t key[AUTH_KEY_LEN]; /* SHA-256 of its SubjectPublicKeyInfo */
	/* SHA-256 of the public keys that stand above it: of who has signed it first, of the authority in the bundle last */
	uint8_t signers[LIMIT_CHAIN + 1][AUTH_KEY_LEN];
	size_t n_signers;
	/* Of the signing CA, if n_signers > 1: its notBefore, and the SHA-256 of its issuer's name. */
	int64_t signer_not_before_s;
	uint8_t signer_issuer[AUTH_KEY_LEN];
	uint8_t anchor[AUTH_ANCHOR_LEN]; /* SHA-256 of the authority that its chain leads to; zeros: none that is trusted */
	bool tainted;                    /* that one is tainted */
	bool bound; /* its serial number is good for its own key alone (ca/serial.h): nobody else can have one of that number */
	/* Not NULL: the agent's record authenticated the key, and this chain is not verified yet. Until
	 * auth_verify_deferred has run, the peer has no signers and no anchor. */
	STACK_OF(X509) * deferred;
	int64_t handshake_s;
	bool has_recorded_key; /* see leaderless_svid_has_recorded_key */
};
void auth_peer_done(struct auth_peer *peer); /* frees the deferred chain */

/* Parsed authorities of the trust domains whose members have shown themselves on this loop. */
struct trust_cache;
struct trust_cache *trust_cache_new(void);
void trust_cache_free(struct trust_cache *cache); /* NULL is fine */
struct signers *trust_signers(struct trust_cache *cache); /* api/auth/signers.h */

/* Is this chain (leaf first) that of a client whom we let connect: somebody of our trust domain, or one of `others`? On the loop's thread, without waiting; opens and
 * closes a view of the loop's reader. Reads the state at every handshake: a changed bundle counts at the next one.
 * Anything but OK: alert bad_certificate, close; the text is for a log line at DEBUG. Whether the client holds the key
 * is the TLS library's to check. Meant for SSL_CTX_set_cert_verify_callback: X509_STORE_CTX_get0_cert,
 * X509_STORE_CTX_get0_untrusted (which holds the leaf too: `chain` may be that stack as it is; every occurrence of the
 * leaf is passed over). `cache` is the connection's (store/read_cache.h), or NULL. End *out with auth_peer_done. */
enum code auth_verify_client(struct api_loop *api, const struct strings *others, X509 *leaf, STACK_OF(X509) * chain,
			     struct agent_cache **cache, struct arena *arena, struct auth_peer *out, struct err *err);

/* Verifies peer->deferred against the current bundle, as of the time of the handshake. If the chain is invalid, the
 * peer keeps an anchor of zeros, like an agent whose CA is revoked. Fails only if the bundle cannot be read. No view
 * may be open. */
enum code auth_verify_deferred(struct api_loop *api, struct auth_peer *peer, struct err *err);

/* What the authority of a client that has shown itself is now; a change is seen within half a second. On the loop's
 * thread, without waiting, no view open. */
enum auth_standing { AUTH_GOOD, AUTH_TAINTED, AUTH_GONE };
enum auth_standing auth_standing(struct api_loop *api, const char *id, const uint8_t anchor[AUTH_ANCHOR_LEN]);

/* Is this SPIFFE ID of that trust domain? */
bool auth_is_of(const char *id, const char *td);

/* --- A call --- */

/* May this caller call this route? Sets caller->as and caller->via. PERMISSION_DENIED with SPIRE's text,
 * call->err->reason set if it was the agent check that said no (the one detail that a denial carries), its line in the
 * log written; INTERNAL if the state cannot be read or the renewed serial not activated. May wait: the first use of an
 * agent's renewed certificate is a command. */
enum code authorize(struct call *call);

/* For a call that goes on: may its caller still make it? Looks a few times a second at most. What authorize says, if an agent has been
 * banned or deleted since, or another caller's right is gone; an agent that has renewed meanwhile goes on. No view may be open. */
enum { AUTH_AGAIN_MS = 400 };
enum code auth_again(struct call *call);
bool auth_is_due_again(const struct call *call); /* the call has lasted so long that auth_again would check */

/* auth_again for a call that lasts as long as its client likes: a stream or a long poll. Also fails once the caller's
 * certificate has expired, or its CA is revoked. */
enum code auth_ongoing(struct call *call);

#endif
