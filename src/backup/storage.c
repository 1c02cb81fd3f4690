/* SPDX-License-Identifier: Apache-2.0 */
/* What directories and buckets have in common: the dispatch, and the comparison of a stored file with what was
 * written. */
#include "backup/bucket.h"
#include "backup/storage_inside.h"
#include "base/clock.h"
#include "base/url.h"

#include <inttypes.h>
#include <openssl/sha.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

enum { VERIFY_BUFFER = 256 << 10 };

struct storage *storage_new(const struct config_backup *backup, struct fetcher *fetcher)
{
	struct storage *storage = xcalloc(1, sizeof *storage);

	storage->backup = backup;
	storage->ops = backup->s3 != NULL ? &storage_s3_ops : &storage_directory_ops;
	if (backup->s3 != NULL)
		storage->bucket = bucket_new(backup->s3, fetcher);
	return storage;
}

void storage_free(struct storage *storage)
{
	if (storage == NULL)
		return;
	bucket_free(storage->bucket);
	free(storage);
}

const char *storage_location(const struct config_backup *backup, const char *key, struct arena *arena)
{
	if (backup->s3 != NULL)
		return bucket_location(backup->s3, key, arena);
	if (key[0] == '\0')
		return backup->directory;
	return url_join(backup->directory, arena_printf(arena, "/%s", key), arena);
}

int64_t storage_progress_ms(const struct storage *storage)
{
	return atomic_load(&storage->progress_ms);
}

static void note_progress(struct storage *storage)
{
	atomic_store(&storage->progress_ms, clock_mono_ms());
}

/* --- writing --- */

static EVP_MD_CTX *sha256_new(void)
{
	EVP_MD_CTX *hash = EVP_MD_CTX_new();

	if (hash == NULL || EVP_DigestInit_ex(hash, EVP_sha256(), NULL) != 1)
		out_of_memory(0);
	return hash;
}

enum code upload_begin(struct storage *storage, const char *key, struct upload **out, struct err *err)
{
	struct arena *arena = arena_new();
	OWN_STRUCT(upload) upload = arena_alloc(arena, sizeof *upload);

	*upload = (struct upload){ storage, arena, arena_strdup(arena, key), sha256_new() };
	TRY(storage->ops->upload_begin(upload, err));
	*out = TAKE(upload);
	return CODE_OK;
}

enum code upload_write(void *upload, struct span bytes, struct err *err)
{
	struct upload *self = upload;

	TRY(self->storage->ops->upload_write(self, bytes, err));
	EVP_DigestUpdate(self->hash, bytes.data, bytes.len);
	self->len += bytes.len;
	note_progress(self->storage);
	return CODE_OK;
}

enum code upload_verify(struct upload *upload, struct io_reader stored, struct err *err)
{
	uint8_t written[SHA256_DIGEST_LENGTH], found[SHA256_DIGEST_LENGTH];
	uint8_t *buffer = arena_alloc(upload->arena, VERIFY_BUFFER);
	uint64_t len = 0;

	EVP_DigestFinal_ex(upload->hash, written, NULL);
	EVP_DigestInit_ex(upload->hash, EVP_sha256(), NULL);
	note_progress(upload->storage);
	for (size_t got = 1; got > 0 && len <= upload->len; len += got) {
		if (stored.read(stored.ctx, buffer, VERIFY_BUFFER, &got, err) != CODE_OK)
			return err_wrap(err, err->code, "cannot verify the backup");
		EVP_DigestUpdate(upload->hash, buffer, got);
		note_progress(upload->storage);
	}
	EVP_DigestFinal_ex(upload->hash, found, NULL);
	if (len == upload->len && memcmp(written, found, sizeof found) == 0)
		return CODE_OK;
	return err_set(err, CODE_DATA_LOSS,
		       "%s differs from what was written (wrote %" PRIu64 " bytes with SHA-256 %s, read back %" PRIu64
		       " bytes with SHA-256 %s); check the storage",
		       storage_location(upload->storage->backup, upload->key, upload->arena), upload->len,
		       arena_hex(upload->arena, written, sizeof written), len,
		       arena_hex(upload->arena, found, sizeof found));
}

enum code upload_commit(struct upload *upload, struct err *err)
{
	TRY(upload->storage->ops->upload_commit(upload, err));
	upload->committed = true;
	return CODE_OK;
}

void upload_free(struct upload *upload)
{
	if (upload == NULL)
		return;
	upload->storage->ops->upload_end(upload);
	EVP_MD_CTX_free(upload->hash);
	arena_free(upload->arena);
}

/* --- reading, listing and deleting --- */

enum code download_begin(struct storage *storage, const char *key, struct download **out, struct err *err)
{
	struct arena *arena = arena_new();
	OWN_STRUCT(download) download = arena_alloc(arena, sizeof *download);

	*download = (struct download){ storage, arena, arena_strdup(arena, key) };
	TRY(storage->ops->download_begin(download, err));
	*out = TAKE(download);
	return CODE_OK;
}

enum code download_read(void *download, void *out, size_t room, size_t *got, struct err *err)
{
	struct download *self = download;

	return self->storage->ops->download_read(self, out, room, got, err);
}

void download_free(struct download *download)
{
	if (download == NULL)
		return;
	download->storage->ops->download_end(download);
	arena_free(download->arena);
}

enum code file_list_add(struct file_list *list, const char *key, uint64_t len, struct err *err)
{
	if (list->n == STORAGE_FILES_MAX)
		return err_set(err, CODE_RESOURCE_EXHAUSTED,
			       "the backup folder has more than %d files; move old or unrelated files elsewhere",
			       STORAGE_FILES_MAX);
	list->files = arena_grow(list->arena, list->files, list->n, sizeof *list->files);
	list->files[list->n++] = (struct stored_file){ arena_strdup(list->arena, key), len };
	return CODE_OK;
}

const char *key_without_suffix(const char *key, const char *suffix, struct arena *arena)
{
	size_t len = strlen(key), suffix_len = strlen(suffix);

	if (len < suffix_len || strcmp(key + len - suffix_len, suffix) != 0)
		return NULL;
	return arena_strndup(arena, key, len - suffix_len);
}

enum code storage_list(struct storage *storage, const char *folder, struct arena *arena, struct stored_file **out,
		       size_t *n, struct err *err)
{
	struct file_list list = { arena };

	TRY(storage->ops->list(storage, folder, &list, err));
	*out = list.files;
	*n = list.n;
	return CODE_OK;
}

enum code storage_delete(struct storage *storage, const char *key, struct err *err)
{
	enum code rc = storage->ops->remove(storage, key, err);

	note_progress(storage);
	return rc;
}

enum code storage_sweep(struct storage *storage, const char *folder, bool (*is_mine)(const char *key, void *ctx),
			void *ctx, struct err *err)
{
	return storage->ops->sweep(storage, folder, is_mine, ctx, err);
}
