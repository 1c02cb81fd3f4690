/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_JOB_REPORTS_H
#define RAFT_JOB_REPORTS_H

#include "raft/replica.h"

/* The part of each member's report that lists the problems of its jobs (proto/job_problems.h). From any thread. */

void job_reports_set_own(struct replica *replica, struct span report);
struct span job_reports_get(struct replica *replica, uint64_t member, struct arena *arena); /* may be empty */

#endif
