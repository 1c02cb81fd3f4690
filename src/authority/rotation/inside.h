/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AUTHORITY_ROTATION_INSIDE_H
#define AUTHORITY_ROTATION_INSIDE_H

#include "authority/rotation/decide.h"
#include "authority/rotation/propagation.h"
#include "authority/rotation/rotate.h"
#include "authority/upstream.h"
#include "base/list.h"
#include "base/log.h"
#include "base/task.h"

#include <pthread.h>
#include <stdatomic.h>

#define CA_MANAGER KV("subsystem_name", "ca_manager")

enum { QUICK_CONFIRM_MS = 3000 }; /* the wait for a leader, if the step is repeated anyway */

/* Only the rotation's task changes it. */
struct rotation {
	struct server *server;
	struct loop *loop;
	struct reader *reader;
	struct signer_trust *signer_trust; /* the server's */
	struct key_manager *keys;
	struct slots x509, jwt;
	struct journal *journal;
	bool running; /* the start is over, so each wait has a deadline */
	bool is_new;  /* a current state had no journal of this node at the start */
	bool is_claimed;  /* the KeyManager has listed its keys */
	/* Why a member runs without its authorities; OK once they are loaded. Until then it changes none. */
	struct err load_error;
	int64_t load_retry_ms, load_logged_ms;
	atomic_uint failures;
	struct link requests;
	const Pb__CallerRight *requester; /* of the request that is being served; NULL between requests */
	struct wait wake;

	EVP_PKEY *server_key;
	struct arena *server_arena;
	struct span *server_chain; /* the leaf first */
	size_t n_server_chain;
	int64_t server_not_before_s, server_not_after_s; /* of the whole chain */
	int64_t server_again_ms, server_retry_ms; /* no renewal before these, for a wrong date and for a wrong root */
	bool was_early[2];                        /* this X509 slot was not valid yet when an SVID was signed */
	int64_t server_review_ms;                 /* the SVID is renewed then, because the slot is valid now; 0: no */

	struct arena *bundle_arena; /* a cache of the trust bundle */
	uint64_t bundle_version, checked_version;
	uint64_t bundle_moment; /* when the cache was last found to be current (store/topics.h) */
	struct anchors anchors;
	struct cached_trust {
		uint64_t chain_sum;
		enum trust trust;
	} trust_cache[3]; /* of both CAs and the server's SVID */

	int64_t no_signer_since_ms[2]; /* for each kind: no member in reach can sign; -1: one can */
	struct propagation_watch watches[PROPAGATION_WATCHES]; /* on the leader */
	size_t n_watches;
	int64_t pruned_ms;

	struct buf upstream_bundle;             /* as it came last */
	char upstream_anchor[AUTHORITY_ID_MAX]; /* the root of this node's CA at that time */
	int64_t mirror_ms;                      /* when it is compared next; INT64_MAX: after the next update */
	struct arena *leaving_arena;
	struct strings leaving; /* the IDs of the roots with TRUST_LEAVING */
	struct arena *listed_arena;
	struct listed_authority *listed; /* what this node's plugin has listed since the start; see mirror.c */
	size_t n_listed;
	bool has_baseline; /* `listed` includes what left the plugin's list before the start */
	bool upstream_lacks_jwt;
	struct buf missing_upstream; /* names the block while rotation_needs_upstream is true; otherwise empty */

	struct buf links; /* concatenated DER, the newest first */
	bool links_are_unsaved;
};

/* --- reconcile.c --- */

struct reconciliation {
	bool is_due;
	enum rotation_request request;
	int requested;
};
/* Decides and acts until nothing is left to do, or an action fails. */
enum code rotate_reconcile(struct rotation *r, struct slots *slots, struct reconciliation how, struct err *err);

/* --- facts.c --- */

bool rotate_has_leader(const struct rotation *r);                         /* or has no other members */
int64_t rotate_now_s(const struct rotation *r);                           /* the cluster's time (V13) */
bool rotate_is_usable(const struct rotation *r, const struct slot *slot); /* active, and valid now */
/* The last second in which an agent's recorded SVID is valid. A clock beyond it may be wrong, with agents that still
 * depend on that time's authorities. 0: there are no agents, or all such SVIDs have expired since the clock last
 * changed. It reads every agent's record. */
enum code rotate_agents_time(struct rotation *r, int64_t *out_s, struct err *err);
/* Sets all fields except for agents_s and those of one reconciliation. */
enum code rotate_collect(struct rotation *r, struct slots *slots, struct rotation_facts *facts, struct err *err);
const char *rotate_find_abandoned(struct rotation *r, const struct slots *slots); /* its ID, or NULL */
/* FAILED_PRECONDITION: by the last facts, this node lacks the UpstreamAuthority of the other members. */
enum code rotate_check_upstream_block(const struct rotation *r, struct err *err);
enum code rotate_key_type(struct rotation *r, enum authority_kind kind, enum key_type *out, struct err *err);
void rotate_report(struct rotation *r);

/* --- trust.c --- */

enum code rotate_read_bundle(struct rotation *r, struct arena *arena, Pb__Bundle **out, struct err *err); /* or empty */
enum code rotate_refresh_trust(struct rotation *r, struct err *err); /* for r->anchors and the next two functions */
enum trust rotate_slot_trust(struct rotation *r, const struct slots *slots, const struct slot *slot);
enum trust rotate_svid_trust(struct rotation *r);

/* --- commands.c --- */

/* Proposes them together. The first refusal is an error. */
enum code rotate_propose(struct rotation *r, Pb__Command **commands, size_t n, struct err *err);
enum code rotate_propose_within(struct rotation *r, int64_t within_ms, Pb__Command **commands, size_t n,
				struct err *err);
Pb__Command *rotate_append_command(const struct rotation *r, struct arena *arena); /* still without authorities */
Pb__Command *rotate_retire_command(const struct rotation *r, enum authority_kind kind, const char *id, bool revoke,
				   struct arena *arena);

/* --- actions.c --- */

/* UNAVAILABLE, DEADLINE_EXCEEDED: a member can run without its authorities, and try again. */
enum code rotate_load(struct rotation *r, bool is_first, struct err *err);
/* The slot loses its former authority, also after a failure. */
enum code rotate_prepare(struct rotation *r, struct slots *slots, struct slot *slot, struct err *err);
enum code rotate_activate(struct rotation *r, struct slots *slots, struct slot *slot, struct err *err);
void rotate_discard(struct rotation *r, struct slots *slots, struct slot *slot, enum trust trust);
void rotate_retire(struct rotation *r, struct slots *slots, struct slot *slot);
enum code rotate_withdraw(struct rotation *r, struct slots *slots, struct err *err);
enum code rotate_store_journal(struct rotation *r, struct err *err);

/* --- server_svid.c --- */

void rotate_publish_keyring(struct rotation *r);
enum code rotate_server_svid(struct rotation *r, struct err *err);
void rotate_check_server_svid(struct rotation *r); /* renews it at its half-life */
void rotate_review_server_svid(struct rotation *r); /* and after a clock that was behind has been corrected */
enum code rotate_replace_server_svid(struct rotation *r, enum trust trust, struct err *err);

/* --- mint.c --- */

bool rotate_has_upstream(const struct rotation *r);
/* Gets a certificate for `key` from the UpstreamAuthority, and checks it. */
enum code rotate_mint(struct rotation *r, const char *key_name, const struct key *key, struct arena *arena,
		      struct upstream_minted *out, struct err *err);
/* Adds its roots to the trust bundle. Fails unless its chain then ends in a trusted, untainted root. */
enum code rotate_take_roots(struct rotation *r, const struct upstream_minted *minted, struct err *err);
void rotate_warn_of_expiry(struct rotation *r);
/* FAILED_PRECONDITION: a member's active CA chains to this root. With `taint`, a member passes if it has prepared a CA
 * that chains to another root. */
enum code rotate_check_root_unused(struct rotation *r, const char *root_id, bool taint, struct err *err);
bool rotate_is_being_rotated(struct rotation *r, const char *id); /* then `ca rotate` revokes it, once that is safe */
bool rotate_is_emergency(struct rotation *r, const char *id);     /* `ca rotate -emergency` replaces it */
/* Publishes a JWT key upstream, where it may get an earlier expiry. *keys are those that the trust bundle lacks.
 * UNIMPLEMENTED: the UpstreamAuthority has no JWT keys. */
enum code rotate_publish_upstream(struct rotation *r, Pb__JWTKey *key, struct arena *arena, Pb__JWTKey ***keys,
				  size_t *n, struct err *err);

/* --- mirror.c --- */

void rotate_receive_bundle(void *rotation, struct span bundle); /* on the loop, outside the task */
void rotate_find_leaving(struct rotation *r);
void rotate_mirror(struct rotation *r);
/* Adds and records the new authorities of an upstream server's bundle, but removes none. Does nothing for NULL. */
enum code rotate_mirror_additions(struct rotation *r, const Pb__Bundle *theirs, struct err *err);

/* --- links.c --- */

void rotate_load_links(struct rotation *r);
void rotate_link(struct rotation *r); /* signs a missing link, and drops outdated ones */

/* --- ca_handovers.c --- */

void rotate_hand_over(struct rotation *r); /* a failure blocks nothing, and the next call repeats the work */

/* --- admit.c --- */

/* Refuses a request with SPIRE's text. Sets *orphan if the answer is about an authority that no slot holds. */
enum code rotate_admit(struct rotation *r, struct slots *slots, enum authority_op op, const char *id,
		       struct authority_state *orphan, struct err *err);
/* Adds the root's ID to `err` if `id` is an intermediate CA. Returns err's code. */
enum code rotate_explain_intermediate(struct rotation *r, const char *id, struct err *err);

/* --- the others --- */

void rotate_track_propagation(struct rotation *r); /* propagation.c, on the leader */
void rotate_start_probes(struct rotation *r);      /* probe.c */
/* PERMISSION_DENIED: the operator for whom the rotation works has lost the right to ask for it. */
enum code rotate_check_requester(struct rotation *r, struct err *err);
void rotate_answer(struct rotation *r);            /* requests.c: all that wait */
void rotate_refuse(struct rotation *r);            /* likewise, after the loop has stopped */
/* orphans.c: finds an authority of the trust bundle that no present member holds or signs below. With an upstream CA,
 * the only such CAs are the self-signed CAs of removed members. Otherwise INVALID_ARGUMENT with the text `refusal`. */
enum code rotate_find_orphan(struct rotation *r, enum authority_kind kind, const char *id, struct authority_state *out,
			     const char *refusal, struct err *err);

#endif
