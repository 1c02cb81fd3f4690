/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BACKUP_ARCHIVE_H
#define BACKUP_ARCHIVE_H

#include "base/io.h"
#include "ca/age_key.h"
#include "ca/keyfile.h"
#include "keys/client.h"
#include "store/snapshot.h"

/* A backup file: a tar archive, usually encrypted with age, so that `age -d | tar x` opens it.
 *
 *   manifest.json   describes the backup for people. A restore relies on the other two files instead.
 *   keys.json       the node's private keys, as KeyManager "disk" stores them without encryption; optional
 *   state.snap      a snapshot file (store/snapshot.h)
 *
 * Both directions stream, and keep private keys in memory only. They block. */

enum { ARCHIVE_DIGEST = 32 };

/* The size and the SHA-256 of a file as it is stored, which `sha256sum` also prints. */
struct archive_sum {
	uint64_t len;
	uint8_t digest[ARCHIVE_DIGEST];
};

struct archive_content {
	struct io_reader snapshot;
	const struct snapshot_about *about; /* of `snapshot` */
	const struct key_table *keys;       /* NULL: none; needs recipients */
	const char *key_manager;            /* the name of the node's KeyManager; NULL: unknown */
	int64_t usable_until_s;             /* backup/validity.h */
	struct key_backup *key_process;     /* if set, it encrypts the archive, and has the private halves of `keys` */
};

/* Without recipients, the archive is not encrypted. */
enum code archive_write(const struct archive_content *content, struct age_recipients recipients, struct io_writer out,
			struct archive_sum *sum, struct err *err);

struct archive {
	bool encrypted;
	bool is_tar; /* false: the input was a bare snapshot file */
	bool has_keys;
	struct key_table keys;
	char key_manager[64]; /* from the manifest; "": unknown */
	struct archive_sum sum;
};
void archive_done(struct archive *archive);
#define OWN_ARCHIVE __attribute__((cleanup(archive_done))) struct archive

/* Whether data that begins with `head` needs archive_read before it can be opened as a snapshot file. */
bool archive_applies(struct span head);

/* Reads a backup file, or a bare snapshot file. Either may be encrypted with age, and compressed with gzip before
 * or after that. Writes the snapshot to `snapshot`, and does not verify it. After an error, discard what was written.
 *
 * `identities` may be NULL. UNAUTHENTICATED: the file is encrypted, and there are none. Other errors are those of
 * ca/age.h and base/tar.h, and quote `name`. */
enum code archive_read(struct io_reader in, const char *name, const struct age_identities *identities,
		       struct io_writer snapshot, struct archive *out, struct err *err);

/* A writer that computes the sum of what passes through it to `next`, which may have no `write` function. */
struct archive_summer;
struct archive_summer *archive_summer_new(struct io_writer next);
enum code archive_summer_write(void *summer, struct span bytes, struct err *err);
struct archive_sum archive_summer_end(struct archive_summer *summer);
void archive_summer_free(struct archive_summer *summer);
OWNABLE_STRUCT(archive_summer, archive_summer_free)

#endif
