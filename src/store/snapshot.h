/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_SNAPSHOT_H
#define STORE_SNAPSHOT_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"
#include "base/own.h"
#include "snapshot.pb-c.h"

#include <stdbool.h>
#include <stdint.h>

/* A snapshot: the state as of one moment in one file, for people to keep (availability.md V20). It holds entries,
 * agents, bundles, federation relationships, roles, members and CA journals (certificates and public keys). It holds no
 * private key, no unused join token (snapshot_token.h) or join secret, and no request ids: what is restored must not do
 * those twice.
 *
 *   file: magic[8] format[4] record... sha256[32]     numbers little-endian; the digest is of all before it
 *   record: kind[1] len[4] message                     HEAD first, END last
 *
 * The format has nothing of SQLite's, so that a file can be checked without being opened as a database. */

/* Only a file with roles has the second format, so that releases without roles can read all other files. */
enum { SNAPSHOT_FORMAT_FIRST = 1, SNAPSHOT_FORMAT_ROLES, SNAPSHOT_FORMAT = SNAPSHOT_FORMAT_ROLES };
enum { SNAPSHOT_DIGEST = 32, SNAPSHOT_RECORD_MAX = 64 << 20 };

enum snapshot_kind {
	SNAPSHOT_HEAD = 1,
	SNAPSHOT_MEMBER,
	SNAPSHOT_JOURNAL,
	SNAPSHOT_BUNDLE, /* the own one too */
	SNAPSHOT_RELATIONSHIP,
	SNAPSHOT_ENTRY, /* in order of creation */
	SNAPSHOT_AGENT,
	SNAPSHOT_END,
	SNAPSHOT_TOKEN, /* a spire.api.types.JoinToken: in no file, but among the records of an import */
	SNAPSHOT_ROLE,
};

/* What a file says of itself. Messages live in the arena that was given. */
struct snapshot_about {
	const Pb__SnapshotHead *head;
	const Pb__SnapshotEnd *end;
	uint64_t len;                    /* of the file */
	uint8_t digest[SNAPSHOT_DIGEST]; /* its last bytes */
};

struct config;

struct snapshot_taker { /* who takes it */
	const char *node_id, *node, *software;
	int64_t taken_at;
	const struct config *config; /* for its federates_with and its shareable settings; may be NULL */
	struct reader *reader;       /* to read instead of the file; may be NULL */
};

/* Writes the state at `state_path` as of one moment (one read transaction; readers and the writer go on) into `to`,
 * which is made anew (0600) and synced. `go_on` (NULL: always) is asked now and then; false: CANCELLED. From any
 * thread; blocks. On failure the file is removed. */
enum code snapshot_take(const char *state_path, const char *to, const struct snapshot_taker *taker,
			bool (*go_on)(void *ctx), void *ctx, struct arena *arena, struct snapshot_about *out,
			struct err *err);

/* --- reading --- */

/* Record by record. What is given out has not been judged before snapshot_next has reached the end: where it matters,
 * snapshot_verify first. */
struct snapshot;

/* INVALID_ARGUMENT, by name: no snapshot; UNIMPLEMENTED: a newer format. */
enum code snapshot_open(const char *path, struct snapshot **out, struct err *err);
void snapshot_close(struct snapshot *snapshot); /* NULL is fine */
OWNABLE_STRUCT(snapshot, snapshot_close)
/* The next record; its bytes are good until the next call. SNAPSHOT_END: there is none behind it, and the digest was
 * right. DATA_LOSS, by name: cut off, damaged, more behind its end. */
enum code snapshot_next(struct snapshot *snapshot, enum snapshot_kind *kind, struct span *bytes, struct err *err);
/* Fails like those if a file that is still being written cannot become a snapshot. */
enum code snapshot_check_start(const char *path, struct err *err);

/* A record's message, in the arena; NULL: its bytes are none. */
void *snapshot_message(enum snapshot_kind kind, struct span bytes, struct arena *arena);

/* Reads all of it: digest, every record, counts. `trust_domain` NULL or "": any; else FAILED_PRECONDITION for a file of
 * another one. */
enum code snapshot_verify(const char *path, const char *trust_domain, struct arena *arena, struct snapshot_about *out,
			  struct err *err);

/* Prepares a verified file for a restore into the running state at `state_path`. The digest of a join token that this
 * state knows is replaced by the token. Roles are removed: such a restore ignores them, and an older member could not
 * read the file. The bundles that the restore keeps (snapshot_partners.h) are copied into the file, so members of all
 * versions keep them. If anything changes, the file is rewritten and `about` is updated. Blocks. */
enum code snapshot_prepare_restore(const char *path, const char *state_path, const struct config *config,
				   struct arena *arena, struct snapshot_about *about, struct err *err);

#endif
