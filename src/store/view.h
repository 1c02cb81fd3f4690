/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_VIEW_H
#define STORE_VIEW_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"
#include "base/own.h"
#include "command.pb-c.h"
#include "entry.pb-c.h"

#include <stdbool.h>
#include <stdint.h>

/* Reading the state. A reader is a read-only connection with its prepared statements: one per loop. A view is a read
 * transaction on it: everything asked of one view is of one revision. One view at a time per reader; no waiting while
 * it is open (it pins the task). What a query answers lives in the arena, spans of row callbacks only until the
 * callback returns. Not found is NOT_FOUND with SPIRE's text ("entry not found"); a failing SQLite is INTERNAL. */
struct reader;
struct roles;
struct view;

enum code reader_open(const char *path, struct reader **out, struct err *err);
void reader_close(struct reader *reader);
enum code view_open(struct reader *reader, struct view **out, struct err *err);
void view_close(struct view *view);
bool reader_has_view(const struct reader *reader);
OWNABLE_STRUCT(view, view_close)
/* For long reads in a task. If the task's time slice is over (base/owner.h), lets other tasks run, and continues in a
 * new read transaction. The view may then show a later revision. After an error, it can only be closed. */
enum code view_yield(struct view *view, struct err *err);

uint64_t view_revision(struct view *view); /* the applied index */

/* Entries. The blob is the canonical encoding of spire.api.types.Entry, as it goes on the wire. */
struct entry_row {
	uint64_t seq; /* order of creation: the page token */
	struct span blob;
	const char *id, *spiffe_id, *parent_id;
	int64_t revision, created_at;
	bool admin, downstream;
};
typedef enum code entry_fn(const struct entry_row *row, void *ctx, struct err *err); /* not OK: ends the walk with it */

struct entry_filter { /* all NULL/0: every entry. ANDed */
	const char *spiffe_id, *parent_id;
	const Pb__SelectorMatch *selectors;
	const Pb__FederatesWithMatch *federates_with; /* plain names */
	const char *hint;                             /* NULL or "": any */
	bool downstream;                              /* true: only those; false: any */
	/* Only what these roles may read (store/role.h). Unused join tokens are hidden, also from the other filters. */
	const struct roles *roles;
	const char *id_prefix; /* NULL or "": any */
	/* A long search calls view_yield. It then finds each entry that matches in all revisions meanwhile, and finds
	 * no entry twice. */
	bool may_yield;
};

/* INTERNAL, with SPIRE's text: the filter has an unknown match behavior. */
enum code entry_filter_check(const struct entry_filter *filter, struct err *err);

/* The entry_age that no present entry exceeds, and that each later entry does. */
enum code view_newest_age(struct view *view, uint64_t *out, struct err *err);
enum code view_entry(struct view *view, const char *id, struct arena *arena, Pb__Entry **out, struct err *err);
/* The same, but *out is NULL if there is no such entry. *number is its `seq`. */
enum code view_numbered_entry(struct view *view, const char *id, struct arena *arena, Pb__Entry **out, uint32_t *number,
			      struct err *err);
/* Matching entries above `after` in order of creation, `limit` of them (0: all). */
enum code view_entries(struct view *view, const struct entry_filter *filter, uint64_t after, size_t limit,
		       entry_fn *each, void *ctx, struct err *err);
/* The ids that begin so; `prefix` is not empty. */
enum code view_entry_ids(struct view *view, const char *prefix, void (*each)(void *ctx, const char *id), void *ctx, struct err *err);
/* Up to `max` entries whose SPIFFE ID begins with `prefix`, in the order of those IDs. */
enum code view_entries_below(struct view *view, const char *prefix, size_t max, entry_fn *each, void *ctx,
			     struct err *err);
/* The entries whose hint, or whose first DNS name in any case, is one of the texts, and a few others. If there are more
 * than `max`, it lists none and returns OUT_OF_RANGE. It may yield, like a filter with `may_yield`. */
enum entry_text { TEXT_DNS_NAME, TEXT_HINT };
enum code view_entries_by_text(struct view *view, enum entry_text kind, const char *const *texts, size_t n, size_t max,
			       entry_fn *each, void *ctx, struct err *err);
enum code view_entry_count(struct view *view, const struct entry_filter *filter, uint64_t *out, struct err *err);

/* What an agent may have (spire-api.md 4.2 "Authorized entries"): node aliases that apply, then down the tree, each
 * once. `now_s` decides whether the agent is unexpired (aliases apply to unexpired agents only). */
typedef enum code blob_fn(struct span blob, uint32_t number, void *ctx, struct err *err); /* number: its seq, or 0 */
enum code view_authorized_blobs(struct view *view, const char *agent_id, int64_t now_s, blob_fn *each, void *ctx, struct err *err);
/* Adds the topics (store/topics.h) of all changes after which that walk, the agent's record or a bundle may be another. */
enum code view_authorized_topics(struct view *view, const char *agent_id, int64_t now_s, struct buf *out, struct err *err);
/* The IDs of up to `max` parents of those entries. */
struct strings;
enum code view_authorized_parents(struct view *view, const char *agent_id, int64_t now_s, size_t max,
				  struct arena *arena, struct strings *out, struct err *err);
/* Whether the agent would receive an entry of this parent, which need not have any yet. */
enum code view_agent_reaches(struct view *view, const char *agent_id, const char *parent_id, int64_t now_s, bool *out,
			     struct err *err);
/* The same question for one entry, at a cost that does not depend on the agent's number of entries.
 * NOT_FOUND "entry not found or not authorized". */
enum code view_authorized_entry(struct view *view, const char *agent_id, const char *entry_id, int64_t now_s,
				struct arena *arena, Pb__Entry **out, struct err *err);

/* What entries give a caller by its SPIFFE ID: any with admin, any with downstream. */
enum code view_caller_rights(struct view *view, const char *spiffe_id, bool *admin, bool *downstream, struct err *err);

/* Agents. */
struct agent_record {
	uint64_t seq;
	const char *id, *attestation_type, *agent_version;
	const char *serial; /* decimal; "" = banned */
	int64_t not_before, not_after;
	const char *new_serial; /* renewed, not used yet; "" = none */
	int64_t new_not_before, new_not_after;
	bool can_reattest;
	bool brought_back;    /* from a copy: it may adopt a later SVID, once (AgentAdopt) */
	bool is_bound;        /* both serial numbers are known to be bound to their keys (ca/serial.h) */
	bool renewed_once;    /* new_serial is known to have replaced no other unused renewal */
	uint64_t incarnation; /* +1 at each attestation */
};

static inline bool agent_is_banned(const struct agent_record *agent)
{
	return agent->serial[0] == '\0';
}

static inline void agent_set_current(struct agent_record *agent, const Pb__AgentSvid *svid)
{
	agent->serial = svid->serial;
	agent->not_before = svid->not_before;
	agent->not_after = svid->not_after;
}

/* NULL: none waits for its first use. */
static inline void agent_set_renewed(struct agent_record *agent, const Pb__AgentSvid *svid)
{
	agent->renewed_once = false;
	agent->new_serial = svid == NULL ? "" : svid->serial;
	agent->new_not_before = svid == NULL ? 0 : svid->not_before;
	agent->new_not_after = svid == NULL ? 0 : svid->not_after;
}

/* The one rule for how long an agent can have a valid SVID. Whatever withdraws trust from an agent, or calls it
 * expired, asks agent_valid_until: `not_after` misses a renewal that is not used yet, or that a restore has lost. */
struct agent_validity {
	int64_t restored_s; /* of the last restore, recovery or import; 0: there was none */
	int64_t ttl_s;      /* agent_ttl */
};
enum code view_agent_validity(struct view *view, int64_t ttl_s, struct agent_validity *out, struct err *err);
int64_t agent_valid_until(const struct agent_record *agent, const struct agent_validity *validity);

#define RETURNING_AGENT NAME "-agent/" /* begins the agent_version of an agent that can prove a return */
/* Until when the agent can return with a key that its record names (api/attest/return.h). 0: it cannot. */
int64_t agent_return_until(const struct agent_record *agent, int64_t max_absence_s);

typedef enum code agent_fn(const struct agent_record *agent, void *ctx, struct err *err);

struct agent_filter {                 /* -1: any */
	const char *attestation_type; /* NULL or "": any */
	const Pb__SelectorMatch *selectors;
	int banned, can_reattest;
	int64_t expires_before;    /* 0: any */
	const struct roles *roles; /* only what these roles may read; NULL: any */
	const struct agent_validity *validity; /* for expires_before; NULL: it applies to `not_after` */
	const char *name;                      /* agent_name_in_selectors; NULL: any */
	bool may_yield;                        /* see entry_filter */
};
#define AGENT_FILTER_ALL { .banned = -1, .can_reattest = -1 }

enum code view_agent(struct view *view, const char *id, struct arena *arena, struct agent_record *out, struct err *err);
enum code view_agent_selectors(struct view *view, const char *id, struct arena *arena, Pb__Selector ***out, size_t *n,
			       struct err *err);
enum code view_agents(struct view *view, const struct agent_filter *filter, uint64_t after, size_t limit,
		      agent_fn *each, void *ctx, struct err *err);
enum code view_agent_count(struct view *view, const struct agent_filter *filter, uint64_t *out, struct err *err);

/* The reverse of view_authorized_blobs (store/ascent.h): up to `max` agents that receive the entries of this parent,
 * and are neither banned nor expired. `ttl_s` is agent_ttl. */
enum code view_agents_of_parent(struct view *view, const char *parent_id, int64_t now_s, int64_t ttl_s, size_t max,
				struct arena *arena, struct strings *out, struct err *err);

/* Agents that can re-attest and whose SVID ends after `now_s`: how many, and the earliest end (0: none). */
enum code view_reattestable(struct view *view, int64_t now_s, uint64_t *n, int64_t *end_s, struct err *err);

/* Is there such a join token (used ones are gone), and until when? NOT_FOUND. */
enum code view_token(struct view *view, const char *token, int64_t *expires_at, struct err *err);
enum code view_token_count(struct view *view, int64_t now_s, uint64_t *out, struct err *err); /* of those that are good */

/* Bundles, by the plain name of the trust domain. The blob is the encoding of spire.api.types.Bundle. */
enum code view_bundle(struct view *view, const char *td, struct arena *arena, Pb__Bundle **out, struct err *err);
enum code view_bundle_blob(struct view *view, const char *td, struct arena *arena, struct span *out, struct err *err);
/* Changes whenever that bundle changes, 0 if there is none: for caches of parsed authorities. Very cheap. */
enum code view_bundle_version(struct view *view, const char *td, uint64_t *out, struct err *err);
typedef enum code bundle_fn(uint64_t seq, const char *td, struct span blob, void *ctx, struct err *err);
enum code view_bundles(struct view *view, uint64_t after, size_t limit, bundle_fn *each, void *ctx, struct err *err);
enum code view_bundle_count(struct view *view, uint64_t *out, struct err *err);

/* The number of entries that federate with the trust domain. It reads none of them. */
enum code view_federating_count(struct view *view, const char *td, uint64_t *out, struct err *err);

/* Federation relationships; trust_domain_bundle is the stored bundle, if any. */
enum code view_relationship(struct view *view, const char *td, struct arena *arena, Pb__FederationRelationship **out,
			    struct err *err);
typedef enum code relationship_fn(uint64_t seq, const Pb__FederationRelationship *relationship, void *ctx,
				  struct err *err);
enum code view_relationships(struct view *view, uint64_t after, size_t limit, struct arena *arena,
			     relationship_fn *each, void *ctx, struct err *err); /* NULL arena: valid only in `each` */

/* The cluster: its id ("" before it was founded) and epoch, its members, past ones too. */
enum code view_cluster(struct view *view, struct arena *arena, const char **id, uint64_t *epoch, struct err *err);
enum code view_join(struct view *view, struct span hash, struct arena *arena, Pb__Join **out, struct err *err); /* NULL: unknown */
/* May a join secret be used now? `let_in`: by a node that it has let in before. Refused by name and remedy. */
enum code join_check(const Pb__Join *join, int64_t now_ms, bool let_in, struct err *err);
enum code view_members(struct view *view, struct arena *arena, Pb__Member ***out, size_t *n, struct err *err);

/* In place of a node: the journal with the CAs and JWT keys of the SPIRE servers whose state was imported. Agents may
 * have SVIDs of theirs. */
#define JOURNAL_OF_SPIRE "spire"
/* The CA journal of a node; NOT_FOUND before the first. */
enum code view_journal(struct view *view, const char *node, struct arena *arena, Pb__Journal **out, struct err *err);
/* All readable journals, also those of former nodes. Records (store/record.h) appear as journals without a key. */
enum code view_journals(struct view *view, struct arena *arena, Pb__Journal ***out, size_t *n, struct err *err);

#endif
