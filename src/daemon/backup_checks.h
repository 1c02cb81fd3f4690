/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DAEMON_BACKUP_CHECKS_H
#define DAEMON_BACKUP_CHECKS_H

#include "config/backup.h"
#include "preflight/preflight.h"

/* A preflight step for the backup blocks. An invalid recipient is an error. An unusable directory is only a warning,
 * because a server without backups is better than no server. `run` does not touch the directory, which may hang: its
 * first backup reports the problem instead. */
enum code checks_backups(struct preflight *preflight, struct err *err);

/* Checks the destinations in the shared settings: either the buckets or the directories. Fails if this process
 * cannot write to a destination that differs from `old_settings`. An outage of an unchanged destination must not block
 * an unrelated change. Both functions block. */
enum code checks_shared_buckets(const struct config *config, const char *old_settings, int64_t deadline_ms,
				struct arena *arena, struct err *err);
enum code checks_shared_directories(const struct preflight *preflight, const char *old_settings, struct err *err);

#endif
