/* SPDX-License-Identifier: Apache-2.0 */
/* BundlePublisher "aws_s3": an object in a bucket. */
#include "base/url.h"
#include "config/plugin.h"
#include "publish/publish.h"
#include "publish/s3.h"

enum { PUT_MS = 30 * 1000, ANSWER_MAX = 64 << 10 };

struct s3 {
	const char *region, *bucket, *object_key, *format, *refresh_hint;
	const char *access_key_id, *secret_access_key; /* NULL: both are looked for elsewhere (publish/aws.h) */
	const char *endpoint;                          /* an http or https URL; NULL: see aws_endpoint */
};

static const struct option options[] = {
	OPT(STRING, s3, region, "region", NULL, "AWS region of the bucket. Required"),
	OPT(STRING, s3, bucket, "bucket", NULL, "Name of the S3 bucket. Required"),
	OPT(STRING, s3, object_key, "object_key", NULL,
	    "Key of the object to write the bundle to. Default: the trust domain name"),
	OPT(STRING, s3, format, "format", NULL, "Bundle format: `spiffe` (the default), `jwks`, `oidc_jwks` or `pem`"),
	OPT(STRING, s3, access_key_id, "access_key_id", NULL,
	    "AWS access key ID. Default: the credentials from the environment or the instance metadata"),
	OPT(STRING, s3, secret_access_key, "secret_access_key", NULL, "AWS secret access key for `access_key_id`"),
	OPT(STRING, s3, endpoint, "endpoint", NULL, "URL of an S3-compatible service to use instead of AWS"),
	OPT(STRING, s3, refresh_hint, "refresh_hint", NULL,
	    "Refresh hint to publish instead of the bundle's own (a duration)"),
	END,
};

/* Sets *precondition only after a successful read. Without s3:ListBucket, the read of a missing object fails with
 * 403. */
static enum code read_object(struct publish_attempt *attempt, struct s3_client *client, const char *key,
			     const char **precondition, struct err *err)
{
	const struct s3_request request = { .key = key, .max = PUBLISH_READ_MAX, .timeout_ms = PUBLISH_READ_MS };
	OWN_FETCH_ANSWER answer = { 0 };
	const char *etag;

	TRY(s3_send(client, &request, &answer, err));
	etag = fetch_header(&answer, "ETag", attempt->arena);
	if (answer.status == 404)
		*precondition = "If-None-Match: *";
	else if (answer.status == 200 && etag != NULL)
		*precondition = arena_printf(attempt->arena, "If-Match: %s", etag);
	return publish_note_read(attempt, answer.status, buf_span(&answer.body), err);
}

static enum code put(struct publish_attempt *attempt, const void *at, struct err *err)
{
	const struct s3 *s3 = at;
	const struct s3_bucket bucket = { s3->region, s3->bucket, s3->endpoint, s3->access_key_id,
					  s3->secret_access_key };
	/* Without Cache-Control, a cache in front of the bucket keeps the object for a day. */
	struct s3_request request = { .method = "PUT",
				      .key = s3->object_key,
				      .header = "Cache-Control: no-cache",
				      .body = attempt->document,
				      .max = ANSWER_MAX,
				      .timeout_ms = PUT_MS };
	OWN_STRUCT(s3_client) client = s3_client_new(&bucket, attempt->fetcher);
	OWN_FETCH_ANSWER answer = { 0 };
	const char *precondition = NULL;

	if (read_object(attempt, client, s3->object_key, &precondition, err) != CODE_OK)
		return err_wrap(err, err->code, "failed to put object");
	if (publish_is_there(attempt))
		return CODE_OK;
	TRY(publish_confirm(attempt, err));
	request.precondition = attempt->is_conditional ? precondition : NULL;
	if (s3_send(client, &request, &answer, err) != CODE_OK)
		return err_wrap(err, err->code, "failed to put object");
	if (answer.status >= 200 && answer.status <= 299)
		return CODE_OK;
	/* AWS answers a conflict with 404, 409 or 412. Stores without conditional writes answer 501, or any 4xx. */
	attempt->has_conflict = request.precondition != NULL && (answer.status / 100 == 4 || answer.status == 501);
	return err_set(err, CODE_INTERNAL, "failed to put object: %s", s3_error_text(client, &answer, attempt->arena));
}

static enum code check_endpoint(struct check *c, const char *text, struct err *err)
{
	if (url_is_endpoint(text))
		return CODE_OK;
	return WRONG(err, "endpoint %s must be an http or https URL with a host, and without credentials or a query",
		     go_quoted(c->arena, text));
}

/* SPIRE requires object_key and format. Configurations that leave them out are common, and what is meant is plain. */
static void fill_in(struct check *c, struct s3 *s3)
{
	if (s3->object_key != NULL && s3->format != NULL)
		return;
	if (s3->object_key == NULL)
		s3->object_key = c->out->trust_domain;
	if (s3->format == NULL)
		s3->format = "spiffe";
	NOTE(c, LOG_WARN, "BundlePublisher \"aws_s3\" does not set object_key or format; using the default",
	     KV("object_key", s3->object_key), KV("format", s3->format));
}

static enum code check(struct check *c, void *data, struct err *err)
{
	struct publish_place place = { .plugin = "aws_s3", .put = put, .at = data, .uses_aws = true };
	struct s3 *s3 = data;

	if (s3->region == NULL)
		return publish_lacks("region", err);
	if (s3->bucket == NULL)
		return publish_lacks("bucket name", err);
	if ((s3->access_key_id == NULL) != (s3->secret_access_key == NULL))
		return WRONG(err, "access_key_id and secret_access_key must be set together");
	if (s3->endpoint != NULL)
		TRY(check_endpoint(c, s3->endpoint, err));
	fill_in(c, s3);
	TRY(publish_read_format(c, "configuration", s3->format, &place.format, err));
	TRY(publish_read_hint("", s3->refresh_hint, &place.refresh_hint_s, err));
	publish_add(c, &place);
	return CODE_OK;
}

PLUGIN(publish_s3) = {
	.type = "BundlePublisher",
	.name = "aws_s3",
	.keys = { .size = sizeof(struct s3), .options = options },
	.check = check,
};
