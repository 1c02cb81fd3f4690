/* SPDX-License-Identifier: Apache-2.0 */
/* The header's `alg` must fit the key, so a public key is never taken for a shared secret. Every verifier reads tokens
 * through this file, which rejects those that two JWT libraries could understand differently. */
#include "bundle/jws.h"

#include "base/own.h"
#include "base/string_list.h"
#include "bundle/jwk.h"

#include <math.h>
#include <openssl/ecdsa.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/rsa.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

OWNABLE(ECDSA_SIG, ECDSA_SIG_free)
OWNABLE(EVP_MD_CTX, EVP_MD_CTX_free)

enum { PARTS = 3 }; /* header, claims, signature */

struct algorithm {
	const char *name, *digest;
	size_t width; /* of each of an ECDSA signature's two numbers; 0: RSA */
};

static const struct algorithm algorithms[] = {
	{ "RS256", "SHA256", 0 },  { "RS384", "SHA384", 0 },  { "RS512", "SHA512", 0 },
	{ "ES256", "SHA256", 32 }, { "ES384", "SHA384", 48 }, { "ES512", "SHA512", 66 },
	{ "PS256", "SHA256", 0 },  { "PS384", "SHA384", 0 },  { "PS512", "SHA512", 0 },
};

static enum code bad(struct err *err, const char *what)
{
	return err_set(err, CODE_INVALID_ARGUMENT, "the token is not a valid JWT: %s", what);
}

static enum code split(const char *token, struct buf parts[PARTS], size_t *signed_len, struct err *err)
{
	for (int i = 0; i < PARTS; i++) {
		size_t len = strcspn(token, ".");

		if ((token[len] == '\0') != (i == PARTS - 1) || buf_unbase64(&parts[i], token, len, 1) == 0)
			return bad(err, "expected three base64url-encoded parts");
		if (i < PARTS - 1)
			*signed_len += len + (i > 0);
		token += len + 1;
	}
	return CODE_OK;
}

/* --- unambiguous JSON --- */

static enum code check_names(const struct json *object, struct arena *arena, struct err *err)
{
	const char **names = arena_alloc(arena, object->n * sizeof *names);
	size_t n = 0;

	for (const struct json *member = object->first; member != NULL; member = member->next) {
		if (strlen(member->name) != member->name_len)
			return bad(err, "a member name contains a NUL character");
		names[n++] = member->name;
	}
	return strings_sort_unique(names, n) == n ? CODE_OK : bad(err, "a JSON object has a duplicate member");
}

/* Parsers keep either the first or the last duplicate, and differ on numbers beyond a double's range. */
static enum code check_json(const struct json *root, struct arena *arena, struct err *err)
{
	OWN_BUF pending = { 0 }; /* a stack of the first items of unvisited arrays and objects */

	buf_append(&pending, &root, sizeof(struct json *));
	while (pending.len > 0) {
		const struct json *at;

		pending.len -= sizeof(struct json *);
		memcpy(&at, pending.data + pending.len, sizeof(struct json *));
		for (; at != NULL; at = at->next) {
			if (at->kind == JSON_NUMBER && isinf(strtod(at->text, NULL)))
				return bad(err, "a number is out of range");
			if (at->kind == JSON_OBJECT)
				TRY(check_names(at, arena, err));
			if (at->first != NULL)
				buf_append(&pending, &at->first, sizeof(struct json *));
		}
	}
	return CODE_OK;
}

/* Returns NULL for a member that is absent or null. */
static const struct json *member_of(const struct json *object, const char *name)
{
	const struct json *value = json_get(object, name);

	return value != NULL && value->kind != JSON_NULL ? value : NULL;
}

/* --- the header --- */

/* RFC 7515, section 4.1.9: `typ` is a media type, so case and the prefix do not matter. */
static bool is_jwt_type(const char *type, const char *also)
{
	static const char prefix[] = "application/";

	if (strncasecmp(type, prefix, strlen(prefix)) == 0)
		type += strlen(prefix);
	return strcasecmp(type, "JWT") == 0 || strcasecmp(type, "JOSE") == 0 || strcasecmp(type, also) == 0;
}

static enum code check_parameters(const struct json *header, const char *other_type, struct err *err)
{
	const struct json *encoded = member_of(header, "b64");
	const char *type;

	if (json_get(header, "crit") != NULL)
		return bad(err, "critical header extensions (\"crit\") are not supported");
	if (encoded != NULL && (encoded->kind != JSON_BOOL || !encoded->truth))
		return bad(err, "unencoded payloads (\"b64\") are not supported");
	if (member_of(header, "typ") != NULL &&
	    (jwk_string(header, "typ", &type, NULL) != CODE_OK || !is_jwt_type(type, other_type)))
		return bad(err, "the header \"typ\" must be \"JWT\" or \"JOSE\"");
	return CODE_OK;
}

static enum code read_header(struct buf *text, const char *other_type, struct arena *arena,
			     const struct algorithm **out, const char **kid, struct err *err)
{
	const struct json *header;
	const char *name;

	if (json_parse(buf_text(text), text->len, arena, &header, NULL) != CODE_OK ||
	    jwk_string(header, "alg", &name, NULL) != CODE_OK || jwk_string(header, "kid", kid, NULL) != CODE_OK)
		return bad(err, "cannot parse the header");
	TRY(check_json(header, arena, err));
	TRY(check_parameters(header, other_type, err));
	for (size_t i = 0; i < sizeof algorithms / sizeof algorithms[0]; i++)
		if (strcmp(algorithms[i].name, name) == 0) {
			*out = &algorithms[i];
			return CODE_OK;
		}
	return bad(err, "unsupported signature algorithm");
}

/* --- the signature --- */

/* ECDSA's two numbers as OpenSSL wants them; `signature` may be anything. */
static bool to_der(struct span signature, size_t width, struct buf *out)
{
	OWN(ECDSA_SIG) numbers = ECDSA_SIG_new();
	BIGNUM *r, *s;
	uint8_t *at;
	int len;

	if (signature.len != 2 * width)
		return false;
	r = BN_bin2bn(signature.data, (int)width, NULL);
	s = BN_bin2bn(signature.data + width, (int)width, NULL);
	ECDSA_SIG_set0(numbers, r, s); /* they are its own now */
	len = i2d_ECDSA_SIG(numbers, NULL);
	buf_reserve(out, (size_t)len);
	at = out->data;
	out->len = (size_t)i2d_ECDSA_SIG(numbers, &at);
	return true;
}

bool jws_is_signed_by(const struct jws *jws, EVP_PKEY *key)
{
	const struct algorithm *algorithm = jws->algorithm;
	struct span signature = jws->signature;
	OWN(EVP_MD_CTX) context = EVP_MD_CTX_new();
	OWN_BUF der = { 0 };
	EVP_PKEY_CTX *of_key;
	bool good;

	if (!EVP_PKEY_is_a(key, algorithm->width == 0 ? "RSA" : "EC"))
		return false;
	if (algorithm->width > 0) {
		if ((size_t)(EVP_PKEY_get_bits(key) + 7) / 8 != algorithm->width ||
		    !to_der(signature, algorithm->width, &der))
			return false;
		signature = (struct span){ der.data, der.len };
	}
	good = EVP_DigestVerifyInit_ex(context, &of_key, algorithm->digest, NULL, NULL, key, NULL) == 1 &&
	       (algorithm->name[0] != 'P' || EVP_PKEY_CTX_set_rsa_padding(of_key, RSA_PKCS1_PSS_PADDING) == 1) &&
	       EVP_DigestVerify(context, signature.data, signature.len, jws->text.data, jws->text.len) == 1;
	ERR_clear_error();
	return good;
}

static enum code read_parts(const char *token, const char *other_type, struct buf parts[PARTS], struct arena *arena,
			    struct jws *out, struct err *err)
{
	*out = (struct jws){ .text = { .data = (const uint8_t *)token } };
	TRY(split(token, parts, &out->text.len, err));
	TRY(read_header(&parts[0], other_type, arena, &out->algorithm, &out->kid, err));
	out->claims = (struct span){ arena_memdup(arena, parts[1].data, parts[1].len), parts[1].len };
	out->signature = (struct span){ arena_memdup(arena, parts[2].data, parts[2].len), parts[2].len };
	return CODE_OK;
}

enum code jws_read_as(const char *token, const char *other_type, struct arena *arena, struct jws *out, struct err *err)
{
	struct buf parts[PARTS] = { 0 };
	enum code rc = read_parts(token, other_type, parts, arena, out, err);

	for (int i = 0; i < PARTS; i++)
		buf_done(&parts[i]);
	return rc;
}

enum code jws_read(const char *token, struct arena *arena, struct jws *out, struct err *err)
{
	return jws_read_as(token, "JWT", arena, out, err);
}

/* --- the claims --- */

static bool is_string(const struct json *value)
{
	return value->kind == JSON_STRING;
}

static bool is_audience(const struct json *value)
{
	for (const struct json *item = value->first; item != NULL; item = item->next)
		if (!is_string(item))
			return false;
	return is_string(value) || value->kind == JSON_ARRAY;
}

/* Other verifiers convert it to 64 bits. */
static bool is_time(const struct json *value)
{
	return value->kind == JSON_NUMBER && fabs(strtod(value->text, NULL)) < 9e18;
}

/* Every verifier requires an expiry, and has its own text for one that is no number. */
static bool is_expiry(const struct json *value)
{
	return value->kind != JSON_NUMBER || is_time(value);
}

enum code jws_claims(const struct jws *jws, struct arena *arena, const struct json **out, struct err *err)
{
	static const struct {
		const char *name, *expected;
		bool (*is_valid)(const struct json *value);
	} registered[] = {
		{ "iss", "a string", is_string },          { "sub", "a string", is_string },
		{ "jti", "a string", is_string },          { "aud", "a string or a list of strings", is_audience },
		{ "exp", "a time in seconds", is_expiry }, { "nbf", "a time in seconds", is_time },
		{ "iat", "a time in seconds", is_time },
	};
	const struct json *claims;

	if (json_parse((const char *)jws->claims.data, jws->claims.len, arena, &claims, NULL) != CODE_OK ||
	    claims->kind != JSON_OBJECT)
		return bad(err, "cannot parse the claims");
	TRY(check_json(claims, arena, err));
	for (size_t i = 0; i < sizeof registered / sizeof registered[0]; i++) {
		const struct json *value = member_of(claims, registered[i].name);

		if (value != NULL && !registered[i].is_valid(value))
			return bad(err, arena_printf(arena, "the claim \"%s\" is not %s", registered[i].name,
						     registered[i].expected));
	}
	*out = claims;
	return CODE_OK;
}

enum code jws_verify(const char *token, const struct json *keys, struct arena *arena, const struct json **claims,
		     struct err *err)
{
	const struct json *list = json_get(keys, "keys");
	struct jws jws;

	TRY(jws_read(token, arena, &jws, err));
	for (const struct json *at = list == NULL ? NULL : list->first; at != NULL; at = at->next) {
		OWN_JWK jwk = { 0 };

		if (jwk_read(at, true, arena, &jwk, NULL) == CODE_OK && jwk.key != NULL &&
		    strcmp(jwk.kid, jws.kid) == 0 && jws_is_signed_by(&jws, jwk.key))
			return jws_claims(&jws, arena, claims, err);
	}
	return err_set(err, CODE_PERMISSION_DENIED, "the token is not signed by any known key");
}

const char *jws_algorithm_name(const struct jws *jws)
{
	return jws->algorithm->name;
}
