/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BACKUP_REPORT_H
#define BACKUP_REPORT_H

#include "base/arena.h"
#include "base/buf.h"
#include "cluster.pb-c.h"

#include <stdbool.h>

/* The format in which a member reports its backups to the others (peers.md "Backup reports"): a BackupOverview with
 * the member's own blocks. raft/backup_reports.h carries the bytes. */

enum { BACKUP_REPORT_BLOCKS_MAX = 16 };

/* Makes a block safe to print and to calculate with: its texts become short printable ASCII, and its times become
 * representable. False: the name is not one that a configuration allows, so the block must not be used. */
bool backup_report_sanitize(Pb__BackupState *block, struct arena *arena);

/* Appends the report for the first BACKUP_REPORT_BLOCKS_MAX blocks, which must be sanitized. The report is never
 * empty, and fits into BACKUP_REPORT_MAX. */
void backup_report_encode(const Pb__BackupOverview *own, struct buf *out);

/* Adds the sanitized blocks of an untrusted report to `out`, as blocks of `node`. out->blocks must have grown through
 * arena_grow. False: the report is empty or malformed, and nothing was added. */
bool backup_report_decode(struct span report, const char *node, struct arena *arena, Pb__BackupOverview *out);

#endif
