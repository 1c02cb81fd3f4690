/* SPDX-License-Identifier: Apache-2.0 */
#include "ca/age_format.h"

#include "ca/crypto.h"

#include <openssl/core_names.h>
#include <openssl/err.h>
#include <openssl/hmac.h>
#include <openssl/kdf.h>

#include <string.h>

OWNABLE(EVP_KDF, EVP_KDF_free)
OWNABLE(EVP_KDF_CTX, EVP_KDF_CTX_free)
OWNABLE(EVP_CIPHER_CTX, EVP_CIPHER_CTX_free)

static bool hkdf(struct span key, struct span salt, const char *info, uint8_t out[AGE_KEY_LEN])
{
	OWN(EVP_KDF) kdf = EVP_KDF_fetch(NULL, OSSL_KDF_NAME_HKDF, NULL);
	OWN(EVP_KDF_CTX) ctx = kdf == NULL ? NULL : EVP_KDF_CTX_new(kdf);
	const OSSL_PARAM params[] = {
		OSSL_PARAM_construct_utf8_string(OSSL_KDF_PARAM_DIGEST, (char *)"SHA256", 0),
		OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_KEY, (void *)key.data, key.len),
		OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_INFO, (void *)info, strlen(info)),
		salt.len > 0 ? OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_SALT, (void *)salt.data, salt.len)
			     : OSSL_PARAM_construct_end(),
		OSSL_PARAM_construct_end(),
	};

	return ctx != NULL && EVP_KDF_derive(ctx, out, AGE_KEY_LEN, params) == 1;
}

bool age_wrap_key(const uint8_t secret[AGE_KEY_LEN], const struct age_recipient *share,
		  const struct age_recipient *recipient, uint8_t out[AGE_KEY_LEN])
{
	uint8_t salt[2 * AGE_KEY_LEN];

	memcpy(salt, share->key, AGE_KEY_LEN);
	memcpy(salt + AGE_KEY_LEN, recipient->key, AGE_KEY_LEN);
	return hkdf((struct span){ secret, AGE_KEY_LEN }, (struct span){ salt, sizeof salt },
		    AGE_VERSION_LINE "/X25519", out);
}

bool age_header_mac(const uint8_t file_key[AGE_FILE_KEY_LEN], struct span header, uint8_t out[AGE_MAC_LEN])
{
	uint8_t key[AGE_KEY_LEN];
	bool done = hkdf((struct span){ file_key, AGE_FILE_KEY_LEN }, (struct span){ 0 }, "header", key) &&
		    HMAC(digest_md(DIGEST_SHA256), key, sizeof key, header.data, header.len, out, NULL) != NULL;

	OPENSSL_cleanse(key, sizeof key);
	return done;
}

bool age_payload_key(const uint8_t file_key[AGE_FILE_KEY_LEN], const uint8_t nonce[AGE_NONCE_LEN],
		     uint8_t out[AGE_KEY_LEN])
{
	return hkdf((struct span){ file_key, AGE_FILE_KEY_LEN }, (struct span){ nonce, AGE_NONCE_LEN }, "payload", out);
}

/* The nonce is the chunk's number in 11 bytes, big-endian, and then a flag for the last chunk. */
static bool begin_chunk(EVP_CIPHER_CTX *ctx, const uint8_t key[AGE_KEY_LEN], uint64_t chunk, bool last, bool encrypt)
{
	uint8_t nonce[12] = { [11] = last };

	for (unsigned i = 0; i < 8; i++)
		nonce[10 - i] = (uint8_t)(chunk >> 8 * i);
	return ctx != NULL && EVP_CipherInit_ex(ctx, EVP_chacha20_poly1305(), NULL, key, nonce, encrypt) == 1;
}

bool age_seal(const uint8_t key[AGE_KEY_LEN], uint64_t chunk, bool last, struct span plain, uint8_t *out)
{
	OWN(EVP_CIPHER_CTX) ctx = EVP_CIPHER_CTX_new();
	int len;

	return begin_chunk(ctx, key, chunk, last, true) &&
	       EVP_CipherUpdate(ctx, out, &len, plain.data, (int)plain.len) == 1 &&
	       EVP_CipherFinal_ex(ctx, out + plain.len, &len) == 1 &&
	       EVP_CIPHER_CTX_ctrl(ctx, EVP_CTRL_AEAD_GET_TAG, AGE_TAG_LEN, out + plain.len) == 1;
}

bool age_open(const uint8_t key[AGE_KEY_LEN], uint64_t chunk, bool last, struct span sealed, uint8_t *out)
{
	OWN(EVP_CIPHER_CTX) ctx = EVP_CIPHER_CTX_new();
	size_t plain_len = sealed.len - AGE_TAG_LEN;
	int len;

	if (sealed.len >= AGE_TAG_LEN && begin_chunk(ctx, key, chunk, last, false) &&
	    EVP_CIPHER_CTX_ctrl(ctx, EVP_CTRL_AEAD_SET_TAG, AGE_TAG_LEN, (void *)(sealed.data + plain_len)) == 1 &&
	    EVP_CipherUpdate(ctx, out, &len, sealed.data, (int)plain_len) == 1 &&
	    EVP_CipherFinal_ex(ctx, out + plain_len, &len) == 1)
		return true;
	ERR_clear_error();
	return false;
}
