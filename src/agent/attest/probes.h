/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_ATTEST_PROBES_H
#define AGENT_ATTEST_PROBES_H

#include "agent/attest/workload.h"

/* Checks in the background that each workload attestor can use the service that it depends on. */
void attestor_probes_start(const struct config *config, struct conn_pool *pool, bool are_required);

/* UNAVAILABLE, with the cause, if a required probe has not succeeded, or if no attestor works. */
enum code attestor_probes_check(const struct config *config, struct err *err);

/* Records the result of `attest` for the current task's caller. This is the only way from a call to the problem
 * attestor_failing, and one caller alone cannot raise it. */
void attestor_note_call(struct workload_attestor *attestor, enum code rc, const struct err *err);

#endif
