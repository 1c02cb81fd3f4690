/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DAEMON_DAEMON_H
#define DAEMON_DAEMON_H

#include "daemon/handover.h"

struct run_options {
	struct config_flags config;
	bool bootstrap;
	bool allow_dump;
	const char *join;
};

/* Runs the server until it stops, or only the check that `handover` asks for. Returns the exit status. */
int daemon_main(const struct run_options *options, const struct handover *handover, struct arena *arena);

#endif
