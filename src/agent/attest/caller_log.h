/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_ATTEST_CALLER_LOG_H
#define AGENT_ATTEST_CALLER_LOG_H

#include "base/log.h"
#include "base/owner.h"

/* Logs a line that a local caller can cause at will. Each user of each tenant (serve/tenant.h) may cause a burst of
 * lines with the same message, and then one line a second. The field `suppressed` counts the lines that were dropped
 * since the previous one. Only for the agent's loop. */
#define log_for_caller(level, owner, msg, ...)                                                                         \
	do {                                                                                                           \
		int64_t dropped_;                                                                                      \
                                                                                                                       \
		if (caller_log_is_due((owner), (msg), &dropped_))                                                      \
			LOG_((level), (msg), __VA_ARGS__,                                                              \
			     { dropped_ > 0 ? LOG_KIND_NUMBER : LOG_KIND_TEXT, "suppressed", NULL, dropped_ });        \
	} while (0)

/* Returns whether the line may be written, and then sets `*dropped`. */
bool caller_log_is_due(struct owner owner, const char *msg, int64_t *dropped);

/* Equal for all processes of one user in one tenant. */
uint64_t caller_user_key(struct owner owner);

#endif
