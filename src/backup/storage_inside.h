/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BACKUP_STORAGE_INSIDE_H
#define BACKUP_STORAGE_INSIDE_H

#include "backup/storage.h"

#include <openssl/evp.h>

/* The interface between storage.c and the two kinds of storage. storage.c allocates and frees the structs. */

enum { STORAGE_FILES_MAX = 1000 * 1000 }; /* in one listing */

struct storage {
	const struct storage_ops *ops;
	const struct config_backup *backup;
	struct bucket *bucket; /* NULL for a directory */
	const struct config *confined; /* of a server that cannot write in the directory (delegate.h), or NULL */
	_Atomic int64_t progress_ms;
};

struct upload {
	struct storage *storage;
	struct arena *arena;
	const char *key;
	EVP_MD_CTX *hash; /* of the bytes written */
	uint64_t len;
	bool committed;
	void *state; /* belongs to the kind of storage; in the arena */
};

struct download {
	struct storage *storage;
	struct arena *arena;
	const char *key;
	void *state;
};

struct file_list {
	struct arena *arena;
	struct stored_file *files;
	size_t n;
};

typedef bool storage_filter(const char *key, void *ctx);

/* The contracts are those of storage.h. An `end` function also runs after its `begin` has failed. */
struct storage_ops {
	enum code (*upload_begin)(struct upload *upload, struct err *err);
	enum code (*upload_write)(struct upload *upload, struct span bytes, struct err *err);
	enum code (*upload_commit)(struct upload *upload, struct err *err);
	void (*upload_end)(struct upload *upload);
	enum code (*download_begin)(struct download *download, struct err *err);
	enum code (*download_read)(struct download *download, void *out, size_t room, size_t *got, struct err *err);
	void (*download_end)(struct download *download);
	enum code (*list)(struct storage *storage, const char *folder, struct file_list *out, struct err *err);
	enum code (*remove)(struct storage *storage, const char *key, struct err *err);
	enum code (*sweep)(struct storage *storage, const char *folder, storage_filter *is_mine, void *ctx,
			   struct err *err);
};
extern const struct storage_ops storage_directory_ops, storage_s3_ops;

/* All that storage_directory.c does with the name of a new or an old backup. No step replaces a complete backup. */
enum directory_step {
	DIRECTORY_CREATE,    /* the partial file, and its folders; sets *fd */
	DIRECTORY_READ_BACK, /* the partial file; sets *fd */
	DIRECTORY_PUBLISH,
	DIRECTORY_DISCARD, /* the partial file */
	DIRECTORY_DELETE,
	DIRECTORY_STEPS,
};
enum code directory_perform(const struct config_backup *backup, enum directory_step step, const char *key, int *fd,
			    struct err *err);

/* Reads `stored` to its end. DATA_LOSS: those are not the bytes that were written. Call it once. */
enum code upload_verify(struct upload *upload, struct io_reader stored, struct err *err);

/* Copies the key. Fails beyond STORAGE_FILES_MAX files. */
enum code file_list_add(struct file_list *list, const char *key, uint64_t len, struct err *err);

/* Returns a copy of `key` without the suffix, or NULL if it does not end with it. */
const char *key_without_suffix(const char *key, const char *suffix, struct arena *arena);

#endif
