/* SPDX-License-Identifier: Apache-2.0 */
/* Signatures of others' tokens: those that ca/jwt.c makes, by each kind of key, and what is left of them when somebody has touched them. */
#include "bundle/jwk.h"
#include "bundle/jws.h"
#include "ca/jwt.h"
#include "lib/pki.h"
#include "lib/test.h"

#include <stdlib.h>

OWNABLE_STRUCT(jwt_authority, jwt_authority_free)

static const int64_t now_s = 1800000000;

static const struct json *document(EVP_PKEY *const *keys, size_t n, struct arena *arena)
{
	const struct json *out;
	OWN_BUF text = { 0 };
	struct err err = { 0 };

	buf_puts(&text, "{\"keys\":[{\"kty\":\"none\"}");
	for (size_t i = 0; i < n; i++) {
		buf_puts(&text, ",{");
		CHECK_CODE(jwk_put(&text, keys[i], "kid", &err), CODE_OK);
		buf_put(&text, '}');
	}
	buf_puts(&text, "]}");
	CHECK_CODE(json_parse(buf_text(&text), text.len, arena, &out, &err), CODE_OK);
	return out;
}

static const char *issue(EVP_PKEY *key, struct arena *arena)
{
	const struct jwt_request request = { .spiffe_id = "spiffe://example.org/a",
					     .audience = (const char *const[]){ "b" },
					     .n_audience = 1,
					     .ttl_s = 60,
					     .now_s = now_s };
	OWN_STRUCT(jwt_authority) authority = NULL;
	OWN_STRUCT(key) signing = NULL;
	struct jwt_svid svid;
	struct err err = { 0 };

	CHECK_CODE(key_of_pair(key, &signing, &err), CODE_OK);
	CHECK_CODE(jwt_authority_new(signing, "kid", now_s + 60, &authority, &err), CODE_OK);
	CHECK_CODE(jwt_issue(authority, &request, arena, &svid, &err), CODE_OK);
	return svid.token;
}

TEST(the_key_that_has_signed_is_found)
{
	static const char *const kinds[] = { "P-256", "P-384", "RSA-2048" };
	enum { KINDS = sizeof kinds / sizeof kinds[0] };
	OWN_STRUCT(arena) arena = arena_new();
	EVP_PKEY *keys[KINDS];
	struct err err = { 0 };

	for (size_t i = 0; i < KINDS; i++)
		keys[i] = pki_key(kinds[i]);
	for (size_t i = 0; i < KINDS; i++) {
		const char *token = issue(keys[i], arena);
		const struct json *claims;
		char *touched = arena_strdup(arena, token);

		CHECK_CODE(jws_verify(token, document(keys, KINDS, arena), arena, &claims, &err), CODE_OK);
		CHECK_STR(json_get(claims, "sub")->text, "spiffe://example.org/a");
		CHECK_CODE(jws_verify(token, document(&keys[(i + 1) % KINDS], 1, arena), arena, &claims, &err),
			   CODE_PERMISSION_DENIED);
		for (size_t at = 0; at < strlen(token); at += 7) {
			touched[at] = token[at] == 'A' ? 'B' : 'A';
			CHECK(jws_verify(touched, document(keys, KINDS, arena), arena, &claims, &err) != CODE_OK);
			touched[at] = token[at];
		}
	}
	for (size_t i = 0; i < KINDS; i++)
		EVP_PKEY_free(keys[i]);
}

TEST(what_is_no_token_is_refused)
{
	static const char *const tokens[] = {
		"",
		".",
		"..",
		"a.b.c",
		"e30.e30",
		"e30.e30.",
		"e30.e30.e30.e30",
		"eyJhbGciOiJub25lIn0.e30.",                      /* {"alg":"none"} */
		"eyJhbGciOiJIUzI1NiIsImtpZCI6ImtpZCJ9.e30.AAAA", /* {"alg":"HS256","kid":"kid"} */
		"WzFd.e30.AAAA",                                 /* [1] */
	};
	OWN_STRUCT(arena) arena = arena_new();
	EVP_PKEY *key = pki_key("P-256");
	const struct json *keys = document(&key, 1, arena), *claims;
	struct err err = { 0 };

	for (size_t i = 0; i < sizeof tokens / sizeof tokens[0]; i++)
		CHECK_CODE(jws_verify(tokens[i], keys, arena, &claims, &err), CODE_INVALID_ARGUMENT);
	CHECK_CODE(jws_verify(issue(key, arena), keys->first, arena, &claims, &err),
		   CODE_PERMISSION_DENIED); /* it has no `keys` */
	EVP_PKEY_free(key);
}
