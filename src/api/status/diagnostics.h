/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_STATUS_DIAGNOSTICS_H
#define API_STATUS_DIAGNOSTICS_H

#include "server/server.h"

/* Connects Cluster.Diagnostics to the parts of the server that are above it. Like the log and the metrics on which it
 * reports, its state belongs to the process. */

/* On the main loop. `refresh` updates the gauges there, before a support bundle gets the metrics. NULL: no longer. */
void diagnostics_set_gauges(void (*refresh)(void *ctx), void *ctx);
void diagnostics_note_scrape(void); /* a client has read the Prometheus page */

#endif
