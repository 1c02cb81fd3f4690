/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_SERVE_RATE_LIMIT_H
#define AGENT_SERVE_RATE_LIMIT_H

#include "agent/serve/rpc.h"

/* Enforces experimental.ratelimit on a call that has been attested. Callers with the same set of selectors share a
 * token bucket for each method, which holds the calls of one second. UNAVAILABLE: the bucket is empty. */
enum code rate_limit_check(const struct rpc_call *call, struct err *err);

#endif
