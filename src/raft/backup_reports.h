/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_BACKUP_REPORTS_H
#define RAFT_BACKUP_REPORTS_H

#include "base/arena.h"
#include "base/buf.h"

#include <stdint.h>

/* The part of each member's status report that describes its backups. This layer only carries the bytes, and
 * backup/report.h defines them. A member's last report stays available while that member is down. */
struct replica;

enum { BACKUP_REPORT_MAX = 16 << 10 }; /* in bytes; a longer report is ignored */

void backup_reports_init(struct replica *replica);
void backup_reports_close(struct replica *replica);

/* On the Raft loop. Records a copy of another member's report. An empty report deletes the previous one. */
void backup_reports_receive(struct replica *replica, uint64_t member, struct span report);

/* From any thread. Sets the report that this node sends from now on. */
void backup_reports_set_own(struct replica *replica, struct span report);

/* From any thread. Returns a copy of a member's last report, or of this node's own. Empty: there is none. */
struct span backup_reports_get(struct replica *replica, uint64_t member, struct arena *arena);

#endif
