/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_STATUS_CLUSTER_JOBS_H
#define API_STATUS_CLUSTER_JOBS_H

#include "api/call/call.h"
#include "base/loop.h"
#include "cluster.pb-c.h"
#include "server/server.h"

/* The problems of background jobs (base/job.h): those of all members, and of the agents that are connected to them. */

/* Keeps this member's report current. */
enum code cluster_jobs_start(struct server *server, struct loop *loop, struct err *err);

/* Call it after `status` has its members. Members with the same problem share one line, and so do all agents. */
void cluster_add_job_problems(struct call *call, Pb__ClusterStatus *status);

#endif
