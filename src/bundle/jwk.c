/* SPDX-License-Identifier: Apache-2.0 */
/* Public keys go through OpenSSL in both directions, so a point that is not on its curve gets nowhere. */
#include "bundle/jwk.h"

#include "base/json_writer.h"
#include "base/own.h"
#include "base/span_text.h"
#include "bundle/pem.h"
#include "ca/trust_check.h"

#include <openssl/bn.h>
#include <openssl/core_names.h>
#include <openssl/err.h>
#include <openssl/param_build.h>
#include <openssl/x509.h>
#include <string.h>

#define JOSE "go-jose/go-jose: "
#define MISMATCH JOSE "invalid JWK, public keys in key and x5c fields do not match"

OWNABLE(X509, X509_free)
OWNABLE(EVP_PKEY, EVP_PKEY_free)
OWNABLE(EVP_PKEY_CTX, EVP_PKEY_CTX_free)
OWNABLE(OSSL_PARAM_BLD, OSSL_PARAM_BLD_free)
OWNABLE(OSSL_PARAM, OSSL_PARAM_free)
OWNABLE(BIGNUM, BN_free)

struct curve {
	const char *jose, *openssl;
	size_t width; /* bytes of a coordinate */
};

static const struct curve curves[] = {
	{ "P-256", "prime256v1", 32 },
	{ "P-384", "secp384r1", 48 },
	{ "P-521", "secp521r1", 66 },
};

/* ---- reading ---- */

void jwk_done(struct jwk *jwk)
{
	EVP_PKEY_free(jwk->key);
}

static enum code bad(struct err *err, const char *text)
{
	ERR_clear_error();
	return err_set(err, CODE_INVALID_ARGUMENT, "%s", text);
}

static enum code unknown_type(struct err *err)
{
	return err_set(err, CODE_UNIMPLEMENTED, JOSE "unsupported key type/format");
}

enum code jwk_not_of_type(const struct json *value, const char *type, struct err *err)
{
	return err_set(err, CODE_INVALID_ARGUMENT,
		       "json: cannot unmarshal %s into Go value of type %s",
		       json_kind_name(value), type);
}

enum code jwk_string(const struct json *entry, const char *name, const char **out, struct err *err)
{
	const struct json *value = json_get(entry, name);

	*out = "";
	if (value == NULL || value->kind == JSON_NULL)
		return CODE_OK;
	if (value->kind != JSON_STRING)
		return jwk_not_of_type(value, "string", err);
	if (strlen(value->text) != value->len)
		return bad(err, "a string contains a NUL character");
	*out = value->text;
	return CODE_OK;
}

static size_t first_illegal(const char *text, bool url)
{
	static const char both[] = "\r\nABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
	size_t at = 0;

	while (text[at] != '\0' && (strchr(both, text[at]) != NULL || strchr(url ? "-_" : "+/", text[at]) != NULL))
		at++;
	return at;
}

/* Line ends do not count, as in Go: `base64` puts them there, and scripts leave them in. */
static bool unbase64(struct buf *out, const char *text, size_t len, bool url)
{
	OWN_BUF whole = { 0 };

	if (memchr(text, '\n', len) == NULL && memchr(text, '\r', len) == NULL)
		return buf_unbase64(out, text, len, url);
	for (size_t i = 0; i < len; i++)
		if (text[i] != '\n' && text[i] != '\r')
			buf_put(&whole, (uint8_t)text[i]);
	return buf_unbase64(out, buf_text(&whole), whole.len, url);
}

/* A member in base64url. `*there` tells an empty value from none. */
static enum code get_bytes(const struct json *entry, const char *name, struct buf *out, bool *there, struct err *err)
{
	const char *text;

	TRY(jwk_string(entry, name, &text, err));
	*there = text[0] != '\0';
	if (*there && !unbase64(out, text, strlen(text), true))
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "illegal base64 data at input byte %zu",
			       first_illegal(text, true));
	return CODE_OK;
}

/* x5c: the first certificate is kept; all are parsed, unless only that one counts. */
static enum code read_x5c(const struct json *entry, bool first_only, struct arena *arena, struct jwk *jwk,
			  struct err *err)
{
	static const char failed[] = JOSE "failed to unmarshal x5c field";
	const struct json *list = json_get(entry, "x5c");

	if (list == NULL || list->kind == JSON_NULL)
		return CODE_OK;
	if (list->kind != JSON_ARRAY)
		return jwk_not_of_type(list, "[]string", err);
	for (const struct json *item = list->first; item != NULL && !(first_only && jwk->n_certs > 0);
	     item = item->next) {
		OWN_BUF der = { 0 };

		if (item->kind != JSON_STRING)
			return jwk_not_of_type(item, "string", err);
		if (!unbase64(&der, item->text, item->len, false))
			return err_set(err, CODE_INVALID_ARGUMENT, "%s: illegal base64 data at input byte %zu", failed,
				       first_illegal(item->text, false));
		if (pem_check_cert((struct span){ der.data, der.len }, err) != CODE_OK)
			return err_wrap(err, CODE_INVALID_ARGUMENT, failed);
		if (jwk->n_certs++ == 0)
			jwk->cert = (struct span){ arena_memdup(arena, der.data, der.len), der.len };
	}
	return CODE_OK;
}

/* A public key of numbers. NULL: they make none. */
static EVP_PKEY *key_of(const char *type, OSSL_PARAM *params)
{
	OWN(EVP_PKEY_CTX) ctx = EVP_PKEY_CTX_new_from_name(NULL, type, NULL);
	EVP_PKEY *key = NULL;

	if (ctx == NULL || params == NULL || EVP_PKEY_fromdata_init(ctx) != 1 ||
	    EVP_PKEY_fromdata(ctx, &key, EVP_PKEY_PUBLIC_KEY, params) != 1)
		return NULL;
	return key;
}

static enum code read_ec(const struct json *entry, struct jwk *jwk, struct err *err)
{
	const struct curve *curve = NULL;
	OWN(OSSL_PARAM_BLD) build = OSSL_PARAM_BLD_new();
	OWN(OSSL_PARAM) params = NULL;
	OWN_BUF x = { 0 };
	OWN_BUF y = { 0 };
	OWN_BUF point = { 0 };
	bool has_x, has_y;
	const char *crv;

	TRY(jwk_string(entry, "crv", &crv, err));
	TRY(get_bytes(entry, "x", &x, &has_x, err));
	TRY(get_bytes(entry, "y", &y, &has_y, err));
	for (size_t i = 0; i < sizeof curves / sizeof curves[0]; i++)
		if (strcmp(crv, curves[i].jose) == 0)
			curve = &curves[i];
	if (curve == NULL)
		return err_set(err, CODE_UNIMPLEMENTED, JOSE "unsupported elliptic curve '%s'",
			       crv);
	if (!has_x || !has_y)
		return bad(err, JOSE "invalid EC key, missing x/y values");
	if (x.len != curve->width)
		return bad(err, JOSE "invalid EC public key, wrong length for x");
	if (y.len != curve->width)
		return bad(err, JOSE "invalid EC public key, wrong length for y");
	buf_put(&point, 4); /* uncompressed */
	buf_append(&point, x.data, x.len);
	buf_append(&point, y.data, y.len);
	OSSL_PARAM_BLD_push_utf8_string(build, OSSL_PKEY_PARAM_GROUP_NAME, curve->openssl, 0);
	OSSL_PARAM_BLD_push_octet_string(build, OSSL_PKEY_PARAM_PUB_KEY, point.data, point.len);
	params = OSSL_PARAM_BLD_to_param(build);
	jwk->key = key_of("EC", params);
	if (jwk->key == NULL)
		return bad(err, JOSE "invalid EC key, X/Y are not on declared curve");
	return CODE_OK;
}

static enum code read_rsa(const struct json *entry, struct jwk *jwk, struct err *err)
{
	OWN(OSSL_PARAM_BLD) build = OSSL_PARAM_BLD_new();
	OWN(OSSL_PARAM) params = NULL;
	OWN(BIGNUM) modulus = NULL;
	OWN(BIGNUM) exponent = NULL;
	OWN_BUF n = { 0 };
	OWN_BUF e = { 0 };
	bool has_n, has_e;

	TRY(get_bytes(entry, "n", &n, &has_n, err));
	TRY(get_bytes(entry, "e", &e, &has_e, err));
	if (!has_n || !has_e)
		return bad(err, JOSE "invalid RSA key, missing n/e values");
	if (n.len > 2048 || e.len > 8) /* 16384 bits, what OpenSSL verifies at most */
		return bad(err, "RSA key is too large");
	modulus = BN_bin2bn(n.data, (int)n.len, NULL);
	exponent = BN_bin2bn(e.data, (int)e.len, NULL);
	OSSL_PARAM_BLD_push_BN(build, OSSL_PKEY_PARAM_RSA_N, modulus);
	OSSL_PARAM_BLD_push_BN(build, OSSL_PKEY_PARAM_RSA_E, exponent);
	params = OSSL_PARAM_BLD_to_param(build);
	jwk->key = key_of("RSA", params);
	if (jwk->key == NULL)
		return bad(err, "invalid RSA key");
	return CODE_OK;
}

static enum code read_okp(const struct json *entry, struct jwk *jwk, struct err *err)
{
	OWN_BUF x = { 0 };
	const char *crv;
	bool has_x;

	TRY(jwk_string(entry, "crv", &crv, err));
	TRY(get_bytes(entry, "x", &x, &has_x, err));
	if (strcmp(crv, "Ed25519") != 0)
		return unknown_type(err);
	if (!has_x)
		return bad(err, JOSE "invalid Ed key, missing x value");
	jwk->key = EVP_PKEY_new_raw_public_key(EVP_PKEY_ED25519, NULL, x.data, x.len);
	if (jwk->key == NULL)
		return bad(err, JOSE "invalid Ed key");
	return CODE_OK;
}

static enum code read_oct(const struct json *entry, struct jwk *jwk __attribute__((unused)), struct err *err)
{
	OWN_BUF k = { 0 };
	bool has_k;

	TRY(get_bytes(entry, "k", &k, &has_k, err));
	if (!has_k)
		return bad(err, JOSE "invalid OCT (symmetric) key, missing k value");
	return CODE_OK;
}

bool jwk_is_ml_dsa(const struct json *entry)
{
	return strcmp(json_text_of(entry, "kty"), "AKP") == 0 &&
	       strncmp(json_text_of(entry, "alg"), "ML-DSA-", strlen("ML-DSA-")) == 0;
}

/* RFC 9964. Only a CA may have such a key (ca/trust_check.h), so the key is only compared with the certificate's. */
static enum code read_akp(const struct json *entry, struct jwk *jwk, struct err *err)
{
	struct ml_dsa_key certified;
	OWN_BUF pub = { 0 };
	bool has_pub;

	if (json_get(entry, "priv") != NULL)
		return bad(err, "the bundle contains a private key");
	if (!jwk_is_ml_dsa(entry))
		return unknown_type(err);
	if (strcmp(jwk->use, "jwt-svid") == 0)
		return err_set(err, CODE_UNIMPLEMENTED, ML_DSA_JWT_KEY);
	if (strcmp(jwk->use, "x509-svid") != 0)
		return unknown_type(err);
	TRY(get_bytes(entry, "pub", &pub, &has_pub, err));
	if (!ml_dsa_of_cert(jwk->cert, &certified) || strcmp(certified.name, json_text_of(entry, "alg")) != 0 ||
	    !span_equal(certified.bytes, buf_span(&pub)))
		return bad(err, MISMATCH);
	return CODE_OK;
}

static const struct {
	const char *kty;
	enum code (*read)(const struct json *entry, struct jwk *jwk, struct err *err);
} key_types[] = {
	{ "EC", read_ec }, { "RSA", read_rsa }, { "OKP", read_okp }, { "oct", read_oct }, { "AKP", read_akp },
};

static enum code read_key(const struct json *entry, struct jwk *jwk, struct err *err)
{
	const char *kty;

	TRY(jwk_string(entry, "kty", &kty, err));
	if (kty[0] == '\0')
		return bad(err, JOSE "missing json web key type");
	if (json_get(entry, "d") != NULL)
		return bad(err, "the bundle contains a private key");
	for (size_t i = 0; i < sizeof key_types / sizeof key_types[0]; i++)
		if (strcmp(kty, key_types[i].kty) == 0)
			return key_types[i].read(entry, jwk, err);
	return unknown_type(err);
}

/* Members of one key must differ, as its names count byte for byte there. Few members: each is looked up. */
static enum code check_names(const struct json *entry, struct err *err)
{
	if (entry->n > 64)
		return bad(err, "a key has too many fields");
	for (const struct json *member = entry->first; member != NULL; member = member->next)
		if (strlen(member->name) == member->name_len && json_get(entry, member->name) != member)
			return err_set(err, CODE_INVALID_ARGUMENT,
				       "json: duplicate key '%s' in object", member->name);
	return CODE_OK;
}

/* The key of the entry and that of its certificate are the same. */
static enum code check_match(const struct jwk *jwk, struct err *err)
{
	const uint8_t *at = jwk->cert.data;
	OWN(X509) cert = NULL;

	if (jwk->n_certs == 0)
		return CODE_OK;
	cert = d2i_X509(NULL, &at, (long)jwk->cert.len);
	if (cert == NULL || jwk->key == NULL || X509_get0_pubkey(cert) == NULL ||
	    EVP_PKEY_eq(X509_get0_pubkey(cert), jwk->key) != 1)
		return bad(err, MISMATCH);
	return CODE_OK;
}

enum code jwk_read(const struct json *entry, bool first_only, struct arena *arena, struct jwk *jwk, struct err *err)
{
	const char *alg;

	if (entry->kind == JSON_NULL)
		return bad(err, JOSE "missing json web key type");
	if (entry->kind != JSON_OBJECT)
		return jwk_not_of_type(entry, "jose.rawJSONWebKey", err);
	TRY(check_names(entry, err));
	TRY(jwk_string(entry, "use", &jwk->use, err));
	TRY(jwk_string(entry, "kid", &jwk->kid, err));
	TRY(jwk_string(entry, "alg", &alg, err)); /* not used, but it has to be one */
	TRY(read_x5c(entry, first_only, arena, jwk, err));
	TRY(read_key(entry, jwk, err));
	return jwk_is_ml_dsa(entry) ? CODE_OK : check_match(jwk, err);
}

/* ---- writing ---- */

static enum code put_number(struct buf *out, const char *name, EVP_PKEY *key, const char *param, size_t width,
			    struct err *err)
{
	uint8_t bytes[2048];
	BIGNUM *number = NULL;
	OWN(BIGNUM) held = NULL;
	int len;

	if (EVP_PKEY_get_bn_param(key, param, &number) != 1)
		number = NULL;
	held = number;
	if (width == 0 && number != NULL)
		width = (size_t)BN_num_bytes(number);
	len = number != NULL && width <= sizeof bytes ? BN_bn2binpad(number, bytes, (int)width) : -1;
	if (len < 0) {
		ERR_clear_error();
		return err_set(err, CODE_INTERNAL, "public key has no usable '%s'", name);
	}
	json_write(out, J_BASE64URL(name, bytes, (size_t)len));
	return CODE_OK;
}

static const struct curve *curve_of(EVP_PKEY *key)
{
	char name[64];
	size_t len;

	if (EVP_PKEY_get_utf8_string_param(key, OSSL_PKEY_PARAM_GROUP_NAME, name, sizeof name, &len) == 1)
		for (size_t i = 0; i < sizeof curves / sizeof curves[0]; i++)
			if (strcmp(name, curves[i].openssl) == 0)
				return &curves[i];
	ERR_clear_error();
	return NULL;
}

enum code jwk_put(struct buf *out, EVP_PKEY *key, const char *kid, struct err *err)
{
	const struct curve *curve = NULL;
	uint8_t raw[32];
	size_t len = sizeof raw;

	switch (EVP_PKEY_get_base_id(key)) {
	case EVP_PKEY_RSA:
		json_write(out, J_STR("kty", "RSA"), J_OPT("kid", kid));
		TRY(put_number(out, "n", key, OSSL_PKEY_PARAM_RSA_N, 0, err));
		return put_number(out, "e", key, OSSL_PKEY_PARAM_RSA_E, 0, err);
	case EVP_PKEY_EC:
		curve = curve_of(key);
		if (curve == NULL)
			break;
		json_write(out, J_STR("kty", "EC"), J_OPT("kid", kid), J_STR("crv", curve->jose));
		TRY(put_number(out, "x", key, OSSL_PKEY_PARAM_EC_PUB_X, curve->width, err));
		return put_number(out, "y", key, OSSL_PKEY_PARAM_EC_PUB_Y, curve->width, err);
	case EVP_PKEY_ED25519:
		if (EVP_PKEY_get_raw_public_key(key, raw, &len) != 1)
			break;
		json_write(out, J_STR("kty", "OKP"), J_OPT("kid", kid), J_STR("crv", "Ed25519"),
			   J_BASE64URL("x", raw, len));
		return CODE_OK;
	default:
		break;
	}
	return err_set(err, CODE_INTERNAL, "this type of public key cannot be encoded as a JWK");
}

void jwk_put_ml_dsa(struct buf *out, const struct ml_dsa_key *key, const char *kid)
{
	json_write(out, J_STR("kty", "AKP"), J_OPT("kid", kid), J_STR("alg", key->name),
		   J_BASE64URL("pub", key->bytes.data, key->bytes.len));
}
