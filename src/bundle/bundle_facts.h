/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BUNDLE_BUNDLE_FACTS_H
#define BUNDLE_BUNDLE_FACTS_H

#include "base/arena.h"

#include "types.pb-c.h"

#include <stdbool.h>

/* What the X.509 authorities of a bundle say about it. */
struct bundle_facts {
	int64_t expires_at_s; /* of the last one; 0: there is none */
	const char *other_td; /* a trust domain other than `td` that one of them names; NULL: none */
	bool is_foreign;      /* there are some, and each names a trust domain other than `td` */
};

/* If several other trust domains are named, `own_td` is preferred. It may be NULL. */
struct bundle_facts bundle_facts(const Pb__Bundle *bundle, const char *td, const char *own_td, struct arena *arena);

/* The trust domain to which a bundle evidently belongs instead of `td`, or NULL. A trust domain that the CAs of the
 * `confirmed` bundle name is no evidence. `own` is the local bundle. Both may be NULL. */
const char *bundle_other_owner(const Pb__Bundle *bundle, const char *td, const Pb__Bundle *confirmed,
			       const Pb__Bundle *own, struct arena *arena);

bool bundle_has_keys(const Pb__Bundle *bundle); /* of either kind */

#endif
