/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SERVER_PRUNE_H
#define SERVER_PRUNE_H

#include "server/server.h"

/* Starts the tasks that take out what has ended (spire-operation.md 8.6): expired entries every 5 minutes, and, if the
 * configuration says so, agents whose SVID ended long ago, once an hour. */
void prune_run(struct server *server, struct loop *loop);

#endif
