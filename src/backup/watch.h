/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BACKUP_WATCH_H
#define BACKUP_WATCH_H

#include "backup/timing.h"
#include "config/backup.h"
#include "server/server.h"

/* Reads what the timing of backups depends on from the state: sets `rank`, `members` and `authorities`. The sum
 * `authorities` changes when
 *
 *   - any member prepares an authority, because a restored node would reject the SVIDs of a CA that it does not know;
 *   - this node activates one, because a restored node would otherwise go back to the former one;
 *   - an authority is tainted or revoked, because a restored node would trust it again. */
enum code backup_watch(const struct server *server, struct reader *reader, struct timing_facts *facts, struct err *err);

/* A sum of all that decides where this node's backups are and who can read them (backup/record.h). */
enum code backup_settings_sum(const struct server *server, struct reader *reader, const struct config_backup *block,
			      uint64_t *out, struct err *err);

#endif
