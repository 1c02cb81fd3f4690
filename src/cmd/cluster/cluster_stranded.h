/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CLUSTER_CLUSTER_STRANDED_H
#define CMD_CLUSTER_CLUSTER_STRANDED_H

#include "cli/cli.h"
#include "cluster.pb-c.h"
#include "contacts.pb-c.h"

/* Before the removal of a member (NULL: the node that answers): warns on standard error about the agents that it may
 * cut off. On a terminal it then asks, unless `yes` is set. Fails only if the user declines or no server is reached.
 * If it asks, it sets *id to the member that the question was about. */
enum code stranded_agents_warn(struct cli *cli, const char *name, bool revoke, bool yes, uint64_t *id, struct err *err);

/* Whether the agent knows the address of `leaving`, and otherwise only addresses of removed members. */
bool agent_depends_on(const Pb__AgentContact *agent, const Pb__ClusterMember *leaving, const Pb__ClusterStatus *status);

#endif
