/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_SYNC_HOLDINGS_H
#define AGENT_SYNC_HOLDINGS_H

#include "agent/sync/agent.h"
#include "base/problem.h"

/* The agent's report of its SVIDs and their use (docs/design/holders.md). */

enum { DELIVERY_KEYS = 16, DELIVERY_TEXT = 400 };

/* What a `files` process has reported. */
struct delivery_problem {
	struct delivery_problem *next;
	uint64_t owner, source; /* stand for the process's selectors, and for its directory */
	enum problem_kind kind;
	int64_t expires_ms;
	uint64_t keys[DELIVERY_KEYS]; /* of the entries that it concerns */
	size_t n_keys;
	char text[DELIVERY_TEXT];
};

/* Changes with all that the servers cannot know from signing, so a renewal causes no report. Never 0. */
uint64_t holdings_sum(const struct agent *agent);
struct span holdings_encode(const struct agent *agent, struct arena *arena); /* an AgentHoldings */
int64_t holdings_interval_ms(const struct agent *agent); /* between two reports; it grows with the fleet */

#endif
