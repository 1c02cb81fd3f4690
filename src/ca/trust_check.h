/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CA_TRUST_CHECK_H
#define CA_TRUST_CHECK_H

#include "base/buf.h"
#include "base/err.h"

/* Decides whether a certificate or a key may enter a bundle, by any path.
 *
 * SPIRE's agent and go-spiffe parse a bundle as a whole, so one authority that Go rejects stops them. These functions
 * therefore refuse all that Go's crypto/x509 refuses. They also refuse a few forms that Go only passes over, such as a
 * DSA key or a malformed part that Go does not read. The test unusable-go-verdicts compares the two.
 *
 * Call them before a write is proposed, and never in an applier: OpenSSL's verdicts differ between its versions.
 * Errors are INVALID_ARGUMENT. */

enum code trust_check_cert(struct span der, struct err *err);
/* For a partner's bundle, which may also have ML-DSA CAs: Go parses them, or passes over their keys before 1.27. The
 * local bundle may not, because SPIRE 1.15 rejects a bundle document with such a key. No bundle may have an ML-DSA JWT
 * key, which stops SPIRE's agents and go-spiffe's JWT bundles in such releases. */
enum code trust_check_partner_cert(struct span der, struct err *err);
enum code trust_check_key(struct span der, struct err *err); /* a JWT key, as a SubjectPublicKeyInfo */

#define ML_DSA_JWT_KEY "an ML-DSA JWT key would stop workloads and agents that lack ML-DSA"

#endif
