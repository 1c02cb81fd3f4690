/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_SNAPSHOT_PARTNERS_H
#define STORE_SNAPSHOT_PARTNERS_H

#include "store/snapshot.h"

/* Decides which federated bundles a restore into a running cluster keeps. The server (snapshot_prepare_restore) and the
 * preview (snapshot_diff.h) both use this rule. */

enum partner_side { PARTNER_NOW, PARTNER_IN_FILE, PARTNER_SIDES };

/* Another trust domain, in the cluster and in the file. */
struct partner {
	const char *trust_domain;
	struct span bundle[PARTNER_SIDES]; /* empty: there is none */
	bool related[PARTNER_SIDES];       /* by a stored relationship */
	bool configured[PARTNER_SIDES];    /* by federates_with */
};

struct partners {
	struct arena *arena;
	struct partner *items;
	size_t n;
};

/* Adds the partner if it is new. The pointer is valid until the next addition. */
struct partner *partners_get(struct partners *partners, const char *trust_domain);
/* Reads one side from the beginning of a verified file. Blocks. */
enum code partners_read(struct partners *partners, enum partner_side side, const char *path, struct err *err);
bool partners_keep_bundle(const struct partners *partners, const char *trust_domain);

#endif
