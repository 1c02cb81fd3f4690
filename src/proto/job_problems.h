/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PROTO_JOB_PROBLEMS_H
#define PROTO_JOB_PROBLEMS_H

#include "base/buf.h"
#include "base/job.h"
#include "jobs.pb-c.h"

enum { JOB_PROBLEMS_AGENT_MAX = 4 << 10, JOB_PROBLEMS_MEMBER_MAX = 32 << 10 }; /* bytes of a report */

Pb__JobProblems *job_problems_own(struct arena *arena); /* of this process */

/* If not all problems fit into `max` bytes, the first one of each code has precedence. */
struct span job_problems_encode(const Pb__JobProblems *list, size_t max, struct arena *arena);
/* The sender is not trusted. The list is empty if the bytes are invalid, and its texts have no control characters. */
Pb__JobProblems *job_problems_decode(struct span bytes, struct arena *arena);

#endif
