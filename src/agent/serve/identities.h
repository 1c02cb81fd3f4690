/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_SERVE_IDENTITIES_H
#define AGENT_SERVE_IDENTITIES_H

#include "agent/serve/attestation.h"

/* What a workload is entitled to now: good until the next wait. */
struct identities {
	struct record **records; /* by their ids: the first is the default */
	size_t n;
	struct bundle **bundles; /* the own one, then those that they federate with, by name */
	size_t n_bundles;
	size_t rank; /* of its first missing SVID; see agent_use_svid */
};

/* Without FOR_JWT, federated bundles that have no valid CA are omitted (ca/placeholder.h). */
enum { ONE_A_HINT = 1, NOT_PRIVILEGED = 2, FOR_JWT = 4 };
void identities_of(struct agent *agent, const char *selectors, unsigned how, struct arena *arena, struct identities *out);

/* Leaves those that have an X509-SVID. *wait: one is on its way, and nothing is to be told yet. UNAVAILABLE: there were some, and none is left. */
enum code identities_with_svids(struct agent *agent, struct identities *ids, bool *wait, struct err *err);
uint64_t identities_sum(const struct identities *ids); /* after that: of SVIDs and roots */

/* A JWT-SVID for each, or for those of `spiffe_id`, with id and hint; waits. */
enum code identities_jwts(struct rpc_call *call, const struct identities *ids, const char *spiffe_id, const struct strings *audiences,
			  struct arena *arena, Pb__JWTSVID ***out, size_t *n, struct err *err);

/* A message whose field `number` maps trust domains to their roots, or to their JWT keys; unless it was told last. */
enum code push_bundles(struct rpc_call *call, struct bundle *const *bundles, size_t n, unsigned number, bool jwt,
		       struct err *err);

/* Sets call->attestation. `needs_identity`: if the caller has none, the server is asked. */
enum code rpc_attest(struct rpc_call *call, bool needs_identity, struct arena *arena, struct err *err);

/* For a process that lacks the identity that it needs. UNAVAILABLE if its selectors are incomplete. Otherwise logs the
 * selectors, and returns PERMISSION_DENIED. */
enum code no_identity(const struct rpc_call *call, const struct workload_attestation *attestation, struct arena *arena,
		      struct err *err);

/* For a caller that needs no identity to get bundles. UNAVAILABLE if its selectors are incomplete and match no entry,
 * and the agent has federated bundles that the caller might be entitled to. */
enum code check_bundles_complete(const struct rpc_call *call, const struct identities *ids, struct err *err);

/* The rank at which the missing SVIDs of this caller begin: a process with many calls queues behind others. */
size_t rpc_rank(const struct rpc_call *call);

#endif
