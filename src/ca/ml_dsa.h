/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CA_ML_DSA_H
#define CA_ML_DSA_H

#include "base/buf.h"

#include <stdbool.h>

/* Recognizes ML-DSA public keys (RFC 9881), also where OpenSSL lacks the algorithm. Trefoil neither signs nor verifies
 * with them, but passes a partner's CAs on. */

#define ML_DSA_REFUSAL "Trefoil does not sign with ML-DSA"
#define ML_DSA_REMEDY "in SPIRE, set ca_key_type and jwt_key_type to another type, and wait for two rotations"

struct ml_dsa_key {
	const char *name; /* the `alg` of its JWK (RFC 9964), such as "ML-DSA-65" */
	struct span bytes;
};

/* False unless the key is well formed. `out` may be NULL. */
bool ml_dsa_of_key(struct span spki, struct ml_dsa_key *out);
bool ml_dsa_of_cert(struct span cert, struct ml_dsa_key *out);

bool ml_dsa_is_oid(struct span oid); /* the content of an OID */

#endif
