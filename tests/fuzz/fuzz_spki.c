/* SPDX-License-Identifier: Apache-2.0 */
/* The public key of a TLS peer's certificate, in DER. If net/tls_decoder.c accepts it, OpenSSL's own decoder must read
 * the same key. */
#include "ca/key.h"
#include "net/tls_provider.h"

#include <openssl/err.h>
#include <openssl/x509.h>
#include <stdlib.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static EVP_PKEY *decode(const uint8_t *data, size_t size, OSSL_LIB_CTX *context)
{
	return d2i_PUBKEY_ex(NULL, &data, (long)size, context, NULL);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	OWN(EVP_PKEY) ours = decode(data, size, lean_context());
	OWN(EVP_PKEY) theirs = ours != NULL ? decode(data, size, NULL) : NULL;

	if (ours != NULL && (theirs == NULL || EVP_PKEY_eq(ours, theirs) != 1))
		abort();
	ERR_clear_error();
	return 0;
}
