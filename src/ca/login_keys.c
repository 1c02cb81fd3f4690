/* SPDX-License-Identifier: Apache-2.0 */
#include "ca/login_keys.h"

#include "ca/crypto.h"
#include "ca/key.h"
#include "ca/x509.h"

#include <ctype.h>
#include <openssl/err.h>
#include <openssl/hmac.h>
#include <openssl/x509v3.h>
#include <string.h>

OWNABLE(EVP_MD_CTX, EVP_MD_CTX_free)
OWNABLE(GENERAL_NAMES, GENERAL_NAMES_free)

#define DNS_SUFFIX ".login.invalid"
#define NEVER INT64_C(253402300799) /* the cluster's state says when a login expires, not its certificate */

bool login_is_id(const char *text)
{
	return strlen(text) == LOGIN_ID_LEN && strspn(text, "0123456789abcdef") == LOGIN_ID_LEN;
}

bool login_is_name(const char *text)
{
	size_t len = strlen(text);

	for (size_t i = 0; i < len; i++)
		if (!isascii(text[i]) || (!isalnum((unsigned char)text[i]) && (i == 0 || !strchr("._@-", text[i]))))
			return false;
	return len > 0 && len <= LOGIN_NAME_LEN_MAX;
}

static void hmac(const uint8_t key[LOGIN_KEY_LEN], const void *data, size_t len, uint8_t out[LOGIN_KEY_LEN])
{
	if (HMAC(digest_md(DIGEST_SHA256), key, LOGIN_KEY_LEN, data, len, out, NULL) == NULL)
		out_of_memory(0);
}

static EVP_PKEY *token_pair(const struct login_token_keys *keys)
{
	return EVP_PKEY_new_raw_private_key(EVP_PKEY_ED25519, NULL, keys->private_key, LOGIN_KEY_LEN);
}

enum code login_token_keys(const uint8_t secret[LOGIN_KEY_LEN], struct login_token_keys *out, struct err *err)
{
	static const char signing[] = "login token key 1", proof[] = "login proof key 1";
	OWN(EVP_PKEY) pair = NULL;
	size_t len = LOGIN_KEY_LEN;

	hmac(secret, signing, strlen(signing), out->private_key);
	hmac(secret, proof, strlen(proof), out->proof_key);
	pair = token_pair(out);
	if (pair == NULL || EVP_PKEY_get_raw_public_key(pair, out->public_key, &len) != 1)
		return err_crypto(err, CODE_INTERNAL, "cannot derive the key of the login token");
	return CODE_OK;
}

enum code login_sign_claim(const struct login_token_keys *keys, struct span claim, uint8_t out[LOGIN_SIGNATURE_LEN],
			   struct err *err)
{
	OWN(EVP_PKEY) pair = token_pair(keys);
	OWN(EVP_MD_CTX) ctx = EVP_MD_CTX_new();
	size_t len = LOGIN_SIGNATURE_LEN;

	if (pair == NULL || ctx == NULL || EVP_DigestSignInit(ctx, NULL, NULL, NULL, pair) != 1 ||
	    EVP_DigestSign(ctx, out, &len, claim.data, claim.len) != 1)
		return err_crypto(err, CODE_INTERNAL, "cannot sign with the key of the login token");
	return CODE_OK;
}

bool login_claim_is_signed(struct span public_key, struct span claim, struct span signature)
{
	OWN(EVP_PKEY) key = EVP_PKEY_new_raw_public_key(EVP_PKEY_ED25519, NULL, public_key.data, public_key.len);
	OWN(EVP_MD_CTX) ctx = EVP_MD_CTX_new();
	bool good = key != NULL && ctx != NULL && EVP_DigestVerifyInit(ctx, NULL, NULL, NULL, key) == 1 &&
		    EVP_DigestVerify(ctx, signature.data, signature.len, claim.data, claim.len) == 1;

	ERR_clear_error();
	return good;
}

void login_prove(enum login_side side, const uint8_t key[LOGIN_KEY_LEN], const uint8_t nonce[LOGIN_NONCE_LEN],
		 struct span message, uint8_t out[LOGIN_KEY_LEN])
{
	OWN_BUF input = { 0 };

	buf_puts(&input, side == LOGIN_CLIENT ? "login client 1" : "login server 1");
	buf_append(&input, nonce, LOGIN_NONCE_LEN);
	buf_append(&input, message.data, message.len);
	hmac(key, input.data, input.len, out);
}

bool login_is_proven(enum login_side side, struct span key, struct span nonce, struct span message, struct span proof)
{
	uint8_t expected[LOGIN_KEY_LEN];

	if (key.len != LOGIN_KEY_LEN || nonce.len != LOGIN_NONCE_LEN || proof.len != LOGIN_KEY_LEN)
		return false;
	login_prove(side, key.data, nonce.data, message, expected);
	return CRYPTO_memcmp(expected, proof.data, LOGIN_KEY_LEN) == 0;
}

enum code login_key_hash(EVP_PKEY *key, uint8_t out[LOGIN_KEY_LEN], struct err *err)
{
	uint8_t digest[EVP_MAX_MD_SIZE];
	OWN_BUF der = { 0 };

	TRY(key_public_der(key, &der, err));
	digest_of(DIGEST_SHA256, der.data, der.len, digest);
	memcpy(out, digest, LOGIN_KEY_LEN);
	return CODE_OK;
}

enum code login_certificate(EVP_PKEY *key, const char *id, struct buf *out, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *name = arena_printf(arena, "%s" DNS_SUFFIX, id);
	const struct x509_attributes attributes = { x509_default_subject, &name, 1 };

	return x509_write_self_signed(key, &attributes, 0, NEVER, out, err);
}

const char *login_certificate_id(X509 *cert, struct arena *arena)
{
	OWN(GENERAL_NAMES) names = X509_get_ext_d2i(cert, NID_subject_alt_name, NULL, NULL);
	const GENERAL_NAME *name = sk_GENERAL_NAME_num(names) == 1 ? sk_GENERAL_NAME_value(names, 0) : NULL;
	const char *text, *id;

	ERR_clear_error();
	if (name == NULL || name->type != GEN_DNS ||
	    (size_t)ASN1_STRING_length(name->d.dNSName) != LOGIN_ID_LEN + strlen(DNS_SUFFIX))
		return NULL;
	text = (const char *)ASN1_STRING_get0_data(name->d.dNSName);
	id = arena_strndup(arena, text, LOGIN_ID_LEN);
	return login_is_id(id) && memcmp(text + LOGIN_ID_LEN, DNS_SUFFIX, strlen(DNS_SUFFIX)) == 0 ? id : NULL;
}
