/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_MONITORING_GAUGES_H
#define API_MONITORING_GAUGES_H

#include "server/server.h"

/* The gauges that are asked for when somebody reads the metrics, not kept (peers.md "Metrics"). On the main loop's thread. */
void gauges_fill(struct server *server, struct reader *reader);

#endif
