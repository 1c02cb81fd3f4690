/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BACKUP_STORAGE_H
#define BACKUP_STORAGE_H

#include "base/io.h"
#include "base/own.h"
#include "config/backup.h"
#include "net/fetch.h"

/* The destination of a backup block: a directory or an S3 bucket. A key is a path below the directory or the prefix,
 * with slashes. Memory use does not depend on the size of a file.
 *
 * Call these functions from a task of a private loop (base/loop.h) whose thread may block. They block that thread for
 * file I/O, and wait in the task for S3. Every S3 request has a timeout, and is aborted when the task is cancelled.
 * Errors name the file or the object, and never a credential. */
struct storage;

#define STORAGE_NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyz0123456789-" /* of cluster IDs and node names */

/* Does no I/O. The arguments must outlive the storage. */
struct storage *storage_new(const struct config_backup *backup, struct fetcher *fetcher);
void storage_free(struct storage *storage);
OWNABLE_STRUCT(storage, storage_free)

/* Returns clock_mono_ms of the last completed write, read-back or deletion, or 0. From any thread. */
int64_t storage_progress_ms(const struct storage *storage);

/* A path or an s3:// URL, for people. `key` may be "". */
const char *storage_location(const struct config_backup *backup, const char *key, struct arena *arena);

/* --- writing: a file gets its key only when it is complete, durable and verified --- */

struct upload;
/* Creates the configured directory, and the folders that the key needs.
 * ALREADY_EXISTS, here or from upload_commit: a file has this key, and is not replaced. */
enum code upload_begin(struct storage *storage, const char *key, struct upload **out, struct err *err);
enum code upload_write(void *upload, struct span bytes, struct err *err); /* the `write` of a struct io_writer */
/* Makes the file durable, reads it back from the disk or the bucket, and compares it with what was written. DATA_LOSS:
 * the bytes differ. After any error, and after a crash, backup/catalog.h does not list an incomplete file. */
enum code upload_commit(struct upload *upload, struct err *err);
/* Without a successful commit, removes what was written, as far as it can. May wait. */
void upload_free(struct upload *upload);
OWNABLE_STRUCT(upload, upload_free)

/* --- reading, listing and deleting --- */

struct download;
enum code download_begin(struct storage *storage, const char *key, struct download **out, struct err *err);
enum code download_read(void *download, void *out, size_t room, size_t *got, struct err *err); /* a struct io_reader */
void download_free(struct download *download);
OWNABLE_STRUCT(download, download_free)

struct stored_file {
	const char *key;
	uint64_t len;
};

/* Lists the files in `folder`, which is empty or ends with a slash, down to the depth of a backup's key:
 * TRUST_DOMAIN/CLUSTER_ID/NAME. A missing folder is empty, but a missing directory or bucket is an error. */
enum code storage_list(struct storage *storage, const char *folder, struct arena *arena, struct stored_file **out,
		       size_t *n, struct err *err);
/* A cleanup stops after this many refused deletions, so that its cost does not grow in a bucket that refuses all. */
enum { STORAGE_REFUSALS_MAX = 100 };

/* A missing file is no error. PERMISSION_DENIED: the storage refuses to delete this file. */
enum code storage_delete(struct storage *storage, const char *key, struct err *err);

/* Removes what interrupted uploads have left behind, for the keys that begin with `folder` and that `is_mine`
 * accepts. */
enum code storage_sweep(struct storage *storage, const char *folder, bool (*is_mine)(const char *key, void *ctx),
			void *ctx, struct err *err);

#endif
