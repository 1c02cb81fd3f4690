/* SPDX-License-Identifier: Apache-2.0 */
/* The header's `alg` is believed only as far as it fits the key: a public key never is taken for a shared secret. */
#include "bundle/jws.h"

#include "base/own.h"
#include "bundle/jwk.h"

#include <openssl/ecdsa.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/rsa.h>
#include <string.h>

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

static enum code read_header(struct buf *text, struct arena *arena, const struct algorithm **out, const char **kid,
			     struct err *err)
{
	const struct json *header;
	const char *name;

	if (json_parse(buf_text(text), text->len, arena, &header, NULL) != CODE_OK ||
	    jwk_string(header, "alg", &name, NULL) != CODE_OK || jwk_string(header, "kid", kid, NULL) != CODE_OK)
		return bad(err, "cannot parse the header");
	for (size_t i = 0; i < sizeof algorithms / sizeof algorithms[0]; i++)
		if (strcmp(algorithms[i].name, name) == 0) {
			*out = &algorithms[i];
			return CODE_OK;
		}
	return bad(err, "unsupported signature algorithm");
}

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

static enum code read_parts(const char *token, struct buf parts[PARTS], struct arena *arena, struct jws *out, struct err *err)
{
	*out = (struct jws){ .text = { .data = (const uint8_t *)token } };
	TRY(split(token, parts, &out->text.len, err));
	TRY(read_header(&parts[0], arena, &out->algorithm, &out->kid, err));
	out->claims = (struct span){ arena_memdup(arena, parts[1].data, parts[1].len), parts[1].len };
	out->signature = (struct span){ arena_memdup(arena, parts[2].data, parts[2].len), parts[2].len };
	return CODE_OK;
}

enum code jws_read(const char *token, struct arena *arena, struct jws *out, struct err *err)
{
	struct buf parts[PARTS] = { 0 };
	enum code rc = read_parts(token, parts, arena, out, err);

	for (int i = 0; i < PARTS; i++)
		buf_done(&parts[i]);
	return rc;
}

enum code jws_claims(const struct jws *jws, struct arena *arena, const struct json **out, struct err *err)
{
	return json_parse((const char *)jws->claims.data, jws->claims.len, arena, out, NULL) == CODE_OK
		       ? CODE_OK
		       : bad(err, "cannot parse the claims");
}

enum code jws_verify(const char *token, const struct json *keys, struct arena *arena, const struct json **claims,
		     struct err *err)
{
	const struct json *list = json_get(keys, "keys");
	struct jws jws;

	TRY(jws_read(token, arena, &jws, err));
	for (const struct json *at = list == NULL ? NULL : list->first; at != NULL; at = at->next) {
		OWN_JWK jwk = { 0 };

		if (jwk_read(at, true, arena, &jwk, NULL) == CODE_OK && jwk.key != NULL && strcmp(jwk.kid, jws.kid) == 0 && jws_is_signed_by(&jws, jwk.key))
			return jws_claims(&jws, arena, claims, err);
	}
	return err_set(err, CODE_PERMISSION_DENIED, "the token is not signed by any known key");
}
