/* SPDX-License-Identifier: Apache-2.0 */
/* Keys of P-256 are written here: OpenSSL 3.0 takes ten times as long to find its encoder as to make the key. */
#include "agent/sync/fresh_key.h"

#include "base/arena.h"
#include "ca/der.h"
#include "ca/new_pair.h"

#include <openssl/core_names.h>
#include <openssl/x509.h>

OWNABLE(BIGNUM, BN_clear_free)
OWNABLE(PKCS8_PRIV_KEY_INFO, PKCS8_PRIV_KEY_INFO_free)

enum { SCALAR = 32, POINT = 65, REQUEST_MAX = 2048 };

/* RFC 5480, RFC 5915: all but the numbers. */
#define P256 "\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07"
#define BEFORE_POINT "\x03\x42\x00"
#define PUBLIC_HEAD "\x30\x59" P256 BEFORE_POINT
#define PRIVATE_HEAD "\x30\x81\x87\x02\x01\x00" P256 "\x04\x6d\x30\x6b\x02\x01\x01\x04\x20"
/* RFC 2986: version 1, and C=US, O=SPIRE. */
#define REQUEST_HEAD "\x02\x01\x00\x30\x1d\x31\x0b\x30\x09\x06\x03\x55\x04\x06\x13\x02US\x31\x0e\x30\x0c\x06\x03\x55\x04\x0a\x13\x05SPIRE"
#define BYTES(literal) literal, sizeof(literal) - 1

static bool point_of(EVP_PKEY *pair, uint8_t point[POINT])
{
	size_t len = 0;

	return EVP_PKEY_get_bits(pair) == 8 * SCALAR && EVP_PKEY_get_octet_string_param(pair, OSSL_PKEY_PARAM_PUB_KEY, point, POINT, &len) == 1 && len == POINT;
}

static enum code put_public(EVP_PKEY *pair, struct buf *out, struct err *err)
{
	uint8_t point[POINT];

	if (!point_of(pair, point))
		return key_public_der(pair, out, err);
	buf_append(out, BYTES(PUBLIC_HEAD));
	buf_append(out, point, POINT);
	return CODE_OK;
}

static enum code put_private(EVP_PKEY *pair, struct buf *out, struct err *err)
{
	OWN(PKCS8_PRIV_KEY_INFO) info = NULL;
	uint8_t point[POINT], *der = NULL;
	OWN(BIGNUM) scalar = NULL;
	int len;

	if (point_of(pair, point) && EVP_PKEY_get_bn_param(pair, OSSL_PKEY_PARAM_PRIV_KEY, &scalar) == 1) {
		buf_reserve(out, sizeof PRIVATE_HEAD + SCALAR + 5 + POINT);
		buf_append(out, BYTES(PRIVATE_HEAD));
		out->len += (size_t)BN_bn2binpad(scalar, out->data + out->len, SCALAR);
		buf_append(out, BYTES("\xa1\x44" BEFORE_POINT));
		buf_append(out, point, POINT);
		return CODE_OK;
	}
	info = EVP_PKEY2PKCS8(pair);
	len = info == NULL ? 0 : i2d_PKCS8_PRIV_KEY_INFO(info, &der);
	if (len <= 0)
		return err_crypto(err, CODE_INTERNAL, "cannot encode the private key");
	buf_append(out, der, (size_t)len);
	OPENSSL_clear_free(der, (size_t)len);
	return CODE_OK;
}

enum code request_for_pair(EVP_PKEY *pair, struct buf *csr, struct err *err)
{
	uint8_t info_room[REQUEST_MAX], room[REQUEST_MAX], signature[SIGNATURE_MAX], *info_end = info_room + REQUEST_MAX, *end = room + REQUEST_MAX;
	struct der_out info = { info_room, info_end }, out = { room, end };
	OWN_STRUCT(key) key = NULL;
	OWN_BUF public = { 0 };
	size_t len;

	TRY(put_public(pair, &public, err));
	der_put_tlv(&info, DER_CONTEXT_CONSTRUCTED, "", 0); /* no attributes */
	der_put(&info, public.data, public.len);
	der_put(&info, BYTES(REQUEST_HEAD));
	der_head(&info, DER_SEQUENCE, info_end);
	TRY(key_of_pair(pair, &key, err));
	TRY(key_sign(key, (struct span){ info.at, (size_t)(info_end - info.at) }, signature, &len, err));
	der_put(&out, signature, len);
	der_put_byte(&out, 0);
	der_head(&out, DER_BIT_STRING, end);
	der_put(&out, key_algorithm(key).data, key_algorithm(key).len);
	der_put(&out, info.at, (size_t)(info_end - info.at));
	der_head(&out, DER_SEQUENCE, end);
	buf_append(csr, out.at, (size_t)(end - out.at));
	return CODE_OK;
}

enum code fresh_key_make(enum key_type type, struct fresh_key **out, struct err *err)
{
	OWN_STRUCT(fresh_key) key = xcalloc(1, sizeof *key);
	OWN(EVP_PKEY) pair = NULL;

	TRY(type == KEY_EC_P256 ? key_generate(type, &pair, err) : new_pair(type, &pair, err));
	TRY(put_private(pair, &key->key, err));
	TRY(request_for_pair(pair, &key->csr, err));
	*out = TAKE(key);
	return CODE_OK;
}

void fresh_keys_free(struct fresh_key *first)
{
	while (first != NULL) {
		struct fresh_key *key = first;

		first = key->next;
		OPENSSL_cleanse(key->key.data, key->key.len);
		buf_done(&key->key);
		buf_done(&key->csr);
		free(key);
	}
}
