/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_SERVE_SELECTORS_LOG_H
#define AGENT_SERVE_SELECTORS_LOG_H

#include "base/arena.h"
#include "base/log.h"
#include "config/agent.h"

/* Selectors as fields of a log line, in SPIRE's format. A workload chooses some of the values (labels, environment,
 * path), so the size is bounded: a selector that does not fit is left out whole, and counted in `selectors_omitted`. */
struct logged_selectors {
	const char *json;
	struct log_pair omitted; /* has no value if all fit */
};

/* `selectors`: as in agent/cache/texts.h. Each passes selector_filter, with the kinds of log_selectors. */
struct logged_selectors selectors_for_log(const struct config_agent *config, const char *selectors,
					  struct arena *arena);

#define KV_SELECTORS(key, logged) KV_LIST((key), (logged).json), (logged).omitted

#endif
