/* SPDX-License-Identifier: Apache-2.0 */
/* What is made for an ACME CA. The talk with one: tests/e2e/federation/t_acme.py. */
#include "federation/acme.h"
#include "lib/pki.h"
#include "lib/test.h"

#include <openssl/x509v3.h>

TEST(the_certificate_of_a_challenge)
{
	static const uint8_t digest[32] = { 1, 2, 3 };
	EVP_PKEY *key = pki_key("P-256");
	OWN_BUF der = { 0 };
	struct err err;
	const uint8_t *at;
	ASN1_OBJECT *type = OBJ_txt2obj("1.3.6.1.5.5.7.1.31", 1);
	const ASN1_OCTET_STRING *value;
	X509_EXTENSION *extension;
	X509 *cert;

	CHECK_CODE(acme_certificate(key, "a.example", digest, &der, &err), CODE_OK);
	at = der.data;
	cert = d2i_X509(NULL, &at, (long)der.len);
	CHECK_NUM(X509_check_host(cert, "a.example", 0, 0, NULL), 1);
	CHECK_NUM(X509_verify(cert, key), 1);
	extension = X509_get_ext(cert, X509_get_ext_by_OBJ(cert, type, -1));
	CHECK_NUM(X509_EXTENSION_get_critical(extension), 1);
	value = X509_EXTENSION_get_data(extension); /* the DER of an OCTET STRING of 32 bytes (RFC 8737 section 3) */
	CHECK_NUM(ASN1_STRING_length(value), 34);
	CHECK_BYTES(ASN1_STRING_get0_data(value), "\x04\x20\x01\x02\x03", 5);
	X509_free(cert);
	der.len = 0;
	CHECK_CODE(acme_certificate(key, "a.example", NULL, &der, &err), CODE_OK);
	at = der.data;
	cert = d2i_X509(NULL, &at, (long)der.len);
	CHECK_NUM(X509_get_ext_by_OBJ(cert, type, -1), -1);
	X509_free(cert);
	ASN1_OBJECT_free(type);
	EVP_PKEY_free(key);
}

TEST(a_ca_says_how_long_to_wait)
{
	const int64_t now_s = 1766102400; /* Fri, 19 Dec 2025 00:00:00 GMT */

	CHECK_NUM(acme_retry_ms(NULL, now_s), 0);
	CHECK_NUM(acme_retry_ms("", now_s), 0);
	CHECK_NUM(acme_retry_ms("soon", now_s), 0);
	CHECK_NUM(acme_retry_ms("-5", now_s), 0);
	CHECK_NUM(acme_retry_ms("7200", now_s), 7200000);
	CHECK_NUM(acme_retry_ms("99999999999999999999999", now_s), 7LL * 86400 * 1000);
	CHECK_NUM(acme_retry_ms("Fri, 19 Dec 2025 01:00:00 GMT", now_s), 3600000);
	CHECK_NUM(acme_retry_ms("Thu, 18 Dec 2025 01:00:00 GMT", now_s), 0);
}

TEST(a_request_names_the_domain)
{
	EVP_PKEY *key = pki_key("P-256");
	OWN_BUF der = { 0 };
	struct err err;
	const uint8_t *at;
	X509_REQ *request;
	STACK_OF(X509_EXTENSION) * extensions;
	GENERAL_NAMES *names;

	CHECK_CODE(acme_csr(key, "a.example", &der, &err), CODE_OK);
	at = der.data;
	request = d2i_X509_REQ(NULL, &at, (long)der.len);
	CHECK_NUM(X509_REQ_verify(request, key), 1);
	extensions = X509_REQ_get_extensions(request);
	names = X509V3_get_d2i(extensions, NID_subject_alt_name, NULL, NULL);
	CHECK_NUM(sk_GENERAL_NAME_num(names), 1);
	CHECK_BYTES(ASN1_STRING_get0_data(sk_GENERAL_NAME_value(names, 0)->d.dNSName), "a.example", 9);
	GENERAL_NAMES_free(names);
	sk_X509_EXTENSION_pop_free(extensions, X509_EXTENSION_free);
	X509_REQ_free(request);
	EVP_PKEY_free(key);
}
