/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_ATTEST_PROBES_H
#define AGENT_ATTEST_PROBES_H

#include "agent/attest/workload.h"

/* Checks in the background that each workload attestor can use the service that it depends on. */
void attestor_probes_start(const struct config *config, struct conn_pool *pool, bool are_required);

/* UNAVAILABLE, with the cause, if a required probe has not succeeded, or if no attestor works. */
enum code attestor_probes_check(const struct config *config, struct err *err);

#endif
