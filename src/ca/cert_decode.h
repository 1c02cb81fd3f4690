/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CA_CERT_DECODE_H
#define CA_CERT_DECODE_H

#include "base/buf.h"
#include "base/err.h"

#include <openssl/x509.h>

/* One certificate in DER, and nothing behind it. INVALID_ARGUMENT. */
enum code cert_parse(struct span der, X509 **out, struct err *err);

/* OpenSSL spends most of d2i_X509 on building the public key, and accepts the certificate even if that fails. These
 * functions skip that step, so they accept the same certificates. X509_get0_pubkey of the result is NULL: it cannot
 * verify a signature, or be part of a chain. */

/* Like d2i_X509: decodes the first certificate, and removes it from `certs`. NULL: OpenSSL's error queue says why. */
X509 *cert_decode_keyless(struct span *certs);

enum code cert_parse_keyless(struct span der, X509 **out, struct err *err); /* like cert_parse */

#endif
