/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_TLS_PROVIDER_H
#define NET_TLS_PROVIDER_H

#include <openssl/types.h>

/* OpenSSL with the algorithms that TLS between SPIFFE peers needs and no others. OpenSSL 3.0 looks through all the key
 * types and decoders there are for each certificate that a peer shows: with the whole of its default provider this
 * costs more than verifying a signature. NULL: it could not be made, and the common context does as well. Made once,
 * for the process. The context is faster if the first call comes before the process starts a thread. */
OSSL_LIB_CTX *lean_context(void);

/* Returns a copy of a private key in that context, where each signature is cheaper to set up. If the key cannot be
 * copied, returns a new reference to it. The caller frees the result. */
EVP_PKEY *lean_key(EVP_PKEY *key);

#endif
