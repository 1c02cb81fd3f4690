/* SPDX-License-Identifier: Apache-2.0 */
/* Parsing without the key accepts what OpenSSL's full parser accepts, and x509_read parses a CA only once. */
#include "ca/cert_decode.h"
#include "ca/x509.h"
#include "lib/pki.h"
#include "lib/test.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>
#include <stdlib.h>

static size_t n_allocations;

static void *counting_malloc(size_t size, const char *file __attribute__((unused)), int line __attribute__((unused)))
{
	n_allocations++;
	return malloc(size);
}

static void *plain_realloc(void *held, size_t size, const char *file __attribute__((unused)),
			   int line __attribute__((unused)))
{
	return realloc(held, size);
}

__attribute__((constructor)) static void count_allocations(void)
{
	CRYPTO_set_mem_functions(counting_malloc, plain_realloc, NULL);
}

static void make_ca(struct buf *der, const char *kind)
{
	EVP_PKEY *key = pki_key(kind);
	OWN(X509)
	cert = pki_cert(&(struct pki_cert){ .subject = "/O=Example",
					    .key = key,
					    .issuer_key = key,
					    .constraints = "critical,CA:TRUE",
					    .key_usage = "critical,keyCertSign",
					    .san = "URI:spiffe://example.org" });

	pki_der(der, cert);
	EVP_PKEY_free(key);
}

/* Returns whether the certificate is accepted. */
static bool check_same_verdict(struct span der)
{
	struct err with = { 0 }, without = { 0 };
	OWN(X509) full = NULL;
	OWN(X509) keyless = NULL;
	enum code rc = cert_parse(der, &full, &with);

	ERR_clear_error();
	CHECK_NUM(cert_parse_keyless(der, &keyless, &without), rc);
	ERR_clear_error();
	CHECK_STR(without.text, with.text);
	if (rc != CODE_OK)
		return false;
	CHECK(X509_get0_pubkey(keyless) == NULL);
	ERR_clear_error();
	CHECK_NUM(X509_get_key_usage(keyless), X509_get_key_usage(full));
	/* Only the key shows whether a certificate may be self-signed. */
	CHECK_NUM(X509_get_extension_flags(keyless) | EXFLAG_SS, X509_get_extension_flags(full) | EXFLAG_SS);
	return true;
}

TEST(the_key_decides_nothing)
{
	static const char *const kinds[] = { "P-256", "ED25519", "RSA-1024" };
	static const uint8_t flips[] = { 0x01, 0x80 };

	for (size_t kind = 0; kind < sizeof kinds / sizeof *kinds; kind++) {
		OWN_BUF der = { 0 };
		size_t n_refused = 0;

		make_ca(&der, kinds[kind]);
		CHECK(check_same_verdict(buf_span(&der)));
		for (size_t i = 0; i < der.len * sizeof flips; i++) {
			der.data[i % der.len] ^= flips[i / der.len];
			n_refused += !check_same_verdict(buf_span(&der));
			der.data[i % der.len] ^= flips[i / der.len];
		}
		CHECK(n_refused > 100);
	}
}

TEST(a_ca_is_parsed_once)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct arena *first_arena = arena_new();
	struct x509_facts first, again;
	OWN_BUF der = { 0 };
	struct err err = { 0 };
	struct span *parts;
	size_t n;

	make_ca(&der, "P-256");
	n_allocations = 0;
	CHECK_CODE(x509_read(buf_span(&der), first_arena, &first, &err), CODE_OK);
	CHECK(n_allocations > 50);
	arena_free(first_arena);

	n_allocations = 0;
	CHECK_CODE(x509_read(buf_span(&der), arena, &again, &err), CODE_OK);
	CHECK_CODE(x509_split(buf_span(&der), arena, &parts, &n, &err), CODE_OK);
	CHECK(n_allocations < 10); /* of the digests */
	CHECK_STR(again.uri, "spiffe://example.org");
	CHECK_STR(again.serial, first.serial);
	CHECK_STR(again.subject_key_id, first.subject_key_id);
	CHECK_STR(arena_hex(arena, again.key_id.data, again.key_id.len), first.subject_key_id);
	CHECK(again.is_ca && again.not_after_s == first.not_after_s);

	buf_put(&der, 0);
	CHECK_CODE(x509_read(buf_span(&der), arena, &again, &err), CODE_INVALID_ARGUMENT);
}
