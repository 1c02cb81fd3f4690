/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BUNDLE_BUNDLE_FILTER_H
#define BUNDLE_BUNDLE_FILTER_H

#include "base/arena.h"
#include "base/buf.h"

#include "types.pb-c.h"

#include <stdbool.h>

/* For a bundle that cannot be refused as a whole: a partner's, which may also revoke keys, or one that is stored. */

/* What bundle_filter has found. */
struct unusable {
	size_t n;          /* authorities that fail ca/trust_check.h */
	const char *cause; /* names the first one, and says why; "": there is none */
};

/* Removes the authorities that fail the check. A CA stays if its subject is one of `needed`, which are DER names. */
struct unusable bundle_filter(Pb__Bundle *bundle, bool is_partners, const struct span *needed, size_t n_needed,
			      struct arena *arena);

/* The time from which verifiers must not use a JWT key; 0: never. That is shortly after its expiry, or when the last CA
 * of its bundle has expired, because a partner's JWKS states no expiry. `last_ca_s` is 0 for a bundle without CAs. */
int64_t jwt_key_end_s(const Pb__JWTKey *key, int64_t last_ca_s);

#endif
