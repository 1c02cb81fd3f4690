/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_SETTINGS_REPORTS_H
#define RAFT_SETTINGS_REPORTS_H

#include "raft/replica.h"

/* The part of each member's report that describes its settings. member_reports.c only carries the bytes, and
 * server/settings_report.h defines them. A member's last report stays while that member is down. From any thread. */

enum { SETTINGS_REPORT_MAX = 16 << 10 }; /* in bytes; a longer report is ignored */

void settings_reports_set_own(struct replica *replica, struct span report);
struct span settings_reports_get(struct replica *replica, uint64_t member, struct arena *arena); /* may be empty */

#endif
