/* SPDX-License-Identifier: Apache-2.0 */
/* Builds the canonical form of a request. OpenSSL computes the digests and the MACs. */
#include "publish/aws_signature.h"

#include "base/host_name.h"
#include "base/url.h"
#include "ca/crypto.h"

#include <ctype.h>
#include <openssl/hmac.h>
#include <openssl/sha.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define ALGORITHM "AWS4-HMAC-SHA256"
#define BODY_DIGEST "x-amz-content-sha256:"

enum { ADDED_HEADERS = 4 };

static const char *hex_digest(const void *data, size_t len, struct arena *arena)
{
	uint8_t digest[SHA256_DIGEST_LENGTH];

	SHA256(data, len, digest);
	return arena_hex(arena, digest, sizeof digest);
}

/* Like AWS's SDKs, this omits the default port. */
static const char *host_header(const struct url *url, struct arena *arena)
{
	const char *port = host_port(url->host);
	size_t len = strlen(url->host);

	if (port != NULL && (port[0] == '\0' || strcmp(port, strcmp(url->scheme, "http") == 0 ? "80" : "443") == 0))
		len -= strlen(port) + 1;
	return arena_printf(arena, "Host: %.*s", (int)len, url->host);
}

/* Turns "Name:  a  b " into "name:a b". */
static const char *canonical_header(const char *header, struct arena *arena)
{
	char *out = arena_strdup(arena, header);
	size_t len = 0;

	for (; *header != ':'; header++)
		out[len++] = (char)tolower((unsigned char)*header);
	out[len++] = ':';
	for (header += 1 + strspn(header + 1, " "); *header != '\0'; header++)
		if (*header != ' ' || (header[1] != ' ' && header[1] != '\0'))
			out[len++] = *header;
	out[len] = '\0';
	return out;
}

static int by_name(const void *a, const void *b)
{
	const char *left = *(const char *const *)a, *right = *(const char *const *)b;
	size_t left_len = strcspn(left, ":"), right_len = strcspn(right, ":");
	int order = strncmp(left, right, left_len < right_len ? left_len : right_len);

	return order != 0 ? order : (left_len > right_len) - (left_len < right_len);
}

/* Returns the digest of the canonical request, and appends the names of the signed headers to `names`. */
static const char *request_digest(const struct fetch_request *request, const struct url *url, const char *service,
				  struct buf *names, struct arena *arena)
{
	const char **headers = arena_alloc(arena, request->n_headers * sizeof *headers);
	const char *path = url->path[0] != '\0' ? url->path : "/", *body_digest = NULL;
	OWN_BUF text = { 0 };

	buf_printf(&text, "%s\n", request->method != NULL ? request->method : "GET");
	if (strcmp(service, "s3") == 0)
		buf_printf(&text, "%s", path);
	else /* all other services escape the path a second time */
		url_escape(&text, path, "/");
	buf_printf(&text, "\n%s\n", url->has_query ? url->query : "");

	for (size_t i = 0; i < request->n_headers; i++)
		headers[i] = canonical_header(request->headers[i], arena);
	qsort(headers, request->n_headers, sizeof *headers, by_name);
	for (size_t i = 0; i < request->n_headers; i++) {
		buf_printf(&text, "%s\n", headers[i]);
		buf_printf(names, "%s%.*s", i > 0 ? ";" : "", (int)strcspn(headers[i], ":"), headers[i]);
		if (strncmp(headers[i], BODY_DIGEST, strlen(BODY_DIGEST)) == 0)
			body_digest = headers[i] + strlen(BODY_DIGEST);
	}
	if (body_digest == NULL)
		body_digest = hex_digest(request->body.data, request->body.len, arena);
	buf_printf(&text, "\n%s\n%s", buf_text(names), body_digest);
	return hex_digest(text.data, text.len, arena);
}

/* The MAC of each text is the key for the next text. Returns the last MAC in hex, or NULL if OpenSSL fails. */
static const char *mac_chain(const char *secret, const char *const *texts, struct arena *arena)
{
	char *first = arena_printf(arena, "AWS4%s", secret);
	uint8_t macs[2][SHA256_DIGEST_LENGTH];
	const void *key = first;
	size_t len = strlen(first);
	const char *hex;

	for (size_t i = 0; texts[i] != NULL && key != NULL; i++) {
		key = HMAC(digest_md(DIGEST_SHA256), key, (int)len, (const uint8_t *)texts[i], strlen(texts[i]),
			   macs[i % 2], NULL);
		len = SHA256_DIGEST_LENGTH;
	}
	hex = key != NULL ? arena_hex(arena, key, len) : NULL;
	OPENSSL_cleanse(first, strlen(first));
	OPENSSL_cleanse(macs, sizeof macs);
	return hex;
}

static bool has_line_break(const char *text)
{
	return text != NULL && strpbrk(text, "\r\n") != NULL;
}

enum code aws_sign(struct fetch_request *request, const struct aws_credentials *credentials, const char *region,
		   const char *service, int64_t now_s, struct arena *arena, struct err *err)
{
	const char **headers = arena_alloc(arena, (request->n_headers + ADDED_HEADERS) * sizeof *headers);
	const char *day, *scope, *text, *signature;
	struct fetch_request result = *request;
	char moment[sizeof "20060102T150405Z"] = "";
	time_t now = now_s;
	OWN_BUF names = { 0 };
	struct url url;
	struct tm tm;

	if (has_line_break(credentials->access_key_id) || has_line_break(credentials->session_token))
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "the AWS access key ID or session token contains a line break; remove it");
	TRY(url_parse(request->url, arena, &url, err));
	if (gmtime_r(&now, &tm) == NULL || strftime(moment, sizeof moment, "%Y%m%dT%H%M%SZ", &tm) == 0)
		return err_set(err, CODE_INTERNAL, "cannot sign a request to AWS: the system clock is wrong");

	for (size_t i = 0; i < request->n_headers; i++)
		headers[i] = request->headers[i];
	result.headers = headers;
	headers[result.n_headers++] = host_header(&url, arena);
	headers[result.n_headers++] = arena_printf(arena, "X-Amz-Date: %s", moment);
	if (credentials->session_token != NULL)
		headers[result.n_headers++] =
			arena_printf(arena, "x-amz-security-token: %s", credentials->session_token);

	day = arena_strndup(arena, moment, strcspn(moment, "T"));
	scope = arena_printf(arena, "%s/%s/%s/aws4_request", day, region, service);
	text = arena_printf(arena, ALGORITHM "\n%s\n%s\n%s", moment, scope,
			    request_digest(&result, &url, service, &names, arena));
	signature = mac_chain(credentials->secret_access_key,
			      (const char *[]){ day, region, service, "aws4_request", text, NULL }, arena);
	if (signature == NULL)
		return err_set(err, CODE_INTERNAL, "cannot sign a request to AWS: OpenSSL has no HMAC-SHA256");
	headers[result.n_headers++] =
		arena_printf(arena, "Authorization: " ALGORITHM " Credential=%s/%s, SignedHeaders=%s, Signature=%s",
			     credentials->access_key_id, scope, buf_text(&names), signature);
	*request = result;
	return CODE_OK;
}
