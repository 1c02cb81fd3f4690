/* SPDX-License-Identifier: Apache-2.0 */
/* OpenSSL looks for a key's decoder in the library context that the ASN.1 parser gets. A context with only the null
 * provider has none. The certificate itself belongs to the default context, which computes its fingerprint. */
#include "ca/cert_decode.h"

#include "base/arena.h"
#include "ca/crypto.h"

#include <openssl/provider.h>
#include <openssl/x509v3.h>

#include <pthread.h>

OWNABLE(X509, X509_free)

static OSSL_LIB_CTX *no_decoders;
static pthread_once_t no_decoders_once = PTHREAD_ONCE_INIT;

static void make_no_decoders(void)
{
	no_decoders = OSSL_LIB_CTX_new();
	if (no_decoders == NULL || OSSL_PROVIDER_load(no_decoders, "null") == NULL)
		out_of_memory(0);
}

/* `context` is NULL for the default one. */
static X509 *decode(struct span *certs, OSSL_LIB_CTX *context)
{
	const uint8_t *at = certs->data;
	X509 *cert;

	if (certs->len == 0)
		return NULL;
	cert = (X509 *)ASN1_item_d2i_ex(NULL, &at, (long)certs->len, ASN1_ITEM_rptr(X509), context, NULL);
	if (cert != NULL)
		*certs = (struct span){ at, certs->len - (size_t)(at - certs->data) };
	return cert;
}

X509 *cert_decode_keyless(struct span *certs)
{
	pthread_once(&no_decoders_once, make_no_decoders);
	return decode(certs, no_decoders);
}

/* Takes `decoded`, which may be NULL. `rest` is what followed it. */
static enum code check_decoded(X509 *decoded, const struct span *rest, X509 **out, struct err *err)
{
	OWN(X509) cert = decoded;

	if (cert == NULL)
		return err_crypto(err, CODE_INVALID_ARGUMENT, "x509: malformed certificate");
	if (rest->len > 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "x509: trailing data");
	if (ASN1_STRING_type(X509_get0_serialNumber(cert)) == V_ASN1_NEG_INTEGER)
		return err_set(err, CODE_INVALID_ARGUMENT, "x509: negative serial number");
	/* Reads the extensions into the certificate now, while nobody else has it. */
	if (X509_check_purpose(cert, -1, 0) != 1 || (X509_get_extension_flags(cert) & EXFLAG_INVALID))
		return err_crypto(err, CODE_INVALID_ARGUMENT, "x509: malformed extension");
	*out = TAKE(cert);
	return CODE_OK;
}

enum code cert_parse(struct span der, X509 **out, struct err *err)
{
	return check_decoded(decode(&der, NULL), &der, out, err);
}

enum code cert_parse_keyless(struct span der, X509 **out, struct err *err)
{
	return check_decoded(cert_decode_keyless(&der), &der, out, err);
}
