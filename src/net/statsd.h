/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_STATSD_H
#define NET_STATSD_H

#include "config/config.h"

/* Sends the process's metrics to the Statsd and DogStatsd sinks of the configuration. One task does all the work, and
 * never waits for a collector or a resolver. Metrics that cannot be delivered are dropped, with a warning. */
struct statsd;

/* Call it early during startup, so that the first observations are kept for statsd_start. */
void statsd_prepare(const struct config *config);

/* Starts the task on this thread's loop. Every ten seconds, the task calls `refresh` to update the gauges that are
 * computed on demand. `refresh` must not wait. Returns NULL if no sink is configured. */
struct statsd *statsd_start(const struct config *config, void (*refresh)(void *ctx), void *ctx);

/* Sends the remaining updates, and cancels the task. Call it before the loop stops. NULL is fine. */
void statsd_stop(struct statsd *statsd);

#endif
