/* SPDX-License-Identifier: Apache-2.0 */
/* The two documents that are signed by the certificate's own key: the request for it, and what answers the challenge.
 */
#include "federation/acme.h"
#include "net/tls.h"

#include <openssl/x509v3.h>
#include <string.h>

enum { LIFE_S = 7 * 24 * 3600, BACKDATED_S = 3600 };

/* id-pe-acmeIdentifier (RFC 8737 section 6.1) */
#define ACME_IDENTIFIER "1.3.6.1.5.5.7.1.31"

OWNABLE(X509, X509_free)
OWNABLE(X509_REQ, X509_REQ_free)
OWNABLE(X509_EXTENSION, X509_EXTENSION_free)
OWNABLE(ASN1_OBJECT, ASN1_OBJECT_free)
OWNABLE(ASN1_OCTET_STRING, ASN1_OCTET_STRING_free)
OWNABLE(GENERAL_NAMES, GENERAL_NAMES_free)

static X509_EXTENSION *name_extension(const char *domain)
{
	OWN(GENERAL_NAMES) names = GENERAL_NAMES_new();
	GENERAL_NAME *name = GENERAL_NAME_new();
	ASN1_IA5STRING *text = ASN1_IA5STRING_new();

	ASN1_STRING_set(text, domain, (int)strlen(domain));
	GENERAL_NAME_set0_value(name, GEN_DNS, text);
	sk_GENERAL_NAME_push(names, name);
	return X509V3_EXT_i2d(NID_subject_alt_name, 0, names);
}

static X509_EXTENSION *digest_extension(const uint8_t digest[32])
{
	uint8_t der[34] = { V_ASN1_OCTET_STRING, 32 };
	OWN(ASN1_OBJECT) type = OBJ_txt2obj(ACME_IDENTIFIER, 1);
	OWN(ASN1_OCTET_STRING) value = ASN1_OCTET_STRING_new();

	memcpy(der + 2, digest, 32);
	ASN1_OCTET_STRING_set(value, der, sizeof der);
	return X509_EXTENSION_create_by_OBJ(NULL, type, 1, value);
}

static bool add(X509 *cert, X509_EXTENSION *made)
{
	OWN(X509_EXTENSION) extension = made;

	return extension != NULL && X509_add_ext(cert, extension, -1) == 1;
}

enum code acme_certificate(EVP_PKEY *key, const char *domain, const uint8_t *digest, struct buf *out, struct err *err)
{
	OWN(X509) cert = X509_new();
	uint8_t *der = NULL;
	int len;

	X509_set_version(cert, X509_VERSION_3);
	ASN1_INTEGER_set(X509_get_serialNumber(cert), 1);
	X509_gmtime_adj(X509_getm_notBefore(cert), -BACKDATED_S);
	X509_gmtime_adj(X509_getm_notAfter(cert), LIFE_S);
	X509_NAME_add_entry_by_txt(X509_get_subject_name(cert), "CN", MBSTRING_UTF8, (const uint8_t *)"ACME challenge",
				   -1, -1, 0);
	X509_set_issuer_name(cert, X509_get_subject_name(cert));
	X509_set_pubkey(cert, key);
	if (!add(cert, name_extension(domain)) || (digest != NULL && !add(cert, digest_extension(digest))) ||
	    X509_sign(cert, key, EVP_sha256()) <= 0 || (len = i2d_X509(cert, &der)) <= 0)
		return tls_err(err, CODE_INTERNAL, "cannot create the ACME challenge certificate");
	buf_append(out, der, (size_t)len);
	OPENSSL_free(der);
	return CODE_OK;
}

enum code acme_csr(EVP_PKEY *key, const char *domain, struct buf *out, struct err *err)
{
	OWN(X509_REQ) request = X509_REQ_new();
	STACK_OF(X509_EXTENSION) *extensions = sk_X509_EXTENSION_new_null();
	X509_EXTENSION *name = name_extension(domain);
	uint8_t *der = NULL;
	int len = -1;

	X509_REQ_set_version(request, X509_REQ_VERSION_1);
	X509_REQ_set_pubkey(request, key);
	if (name != NULL && sk_X509_EXTENSION_push(extensions, name) > 0 &&
	    X509_REQ_add_extensions(request, extensions) == 1 && X509_REQ_sign(request, key, EVP_sha256()) > 0)
		len = i2d_X509_REQ(request, &der);
	sk_X509_EXTENSION_pop_free(extensions, X509_EXTENSION_free);
	if (len <= 0)
		return tls_err(err, CODE_INTERNAL, "cannot create the certificate signing request");
	buf_append(out, der, (size_t)len);
	OPENSSL_free(der);
	return CODE_OK;
}
