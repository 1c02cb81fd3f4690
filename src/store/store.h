/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_STORE_H
#define STORE_STORE_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"
#include "command.pb-c.h"

#include <stdbool.h>
#include <stdint.h>

/* The state machine: an SQLite file (WAL) that is the state and the index. One writer; readers are store/view.h.
 * `apply` is deterministic and total: no clock, chance, socket or configuration in it; the command carries what it
 * needs. A refusal is an outcome. A failed write is not: the caller ends the process (log_fatal), nothing of the batch
 * is acknowledged. */
struct store;

/* Opens `path`, makes it with the schema if there is none. Refused by name: a newer format, a file that is no database
 * of ours, one that belongs to another trust domain ("" = none yet). Leaves nothing behind on failure. */
enum code store_open(const char *path, const char *trust_domain, struct store **out, struct err *err);
/* The same without updating the derived tables (derived.h). Apply no command to this store, and search nothing. */
enum code store_open_to_inspect(const char *path, const char *trust_domain, struct store **out, struct err *err);
void store_close(struct store *store);
void store_abandon(struct store *store); /* the same, without a checkpoint: for who has only read, and goes on. NULL is fine */
void store_remove_files(const char *path); /* the file and what SQLite keeps beside it */

struct store_item {
	const Pb__Command *command;
	Pb__Outcome *outcome; /* set by the apply functions, in the arena */
};

/* Commands of one node that travelled together. The same (boot, sequence) is carried out once (V14): a node that does
 * not know what became of a parcel may send it again. */
struct store_parcel {
	uint64_t boot, sequence; /* boot 0: not remembered */
	struct store_item *items;
	size_t n;
	bool repeated; /* out: it had been carried out before; the outcomes are not set */
};

/* One log entry. */
struct store_step {
	uint64_t index, term;
	int64_t stamp_ms; /* the batch's time */
	struct store_parcel *parcels;
	size_t n_parcels;
	struct span conf; /* of a change of members: the configuration from here on; else empty */
	const char *snapshot; /* with a restore command: its file, which has been verified; else NULL */
	uint8_t digest[32];   /* out: the state's after it */
};

/* Carries them out: one transaction, the last index and its term in it. It is in the file when this returns, and on
 * the disk after the next checkpoint: the log is the durable copy. With a ban, a deleted agent, a taint or a revocation in it, it is
 * on the disk when this returns (V6). Indexes rise, from above store_applied(). Anything but
 * OK is fatal. */
enum code store_apply_steps(struct store *store, struct store_step *steps, size_t n, struct arena *arena, struct err *err);

/* The selector index is incomplete after an older version has written the file. One step takes a few milliseconds. */
bool store_needs_indexing(const struct store *store);
enum code store_index_step(struct store *store, struct err *err);

/* Where the state stands: applied index, its term, and the configuration as of there (availability.md V11). */
struct store_position {
	uint64_t index, term, conf_index; /* conf_index 0: none yet */
	struct span conf;
};
enum code store_position(struct store *store, struct arena *arena, struct store_position *out, struct err *err);
/* The refusals of store_open without opening it: nothing is written or locked, and a server may have it open. What cannot be read
 * so is not judged; *out is all zero unless the last server has ended in good order. */
enum code store_look(const char *path, const char *trust_domain, struct arena *arena, struct store_position *out, struct err *err);
/* Reads what a start reads first, from a state that this process has open, without its caches. FAILED_PRECONDITION or
 * DATA_LOSS: the file is damaged. Blocks. */
enum code store_probe(const char *path, struct err *err);

/* From here on the state stands under another configuration, at the index where it is: the step from one voter to two, which no
 * log entry makes (availability.md V18). On the disk when it returns. */
enum code store_rebase(struct store *store, struct span conf, struct err *err);

/* A step that no log entry makes: `change` writes rows, and the state stands at the index and under the configuration of `at`
 * (its parcels do not count). Offline alone. On the disk when it returns; after a failure the store is good for store_close alone. */
enum code store_edit(struct store *store, const struct store_step *at,
		     enum code (*change)(struct store *store, void *ctx, struct err *err), void *ctx, struct err *err);

/* UNIMPLEMENTED for a command of a format or kind that this version does not know. Such a one in store_apply_steps
 * is fatal (V12): whoever takes commands in checks them first. */
enum { COMMAND_FORMAT = 1 };
enum code command_check(const Pb__Command *command, struct err *err);
/* Each release announces one more feature bit, for the commands and formats that it adds (V12). */
enum {
	FEATURES_PREVIOUS = 0x7ff, /* those of PREVIOUS_RELEASE, which every running member has */
	FEATURE_THIS_RELEASE = 0x800,
};
#define PREVIOUS_RELEASE "0.6.0"
uint64_t store_features(void);
/* The features beyond FEATURES_PREVIOUS that a member needs to apply the command. */
uint64_t command_needs(const Pb__Command *command);

/* What a kind of command does if the state has changed since its proposer read it (docs/design/writes.md). */
enum command_class {
	COMMAND_UNCLASSIFIED,
	COMMAND_CHECKS_ITSELF, /* its applier refuses it, or selects the rows */
	COMMAND_IS_IDEMPOTENT, /* it only adds, or moves in one direction, so it can undo nothing */
	COMMAND_OVERWRITES,    /* it would undo the other change */
};
enum command_class command_class(Pb__Command__KindCase kind);
/* False for a command that overwrites, and has neither an expectation nor `unguarded_because`. */
bool command_is_guarded(const Pb__Command *command);

bool command_changes_federation(const Pb__Command *command); /* a federated bundle, or a relationship */

/* The validation of SPIRE's datastore for a new entry, and for the fields of an update that are in `set`. Returns the
 * text of the refusal, or NULL. The API checks this before it proposes a command, and the applier checks it again. */
const char *entry_check_create(const Pb__Entry *entry);
const char *entry_check_update(const Pb__Entry *entry, uint32_t set);
/* Shallow copies of an entry: as it is stored (ENTRY_NORMALIZED), and as create and update return it. */
Pb__Entry *entry_normalized(const Pb__Entry *entry, struct arena *arena);
Pb__Entry *entry_sorted(const Pb__Entry *entry, struct arena *arena);

#define REGISTRAR_IDS "registrar." /* the prefix of the IDs of the built-in registrar's entries */
bool is_registrar_entry(const char *entry_id);

/* Whether the table of members gives this member a vote. The Raft configuration follows the table with a delay. */
static inline bool member_should_vote(const Pb__Member *member)
{
	return !member->removed && !member->signer && !member->spare;
}

uint64_t store_applied(const struct store *store);
int64_t store_stamp_ms(const struct store *store); /* of the last batch */

/* Sum modulo 2^256 of SHA-256(table, key, row) over all rows, kept by each write (availability.md V15). */
void store_digest(const struct store *store, uint8_t out[32]);
/* The same from the file, row by row: seconds for a million rows. A difference is a fault of ours or of the disk. */
enum code store_recount_digest(struct store *store, uint8_t out[32], struct err *err);
const char *store_trust_domain(const struct store *store); /* "" = none yet */

/* Frames in the WAL after the last batch (4 KiB each): when to checkpoint. */
uint32_t store_wal_frames(const struct store *store);

/* Moves WAL frames into the file, on a connection of its own, from a thread of its own. A disk error is fatal.
 * The WAL starts over only when all of it has been moved at a moment when nobody writes: `exclusive` says that the
 * caller keeps the writer still meanwhile. *left: frames that are still to be moved (also those that a reader holds
 * back). */
struct checkpointer;
enum code checkpointer_open(const char *path, struct checkpointer **out, struct err *err);
enum code checkpointer_run(struct checkpointer *checkpointer, bool exclusive, uint32_t *left, struct err *err);
/* What has been moved goes to the disk. SQLite leaves that to the checkpoint that no write has overtaken: under load, the exclusive one. */
enum code checkpointer_sync(struct checkpointer *checkpointer, struct err *err);
enum code checkpointer_sync_wal(struct checkpointer *checkpointer, struct err *err); /* copies no frames */
void checkpointer_close(struct checkpointer *checkpointer);

/* SHA-256 of a join token: what the state keeps of it. */
void store_token_hash(const char *token, uint8_t out[32]);

#endif
