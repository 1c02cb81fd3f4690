/* SPDX-License-Identifier: Apache-2.0 */
/* Published fixes of SPIRE's attestors, each by its release. */
#include "lib/x509pop_agent.h"

#include <openssl/core_names.h>
#include <openssl/param_build.h>

/* A public RSA key of this many bits, to which nobody has the private one. */
static EVP_PKEY *huge_key(int bits)
{
	OSSL_PARAM_BLD *build = OSSL_PARAM_BLD_new();
	EVP_PKEY_CTX *ctx = EVP_PKEY_CTX_new_from_name(NULL, "RSA", NULL);
	BIGNUM *n = BN_new(), *e = BN_new();
	EVP_PKEY *key = NULL;
	OSSL_PARAM *params;

	BN_rand(n, bits, BN_RAND_TOP_ONE, BN_RAND_BOTTOM_ODD);
	BN_set_word(e, 65537);
	OSSL_PARAM_BLD_push_BN(build, OSSL_PKEY_PARAM_RSA_N, n);
	OSSL_PARAM_BLD_push_BN(build, OSSL_PKEY_PARAM_RSA_E, e);
	params = OSSL_PARAM_BLD_to_param(build);
	assert_int_equal(EVP_PKEY_fromdata_init(ctx), 1);
	assert_int_equal(EVP_PKEY_fromdata(ctx, &key, EVP_PKEY_PUBLIC_KEY, params), 1);
	OSSL_PARAM_free(params);
	OSSL_PARAM_BLD_free(build);
	EVP_PKEY_CTX_free(ctx);
	BN_free(n);
	BN_free(e);
	return key;
}

/* A certificate of this common name, whatever is in it, for the key of `w`. */
static X509 *named(struct world *w, const char *name)
{
	X509 *cert = pki_cert(&(struct pki_cert){ .subject = "/O=o",
						  .key = w->leaf_key,
						  .issuer = w->ca,
						  .issuer_key = w->ca_key,
						  .key_usage = "critical,digitalSignature" });
	X509_NAME *subject = X509_get_subject_name(cert);

	assert_int_equal(X509_NAME_add_entry_by_txt(subject, "CN", MBSTRING_UTF8, (const uint8_t *)name, -1, -1, 0), 1);
	assert_true(X509_sign(cert, w->ca_key, EVP_sha256()) > 0);
	return cert;
}

/* CVE-2021-27099: a name that a machine gives itself, in the template of its path, leads to no other place. */
TEST(spire_cve_2021_27099_a_name_in_a_path_stays_where_it_is)
{
	static const char *const names[] = {
		"..",  "../..", "x/../../../admin",  "a/../b", "./a", ".", "a//b", "/a", "a/", "a%2Fb",
		"a b", "a\n",   "../../spire/server"
	};
	struct world w = world_new("P-256", NULL);

	world_open(&w, (struct x509pop_options){ .agent_path_template = "/{{ .Subject.CommonName }}" });
	for (size_t i = 0; i <= sizeof names / sizeof names[0]; i++) {
		bool good = i == sizeof names / sizeof names[0];
		OWN(X509) leaf = named(&w, good ? "machine-1" : names[i]);
		struct x509pop_attempt *attempt;
		struct x509pop_result result;
		struct span challenge;
		struct err err = { 0 };
		enum code rc = begin(&w, &leaf, 1, &attempt, &challenge, &err);

		if (rc == CODE_OK)
			rc = answer(&w, attempt, challenge, &result, &err);
		if (good) {
			CHECK_CODE(rc, CODE_OK);
			CHECK_STR(result.agent_id, "spiffe://example.org/spire/agent/machine-1");
		} else {
			CHECK_CODE(rc, CODE_INTERNAL);
			CHECK(strstr(err.text, "invalid agent path suffix") != NULL);
		}
	}
	world_done(&w);
}

static X509 *forged(const struct world *w, EVP_PKEY *key)
{
	return pki_cert(&(struct pki_cert){ .subject = "/CN=x",
					    .key = key,
					    .issuer = w->ca,
					    .issuer_key = w->leaf_key,
					    .key_usage = "critical,digitalSignature" });
}

/* 1.13.4, 1.14.2: chains that cost the server more than the agent. */
TEST(spire_1_14_2_x509pop_looks_at_sizes_before_it_verifies)
{
	struct world w = world_new("P-256", NULL);
	OWN(EVP_PKEY) huge = huge_key(16384);
	/* Both signatures are wrong, so a verification before the check of the sizes would give another error. */
	OWN(X509) large = forged(&w, huge);
	OWN(X509) small = forged(&w, w.leaf_key);
	X509 *chains[][2] = { { large, w.ca }, { small, large } };
	struct x509pop_attempt *attempt;
	struct span challenge;
	struct err err = { 0 };

	world_open(&w, (struct x509pop_options){ 0 });
	for (size_t i = 0; i < 2; i++) {
		CHECK_CODE(begin(&w, chains[i], 2, &attempt, &challenge, &err), CODE_INVALID_ARGUMENT);
		CHECK(strstr(err.text, "key size too large") != NULL);
	}
	CHECK_CODE(begin(&w, &small, 1, &attempt, &challenge, &err), CODE_PERMISSION_DENIED);
	world_done(&w);
}

/* 1.14.6, 1.15.1: who has been verified is who gets the identity. */
TEST(spire_1_14_6_the_certificate_that_is_verified_is_the_one_that_counts)
{
	struct world w = world_new("P-256", NULL);
	OWN(EVP_PKEY) key = pki_key("P-256");
	OWN(X509)
	victim = pki_cert(&(struct pki_cert){ .subject = "/CN=victim",
					      .key = key,
					      .issuer = w.ca,
					      .issuer_key = w.ca_key,
					      .key_usage = "critical,digitalSignature" });
	OWN(X509)
	own = pki_cert(&(struct pki_cert){
		.subject = "/CN=victim", .key = w.leaf_key, .key_usage = "critical,digitalSignature" });
	X509 *first_the_victim[] = { victim, w.leaf }, *first_a_stranger[] = { own, victim, w.leaf };
	struct x509pop_attempt *attempt;
	struct x509pop_result result;
	struct span challenge;
	struct err err = { 0 };

	world_open(&w, (struct x509pop_options){ 0 });
	CHECK_CODE(begin(&w, first_the_victim, 2, &attempt, &challenge, &err), CODE_OK);
	CHECK_CODE(answer(&w, attempt, challenge, &result, &err),
		   CODE_PERMISSION_DENIED); /* signed with the key of the second */
	check_refused(&w, first_a_stranger, 3, "certificate verification failed");
	world_done(&w);
}
