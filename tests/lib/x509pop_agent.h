/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_LIB_X509POP_AGENT_H
#define TESTS_LIB_X509POP_AGENT_H

/* An agent with a certificate of its own CA, and the attestor that it shows it to. */

#include "base/arena.h"
#include "ca/key.h"
#include "ca/x509pop.h"
#include "lib/pki.h"
#include "lib/test.h"

#include <openssl/ec.h>
#include <openssl/evp.h>
#include <openssl/rsa.h>
#include <openssl/sha.h>

#include <stdlib.h>
#include <time.h>

struct world {
	struct arena *arena;
	EVP_PKEY *ca_key, *leaf_key;
	X509 *ca, *leaf;
	struct x509pop *pop;
	char ca_path[128];
};

/* As SPIRE's suites make them: no key usage in the CA, serial 0, valid from the year 1. */
static inline struct world world_new(const char *kind, const char *san)
{
	struct world w = { .arena = arena_new(), .ca_key = pki_key("P-256"), .leaf_key = pki_key(kind) };

	w.ca = pki_cert(&(struct pki_cert){ .subject = "/CN=Agent CA",
					    .key = w.ca_key,
					    .not_before = "00010101000000Z",
					    .serial = "0",
					    .constraints = "critical,CA:TRUE" });
	w.leaf = pki_cert(&(struct pki_cert){ .subject = "/O=o/CN=some common name",
					      .key = w.leaf_key,
					      .issuer = w.ca,
					      .issuer_key = w.ca_key,
					      .not_before = "00010101000000Z",
					      .serial = "0",
					      .key_usage = "critical,digitalSignature",
					      .san = san });
	snprintf(w.ca_path, sizeof w.ca_path, "%s/ca.pem", test_dir());
	pki_pem_file(w.ca_path, &w.ca, 1);
	return w;
}

static inline void world_open(struct world *w, struct x509pop_options options)
{
	struct err err = { 0 };

	options.trust_domain = "example.org";
	if (options.mode == NULL)
		options.ca_bundle_path = w->ca_path;
	CHECK_CODE(x509pop_open(&options, &w->pop, &err), CODE_OK);
}

static inline void world_done(struct world *w)
{
	x509pop_close(w->pop);
	X509_free(w->ca);
	X509_free(w->leaf);
	EVP_PKEY_free(w->ca_key);
	EVP_PKEY_free(w->leaf_key);
	arena_free(w->arena);
}

static inline void put_payload(struct buf *out, X509 *const *certs, size_t n)
{
	buf_puts(out, "{\"certificates\":[");
	for (size_t i = 0; i < n; i++) {
		OWN_BUF der = { 0 };

		pki_der(&der, certs[i]);
		buf_puts(out, i > 0 ? ",\"" : "\"");
		buf_base64(out, der.data, der.len, 0);
		buf_put(out, '"');
	}
	buf_puts(out, "]}");
}

static inline enum code begin(struct world *w, X509 *const *certs, size_t n, struct x509pop_attempt **attempt,
		       struct span *challenge, struct err *err)
{
	OWN_BUF payload = { 0 };
	struct x509pop_input input = { .now_s = time(NULL) };

	put_payload(&payload, certs, n);
	input.payload = (struct span){ payload.data, payload.len };
	return x509pop_begin(w->pop, &input, w->arena, attempt, challenge, err);
}

static inline void digest_nonces(struct span challenge, const uint8_t nonce[32], const EVP_MD *md, uint8_t *out)
{
	const char *at = strstr((const char *)challenge.data, "\"nonce\":\"") + 9;
	OWN_BUF both = { 0 };

	assert_int_equal(buf_unbase64(&both, at, strcspn(at, "\""), 0), 1);
	assert_int_equal(both.len, 32);
	buf_append(&both, nonce, 32);
	assert_int_equal(EVP_Digest(both.data, both.len, out, NULL, md, NULL), 1);
}

/* What a stock agent answers. `spoil`: an octet of the signature is changed. */
static inline void put_response(struct buf *out, EVP_PKEY *key, struct span challenge, int spoil)
{
	static const uint8_t nonce[32] = { 1, 2, 3 };
	EVP_PKEY_CTX *ctx = EVP_PKEY_CTX_new(key, NULL);
	const EVP_MD *md = strstr((const char *)challenge.data, "\"hash\":\"sha384\"") ? EVP_sha384() : EVP_sha256();
	uint8_t digest[EVP_MAX_MD_SIZE], signature[1024];
	size_t len = sizeof signature;
	bool rsa = EVP_PKEY_get_base_id(key) == EVP_PKEY_RSA;

	digest_nonces(challenge, nonce, md, digest);
	assert_int_equal(EVP_PKEY_sign_init(ctx), 1);
	if (rsa) {
		EVP_PKEY_CTX_set_rsa_padding(ctx, RSA_PKCS1_PSS_PADDING);
		EVP_PKEY_CTX_set_signature_md(ctx, md);
		EVP_PKEY_CTX_set_rsa_pss_saltlen(ctx, 17); /* any */
	}
	assert_int_equal(EVP_PKEY_sign(ctx, signature, &len, digest, (size_t)EVP_MD_get_size(md)), 1);
	EVP_PKEY_CTX_free(ctx);
	buf_puts(out, rsa ? "{\"ecdsa_signature\":null,\"rsa_signature\":{\"nonce\":\""
			  : "{\"ecdsa_signature\":{\"nonce\":\"");
	buf_base64(out, nonce, 32, 0);
	if (rsa) {
		signature[len / 2] ^= (uint8_t)spoil;
		buf_puts(out, "\",\"signature\":\"");
		buf_base64(out, signature, len, 0);
		buf_puts(out, "\"}}");
	} else {
		const uint8_t *at = signature;
		ECDSA_SIG *sig = d2i_ECDSA_SIG(NULL, &at, (long)len);
		uint8_t number[128];
		int n = BN_bn2bin(ECDSA_SIG_get0_r(sig), number);

		number[n / 2] ^= (uint8_t)spoil;
		buf_puts(out, "\",\"r\":\"");
		buf_base64(out, number, (size_t)n, 0);
		n = BN_bn2bin(ECDSA_SIG_get0_s(sig), number);
		buf_puts(out, "\",\"s\":\"");
		buf_base64(out, number, (size_t)n, 0);
		buf_puts(out, "\"},\"rsa_signature\":null}");
		ECDSA_SIG_free(sig);
	}
}

static inline enum code answer(struct world *w, const struct x509pop_attempt *attempt, struct span challenge,
			struct x509pop_result *result, struct err *err)
{
	OWN_BUF response = { 0 };

	put_response(&response, w->leaf_key, challenge, 0);
	return x509pop_finish(attempt, (struct span){ response.data, response.len }, result, err);
}

/* The id of the agent of this world. */
static inline const char *attest(struct world *w, X509 *const *certs, size_t n)
{
	struct x509pop_attempt *attempt;
	struct x509pop_result result;
	struct span challenge;
	struct err err = { 0 };

	CHECK_CODE(begin(w, certs, n, &attempt, &challenge, &err), CODE_OK);
	CHECK_CODE(answer(w, attempt, challenge, &result, &err), CODE_OK);
	return result.agent_id;
}

static inline void check_refused(struct world *w, X509 *const *certs, size_t n, const char *text)
{
	struct x509pop_attempt *attempt;
	struct span challenge;
	struct err err = { 0 };

	CHECK_CODE(begin(w, certs, n, &attempt, &challenge, &err), CODE_PERMISSION_DENIED);
	err.text[strlen(text) < sizeof err.text ? strlen(text) : 0] = '\0';
	CHECK_STR(err.text, text);
}

#endif
