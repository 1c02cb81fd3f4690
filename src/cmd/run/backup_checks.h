/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_RUN_BACKUP_CHECKS_H
#define CMD_RUN_BACKUP_CHECKS_H

#include "config/backup.h"
#include "preflight/preflight.h"

/* A preflight step for the backup blocks. An invalid recipient is an error. An unusable directory is only a warning,
 * because a server without backups is better than no server. `run` does not touch the directory, which may hang: its
 * first backup reports the problem instead. */
enum code checks_backups(struct preflight *preflight, struct err *err);

/* Fails if the credentials for the destination are missing. With `must_work`, also fails unless this process can write
 * there. Blocks. */
enum code checks_backup_destination(struct preflight *preflight, const struct config_backup *block, bool must_work,
				    struct err *err);

#endif
