/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_LOG_DAMAGE_H
#define RAFT_LOG_DAMAGE_H

/* The end of every error about a damaged or missing file in the data directory. The code that finds the damage cannot
 * know yet whether the node has other members to copy from. */
#define DAMAGE_REMEDY                                                                                                  \
	"remove this node from the cluster and rejoin it with an empty data directory; for a single server, restore "  \
	"a backup (docs/incidents/disaster-recovery.md)"

#endif
