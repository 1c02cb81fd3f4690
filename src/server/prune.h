/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SERVER_PRUNE_H
#define SERVER_PRUNE_H

#include "server/server.h"

/* Starts the tasks that prune (spire-operation.md 8.6): expired entries every 5 minutes, and, if so configured, agents
 * whose SVID expired long ago, once an hour. */
void prune_run(struct server *server, struct loop *loop);

/* From a task. Deletes the history's older records, if this node leads and the time is not in doubt (V13). */
enum code prune_history(struct server *server, int64_t before_ms, struct err *err);

#endif
