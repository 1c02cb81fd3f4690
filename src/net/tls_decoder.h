/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_TLS_DECODER_H
#define NET_TLS_DECODER_H

#include <openssl/core.h>

/* The part of net/tls_provider.h that decodes the EC public keys of certificates. OpenSSL's own decoder parses each
 * key twice, and sets up its curve from scratch. This decoder copies a prepared curve. It accepts named curves
 * only, as RFC 5480 and SPIRE do. OpenSSL still checks that the point is on the curve. */

/* Replaces the implementations in the two entries, which are copies of the default provider's for "EC". `provider` is
 * that provider's context, and `core` what the provider's init function received. Call it once. If OpenSSL lacks
 * a function, the entries stay unchanged. */
void tls_decoder_install(const OSSL_DISPATCH *core, void *provider, OSSL_ALGORITHM *keymgmt, OSSL_ALGORITHM *decoder);

#endif
