/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_CACHE_CACHE_H
#define AGENT_CACHE_CACHE_H

#include "agent/cache/texts.h"
#include "base/arena.h"
#include "base/list.h"
#include "kept.pb-c.h"
#include "proto/entry_age.h"

/* All that the agent serves from: entries, their SVIDs, bundles. Nothing here waits. Records and bundles come and go in the task of
 * agent/sync alone: no other one holds them over a wait. */

enum { SYNC_HASH_LEN = 16 };

struct svid { /* an X509-SVID */
	uint64_t number; /* no other one has it */
	int64_t not_after_s, renew_at_s;
	struct span chain, key; /* DER, one certificate behind the other; PKCS #8 */
	int64_t valid_from_s;   /* its notBefore, or the time of its arrival if that was earlier */
};

struct record { /* an entry */
	struct record *next_by_id, *next_by_selector, **at_by_selector; /* the last one points to this record */
	struct link link; /* in the cache's `active` or `to_prefetch`, or in no list */
	const char *spiffe_id, *hint;
	const char *selectors, *federates_with; /* texts.h; plain names */
	const char *filed;                      /* the selector under which it is found */
	struct svid *svid;                      /* NULL: none. It may have ended: record_svid */
	int64_t revision, created_at;
	int64_t expires_at_s;        /* 0: never */
	uint32_t number;             /* see proto/entry_age.h */
	uint8_t hash[SYNC_HASH_LEN]; /* see agent/sync/delta.c; zeros: none */
	int64_t refused_ms; /* when the server last refused its SVID; 0: it has not */
	uint32_t rank;      /* in the round `used`; see agent_use_svid */
	uint32_t used;      /* the last round in which a caller wanted its SVID */
	uint32_t seen;      /* the last sync that had it */
	uint32_t unsettled_since_s; /* see agent/sync/entries.c; 0 in a new record */
	uint32_t fetched_s;         /* when a workload last received one of its SVIDs; 0: none has */
	int32_t last_counted;       /* the process that `workloads` has counted last */
	uint16_t workloads; /* that watch its X509-SVID or bundles, as of the last count (agent/serve/usage.c) */
	bool has_had_svid;          /* so the cache file may hold a private key of this entry */
	bool is_privileged; /* admin or downstream */
	bool is_stored;     /* its SVID goes to an SVIDStore, and to no caller */
	bool on_demand;     /* its SVID is not fetched ahead */
	bool has_jti;       /* each of its JWT-SVIDs is for one use */
	char id[];
};

static inline struct entry_place record_place(const struct record *record)
{
	return (struct entry_place){ record->id, entry_age(record->created_at, record->number) };
}

enum { BUNDLE_ISSUERS = 16 };

struct bundle {
	struct bundle *next; /* by name */
	struct arena *arena;
	const char *id; /* spiffe://NAME */
	const Pb__Bundle *message;
	struct span encoded, roots; /* roots: DER, one behind the other */
	struct span jwks;           /* bundle_jwks */
	struct span *tainted;       /* key ids of roots */
	size_t n_tainted;
	int64_t expires_at_s; /* of its last CA; 0: unknown */
	bool has_valid_ca;    /* if not, consumers must not get the roots of a federated bundle (ca/placeholder.h) */
	uint64_t x509_sum, jwt_sum;
	uint8_t hash[SYNC_HASH_LEN]; /* as in a record */
	/* Whether recent issuers of X509-SVIDs lead to one of the roots (agent/sync/validity.c). */
	struct {
		uint64_t sum;
		bool is_trusted;
	} issuers[BUNDLE_ISSUERS];
	size_t n_issuers; /* ever added; the oldest is overwritten */
};

enum { JWT_KEY_LEN = 32, CLOCK_LEEWAY_S = 60 };
struct jwt {
	uint8_t key[JWT_KEY_LEN]; /* of entry and audiences */
	struct link link;         /* the one that was used last is last */
	int64_t issued_at_s, not_after_s, renew_at_s;
	uint64_t entry_sum; /* sum_add of its entry's ID; 0: unknown */
	char token[];
};

enum { CACHE_BUCKETS = 4096 };
/* After it has handled this many records, the sync task sleeps for 1 ms, so that the loop serves callers. */
enum { RECORDS_PER_TURN = 1024 };

struct cache {
	struct record *by_id[CACHE_BUCKETS], *by_selector[CACHE_BUCKETS];
	size_t n_records, n_svids, n_stored, n_by_name; /* n_stored: of n_svids; n_by_name: records that name a user or a group */
	/* An agent can have far more entries than it uses. A record becomes active when it gets an SVID, a refusal, a
	 * caller or an SVIDStore, and stays so. Routine work reads only these, the least recently used first. */
	struct link active;
	struct link to_prefetch;                 /* the other records, except those that are `on_demand` */
	int64_t expiry_checked_s, next_expiry_s; /* see cache_check_entry_expiry */
	/* Removed or replaced records whose SVID may still be in an SVIDStore, linked by next_by_id. They are saved
	 * with the cache, so that a restart loses no deletion. */
	struct record *departed;
	struct bundle *bundles;
	void *domains;           /* the trust domains that records federate with (domains.c) */
	uint64_t domain_changes; /* how often one of them has come or gone */
	void *jwts_by_key;
	struct {
		void *by_entry;
		size_t n, weight;
	} jwt_shares; /* what each entry has of the cached JWT-SVIDs */
	struct link jwts;
	size_t n_jwts, jwt_bytes, jwts_max;
	uint64_t changes; /* of records, X509-SVIDs and bundles */
	uint64_t record_changes;        /* those of them that cache_touch has counted */
	bool is_touched[CACHE_BUCKETS]; /* like by_selector; see cache_touch */
	uint64_t order_cutoff;          /* see proto/entry_age.h; 0: no server has given one */
	uint32_t round;   /* records that were `used` in it are in use */
	bool is_known;    /* a server has told all entries once: a caller without one has none */
	struct kept *kept; /* kept.h: hears of each change; NULL: nobody does */
};

struct cache *cache_new(size_t jwts_max);
void cache_clear(struct cache *cache);
void cache_free(struct cache *cache);

/* --- records --- */

bool selector_is_well_formed(const Pb__Selector *selector);
struct record *cache_find(const struct cache *cache, const char *id);
struct record *cache_next(const struct cache *cache, size_t *bucket, const struct record *after);
/* `bucket` is a size_t of the caller's. The body removes none. */
#define CACHE_FOR(at, bucket, cache) for (struct record *at = cache_next(cache, &(bucket), NULL); at != NULL; at = cache_next(cache, &(bucket), at))

struct record *cache_next_in(const struct link *list, const struct link *after);
/* For cache->active and cache->to_prefetch. The body must not remove or activate a record. */
#define RECORDS_FOR(at, list)                                                                                          \
	for (struct record *at = cache_next_in(list, list); at != NULL; at = cache_next_in(list, &at->link))
void cache_activate(struct cache *cache, struct record *record); /* makes it the most recently used one */
void cache_note_fetch(struct cache *cache, struct record *record, int64_t at_s);

/* Counts a change that concerns only the callers that match this record. */
void cache_touch(struct cache *cache, const struct record *record);
bool cache_is_touched(const struct cache *cache, const char *selectors); /* false: no such change concerns the caller */
void cache_forget_touches(struct cache *cache);

/* In the place of the one with its id, whose SVID stays, due at once, if the SPIFFE ID is the same. NULL: it is not well formed. */
struct record *cache_put(struct cache *cache, const Pb__Entry *entry, uint32_t number);
void cache_remove(struct cache *cache, struct record *record);
void cache_forget_departed(struct cache *cache, struct record **at); /* `at` is a link in cache->departed */
Pb__Entry *record_entry(const struct record *record, struct arena *arena);
bool record_has_id(const struct record *record, const Pb__SPIFFEID *id);
bool record_is_of(const struct record *record, const Pb__Entry *entry); /* by SPIFFE ID and selectors */
bool record_equals(const struct record *record, const Pb__Entry *entry); /* in all ENTRY_SYNCED fields */

void cache_set_svid(struct cache *cache, struct record *record, const struct svid *svid); /* copied; NULL: none */
const struct svid *record_svid(const struct record *record);                              /* NULL: none is valid now */

/* Those for callers whose selectors are all among these, in the order of proto/entry_age.h. */
size_t cache_match(const struct cache *cache, const char *selectors, struct arena *arena, struct record ***out);

/* --- expiry: an expired record stays until a server stops sending it, but no caller gets it --- */

size_t cache_match_unexpired(const struct cache *cache, const char *selectors, struct arena *arena,
			     struct record ***out);
void cache_check_entry_expiry(struct cache *cache); /* counts an expiry as a change */

/* --- the trust domains that records federate with --- */

void cache_add_domains(struct cache *cache, const struct record *record);
void cache_remove_domains(struct cache *cache, const struct record *record);
const char *cache_list_domains(const struct cache *cache, const char *except, struct buf *out); /* texts.h */

/* --- bundles --- */

struct bundle *cache_bundle(const struct cache *cache, const char *name);
bool cache_put_bundle(struct cache *cache, const Pb__Bundle *message); /* false: it is there already */
void cache_remove_bundle(struct cache *cache, const char *name);
void cache_check_bundle_expiry(struct cache *cache); /* updates has_valid_ca and the JWKS */
/* A bundle without keys that is not in the cache, for a trust domain that a response must name. */
struct bundle *bundle_new_empty(const char *name, struct arena *arena);
struct span bundle_jwks(struct bundle *bundle);                                 /* of its unexpired JWT keys */
const Pb__JWTKey *bundle_jwt_key(const struct bundle *bundle, const char *kid); /* NULL: none, or it has expired */

/* --- JWT-SVIDs --- */

struct jwt *cache_jwt(struct cache *cache, const uint8_t key[JWT_KEY_LEN]); /* NULL: none is valid now */
bool jwt_is_valid_now(const struct jwt *jwt);
void cache_put_jwt(struct cache *cache, const Pb__KeptJwt *jwt);
void cache_remove_jwt(struct cache *cache, struct jwt *jwt);
bool cache_remove_jwts_of(struct cache *cache, const char *entry_id); /* returns whether the entry had any */

#endif
