/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AUTHORITY_ROTATE_INSIDE_H
#define AUTHORITY_ROTATE_INSIDE_H

#include "authority/ripe.h"
#include "authority/rotate.h"
#include "authority/upstream.h"
#include "base/list.h"
#include "base/task.h"
#include "command.pb-c.h"

#include <stdatomic.h>

/* What the parts of the rotation share; for rotate*.c alone. Everything runs in the one task of the rotation's loop.
 *
 *   rotate.c        start, timers, passes, the server's own SVID
 *   rotate_make.c   an authority is made, published and noted; it becomes the one that signs
 *   rotate_above.c  authorities above ours: minting, their roots and JWT keys in our bundle, their taints
 *   rotate_ripe.c   when an authority may be used; rotate_judge.c: the leader's word about it
 *   rotate_watch.c  taints, by whatever node
 *   orphaned_authorities.c  authorities of members that were removed
 *   rotate_ask.c    what operators ask for */
struct rotation {
	struct server *server;
	struct loop *loop;
	struct reader *reader;
	struct key_manager *keys;
	enum key_type x509_type, jwt_type;
	struct slots x509, jwt;
	struct journal *journal;
	EVP_PKEY *server_key;       /* of the present server SVID */
	struct arena *server_arena; /* of its chain */
	struct span *server_chain;  /* leaf, then what its signer shows */
	size_t n_server_chain;
	int64_t server_not_before_s, server_not_after_s; /* of all of its chain: when clients take it */
	int64_t server_again_ms;                         /* not made again before because it begins in the future */
	atomic_uint failures;
	int64_t nobody_since_ms[2]; /* of a kind: neither we nor anybody in reach can sign; -1: it is not so */
	bool journal_owed;          /* what was done without a leader is still to be told */
	uint64_t bundle_version;    /* that has been looked at for taints */
	struct ripe_watch watches[RIPE_WATCHES]; /* the leader's */
	size_t n_watches;
	struct link requests; /* struct request, in order of arrival */
	struct wait wake;     /* ended by a request, or by news from above */

	bool running;                        /* past the start: what waits has a deadline */
	struct buf news;                     /* the bundle above as it came last; nothing: dealt with */
	struct buf followed;                 /* the one that our bundle has followed last */
	bool said_no_jwt_above;              /* one warning is enough */
	char said_tainted[AUTHORITY_ID_MAX]; /* the root above whose taint was logged last */
};

/* --- rotate_make.c --- */

void rotate_tell_journal(struct rotation *r);
/* Prepared ones that never signed and have a successor leave the bundle. */
void rotate_withdraw(struct rotation *r, struct slots *slots);
/* Together, in one trip; the first refusal is an error. */
enum code rotate_carry_out(struct rotation *r, Pb__Command **commands, size_t n, struct err *err);
enum code rotate_carry_out_within(struct rotation *r, int64_t within_ms, Pb__Command **commands, size_t n,
				  struct err *err);
/* `slot` gets a new key, published and in the journal: PREPARED. Its former key is used no more, also on failure. */
enum code rotate_prepare(struct rotation *r, struct slots *slots, struct slot *slot, struct err *err);
/* `slot` becomes the one that signs. Without a leader nobody is told before; rotate_tell_journal does it later. */
enum code rotate_activate(struct rotation *r, struct slots *slots, struct slot *slot, struct err *err);

/* --- rotate.c --- */

void rotate_publish_keyring(struct rotation *r);
/* Reads the local trust bundle in a read transaction of its own. NOT_FOUND: there is none yet. */
enum code rotate_read_bundle(struct rotation *r, struct arena *arena, Pb__Bundle **out, struct err *err);
/* A new server SVID if the present one's chain ends in one of these authorities (DER). */
enum code rotate_leave_tainted(struct rotation *r, const struct span *tainted, size_t n, struct err *err);
/* A new server SVID if its CA has left the bundle. A node that was cut off may never have seen the taint. */
enum code rotate_leave_revoked(struct rotation *r, const Pb__Bundle *bundle, struct err *err);
/* Does the chain (leaf first) lead to one of these authorities? */
bool rotate_leads_to(const struct rotation *r, const struct span *chain, size_t n_chain, const struct span *authorities, size_t n);

/* --- rotate_ripe.c --- */

bool rotate_hears_leader(const struct rotation *r); /* or has no other members */
/* Now, for authorities: the cluster's time, so that one wrong clock makes none (V13). */
int64_t rotate_now_s(const struct rotation *r);
bool rotate_is_usable(const struct rotation *r, const struct slot *slot); /* it is the one that signs, and is in time */
bool rotate_is_ripe(struct rotation *r, struct slots *slots, struct slot *slot);
void rotate_tell_members(struct rotation *r); /* what our authorities are good for, and what they wait for */

/* --- rotate_probe.c --- */

void rotate_start_probes(struct rotation *r); /* if signing needs an external plugin */

/* --- rotate_watch.c --- */

void rotate_watch(struct rotation *r); /* what has been tainted, by whomever */

/* --- rotate_judge.c --- */

void rotate_judge(struct rotation *r); /* on the leader: says of each member's authorities when they are ripe */

/* --- orphaned_authorities.c --- */

/* Finds an authority of the trust bundle that no present member holds or signs below. With an upstream CA, the only
 * such CAs are the self-signed CAs of removed members. Otherwise returns INVALID_ARGUMENT with the text `refusal`. */
enum code rotate_find_stray(struct rotation *r, enum authority_kind kind, const char *id, struct authority_state *out,
			    const char *refusal, struct err *err);

/* --- rotate_above.c --- */

bool rotate_is_below(const struct rotation *r); /* is there an UpstreamAuthority? */
/* A certificate for `key` by the authority above, checked. Waits. */
enum code rotate_mint(struct rotation *r, const char *key_name, const struct key *key, struct arena *arena,
		      struct upstream_minted *out, struct err *err);
/* Logs a warning if an upstream CA of the newest CA in the journal expires soon. */
void rotate_warn_of_expiry(struct rotation *r);
/* Our bundle gets what these roots have more (marked, if tainted), and loses what is tainted here and no longer above.
 * Roots that are tainted above alone stay as they are: rotate_follow handles them. With `waits_for_members`, a root
 * stays while a member depends on it. A revocation by an upstream server must not wait for a member that is down. */
enum code rotate_take_roots(struct rotation *r, Pb__X509Certificate *const *roots, size_t n, bool waits_for_members,
			    struct err *err);
/* FAILED_PRECONDITION: a member's active CA chains to this root, so nobody would trust its SVIDs after a revocation.
 * With `taint`, a member passes if it has prepared a CA that chains to another root. */
enum code rotate_check_root_unused(struct rotation *r, const char *root_id, bool taint, struct err *err);
/* Tells the authority above of a JWT key; *keys are those of the trust domain as it knows them, and key->expires_at is
 * what counts there, if that is sooner. UNIMPLEMENTED: it does
 * not deal in JWT keys (said once). Waits. */
enum code rotate_publish_above(struct rotation *r, Pb__JWTKey *key, struct arena *arena, Pb__JWTKey ***keys, size_t *n,
			       struct err *err);

/* The bundle above has come: kept for the task. On the loop, outside of it. */
void rotate_hear_news(void *rotation, struct span bundle);
/* Our bundle and our own authority follow what has been heard. */
void rotate_follow(struct rotation *r);

/* --- rotate_ask.c --- */

void rotate_answer(struct rotation *r); /* all that waits */
void rotate_refuse(struct rotation *r); /* after the end: lets go of it */

#endif
