/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_RELOAD_H
#define AGENT_RELOAD_H

#include "config/agent.h"

struct agent_reloader {
	struct config_agent_flags flags; /* of the start; they still override the file */
	const struct config *running;
	enum log_level *level; /* the configured level, which each reload updates */
};

/* From now on SIGHUP reloads the log level. The caller has set `flags`. The task ends with this thread's loop. */
void agent_reloader_start(struct agent_reloader *reloader, const struct config *running, enum log_level *level);

#endif
