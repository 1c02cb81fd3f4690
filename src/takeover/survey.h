/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TAKEOVER_SURVEY_H
#define TAKEOVER_SURVEY_H

#include "config/config.h"
#include "store/spire/spire.h"

/* Returns why a configured attestor would reject the agent, in the arena or longer-lived, or NULL if it would not. */
struct attestation_test {
	const char *(*problem)(const void *ctx, const Pb__SnapshotAgent *agent, struct arena *arena);
	const void *ctx;
};

/* Agents that attest again at each renewal, and would fail for the same reason. */
struct stranded {
	const char *attestor;
	const char *cause; /* NULL if the attestor is not available at all */
	uint64_t agents;
	int64_t first_due_s;
	struct stranded *next;
};

struct survey {
	int64_t now_s;
	uint64_t entries, bundles, relationships; /* bundles: of other trust domains */
	uint64_t agents, banned, expired, renewed; /* renewed: and not used yet */
	uint64_t tokens, expired_tokens;
	struct spire_left_out left_out;
	struct stranded *stranded;
	int64_t gap_s; /* for so long the SVIDs of all agents that run, and their workloads' X509-SVIDs, hold without a server */
	Pb__Bundle *bundle;
	const char *digest; /* of all records, hex */
};

/* Reads all of it, so that what is damaged is found before anything is written. FAILED_PRECONDITION: it is another trust domain's. */
enum code survey_take(const struct config *config, struct spire *spire, const char *name,
		      const struct attestation_test *test, struct arena *arena, struct survey *out, struct err *err);

#endif
