/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_STATE_H
#define STORE_STATE_H

#include "store/codec.h"
#include "store/db.h"
#include "store/store.h"
#include "store/topics.h"

/* Inside of the state machine: what the appliers share. Every row is written through row_put and row_drop, which keep
 * the digest. */

/* Numbers in the meta row: the last of each sequence, then how many rows there are. */
enum number {
	SEQ_PARENT,
	SEQ_ENTRY,
	SEQ_AGENT,
	SEQ_BUNDLE,
	SEQ_RELATIONSHIP,
	N_ENTRIES,
	N_AGENTS,
	N_BUNDLES,
	N_REQUESTS,
	SEQ_MEMBER,
	NUMBERS,
};

struct store {
	struct db *db;
	struct hasher *hasher;
	char *trust_domain;
	uint64_t applied, term; /* of the last entry */
	int64_t stamp_ms;
	uint64_t digest[4];
	uint64_t numbers[NUMBERS];
	struct buf scratch; /* of row digests */
	uint32_t wal_frames;
	uint64_t indexed_blocks; /* selector_index.c has processed the blocks below this number */

	/* The batch that is being applied. */
	uint64_t index, index_term;
	int64_t now_ms;
	uint64_t first_entry_seq; /* SEQ_ENTRY before the batch */
	struct arena *arena;
	const char *snapshot; /* the file that a restore names */
	struct buf topics;    /* of what it has changed so far */
	unsigned changed_parts; /* a bit for each enum state_part (changes.h) */
	bool unique_versions;   /* of the current command */
	struct role_cache *role_cache; /* NULL outside of a command */

	struct recorder *recorder; /* history.c; NULL until the first command */
};

enum table {
	TABLE_PARENT,
	TABLE_ENTRY,
	TABLE_ALIAS,
	TABLE_FEDERATES,
	TABLE_AGENT,
	TABLE_AGENT_SELECTORS,
	TABLE_TOKEN,
	TABLE_BUNDLE,
	TABLE_RELATIONSHIP,
	TABLE_JOURNAL,
	TABLE_REQUEST,
	TABLE_REQUEST_COUNT,
	TABLE_MEMBER,
	TABLE_JOIN,
	TABLE_ORIGIN,
	TABLE_LOGIN, /* from FORMAT_LOGINS on */
	TABLE_ROLE,  /* this one and those of the history: from FORMAT_HISTORY on */
	TABLE_ROLE_MEMBER,
	TABLE_HISTORY_STATE,
	TABLE_HISTORY_OWNER,
	TABLE_HISTORY_CHANGE,
	TABLE_HISTORY_RECORD,
	TABLE_SETTINGS, /* from FORMAT_SETTINGS on */
	TABLE_COUNT,
};

struct cell {
	enum { CELL_INT, CELL_TEXT, CELL_BLOB } kind;
	int64_t number;
	const void *data; /* text: NUL-terminated */
	size_t len;       /* of a blob */
};
#define INT(value) ((struct cell){ CELL_INT, (int64_t)(value), NULL, 0 })
#define TEXT(value) ((struct cell){ CELL_TEXT, 0, (value), 0 })
#define BLOB(value) ((struct cell){ CELL_BLOB, 0, (value).data, (value).len })
#define CELLS(...) ((const struct cell[]){ __VA_ARGS__ })

/* Binds one cell to each parameter of the statement. */
void query_bind(struct query *q, const struct cell *cells);
/* Opens the statement, binds the cells (NULL if it has no parameters) and steps once. *row: there is a row. */
enum code query_first(struct db *db, enum sql sql, const struct cell *cells, struct query *q, bool *row,
		      struct err *err);
/* The same, if the columns do not matter. `row` may be NULL. */
enum code query_run(struct db *db, enum sql sql, const struct cell *cells, bool *row, struct err *err);
/* Decodes the last column of the row with this key into *out, which is NULL if there is no such row. `what` names the
 * message if it is damaged, and is followed by the key if that is a text. */
enum code query_message(struct db *db, enum sql sql, struct cell key, const ProtobufCMessageDescriptor *type,
			const char *what, struct arena *arena, void *out, struct err *err);

/* For the tables of later formats. */
enum code table_exists(struct db *db, enum table table, bool *out, struct err *err);
enum code store_raise_format(struct store *store, enum state_format format, struct err *err); /* within a batch */

/* A row that is not there yet; there already is our mistake or a damaged file: an error. */
enum code row_put(struct store *store, enum table table, const struct cell *cells, struct err *err);
/* *found (may be NULL): whether there was one. */
enum code row_drop(struct store *store, enum table table, const struct cell *key, bool *found, struct err *err);
/* The row at which `q` is, if that has all its columns and the first is an integer key. `q` is done afterwards. */
enum code row_drop_current(struct store *store, enum table table, struct query *q, struct err *err);
/* To delete many rows of a history table with one statement: call row_leave_digest while `q` is at each of them, and
 * then rows_delete, whose statement must delete exactly those `n` rows. */
void row_leave_digest(struct store *store, enum table table, const struct query *q);
enum code rows_delete(struct store *store, enum sql sql, const struct cell *cells, int64_t n, struct err *err);
/* Puts it in the place of the one with its key, if there is one. */
enum code row_replace(struct store *store, enum table table, const struct cell *cells, struct err *err);
/* The digest of what is in the file, counted afresh: what the kept one must be. */
enum code state_digest(struct store *store, uint64_t out[4], struct err *err);
void digest_move(uint64_t sum[4], const uint8_t hash[32], bool add);
void digest_bytes(const uint64_t sum[4], uint8_t out[32]);
/* The meta row's part of it. */
void digest_numbers(struct store *store, uint64_t sum[4], const uint64_t numbers[NUMBERS], bool add);

/* One command at work. */
struct apply {
	struct store *store;
	const Pb__Command *command;
	Pb__Outcome *out;
	struct arena *arena;
};
typedef enum code applier(struct apply *a,
			  struct err *err); /* not OK: the disk or the file failed, nothing was refused */

enum code apply_command(struct store *store, const Pb__Command *command, struct arena *arena, Pb__Outcome **out,
			struct err *err);
bool command_kind_known(Pb__Command__KindCase kind);

/* A refusal; answers CODE_OK, so that an applier ends with `return outcome_refuse(...)`.
 * Never change a released text of a command that can carry a request ID: the text is stored in the replicated state, so
 * members of two versions would diverge. Reword it in base/foreign_text.c instead. test_store_texts.c pins them. */
enum code outcome_refuse(struct apply *a, enum code code, const char *fmt, ...) __attribute__((format(printf, 3, 4)));
enum code outcome_refuse_reason(struct apply *a, Pb__PermissionDeniedDetails__Reason reason, const char *text);

applier apply_entry_create, apply_entry_update, apply_entry_delete, apply_entry_prune;
applier apply_agent_attest, apply_agent_renew, apply_agent_activate, apply_agent_ban, apply_agent_delete,
	apply_agent_status, apply_agent_prune, apply_agent_replay, apply_agent_adopt, apply_token_create;
applier apply_bundle_append, apply_bundle_create, apply_bundle_update, apply_bundle_set, apply_bundle_delete,
	apply_bundle_prune, apply_authority_taint, apply_authority_revoke;
applier apply_journal_set, apply_journal_prune, apply_authority_ripe, apply_authority_withdraw;
enum code journal_put(struct apply *a, const char *node, const Pb__Journal *journal, struct err *err);
applier apply_restore;
applier apply_compare_and_set;
applier apply_history_set, apply_history_prune;
applier apply_role_set, apply_role_delete;
applier apply_settings_set;
applier apply_member_plan;
applier apply_login_create, apply_login_redeem, apply_login_revoke;
applier apply_cluster_found, apply_member_put, apply_member_remove, apply_member_role, apply_join_create,
	apply_join_redeem;

/* Has this parcel been applied already? Notes it if not (apply_origin.c). */
enum code origin_note(struct store *store, uint64_t boot, uint64_t sequence, bool *repeated, struct err *err);
applier apply_relationship_create, apply_relationship_update, apply_relationship_delete;

/* Entries, for more than one applier (apply_entry.c). */
struct entry_at {
	bool found;
	int64_t key;
	struct span blob; /* in the arena it was read into */
};
enum code entry_by_id(struct db *db, const char *id, struct arena *arena, struct entry_at *out, struct err *err);
enum code entry_create(struct apply *a, const Pb__Entry *given, struct err *err); /* outcome and all */
enum code entry_bring(struct store *store, const Pb__Entry *entry, struct err *err); /* as it is, with a new number */
/* `new` in the place of `old`, which is at `key`. */
enum code entry_replace(struct store *store, int64_t key, const Pb__Entry *old, const Pb__Entry *new, struct err *err);
enum code entry_drop(struct store *store, int64_t key, const Pb__Entry *entry, struct err *err);
/* Calls `each` for the entries with the SPIFFE ID, the parent and the selectors of `entry`, until it returns true. */
enum code entries_similar(struct db *db, struct hasher *hasher, const Pb__Entry *entry, struct arena *arena,
			  bool (*each)(void *ctx, const struct entry_at *at), void *ctx, struct err *err);
/* The entry with that key without `td` in federates_with. */
enum code entry_dissociate(struct store *store, int64_t key, const char *td, struct err *err);
enum code entry_drop_by_key(struct store *store, int64_t key, struct err *err);
enum code entry_by_key(struct db *db, int64_t key, struct arena *arena, Pb__Entry **out,
		       struct err *err);                                                            /* NULL: none */
enum code parent_number(struct db *db, const char *id, int64_t *out, struct err *err);              /* 0: none */
bool parent_is_server(const char *parent_id);
int64_t similar_hash(struct hasher *hasher, Pb__Selector *const *set, size_t n);
const char *selector_text(const Pb__Selector *selector, struct arena *arena); /* "type:value", as filed in `alias` */
enum code join_read(struct db *db, struct span hash, struct arena *arena, Pb__Join **out, struct err *err); /* NULL: none */
enum code rights_by_entry(struct db *db, const char *spiffe_id, bool *admin, bool *downstream, struct err *err);

/* The versions of entries (entry_versions.c). */
int64_t creation_s(int64_t stamp_ms);
int64_t entry_creation_s(const struct store *store);   /* created_at of an entry that is created now */
bool entry_versions_matter(const struct store *store); /* a change must not reuse a version */
enum code entry_leave_tombstone(struct store *store, const Pb__Entry *entry, struct err *err); /* before its deletion */
enum code entry_first_revision(struct store *store, const Pb__Entry *entry, int64_t *out, struct err *err);

/* view_cluster and view_members (store/view.h), also for the writer's connection. */
enum code cluster_read(struct db *db, struct arena *arena, const char **id, uint64_t *epoch, struct err *err);
enum code members_read(struct db *db, struct arena *arena, Pb__Member ***out, size_t *n, struct err *err);

/* view_login and view_logins (store/login.h), likewise. */
enum code login_read(struct db *db, const char *id, struct arena *arena, Pb__Login **out, struct err *err);
enum code logins_read(struct db *db, struct arena *arena, Pb__Login ***out, size_t *n, struct err *err);
enum code logins_drop_unused(struct store *store, struct err *err); /* within a batch */
/* For a role that is deleted, so that a later role with its name gives its logins no rights. */
enum code logins_revoke_role(struct apply *a, const char *role, struct err *err);

/* Bits of the column `can_reattest`. */
enum { AGENT_CAN_REATTEST = 1, AGENT_BROUGHT_BACK = 2, AGENT_IS_BOUND = 4, AGENT_RENEWED_ONCE = 8 };

/* Reads a row of `agent` (apply_agent.c). The strings are copied into the arena; if the arena is NULL, they
 * live until the query's next step. */
struct agent_record;
void agent_read(const struct query *q, struct arena *arena, struct agent_record *out);

/* The only writer of `agent_selectors`. */
enum code agent_selectors_put(struct store *store, const char *id, uint64_t seq, Pb__Selector *const *selectors,
			      size_t n, struct err *err);

/* Agents (apply_agent.c): marks all that are not banned as brought back from a copy, which is older than they are. Within a batch. */
enum code agents_bring_back(struct store *store, uint64_t *n, struct err *err);

/* Bundles (apply_bundle.c). */
enum code bundle_get(struct db *db, const char *td, struct arena *arena, Pb__Bundle **out,
		     struct err *err);                                          /* NULL: none */
Pb__Bundle *bundle_untainted(const Pb__Bundle *given, struct arena *arena);     /* a copy without taint marks */
enum code bundle_put(struct store *store, Pb__Bundle *bundle, struct err *err); /* new or in the place of the old one */
enum code bundle_drop(struct store *store, const char *td, struct err *err);    /* if there is one */
/* The own bundle without that authority, by its certificate or key id (the other one empty). *gone: it was there; false
 * also for the last one of its kind, which stays. */
enum code bundle_take_out(struct apply *a, const char *td, struct span cert, const char *kid, bool *gone, struct err *err);

/* Federation relationships (apply_relationship.c). relationship_put does not store the relationship's bundle. */
enum code relationship_put(struct store *store, const Pb__FederationRelationship *relationship, struct err *err);
enum code relationship_put_bytes(struct store *store, const Pb__FederationRelationship *relationship, struct span bytes,
				 struct err *err); /* with its encoding */
enum code relationship_drop(struct store *store, const char *td, bool *found, struct err *err);

/* Request ids (request.c). *known: answered from memory, `out` is set. */
enum code request_recall(struct apply *a, bool *known, struct err *err);
enum code request_remember(struct apply *a, struct err *err);
/* A short-lived value in the same table. `kind` must be no possible caller. *value is empty from until_ms on.
 * If a kind has too many keys, the value of a new key is stored under REQUEST_NOTE_OVERFLOW instead. */
#define REQUEST_NOTE_OVERFLOW ((struct span){ (const uint8_t *)"", 1 })
enum code request_note_put(struct store *store, const char *kind, struct span key, struct span value, int64_t until_ms,
			   struct err *err);
enum code request_note_get(struct store *store, const char *kind, struct span key, struct span *value, struct err *err);
enum code requests_expire(struct store *store, struct err *err);

/* Certificates (cert.c): pure functions of the bytes. False for what is no certificate. `chain` may hold several, one
 * after another. */
bool cert_all_active(struct span chain, int64_t now_s);
const char *cert_subject_key_id(struct span chain, struct arena *arena); /* in hex; "": it has none */
bool cert_has_subject_key_id(struct span chain, const char *hex);
struct span cert_public_key(struct span chain, struct arena *arena, int64_t *end_s); /* or else all the bytes */

/* Of a workload's entries with one hint, agents serve only the oldest. So if a role gives a hint to other workloads,
 * the entry counts as new, and cannot displace another team's entry. `old` may be NULL. */
void entry_reset_hint_age(const struct apply *a, const Pb__Entry *old, Pb__Entry *new);

#endif
