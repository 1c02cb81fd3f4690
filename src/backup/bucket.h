/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BACKUP_BUCKET_H
#define BACKUP_BUCKET_H

#include "backup/storage_inside.h"

/* The S3 operations that backups need. Keys are relative to the configured prefix. The functions wait in a task.
 *
 * A request is sent up to three times if the connection fails or S3 reports a temporary error, but not again after a
 * timeout. NOT_FOUND: there is no such object. PERMISSION_DENIED: S3 refused the request with any other status, since
 * services differ in how they refuse to delete a locked object. */
struct bucket;

enum { BUCKET_PART_SIZE = 8 << 20, BUCKET_PARTS_MAX = 10000 };

struct bucket *bucket_new(const struct config_backup_s3 *config, struct fetcher *fetcher);
void bucket_free(struct bucket *bucket);
const char *bucket_location(const struct config_backup_s3 *config, const char *key, struct arena *arena);

/* Whether the endpoint's path or host has the bucket's name, as in the URLs that some providers show for a bucket. */
bool bucket_is_in_endpoint(const struct config_backup_s3 *config);
#define BUCKET_ENDPOINT_ADVICE "set s3.endpoint to the URL of the service, without the bucket's name"

/* While this is set, a request has one attempt and a short timeout. It is for the cleanup after a failure. */
void bucket_set_hurry(struct bucket *bucket, bool hurry);

/* Counts the requests that got no response. S3 may still carry out such a request later. */
uint64_t bucket_lost_requests(const struct bucket *bucket);

enum code bucket_put(struct bucket *bucket, const char *key, struct span body, struct err *err);
/* A missing object is no error. */
enum code bucket_delete(struct bucket *bucket, const char *key, struct err *err);
/* Replaces `out` with at most `len` bytes from `offset`, and sets *size to the size of the object. `out` is empty only
 * if the object is. */
enum code bucket_get(struct bucket *bucket, const char *key, uint64_t offset, size_t len, struct buf *out,
		     uint64_t *size, struct err *err);
/* Adds all objects whose key begins with `folder`. */
enum code bucket_list(struct bucket *bucket, const char *folder, struct file_list *out, struct err *err);

/* Parses one response of ListObjectsV2, and adds the keys without `prefix`. *token is NULL on the last page, and
 * otherwise lives in out->arena. */
enum code bucket_parse_page(const char *xml, const char *prefix, struct file_list *out, const char **token,
			    struct err *err);

/* A multipart upload. The caller sets `key` and `arena`, and zeroes the rest. */
struct multipart {
	const char *key;
	struct arena *arena;
	const char *id; /* NULL before the first part, and after the completion */
	const char **etags;
	size_t n_parts;
};

/* The first part starts the upload. All parts but the last have BUCKET_PART_SIZE bytes. */
enum code bucket_put_part(struct bucket *bucket, struct multipart *upload, struct span body, struct err *err);
enum code bucket_complete(struct bucket *bucket, struct multipart *upload, struct err *err);
enum code bucket_abort(struct bucket *bucket, const struct multipart *upload, struct err *err);
/* Aborts the unfinished multipart uploads of a key, whose IDs are unknown after a crash. */
enum code bucket_abort_all(struct bucket *bucket, const char *key, struct err *err);

#endif
