/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_STATUS_CLUSTER_BACKUPS_H
#define API_STATUS_CLUSTER_BACKUPS_H

#include "base/arena.h"
#include "cluster.pb-c.h"

/* Adds the problems that status->backups shows, unless that field is NULL. The CLI calls this for a single server. */
void cluster_add_backup_problems(struct arena *arena, Pb__ClusterStatus *status);

#endif
