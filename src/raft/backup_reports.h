/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_BACKUP_REPORTS_H
#define RAFT_BACKUP_REPORTS_H

#include "raft/replica.h"

/* The part of each member's report that describes its backups. member_reports.c only carries the bytes, and
 * backup/report.h defines them. A member's last report stays available while that member is down. From any thread. */

enum { BACKUP_REPORT_MAX = 16 << 10 }; /* in bytes; a longer report is ignored */

void backup_reports_set_own(struct replica *replica, struct span report);
struct span backup_reports_get(struct replica *replica, uint64_t member,
			       struct arena *arena); /* a copy; may be empty */

#endif
