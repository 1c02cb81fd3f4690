/* SPDX-License-Identifier: Apache-2.0 */
/* Keys and keyrings. */
#include "base/arena.h"
#include "ca/chain.h"
#include "ca/crypto.h"
#include "ca/key.h"
#include "ca/keyring.h"
#include "ca/x509.h"
#include "lib/pki.h"
#include "lib/test.h"

#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>

/* ---- keys ---- */

TEST(keys_are_encoded_as_openssl_encodes_them)
{
	/* secp256k1 has the sizes of P-256, which key.c encodes by itself. */
	static const char *const kinds[] = { "P-256", "secp256k1", "P-384", "RSA-2048", "ED25519" };

	for (size_t i = 0; i < sizeof kinds / sizeof *kinds; i++) {
		OWN(EVP_PKEY) key = pki_key(kinds[i]);
		PKCS8_PRIV_KEY_INFO *info = EVP_PKEY2PKCS8(key);
		OWN_BUF public = { 0 }, private = { 0 };
		uint8_t *want_public = NULL, *want_private = NULL;
		struct err err = { 0 };

		CHECK_CODE(key_public_der(key, &public, &err), CODE_OK);
		CHECK_NUM(i2d_PUBKEY(key, &want_public), public.len);
		CHECK_BYTES(public.data, want_public, public.len);
		CHECK_CODE(key_private_der(key, &private, &err), CODE_OK);
		CHECK_NUM(i2d_PKCS8_PRIV_KEY_INFO(info, &want_private), private.len);
		CHECK_BYTES(private.data, want_private, private.len);
		OPENSSL_free(want_public);
		OPENSSL_free(want_private);
		PKCS8_PRIV_KEY_INFO_free(info);
	}
}

static enum code parse_as_pem(EVP_PKEY *key, const char *passphrase, EVP_PKEY **out, struct err *err)
{
	BIO *bio = BIO_new(BIO_s_mem());
	char *text;
	size_t len;
	enum code rc;

	CHECK(PEM_write_bio_PrivateKey(bio, key, passphrase != NULL ? EVP_aes_128_cbc() : NULL, NULL, 0, NULL,
				       (void *)passphrase));
	len = (size_t)BIO_get_mem_data(bio, &text);
	rc = key_parse_pem((struct span){ (const uint8_t *)text, len }, "a.pem", out, err);
	BIO_free(bio);
	return rc;
}

TEST(a_pem_key_must_be_present_and_unencrypted)
{
	OWN(EVP_PKEY) key = pki_key("P-256");
	OWN(EVP_PKEY) read = NULL;
	struct err err = { 0 };

	CHECK_CODE(parse_as_pem(key, "secret", &read, &err), CODE_INVALID_ARGUMENT);
	CHECK_STR(err.text, "the private key in \"a.pem\" is encrypted; provide the key without a passphrase");
	CHECK_CODE(key_load_pem("/dev/null", &read, &err), CODE_INVALID_ARGUMENT);
	CHECK(strstr(err.text, "no PEM private key found in \"/dev/null\"") == err.text);
	CHECK_CODE(key_load_pem("/dev/zero", &read, &err), CODE_INVALID_ARGUMENT);
	CHECK_STR(err.text, "/dev/zero is larger than 1048576 bytes");
	CHECK_CODE(parse_as_pem(key, NULL, &read, &err), CODE_OK);
	CHECK_NUM(EVP_PKEY_eq(key, read), 1);
}

TEST(a_certificate_file_must_be_readable)
{
	OWN_CERTS certs = { 0 };
	struct err err = { 0 };

	CHECK_CODE(certs_load("/", &certs, &err), CODE_INVALID_ARGUMENT);
	CHECK_STR(err.text, "read /: is a directory");
	CHECK_CODE(certs_load("/dev/zero", &certs, &err), CODE_INVALID_ARGUMENT);
	CHECK_STR(err.text, "/dev/zero is larger than 67108864 bytes");
}

TEST(a_request_has_the_bytes_that_openssl_writes)
{
	static const char *const dns_names[] = { "a.test" };
	OWN(EVP_PKEY) key = pki_key("RSA-2048"); /* its signatures are deterministic */

	for (int with_names = 0; with_names < 2; with_names++) {
		const struct x509_attributes attributes = { .dns_names = dns_names, .n_dns_names = (size_t)with_names };
		STACK_OF(X509_EXTENSION) *extensions = sk_X509_EXTENSION_new_null();
		X509_REQ *request = X509_REQ_new();
		OWN_BUF got = { 0 };
		struct err err = { 0 };
		uint8_t *want = NULL;

		sk_X509_EXTENSION_push(extensions, X509V3_EXT_conf_nid(NULL, NULL, NID_subject_alt_name,
								       "DNS:a.test,URI:spiffe://a/b"));
		CHECK(!with_names || X509_REQ_add_extensions(request, extensions));
		CHECK(X509_REQ_set_pubkey(request, key) && X509_REQ_sign(request, key, EVP_sha256()));
		CHECK_CODE(x509_write_csr(key, with_names ? "spiffe://a/b" : NULL, &attributes, &got, &err), CODE_OK);
		CHECK_NUM(i2d_X509_REQ(request, &want), got.len);
		CHECK_BYTES(got.data, want, got.len);
		OPENSSL_free(want);
		X509_REQ_free(request);
		sk_X509_EXTENSION_pop_free(extensions, X509_EXTENSION_free);
	}
}

TEST(key_types_have_names)
{
	static const char *const names[] = { "ec-p256", "ec-p384", "rsa-2048", "rsa-4096" };
	enum key_type type;
	struct err err = { 0 };

	for (int i = 0; i < 4; i++) {
		CHECK_CODE(key_type_parse(names[i], &type, &err), CODE_OK);
		CHECK_NUM(type, i);
		CHECK_STR(key_type_name(type), names[i]);
	}
	CHECK_CODE(key_type_parse("EC-P256", &type, &err), CODE_OK);
	CHECK_CODE(key_type_parse("dsa", &type, &err), CODE_INVALID_ARGUMENT);
	CHECK_STR(err.text, "key type \"dsa\" is unknown; must be one of [rsa-2048, rsa-4096, ec-p256, ec-p384]");
}

TEST(generated_keys_are_of_their_type)
{
	for (enum key_type type = KEY_EC_P256; type <= KEY_RSA_2048; type++) {
		OWN(EVP_PKEY) key = NULL;
		enum key_type got;
		struct err err = { 0 };

		CHECK_CODE(key_generate(type, &key, &err), CODE_OK);
		CHECK_CODE(key_type_of(key, &got, &err), CODE_OK);
		CHECK_NUM(got, type);
	}
}

TEST(other_keys_have_no_type)
{
	static const struct {
		const char *kind, *text;
	} cases[] = {
		{ "P-521", "no EC key type for EC curve: secp521r1" },
		{ "RSA-3072", "no RSA key type for key bit length: 3072" },
		{ "ED25519", "unexpected private key type ED25519" },
	};

	for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
		OWN(EVP_PKEY) key = pki_key(cases[i].kind);
		struct jwt_authority *authority;
		enum key_type type;
		struct err err = { 0 };

		CHECK_CODE(key_type_of(key, &type, &err), CODE_INVALID_ARGUMENT);
		CHECK_STR(err.text, cases[i].text);
		CHECK_CODE(jwt_authority_new(pki_signer(key), "kid", 0, &authority, &err), CODE_INVALID_ARGUMENT);
	}
}

TEST(subject_key_id_is_method_1)
{
	OWN(EVP_PKEY) key = pki_key("RSA-2048");
	OWN(X509) cert = pki_cert(&(struct pki_cert){ .subject = "/CN=x", .key = key });
	unsigned char wanted[20];
	uint8_t got[20];
	struct err err = { 0 };

	X509_pubkey_digest(cert, EVP_sha1(), wanted, NULL);
	CHECK_CODE(key_subject_key_id(key, got, &err), CODE_OK);
	CHECK_BYTES(got, wanted, 20);
}

/* ---- keyrings ---- */

static struct keyring *keyring_for(const char *kid)
{
	static const struct x509_ca_subject subject = { 0 };
	OWN_STRUCT(arena) arena = arena_new();
	EVP_PKEY *ca = pki_key("P-256");
	OWN(EVP_PKEY) jwt = pki_key("P-256");
	struct x509_authority *x509_authority;
	struct jwt_authority *jwt_authority;
	struct x509_svid svid;
	struct err err = { 0 };

	CHECK_CODE(x509_self_sign(pki_signer(ca), &subject, "td", 3600, 1800000000, arena, &svid, &err), CODE_OK);
	CHECK_CODE(x509_authority_new(pki_signer(ca), svid.cert, NULL, 0, &x509_authority, &err), CODE_OK);
	CHECK_CODE(jwt_authority_new(pki_signer(jwt), kid, 1800003600, &jwt_authority, &err), CODE_OK);
	return keyring_new(x509_authority, jwt_authority, ca, &svid.cert, 1, svid.not_before_s, svid.not_after_s);
}

TEST(slot_hands_out_references)
{
	struct keyring_slot *slot = keyring_slot_new();
	struct keyring *held;

	CHECK(keyring_current(slot) == NULL);
	keyring_swap(slot, keyring_for("one"));
	held = keyring_current(slot);
	keyring_swap(slot, keyring_for("two"));
	CHECK_STR(held->jwt->kid, "one"); /* alive while held */
	keyring_unref(held);
	held = keyring_current(slot);
	CHECK_STR(held->jwt->kid, "two");
	keyring_unref(held);
	keyring_slot_free(slot);
	keyring_slot_free(NULL);
	keyring_unref(NULL);
}

static atomic_bool stop;

static void *sign_on(void *held)
{
	struct keyring_slot *slot = held;
	static const uint8_t data[] = "data";

	while (!atomic_load(&stop)) {
		OWN_STRUCT(keyring) keyring = keyring_current(slot);
		uint8_t signature[SIGNATURE_MAX];
		size_t len;

		if (key_sign(keyring->x509->key, (struct span){ data, 4 }, signature, &len, NULL) != CODE_OK)
			abort();
	}
	return NULL;
}

TEST(rotation_while_others_sign)
{
	struct keyring_slot *slot = keyring_slot_new();
	pthread_t threads[2];

	keyring_swap(slot, keyring_for("0"));
	for (int i = 0; i < 2; i++)
		assert_int_equal(pthread_create(&threads[i], NULL, sign_on, slot), 0);
	for (int i = 0; i < 30; i++) {
		OWN_STRUCT(keyring) current = keyring_current(slot);

		keyring_swap(slot, i % 2 == 0 ? keyring_for("n")
					      : keyring_new(x509_authority_copy(current->x509),
							    jwt_authority_copy(current->jwt), NULL, NULL, 0, 0, 0));
	}
	atomic_store(&stop, true);
	for (int i = 0; i < 2; i++)
		pthread_join(threads[i], NULL);
	keyring_slot_free(slot);
}

TEST(key_ids_of_jwt_authorities_are_plain)
{
	OWN(EVP_PKEY) key = pki_key("P-256");
	struct jwt_authority *authority;
	struct err err = { 0 };
	char longest[AUTHORITY_ID_MAX + 1];

	CHECK_CODE(jwt_authority_new(pki_signer(key), "a\"b", 0, &authority, &err), CODE_INVALID_ARGUMENT);
	memset(longest, 'k', AUTHORITY_ID_MAX);
	longest[AUTHORITY_ID_MAX] = '\0';
	CHECK_CODE(jwt_authority_new(pki_signer(key), longest, 0, &authority, &err), CODE_INVALID_ARGUMENT);
}
