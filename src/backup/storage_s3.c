/* SPDX-License-Identifier: Apache-2.0 */
/* Backups in an S3 bucket. S3 cannot rename an object, so a marker object hides a backup until it is verified:
 *
 *   1. Write KEY.unverified.
 *   2. Write KEY, read it back, and compare.
 *   3. Delete KEY.unverified. If the bucket refuses that, write KEY.verified.
 *
 * A listing omits KEY while KEY.unverified exists without KEY.verified. So neither a crash nor a refused delete leaves
 * an unverified backup listed, and a backup that an operator copies into the bucket needs no marker. A cleanup deletes
 * KEY.unverified last, when KEY and its multipart uploads are gone. */
#include "backup/bucket.h"

#include "base/fault.h"
#include "base/string_list.h"

#include <string.h>

#define UNVERIFIED ".unverified"
#define VERIFIED ".verified"

static size_t part_size(void)
{
	return (size_t)fault_number("backup.s3_part_bytes", BUCKET_PART_SIZE);
}

static const char *marker_key(const char *key, const char *suffix, struct arena *arena)
{
	return arena_printf(arena, "%s%s", key, suffix);
}

/* --- reading --- */

struct object_download {
	struct buf part;
	size_t used;           /* of `part` */
	uint64_t offset, size; /* of the next part, and of the object */
};

static enum code begin_download(struct download *download, struct err *err)
{
	struct object_download *object = download->state = arena_zalloc(download->arena, sizeof *object);

	TRY(bucket_get(download->storage->bucket, download->key, 0, part_size(), &object->part, &object->size, err));
	object->offset = object->part.len;
	return CODE_OK;
}

static enum code read_download(struct download *download, void *out, size_t room, size_t *got, struct err *err)
{
	struct object_download *object = download->state;

	if (object->used == object->part.len && object->offset < object->size) {
		uint64_t size;

		object->used = 0;
		TRY(bucket_get(download->storage->bucket, download->key, object->offset, part_size(), &object->part,
			       &size, err));
		if (size != object->size)
			return err_set(err, CODE_ABORTED, "%s was replaced during the download",
				       storage_location(download->storage->backup, download->key, download->arena));
		object->offset += object->part.len;
	}
	*got = object->part.len - object->used < room ? object->part.len - object->used : room;
	if (*got > 0)
		memcpy(out, object->part.data + object->used, *got);
	object->used += *got;
	return CODE_OK;
}

static void end_download(struct download *download)
{
	struct object_download *object = download->state;

	buf_done(&object->part);
}

/* --- writing --- */

struct object_upload {
	struct buf part;
	struct multipart multipart;
	bool has_marker, has_object; /* whether they may exist */
	uint64_t lost_before;        /* bucket_lost_requests at the start */
};

/* Without s3:ListBucket, S3 responds with 403 for a missing object. Any other refusal recurs at the first write. */
static enum code check_absent(struct upload *upload, struct err *err)
{
	OWN_BUF first_byte = { 0 };
	uint64_t size;
	enum code rc = bucket_get(upload->storage->bucket, upload->key, 0, 1, &first_byte, &size, err);

	if (rc == CODE_NOT_FOUND || rc == CODE_PERMISSION_DENIED)
		return CODE_OK;
	if (rc != CODE_OK)
		return err_wrap(err, rc, "cannot start the upload");
	return err_set(err, CODE_ALREADY_EXISTS, "%s already exists, and a backup is never overwritten",
		       storage_location(upload->storage->backup, upload->key, upload->arena));
}

static enum code put_marker(struct upload *upload, const char *suffix, const char *text, struct err *err)
{
	return bucket_put(upload->storage->bucket, marker_key(upload->key, suffix, upload->arena),
			  (struct span){ (const uint8_t *)text, strlen(text) }, err);
}

static enum code begin_upload(struct upload *upload, struct err *err)
{
	struct object_upload *object = upload->state = arena_zalloc(upload->arena, sizeof *object);

	object->multipart = (struct multipart){ upload->key, upload->arena };
	TRY(check_absent(upload, err));
	TRY(put_marker(upload, UNVERIFIED,
		       "Do not restore the backup with this name, unless a " VERIFIED " object also exists.\n", err));
	object->has_marker = true;
	object->lost_before = bucket_lost_requests(upload->storage->bucket);
	return CODE_OK;
}

static enum code write_upload(struct upload *upload, struct span bytes, struct err *err)
{
	struct object_upload *object = upload->state;

	while (bytes.len > 0) {
		size_t len = part_size() - object->part.len;

		if (len == 0) {
			TRY(bucket_put_part(upload->storage->bucket, &object->multipart, buf_span(&object->part), err));
			object->part.len = 0;
			continue;
		}
		if (len > bytes.len)
			len = bytes.len;
		buf_append(&object->part, bytes.data, len);
		bytes = (struct span){ bytes.data + len, bytes.len - len };
	}
	return CODE_OK;
}

static enum code finish_object(struct bucket *bucket, struct object_upload *object, struct err *err)
{
	object->has_object = true;
	if (object->multipart.n_parts == 0)
		return bucket_put(bucket, object->multipart.key, buf_span(&object->part), err);
	TRY(bucket_put_part(bucket, &object->multipart, buf_span(&object->part), err));
	return bucket_complete(bucket, &object->multipart, err);
}

static enum code commit_upload(struct upload *upload, struct err *err)
{
	struct object_upload *object = upload->state;
	struct bucket *bucket = upload->storage->bucket;
	OWN_STRUCT(download) stored = NULL;
	enum code rc;

	TRY(finish_object(bucket, object, err));
	buf_done(&object->part);
	if (fault_at("backup.s3.verify"))
		return err_set(err, CODE_UNAVAILABLE, "cannot verify the backup: injected fault");
	if (download_begin(upload->storage, upload->key, &stored, err) != CODE_OK)
		return err_wrap(err, err->code, "cannot verify the backup");
	TRY(upload_verify(upload, (struct io_reader){ download_read, stored }, err));
	rc = bucket_delete(bucket, marker_key(upload->key, UNVERIFIED, upload->arena), err);
	if (rc == CODE_OK || rc == CODE_CANCELLED)
		return rc;
	return put_marker(upload, VERIFIED, "The backup with this name was read back and verified.\n", err);
}

static enum code clean_up(struct upload *upload, struct err *err)
{
	const struct object_upload *object = upload->state;
	struct bucket *bucket = upload->storage->bucket;

	if (object->multipart.id != NULL)
		TRY(bucket_abort(bucket, &object->multipart, err));
	if (object->has_object)
		TRY(bucket_delete(bucket, upload->key, err));
	/* A write that got no response may still arrive, so the marker stays until the next sweep. */
	if (bucket_lost_requests(bucket) != object->lost_before)
		return CODE_OK;
	return bucket_delete(bucket, marker_key(upload->key, UNVERIFIED, upload->arena), err);
}

static void end_upload(struct upload *upload)
{
	struct object_upload *object = upload->state;
	struct err left_to_sweep;

	buf_done(&object->part);
	if (upload->committed || !object->has_marker)
		return;
	bucket_set_hurry(upload->storage->bucket, true);
	clean_up(upload, &left_to_sweep);
	bucket_set_hurry(upload->storage->bucket, false);
}

/* --- listing and deleting --- */

struct listing {
	struct file_list all;
	const char **sorted; /* the keys of `all` */
};

static enum code read_listing(struct storage *storage, const char *folder, struct listing *out, struct err *err)
{
	TRY(bucket_list(storage->bucket, folder, &out->all, err));
	out->sorted = arena_alloc(out->all.arena, out->all.n * sizeof *out->sorted);
	for (size_t i = 0; i < out->all.n; i++)
		out->sorted[i] = out->all.files[i].key;
	strings_sort(out->sorted, out->all.n);
	return CODE_OK;
}

static bool has(const struct listing *listing, const char *key, const char *suffix)
{
	OWN_BUF name = { 0 };

	buf_printf(&name, "%s%s", key, suffix);
	return strings_sorted_have(listing->sorted, listing->all.n, buf_text(&name));
}

static bool is_hidden(const struct listing *listing, const char *key)
{
	return has(listing, key, UNVERIFIED) && !has(listing, key, VERIFIED);
}

static size_t count_slashes(const char *key)
{
	size_t n = 0;

	for (; *key != '\0'; key++)
		n += *key == '/';
	return n;
}

static enum code list(struct storage *storage, const char *folder, struct file_list *out, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct listing listing = { .all.arena = arena };

	TRY(read_listing(storage, folder, &listing, err));
	for (size_t i = 0; i < listing.all.n; i++) {
		const struct stored_file *file = &listing.all.files[i];

		if (count_slashes(file->key) <= 2 && !is_hidden(&listing, file->key))
			TRY(file_list_add(out, file->key, file->len, err));
	}
	return CODE_OK;
}

static enum code remove_object(struct storage *storage, const char *key, struct err *err)
{
	return bucket_delete(storage->bucket, key, err);
}

static enum code sweep_marker(struct bucket *bucket, const struct listing *listing, const char *marker, const char *key,
			      struct err *err)
{
	bool exists = has(listing, key, "");
	enum code rc;

	if (!is_hidden(listing, key)) /* the markers of a verified backup go after the backup */
		return exists ? CODE_OK : bucket_delete(bucket, marker, err);
	rc = exists ? bucket_delete(bucket, key, err) : bucket_abort_all(bucket, key, err);
	/* A refused abort is reported once. The marker hides no object, and keeping it would repeat the refusal. */
	if (rc == CODE_OK || (rc == CODE_PERMISSION_DENIED && !exists))
		TRY(bucket_delete(bucket, marker, rc == CODE_OK ? err : &(struct err){ 0 }));
	return rc;
}

static enum code sweep(struct storage *storage, const char *folder, storage_filter *is_mine, void *ctx, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct listing listing = { .all.arena = arena };
	size_t refusals = 0;
	struct err later;

	TRY(read_listing(storage, folder, &listing, err));
	for (size_t i = 0; i < listing.all.n && refusals < STORAGE_REFUSALS_MAX; i++) {
		const char *marker = listing.sorted[i], *key = key_without_suffix(marker, UNVERIFIED, arena);
		enum code rc;

		if (key == NULL)
			key = key_without_suffix(marker, VERIFIED, arena);
		if (key == NULL || !is_mine(key, ctx))
			continue;
		rc = sweep_marker(storage->bucket, &listing, marker, key, refusals == 0 ? err : &later);
		if (rc != CODE_OK && rc != CODE_PERMISSION_DENIED)
			return refusals == 0 ? rc : CODE_PERMISSION_DENIED;
		refusals += rc != CODE_OK;
	}
	return refusals == 0 ? CODE_OK : CODE_PERMISSION_DENIED;
}

const struct storage_ops storage_s3_ops = {
	.upload_begin = begin_upload,
	.upload_write = write_upload,
	.upload_commit = commit_upload,
	.upload_end = end_upload,
	.download_begin = begin_download,
	.download_read = read_download,
	.download_end = end_download,
	.list = list,
	.remove = remove_object,
	.sweep = sweep,
};
