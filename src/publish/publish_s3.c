/* SPDX-License-Identifier: Apache-2.0 */
/* BundlePublisher "aws_s3": an object in a bucket. */
#include "base/url.h"
#include "config/plugin.h"
#include "publish/aws.h"
#include "publish/publish.h"

#include <openssl/sha.h>
#include <string.h>

enum { PUT_MS = 30 * 1000, ANSWER_MAX = 64 << 10, SHOWN_MAX = 256 };

struct s3 {
	const char *region, *bucket, *object_key, *format, *refresh_hint;
	const char *access_key_id, *secret_access_key; /* NULL: both are looked for elsewhere (publish/aws.h) */
	const char *endpoint;                          /* NULL: AWS's own; else an http or https URL */
};

static const struct option options[] = {
	OPT(STRING, s3, region, "region", NULL, "AWS region of the bucket. Required"),
	OPT(STRING, s3, bucket, "bucket", NULL, "Name of the S3 bucket. Required"),
	OPT(STRING, s3, object_key, "object_key", NULL,
	    "Key of the object to write the bundle to. Default: the trust domain name"),
	OPT(STRING, s3, format, "format", NULL, "Bundle format: `spiffe` (the default), `jwks` or `pem`"),
	OPT(STRING, s3, access_key_id, "access_key_id", NULL,
	    "AWS access key ID. Default: the credentials from the environment or the instance metadata"),
	OPT(STRING, s3, secret_access_key, "secret_access_key", NULL, "AWS secret access key for `access_key_id`"),
	OPT(STRING, s3, endpoint, "endpoint", NULL, "URL of an S3-compatible service to use instead of AWS"),
	OPT(STRING, s3, refresh_hint, "refresh_hint", NULL,
	    "Refresh hint to publish instead of the bundle's own (a duration)"),
	END,
};

/* Below the endpoint, by path; at AWS by the bucket's host name, or by path if that has a dot (no certificate covers it). */
static const char *url_of(const struct s3 *s3, struct arena *arena)
{
	OWN_BUF url = { 0 };

	if (s3->endpoint != NULL) {
		buf_puts(&url, url_join(s3->endpoint, "/", arena));
		url_escape(&url, s3->bucket, "");
	} else if (strchr(s3->bucket, '.') != NULL) {
		buf_printf(&url, "https://s3.%s.%s/", s3->region, aws_domain(s3->region));
		url_escape(&url, s3->bucket, "");
	} else {
		buf_printf(&url, "https://%s.s3.%s.%s", s3->bucket, s3->region, aws_domain(s3->region));
	}
	buf_put(&url, '/');
	url_escape(&url, s3->object_key, "/");
	return arena_strdup(arena, buf_text(&url));
}

/* S3 says why in XML: its code and message. */
static enum code refused(const struct fetch_answer *answer, const char *text, struct arena *arena, struct err *err)
{
	const char *code = aws_xml_text(text, "Code", arena), *message = aws_xml_text(text, "Message", arena);

	if (code == NULL)
		return err_set(err, CODE_INTERNAL, "failed to put object: status %d: %.*s", answer->status, SHOWN_MAX,
			       text);
	return err_set(err, CODE_INTERNAL, "failed to put object: status %d: %.64s: %.*s", answer->status, code,
		       SHOWN_MAX, message == NULL ? "" : message);
}

static enum code put(struct fetcher *fetcher, const void *at, struct span document, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct s3 *s3 = at;
	const struct aws_credentials fixed = { s3->access_key_id, s3->secret_access_key, NULL };
	/* The type is what S3 calls what has none. Caches in front of it keep what does not forbid it for a day. */
	const char *headers[3] = { "Content-Type: binary/octet-stream", "Cache-Control: no-cache" };
	const struct fetch_request request = { .url = url_of(s3, arena),
					       .method = "PUT",
					       .body = document,
					       .max = ANSWER_MAX,
					       .timeout_ms = PUT_MS,
					       .plain = s3->endpoint != NULL,
					       .headers = headers,
					       .n_headers = 3 };
	uint8_t digest[SHA256_DIGEST_LENGTH];
	OWN_FETCH_ANSWER answer = { 0 };
	OWN_BUF hash = { 0 };

	SHA256(document.data, document.len, digest);
	buf_hex(&hash, digest, sizeof digest);
	headers[2] = arena_printf(arena, "x-amz-content-sha256: %s", buf_text(&hash));
	if (aws_fetch(fetcher, s3->access_key_id == NULL ? NULL : &fixed, s3->region, "s3", &request, &answer, err) !=
	    CODE_OK)
		return err_wrap(err, err->code, "failed to put object");
	if (answer.status < 200 || answer.status > 299)
		return refused(&answer, buf_text(&answer.body), arena, err);
	return CODE_OK;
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
	struct publish_place place = { .plugin = "aws_s3", .put = put, .at = data };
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
