/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CLUSTER_CLUSTER_STRANDED_H
#define CMD_CLUSTER_CLUSTER_STRANDED_H

#include "cli/cli.h"
#include "cluster.pb-c.h"
#include "contacts.pb-c.h"

struct removal {
	const char *name; /* NULL: the node that answers */
	bool force;       /* revoke the member's CAs even if that may lock agents out */
	bool yes;
	/* Results */
	uint64_t id;    /* of the member that a question was about; 0: there was none */
	bool keeps_cas; /* agents may still need the member's CAs, so they must not be tainted yet */
};

/* Before the removal of a member: warns on standard error about the agents that it may cut off. If it surely will, it
 * asks, unless `yes` is set. Fails only without that consent, or if no server is reached. */
enum code stranded_agents_warn(struct cli *cli, struct removal *removal, struct err *err);

/* Whether the agent knows the address of `leaving`, and otherwise only addresses of removed members. */
bool agent_depends_on(const Pb__AgentContact *agent, const Pb__ClusterMember *leaving, const Pb__ClusterStatus *status);

#endif
