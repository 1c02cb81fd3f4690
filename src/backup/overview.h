/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BACKUP_OVERVIEW_H
#define BACKUP_OVERVIEW_H

#include "cluster.pb-c.h"
#include "server/server.h"

/* Collects the state of the backup blocks of all members, for the status and the metrics. */

/* Keeps this node's backup report current, for as long as the loop runs. After backups_new. */
void backup_overview_publish(struct server *server, struct loop *loop);

/* Returns this node's blocks as they are now, and the other members' blocks from their last reports. Removed members
 * are left out. `cluster` is NULL for a single server. From any thread, without waiting. */
Pb__BackupOverview *backup_overview_collect(struct server *server, const struct replica_cluster *cluster,
					    struct arena *arena);

#endif
