/* SPDX-License-Identifier: Apache-2.0 */
#include "publish/s3.h"

#include "base/clock.h"
#include "base/gotext.h"
#include "base/redact.h"
#include "base/span_text.h"
#include "base/url.h"

#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/sha.h>
#include <stdlib.h>
#include <string.h>

enum {
	SHOWN_MAX = 256,
	/* EC2 replaces an instance's credentials at least five minutes before they expire. */
	CREDENTIALS_REUSE_MS = 4 * 60 * 1000,
};

struct s3_client {
	struct s3_bucket bucket;
	struct fetcher *fetcher;
	struct arena *arena; /* holds the credentials; NULL: there are none */
	struct aws_credentials credentials;
	int64_t found_at_ms;
};

/* AWS prefers the bucket in the host name. Its certificate does not cover a bucket name with a dot. */
const char *s3_url(const struct s3_bucket *bucket, const char *key, struct arena *arena)
{
	OWN_BUF url = { 0 };

	if (bucket->endpoint != NULL) {
		buf_puts(&url, url_join(bucket->endpoint, "/", arena));
		url_escape(&url, bucket->name, "");
	} else if (strchr(bucket->name, '.') != NULL) {
		buf_printf(&url, "https://s3.%s.%s/", bucket->region, aws_domain(bucket->region));
		url_escape(&url, bucket->name, "");
	} else {
		buf_printf(&url, "https://%s.s3.%s.%s", bucket->name, bucket->region, aws_domain(bucket->region));
		if (key[0] == '\0')
			buf_put(&url, '/');
	}
	if (key[0] != '\0')
		buf_put(&url, '/');
	url_escape(&url, key, "/");
	return arena_strdup(arena, buf_text(&url));
}

struct s3_client *s3_client_new(const struct s3_bucket *bucket, struct fetcher *fetcher)
{
	struct s3_client *client = xcalloc(1, sizeof *client);

	client->bucket = *bucket;
	client->fetcher = fetcher;
	return client;
}

void s3_client_free(struct s3_client *client)
{
	if (client == NULL)
		return;
	arena_free(client->arena);
	free(client);
}

static enum code find_credentials(struct s3_client *client, struct err *err)
{
	const struct s3_bucket *bucket = &client->bucket;
	const struct aws_credentials fixed = { bucket->access_key_id, bucket->secret_access_key, NULL };
	OWN_STRUCT(arena) arena = NULL;

	if (client->arena != NULL && clock_boot_ms() - client->found_at_ms < CREDENTIALS_REUSE_MS)
		return CODE_OK;
	arena_free(TAKE(client->arena));
	arena = arena_new();
	client->found_at_ms = clock_boot_ms();
	TRY(aws_credentials(client->fetcher, bucket->access_key_id == NULL ? NULL : &fixed, bucket->region, arena,
			    &client->credentials, err));
	client->arena = TAKE(arena);
	return CODE_OK;
}

/* Buckets with Object Lock require Content-MD5. NULL if OpenSSL is configured without MD5. */
static const char *md5_header(struct span body, struct arena *arena)
{
	uint8_t digest[EVP_MAX_MD_SIZE];
	OWN_BUF text = { 0 };
	size_t len;

	if (EVP_Q_digest(NULL, "MD5", "-fips", body.data, body.len, digest, &len) != 1) {
		ERR_clear_error();
		return NULL;
	}
	buf_base64(&text, digest, len, 0);
	return arena_printf(arena, "Content-MD5: %s", buf_text(&text));
}

enum code s3_send(struct s3_client *client, const struct s3_request *request, struct fetch_answer *out, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *headers[5], *md5 = same_text(request->method, "PUT") ? md5_header(request->body, arena) : NULL;
	struct s3_bucket bucket = client->bucket;
	struct fetch_request http = { .method = request->method,
				      .body = request->body,
				      .max = request->max,
				      .timeout_ms = request->timeout_ms,
				      .headers = headers };
	uint8_t digest[SHA256_DIGEST_LENGTH];

	TRY(aws_endpoint("AWS_ENDPOINT_URL_S3", client->bucket.endpoint, arena, &bucket.endpoint, err));
	http.url = s3_url(&bucket, request->key, arena);
	http.plain = bucket.endpoint != NULL;
	if (request->query != NULL)
		http.url = arena_printf(arena, "%s?%s", http.url, request->query);
	if (request->method != NULL) /* the type that S3 gives an object that has none */
		headers[http.n_headers++] = "Content-Type: binary/octet-stream";
	if (request->header != NULL)
		headers[http.n_headers++] = request->header;
	if (request->precondition != NULL)
		headers[http.n_headers++] = request->precondition;
	if (md5 != NULL)
		headers[http.n_headers++] = md5;
	SHA256(request->body.data, request->body.len, digest);
	headers[http.n_headers++] =
		arena_printf(arena, "x-amz-content-sha256: %s", arena_hex(arena, digest, sizeof digest));
	TRY(find_credentials(client, err));
	TRY(aws_fetch(client->fetcher, &client->credentials, client->bucket.region, "s3", &http, out, err));
	if (out->status == 400 || out->status == 403) /* the credentials may have expired or been revoked */
		client->found_at_ms -= CREDENTIALS_REUSE_MS;
	return CODE_OK;
}

/* A service or a proxy can quote the request. The error reaches the log, and the status of other members, which cannot
 * recognize this node's credentials. */
static const char *without_credentials(const struct s3_client *client, const char *text, struct arena *arena)
{
	const struct aws_credentials *used = &client->credentials;
	const char *const secrets[] = { used->access_key_id, used->secret_access_key, used->session_token };
	struct redactor redactor = { 0 };

	for (size_t i = 0; client->arena != NULL && i < sizeof secrets / sizeof *secrets; i++)
		if (secrets[i] != NULL)
			redactor_add(&redactor, secrets[i], "", arena);
	return redact_string(&redactor, text, arena);
}

const char *s3_error_text(const struct s3_client *client, struct fetch_answer *answer, struct arena *arena)
{
	const char *body = buf_text(&answer->body);
	const char *code = aws_xml_text(body, "Code", arena), *message = aws_xml_text(body, "Message", arena);
	const char *region = fetch_header(answer, "x-amz-bucket-region", arena);
	OWN_BUF text = { 0 };

	if (code == NULL)
		buf_printf(&text, "status %d%s%.*s", answer->status, body[0] == '\0' ? "" : ": ", SHOWN_MAX,
			   without_credentials(client, body, arena));
	else
		buf_printf(&text, "status %d: %.64s: %.*s", answer->status, code, SHOWN_MAX,
			   message == NULL ? "" : without_credentials(client, message, arena));
	if (region == NULL)
		region = aws_xml_text(body, "Region", arena);
	if (region != NULL && region[0] != '\0' && strcmp(region, client->bucket.region) != 0)
		buf_printf(&text, " (the bucket is not in the region \"%s\"; set region = \"%.64s\")",
			   client->bucket.region, region);
	else if (code != NULL && strcmp(code, "PermanentRedirect") == 0)
		buf_printf(&text, " (the bucket is not in the region \"%s\"; set region to the bucket's region)",
			   client->bucket.region);
	else if (code != NULL && strstr(code, "DomainForbidden") != NULL) /* Alibaba OSS and Tencent COS */
		buf_puts(&text, " (with an endpoint, only path-style addresses are supported; use another service)");
	return arena_strdup(arena, buf_text(&text));
}
