/* SPDX-License-Identifier: Apache-2.0 */
/* BundlePublisher "gcp_cloudstorage": an object in a bucket of Google Cloud Storage. */
#include "base/json_writer.h"
#include "base/url.h"
#include "config/plugin.h"
#include "publish/gcp.h"
#include "publish/publish.h"

enum { PUT_MS = 30 * 1000, ANSWER_MAX = 64 << 10 };

#define BOUNDARY "bundle-boundary" /* no line of JSON or PEM begins with it */

struct gcs {
	const char *bucket, *object, *format, *refresh_hint;
	const char *service_account_file; /* NULL: who we are is looked for elsewhere (publish/gcp.h) */
};

static const struct option options[] = {
	OPT(STRING, gcs, bucket, "bucket_name", NULL, "Name of the Cloud Storage bucket. Required"),
	OPT(STRING, gcs, object, "object_name", NULL, "Name of the object to write the bundle to. Required"),
	OPT(STRING, gcs, format, "format", NULL, "Bundle format: `spiffe`, `jwks`, `oidc_jwks` or `pem`. Required"),
	OPT(STRING, gcs, service_account_file, "service_account_file", NULL,
	    "Path to a service account key file (JSON). Default: `GOOGLE_APPLICATION_CREDENTIALS`, then the "
	    "instance's service account"),
	OPT(STRING, gcs, refresh_hint, "refresh_hint", NULL,
	    "Refresh hint to publish instead of the bundle's own (a duration)"),
	END,
};

static const char *remedy(int status)
{
	return status == 403 ? "; the service account needs storage.objects.create and storage.objects.delete" : "";
}

static enum code look(const void *at, struct err *err)
{
	return gcp_check(((const struct gcs *)at)->service_account_file, err);
}

/* Metadata and document in one. Without `cacheControl` an object that everybody may read is served from caches for an
 * hour, and with it keys that are revoked. */
static void write_upload(const struct gcs *gcs, struct span document, struct buf *out)
{
	buf_puts(out, "--" BOUNDARY "\r\nContent-Type: application/json; charset=utf-8\r\n\r\n");
	json_write_object(out, J_STR("cacheControl", "no-cache"), J_STR("name", gcs->object));
	buf_puts(out,
		 "\r\n--" BOUNDARY "\r\nContent-Type: text/plain; charset=utf-8\r\n\r\n"); /* as SPIRE's are called */
	buf_append(out, document.data, document.len);
	buf_puts(out, "\r\n--" BOUNDARY "--\r\n");
}

/* Sets *generation only after a successful read. */
static enum code read_object(struct publish_attempt *attempt, const struct gcs *gcs, const char *authorization,
			     const char **generation, struct err *err)
{
	struct fetch_request request = {
		.headers = &authorization, .n_headers = 1, .max = PUBLISH_READ_MAX, .timeout_ms = PUBLISH_READ_MS
	};
	OWN_FETCH_ANSWER answer = { 0 };
	OWN_BUF url = { 0 };

	buf_puts(&url, "https://storage.googleapis.com/storage/v1/b/");
	url_escape(&url, gcs->bucket, "");
	buf_puts(&url, "/o/");
	url_escape(&url, gcs->object, "");
	buf_puts(&url, "?alt=media");
	request.url = buf_text(&url);
	TRY(fetch(attempt->fetcher, &request, &answer, err));
	if (answer.status == 404)
		*generation = "0"; /* matches only a missing object */
	else if (answer.status == 200)
		*generation = fetch_header(&answer, "x-goog-generation", attempt->arena);
	return publish_note_read(attempt, answer.status, buf_span(&answer.body), err);
}

static enum code put(struct publish_attempt *attempt, const void *at, struct err *err)
{
	struct arena *arena = attempt->arena;
	const struct gcs *gcs = at;
	OWN_FETCH_ANSWER answer = { 0 };
	OWN_BUF url = { 0 };
	OWN_BUF upload = { 0 };
	const char *token, *generation = NULL, *headers[2] = { "Content-Type: multipart/related; boundary=" BOUNDARY };

	if (gcp_token(attempt->fetcher, gcs->service_account_file, arena, &token, err) != CODE_OK)
		return err_wrap(err, err->code, "failed to get an access token");
	headers[1] = arena_printf(arena, "Authorization: Bearer %s", token);
	if (read_object(attempt, gcs, headers[1], &generation, err) != CODE_OK)
		return err_wrap(err, err->code, "failed to write object");
	if (publish_is_there(attempt))
		return CODE_OK;
	TRY(publish_confirm(attempt, err));
	buf_puts(&url, "https://storage.googleapis.com/upload/storage/v1/b/");
	url_escape(&url, gcs->bucket, "");
	buf_puts(&url, "/o?uploadType=multipart");
	if (attempt->is_conditional && generation != NULL) {
		buf_puts(&url, "&ifGenerationMatch=");
		url_escape(&url, generation, "");
	}
	write_upload(gcs, attempt->document, &upload);
	if (fetch(attempt->fetcher,
		  &(struct fetch_request){ .url = buf_text(&url),
					   .method = "POST",
					   .body = { upload.data, upload.len },
					   .headers = headers,
					   .n_headers = 2,
					   .max = ANSWER_MAX,
					   .timeout_ms = PUT_MS },
		  &answer, err) != CODE_OK)
		return err_wrap(err, err->code, "failed to write object");
	attempt->has_conflict = attempt->is_conditional && answer.status == 412;
	if (answer.status < 200 || answer.status > 299)
		return err_set(err, CODE_INTERNAL, "failed to write object: status %d: %s%s", answer.status,
			       gcp_complaint(buf_text(&answer.body), arena), remedy(answer.status));
	return CODE_OK;
}

static enum code check(struct check *c, void *data, struct err *err)
{
	struct publish_place place = { .plugin = "gcp_cloudstorage", .put = put, .look = look, .at = data };
	const struct gcs *gcs = data;

	if (gcs->bucket == NULL)
		return publish_lacks("bucket name", err);
	if (gcs->object == NULL)
		return publish_lacks("object name", err);
	if (gcs->format == NULL)
		return publish_lacks("bundle format", err);
	TRY(publish_read_format(c, "configuration", gcs->format, &place.format, err));
	TRY(publish_read_hint("", gcs->refresh_hint, &place.refresh_hint_s, err));
	publish_add(c, &place);
	return CODE_OK;
}

PLUGIN(publish_gcs) = {
	.type = "BundlePublisher",
	.name = "gcp_cloudstorage",
	.keys = { .size = sizeof(struct gcs), .options = options },
	.check = check,
};
