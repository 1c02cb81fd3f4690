/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_SPIRE_SPIRE_H
#define STORE_SPIRE_SPIRE_H

#include "base/io.h"
#include "store/restore.h"

#include <stdio.h>

/* A datastore of SPIRE 1.8 or later. All of it blocks; errors name the file and the way out. Times without a zone, which are MySQL's,
 * are in the zone of this process. */
struct spire;

enum { SPIRE_SCHEMA = 23 }; /* the oldest that is read, and the one that is written */

void spire_close(struct spire *spire); /* NULL is fine */
OWNABLE_STRUCT(spire, spire_close)

/* --- reading --- */

/* An SQLite file as of one moment, also beside its running server. No file is made or changed. */
enum code spire_open(const char *path, struct spire **out, struct err *err);
/* Does a SPIRE server have that file open? Not while this process has. */
bool spire_is_in_use(const char *path);

/* The plain-text output of pg_dump, pg_dumpall, mysqldump or sqlite3 .dump, which may be compressed with gzip. */
struct spire_dump {
	struct io_reader in;
	const char *name;
	const char *database_type; /* of the configuration, for a dump that does not show its dialect; may be NULL */
	const char *database;      /* of the configuration, for a dump with several datastores; may be NULL */
};
enum code spire_open_dump(const struct spire_dump *dump, struct spire **out, struct err *err);
/* Sets the error for an archive of pg_dump, which says how to convert it. */
enum code spire_refuse_archive(const char *name, struct err *err);

struct spire_about {
	int schema;
	const char *version; /* of the newest server that has started on it */
	const char *unknown; /* "table.column, ..." that are not read; "": none */
	bool may_be_truncated; /* a dump without an end marker */
};
const struct spire_about *spire_about(const struct spire *spire);

/* What SPIRE's API would not show either. */
struct spire_left_out {
	uint64_t entries; /* of another trust domain, or not well formed */
	const char *first_entry;
	uint64_t agents, selectors; /* of another trust domain; without their entry */
	uint64_t wit_keys, wit_ttls; /* in all bundles; entries that have such a TTL */
};

/* Bundles, relationships, entries in the order of their creation, agents, join tokens. */
enum code spire_read(struct spire *spire, const char *trust_domain, const struct record_sink *to, struct spire_left_out *left,
		     struct err *err);

/* One of each server. `node` is what SPIRE knows a server's row by: the id of its active X.509 authority. */
enum code spire_read_journals(struct spire *spire, struct arena *arena, Pb__SnapshotJournal **out, size_t *n, struct err *err);

/* Reads journal.pem, in which SPIRE 1.8 and earlier keep a server's journal instead of the datastore. */
enum code spire_read_journal_file(const char *path, struct arena *arena, Pb__SnapshotJournal *out, struct err *err);

/* --- writing --- */

/* `path`: an empty file; "": a temporary one. It is worth nothing before spire_commit. */
enum code spire_create(const char *path, struct spire **out, struct err *err);
enum code spire_put_bundle(struct spire *spire, const Pb__Bundle *bundle, struct err *err); /* before the entries that name it */
enum code spire_put_relationship(struct spire *spire, const Pb__FederationRelationship *relationship, struct err *err);
/* *lost: the set (proto/mask.h) of the fields that the entry sets and the export cannot hold. */
enum code spire_put_entry(struct spire *spire, const Pb__Entry *entry, uint32_t *lost, struct err *err);
struct agent_record;
enum code spire_put_agent(struct spire *spire, const struct agent_record *agent, Pb__Selector *const *selectors, size_t n,
			  struct err *err);
enum code spire_put_token(struct spire *spire, const char *token, int64_t expires_at, bool *is_new, struct err *err);
enum code spire_put_journal(struct spire *spire, const Pb__Journal *journal, struct err *err);
enum code spire_commit(struct spire *spire, struct err *err);

/* One transaction that puts these rows in the place of those in a database that SPIRE has made. */
enum spire_dialect { SPIRE_POSTGRES, SPIRE_MYSQL };
enum code spire_print_sql(struct spire *spire, enum spire_dialect dialect, FILE *out, struct err *err);

#endif
