/* SPDX-License-Identifier: Apache-2.0 */
/* Nothing is kept between two calls. */
#include "publish/gcp.h"

#include "base/clock.h"
#include "base/gojson.h"
#include "base/json_file.h"
#include "base/json_writer.h"
#include "base/text_file.h"
#include "base/url.h"
#include "ca/key.h"

#include <stdlib.h>
#include <string.h>

enum {
	ANSWER_MAX = 64 << 10,
	TOKEN_MS = 15 * 1000,
	METADATA_MS = 5 * 1000, /* of this machine: it answers soon, or is not there */
	VALID_S = 3600,         /* the longest that Google takes */
	SKEW_S = 10,            /* its clock may be behind ours */
	SHOWN_MAX = 256,
};

#define SCOPE "https://www.googleapis.com/auth/devstorage.read_write"

struct account {
	const char *path, *email, *key_id, *key, *token_uri;
};

static const char *text_of(const struct json *object, const char *name) /* NULL: not there, or empty */
{
	const struct json *value = json_get(object, name);

	return value == NULL || value->kind != JSON_STRING || value->len == 0 ? NULL : value->text;
}

const char *gcp_complaint(const char *text, struct arena *arena)
{
	const struct json *doc, *error;
	const char *message;

	if (json_parse(text, strlen(text), arena, &doc, NULL) == CODE_OK && (error = json_get(doc, "error")) != NULL) {
		if ((message = text_of(error, "message")) != NULL)
			return arena_strndup(arena, message, strnlen(message, SHOWN_MAX));
		if ((message = text_of(doc, "error")) != NULL && text_of(doc, "error_description") != NULL)
			return arena_printf(arena, "%.64s: %.*s", message, SHOWN_MAX,
					    text_of(doc, "error_description"));
	}
	return arena_strndup(arena, text, strnlen(text, SHOWN_MAX));
}

/* --- the account's key --- */

static enum code read_account(const char *path, struct arena *arena, struct account *out, struct err *err)
{
	const struct json *doc;
	const char *type;
	struct span text;

	if (text_file_read_secret(path, TEXT_FILE_MAX, arena, &text, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "cannot read the service account key");
	if (json_file_parse(text, path, arena, &doc, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "cannot parse the service account key %s", path);
	type = text_of(doc, "type");
	if (type == NULL || strcmp(type, "service_account") != 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "%s is not a service account key (its type is \"%.64s\"); create one with `gcloud iam "
			       "service-accounts keys create`",
			       path, type == NULL ? "" : type);
	*out = (struct account){ path, text_of(doc, "client_email"), text_of(doc, "private_key_id"),
				 text_of(doc, "private_key"), text_of(doc, "token_uri") };
	if (out->email == NULL || out->key == NULL || out->token_uri == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "%s must contain client_email, private_key and token_uri",
			       path);
	return CODE_OK;
}

/* RS256 over `text`, appended in base64url. */
static enum code sign(const struct account *account, struct buf *text, struct err *err)
{
	const struct span pem = { (const uint8_t *)account->key, strlen(account->key) };
	OWN_STRUCT(key) key = NULL;
	OWN(EVP_PKEY) pair = NULL;
	uint8_t signature[SIGNATURE_MAX];
	size_t len;

	if (key_parse_pem(pem, account->path, &pair, err) != CODE_OK || !EVP_PKEY_is_a(pair, "RSA") ||
	    key_of_pair(pair, &key, err) != CODE_OK ||
	    key_sign_jws(key, buf_span(text), signature, &len, err) != CODE_OK)
		return err_set(err, CODE_INVALID_ARGUMENT, "private_key in %s is not a PEM-encoded RSA key",
			       account->path);
	buf_put(text, '.');
	buf_base64(text, signature, len, 1);
	return CODE_OK;
}

static enum code assertion(const struct account *account, struct buf *out, struct err *err)
{
	int64_t now_s = clock_wall_s() - SKEW_S;
	OWN_BUF header = { 0 }, claims = { 0 };

	json_write_object(&header, J_STR("alg", "RS256"), J_STR("typ", "JWT"),
			  J_IF(account->key_id != NULL, J_STR("kid", account->key_id)));
	json_write_object(&claims, J_STR("iss", account->email), J_STR("aud", account->token_uri),
			  J_STR("scope", SCOPE), J_NUM("iat", now_s), J_NUM("exp", now_s + VALID_S));
	buf_base64(out, header.data, header.len, 1);
	buf_put(out, '.');
	buf_base64(out, claims.data, claims.len, 1);
	return sign(account, out, err);
}

/* --- the token --- */

static enum code ask(struct fetcher *fetcher, const struct fetch_request *request, struct arena *arena,
		     const char **out, struct err *err)
{
	OWN_FETCH_ANSWER answer = { 0 };
	const struct json *doc;

	if (fetch(fetcher, request, &answer, err) != CODE_OK)
		return err_wrap(err, err->code, "%s", request->url);
	if (answer.status != 200)
		return err_set(err, CODE_UNAVAILABLE, "%s: status %d: %s", request->url, answer.status,
			       gcp_complaint(buf_text(&answer.body), arena));
	if (json_parse(buf_text(&answer.body), answer.body.len, arena, &doc, NULL) != CODE_OK ||
	    (*out = text_of(doc, "access_token")) == NULL)
		return err_set(err, CODE_UNAVAILABLE, "%s: the response contains no access token", request->url);
	return CODE_OK;
}

static enum code by_key(struct fetcher *fetcher, const char *path, struct arena *arena, const char **out,
			struct err *err)
{
	static const char *const headers[] = { "Content-Type: application/x-www-form-urlencoded" };
	OWN_BUF form = { 0 }, jwt = { 0 };
	struct account account = { 0 };

	TRY(read_account(path, arena, &account, err));
	TRY(assertion(&account, &jwt, err));
	buf_puts(&form, "grant_type=urn%3Aietf%3Aparams%3Aoauth%3Agrant-type%3Ajwt-bearer&assertion=");
	buf_append(&form, jwt.data, jwt.len);
	return ask(fetcher,
		   &(struct fetch_request){ .url = account.token_uri,
					    .method = "POST",
					    .body = { form.data, form.len },
					    .headers = headers,
					    .n_headers = 1,
					    .max = ANSWER_MAX,
					    .timeout_ms = TOKEN_MS },
		   arena, out, err);
}

static enum code by_instance(struct fetcher *fetcher, struct arena *arena, const char **out, struct err *err)
{
	static const char *const headers[] = { "Metadata-Flavor: Google" };
	const char *host = getenv("GCE_METADATA_HOST");
	const struct fetch_request request = {
		.url = arena_printf(arena, "http://%s/computeMetadata/v1/instance/service-accounts/default/token",
				    host == NULL || host[0] == '\0' ? "metadata.google.internal" : host),
		.headers = headers,
		.n_headers = 1,
		.max = ANSWER_MAX,
		.timeout_ms = METADATA_MS,
		.plain = true,
		.direct = true,
	};

	if (ask(fetcher, &request, arena, out, err) != CODE_OK)
		return err_wrap(err, err->code,
				"no Google credentials found: neither service_account_file nor "
				"GOOGLE_APPLICATION_CREDENTIALS is set, and the metadata server provided none");
	return CODE_OK;
}

static const char *key_file(const char *given) /* NULL: none */
{
	const char *named = getenv("GOOGLE_APPLICATION_CREDENTIALS");

	return given != NULL ? given : named != NULL && named[0] != '\0' ? named : NULL;
}

enum code gcp_check(const char *file, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct account account;

	file = key_file(file);
	return file == NULL ? CODE_OK : read_account(file, arena, &account, err);
}

enum code gcp_token(struct fetcher *fetcher, const char *file, struct arena *arena, const char **out, struct err *err)
{
	file = key_file(file);
	return file != NULL ? by_key(fetcher, file, arena, out, err) : by_instance(fetcher, arena, out, err);
}
