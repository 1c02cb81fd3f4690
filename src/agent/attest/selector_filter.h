/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_ATTEST_SELECTOR_FILTER_H
#define AGENT_ATTEST_SELECTOR_FILTER_H

#include "base/arena.h"
#include "config/config.h"

/* A workload's selectors can hold its secrets. Each selector that leaves the agent, in a log line of any level or in a
 * report, must pass this filter.
 *
 * Returns the selector without its secrets, or NULL if it is not of the `kinds`, such as "unix" or "k8s:ns". If
 * kinds.items is NULL, all kinds are shown. */
const char *selector_filter(const char *selector, struct strings kinds, struct arena *arena);

#endif
