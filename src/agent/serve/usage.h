/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_SERVE_USAGE_H
#define AGENT_SERVE_USAGE_H

#include "agent/serve/identities.h"

/* Counts the workloads of each entry, and collects the problems of `files`, for agent/sync/holdings.h. */

void usage_start(struct agent *agent);
void usage_changed(struct agent *agent);    /* a new count follows soon */
void usage_note_end(struct rpc_call *call); /* before the call's attestations are released */
void usage_note_validation(struct agent *agent, const struct identities *ids); /* of a JWT-SVID, for that caller */

/* The handler of Agent/ReportFiles. */
enum code usage_take_files_report(struct rpc_call *call, const void *request, struct arena *arena, struct err *err);

#endif
