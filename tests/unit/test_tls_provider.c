/* SPDX-License-Identifier: Apache-2.0 */
/* The context of net/tls_provider.h must decode a public key as OpenSSL's default context does. */
#include "ca/key.h"
#include "lib/pki.h"
#include "lib/test.h"
#include "net/tls_provider.h"

#include <openssl/core_names.h>
#include <openssl/err.h>
#include <openssl/provider.h>

OWNABLE(EVP_PKEY_CTX, EVP_PKEY_CTX_free)

static struct buf encode(EVP_PKEY *key)
{
	struct buf der = { 0 };
	uint8_t *bytes = NULL;
	int len = i2d_PUBKEY(key, &bytes);

	CHECK(len > 0);
	buf_append(&der, bytes, (size_t)len);
	OPENSSL_free(bytes);
	return der;
}

static EVP_PKEY *decode(const struct buf *der, OSSL_LIB_CTX *context)
{
	const uint8_t *at = der->data;
	EVP_PKEY *key = d2i_PUBKEY_ex(NULL, &at, (long)der->len, context, NULL);

	ERR_clear_error();
	return key;
}

/* With OpenSSL 4, TLS uses the default provider. */
static void require_context(void)
{
	if (OPENSSL_VERSION_MAJOR >= 4)
		skip();
	CHECK(lean_context() != NULL);
}

TEST(legacy_names_survive_the_creation_of_the_context)
{
	require_context();
	CHECK(EVP_get_cipherbyname("aes-256-cbc") == EVP_aes_256_cbc());
	CHECK(EVP_get_cipherbyname("aes256") == EVP_aes_256_cbc()); /* an alias */
	CHECK(EVP_get_digestbyname("RSA-SHA256") == EVP_sha256());
}

TEST(keys_on_named_curves_are_decoded)
{
	const char *const curves[] = { "P-224", "P-256", "P-384", "P-521", "secp256k1", "brainpoolP512r1" };
	const char *const formats[] = { "uncompressed", "compressed" };

	for (size_t i = 0; i < sizeof curves / sizeof curves[0] * 2; i++) {
		OWN(EVP_PKEY) key = EVP_EC_gen(curves[i / 2]);
		OWN(EVP_PKEY) decoded = NULL;
		OWN_BUF der = { 0 };

		CHECK(EVP_PKEY_set_utf8_string_param(key, OSSL_PKEY_PARAM_EC_POINT_CONVERSION_FORMAT, formats[i % 2]));
		der = encode(key);
		decoded = decode(&der, lean_context());
		CHECK(decoded != NULL);
		CHECK_NUM(EVP_PKEY_eq(decoded, key), 1);
	}
}

TEST(a_second_key_does_not_change_the_first)
{
	OWN(EVP_PKEY) one = pki_key("P-256");
	OWN(EVP_PKEY) two = pki_key("P-256");
	OWN_BUF der_one = encode(one);
	OWN_BUF der_two = encode(two);
	OWN(EVP_PKEY) first = decode(&der_one, lean_context());
	OWN(EVP_PKEY) second = decode(&der_two, lean_context());

	CHECK_NUM(EVP_PKEY_eq(first, one), 1);
	CHECK_NUM(EVP_PKEY_eq(second, two), 1);
	CHECK_NUM(EVP_PKEY_eq(first, second), 0);
}

TEST(a_point_that_is_not_on_the_curve_is_refused)
{
	const char *const curves[] = { "P-256", "P-384" };

	for (size_t i = 0; i < sizeof curves / sizeof curves[0]; i++) {
		OWN(EVP_PKEY) key = pki_key(curves[i]);
		OWN_BUF der = encode(key);

		der.data[der.len - 1] ^= 1;
		CHECK(decode(&der, lean_context()) == NULL);
	}
}

TEST(the_point_at_infinity_is_refused)
{
	static const char spki[] = "\x30\x19\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01"
				   "\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07\x03\x02\x00\x00";
	OWN_BUF der = { 0 };

	require_context();
	buf_append(&der, spki, sizeof spki - 1);
	CHECK(decode(&der, lean_context()) == NULL);
}

TEST(explicit_curve_parameters_are_refused)
{
	OWN(EVP_PKEY) key = pki_key("P-256");
	OWN(EVP_PKEY) by_default = NULL;
	OWN_BUF der = { 0 };

	require_context();
	CHECK(EVP_PKEY_set_utf8_string_param(key, OSSL_PKEY_PARAM_EC_ENCODING, OSSL_PKEY_EC_ENCODING_EXPLICIT));
	der = encode(key);
	by_default = decode(&der, NULL);
	CHECK(by_default != NULL);
	CHECK(decode(&der, lean_context()) == NULL);
}

TEST(a_private_ec_key_is_copied_into_the_context)
{
	OWN(EVP_PKEY) key = pki_key("P-256");
	OWN(EVP_PKEY) copy = lean_key(key);
	OWN(EVP_PKEY_CTX) check = EVP_PKEY_CTX_new_from_pkey(lean_context(), copy, NULL);

	require_context();
	CHECK_STR(OSSL_PROVIDER_get0_name(EVP_PKEY_get0_provider(copy)), "lean");
	CHECK_NUM(EVP_PKEY_eq(copy, key), 1);
	CHECK_NUM(EVP_PKEY_pairwise_check(check), 1);
}

TEST(a_key_of_another_type_is_not_copied)
{
	OWN(EVP_PKEY) key = EVP_PKEY_Q_keygen(NULL, NULL, "ED25519");
	OWN(EVP_PKEY) same = lean_key(key);

	CHECK(same == key);
}
