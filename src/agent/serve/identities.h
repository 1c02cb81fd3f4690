/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_SERVE_IDENTITIES_H
#define AGENT_SERVE_IDENTITIES_H

#include "agent/serve/rpc.h"

/* What a workload is entitled to now: good until the next wait. */
struct identities {
	struct record **records; /* by their ids: the first is the default */
	size_t n;
	struct bundle **bundles; /* the own one, then those that they federate with, by name */
	size_t n_bundles;
	const char *selectors; /* the workload's, as given to identities_of */
};

enum { ONE_A_HINT = 1, NOT_PRIVILEGED = 2 };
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

char *selectors_of_process(struct agent *agent, pid_t pid); /* waits; to be freed */
/* Sets the call's selectors. `needs_identity`: if it has none, the server is asked. */
enum code rpc_attest(struct rpc_call *call, bool needs_identity, struct arena *arena, struct err *err);
/* Logs the selectors that match no entry, and returns PERMISSION_DENIED. */
enum code no_identity(const struct rpc_call *call, const char *selectors, struct arena *arena, struct err *err);

#endif
