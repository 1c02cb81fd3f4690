/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CLUSTER_BACKUP_PRINT_H
#define CMD_CLUSTER_BACKUP_PRINT_H

#include "base/arena.h"
#include "base/buf.h"
#include "cluster.pb-c.h"

#include <stdio.h>

/* The backups in the output of `status`. status->backups is NULL if the server is too old to report them. */

/* The value of the line "Backup : ...". */
const char *backup_describe(const Pb__BackupOverview *overview, struct arena *arena);

/* Prints an empty line and a table of each member's blocks. Prints nothing if no member has a block. */
void backup_print_table(FILE *out, const Pb__ClusterStatus *status);

/* Appends the JSON members newest_backup, backups and backups_unreported, each only if it is not empty. */
void backup_put_json(struct buf *out, const Pb__ClusterStatus *status);

#endif
