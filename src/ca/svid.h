/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CA_SVID_H
#define CA_SVID_H

#include "base/buf.h"
#include "base/err.h"
#include "types.pb-c.h"

#include <openssl/x509.h>
#include <stdbool.h>

/* Which X509-SVID a peer must present. The roots are those of `bundle` and of `roots`; with none, no peer passes. */
struct svid_trust {
	const char *id;           /* the expected SPIFFE ID; NULL: any */
	const char *id_hint;      /* optional; follows the error for an unexpected ID */
	const Pb__Bundle *bundle; /* optional */
	const struct span *roots; /* DER */
	size_t n_roots;
	bool insecure; /* the chain is not verified; the other rules still apply */
};

/* Verifies the SPIFFE ID, the leaf rules and the chain, with go-spiffe's error texts. `chain` holds the certificates
 * that the peer sent, with or without the leaf. Fails with PERMISSION_DENIED. err->reason is REASON_UNVERIFIED only if
 * the chain is the sole fault, so a newer trust bundle might help. */
enum code svid_verify(const struct svid_trust *trust, X509 *leaf, STACK_OF(X509) * chain, struct err *err);

/* svid_verify as a tls_verify_fn (net/tls.h), for a `peer` that is a struct svid_trust. */
static inline enum code svid_verify_peer(void *trust, X509 *leaf, STACK_OF(X509) * chain, struct err *err)
{
	return svid_verify(trust, leaf, chain, err);
}

#endif
