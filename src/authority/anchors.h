/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AUTHORITY_ANCHORS_H
#define AUTHORITY_ANCHORS_H

#include "authority/slots.h"
#include "base/arena.h"
#include "types.pb-c.h"

/* What the trust bundle says of a JWT key, or of the root of a chain. */
enum trust {
	TRUST_GOOD,
	TRUST_LEAVING, /* only the upstream server has tainted or removed it so far */
	TRUST_TAINTED,
	TRUST_ABSENT,
};

/* A bundle, with the authorities of each kind sorted by ID. */
struct anchor {
	const char *id;
	Pb__X509Certificate *cert; /* one of the two */
	Pb__JWTKey *key;
	int64_t expires_at_s;
	enum trust trust;
};
struct anchors {
	struct anchor *items[2];
	size_t n[2];
};

struct anchors anchors_of(const Pb__Bundle *bundle, struct arena *arena);
const struct anchor *anchors_find(const struct anchors *anchors, enum authority_kind kind, const char *id);
const struct anchor *anchors_of_chain(const struct anchors *anchors, const struct span *chain, size_t n); /* or NULL */

#endif
