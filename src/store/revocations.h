/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_REVOCATIONS_H
#define STORE_REVOCATIONS_H

#include "store/record.h"

/* The state remembers the public key of each revoked authority until that authority expires, and keeps the key out of
 * the trust bundle. In each call, one of `cert` and `key` is NULL. */

struct apply;

/* NULL: it is not revoked. */
Pb__Revocations__Authority *revocations_find(const Pb__Revocations *all, const Pb__X509Certificate *cert,
					     const Pb__JWTKey *key);

enum code revocations_add(struct apply *a, const Pb__X509Certificate *cert, const Pb__JWTKey *key, struct err *err);
/* Removes the revoked authorities from `append`, and forgets the revocations that it lifts. */
enum code revocations_filter(struct apply *a, Pb__BundleAppend *append, struct err *err);

#endif
