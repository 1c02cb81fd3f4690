/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AUTHORITY_UPSTREAM_CHAIN_H
#define AUTHORITY_UPSTREAM_CHAIN_H

#include "ca/x509.h"
#include "command.pb-c.h"
#include "config/config.h"
#include "types.pb-c.h"

/* The upstream CAs above a node's CA, as its journal records them. */

/* The subject key ID of the root that `ca` chains to, in the arena. It differs from upstream_authority_id if an
 * intermediate CA is in between. Empty: the CA is self-signed, or its chain has no key IDs. */
const char *upstream_root_id(const Pb__Journal__X509Authority *ca, struct arena *arena);

/* Whether SPIRE or Trefoil issued `ca` to a nested server, as its subject shows. */
bool upstream_is_nested(const Pb__Journal__X509Authority *ca);

/* The node's newest CA, if an operator has to renew the CAs above it. NULL: that CA is self-signed, or comes from an
 * upstream server, which rotates its own CAs. */
const Pb__Journal__X509Authority *upstream_newest_ca(const struct config *config, const Pb__Journal *journal);

struct upstream_expiry {
	struct x509_facts facts;
	bool is_root;
	bool is_urgent; /* less than 7 days and a sixth of the lifetime are left */
};

/* Whether an upstream CA of `ca` has less than 30 days and half of its lifetime left. If
 * so, `out` describes the one that expires first. */
bool upstream_expires_soon(const Pb__Journal__X509Authority *ca, const Pb__Bundle *bundle, int64_t now_s,
			   struct arena *arena, struct upstream_expiry *out);

const char *upstream_expiry_remedy(const struct upstream_expiry *expiry);

#endif
