/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_MONITORING_GAUGES_H
#define API_MONITORING_GAUGES_H

#include "server/server.h"

/* Updates the metrics that are computed when they are read (peers.md "Metrics"). On the main loop's thread.
 * `backup_failures` has one element for each backup block, which starts as 0 and keeps what has been counted so far. */
void gauges_fill(struct server *server, struct reader *reader, uint64_t *backup_failures);

/* For the shutdown: removes the states that the next process may never report, so that StatsD gets a final 0. */
void gauges_forget_states(void);

#endif
