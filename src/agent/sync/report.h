/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_SYNC_REPORT_H
#define AGENT_SYNC_REPORT_H

#include "agent/sync/agent.h"
#include "news.pb-c.h"

/* What the agent reports to the servers in each News.Sync: its version, its WorkloadAttestors, its problems, and the
 * workloads that it has recently refused (proto/contacts.proto). */

/* Remembers a call whose selectors (texts.h) match no entry. `failed` is from workload_attest. */
void report_refusal(struct agent *agent, const char *selectors, uint64_t failed);
/* Forgets the refusals that are old, or that an entry now matches. */
void report_prune(struct agent *agent);
void report_soon(struct agent *agent);
void report_problems(struct agent *agent); /* soon, if the problems of the jobs have changed */
void report_add(struct agent *agent, Pb__AgentSyncRequest *request, struct arena *arena);
void report_free(struct agent *agent);

#endif
