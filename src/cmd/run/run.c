/* SPDX-License-Identifier: Apache-2.0 */
/* `run`: reads the flags. src/daemon has the server itself. */
#include "cmd/run/run_flags.h"

#include "daemon/daemon.h"

#include <stdio.h>

static const struct flag run_flag_rows[] = {
	RUN_FLAGS(struct run_options, config),
	{ .name = "allowDump",
	  .type = FLAG_TYPE_BOOL,
	  .offset = offsetof(struct run_options, allow_dump),
	  .ours = true,
	  .help = "Allow core dumps and debuggers, which expose private keys (by default only root can attach a "
		  "debugger)" },
	{ .name = "bootstrap",
	  .type = FLAG_TYPE_BOOL,
	  .offset = offsetof(struct run_options, bootstrap),
	  .ours = true,
	  .help = "Bootstrap a new cluster (applies only to a node that has no data yet)" },
	{ .name = "join",
	  .type = FLAG_TYPE_STRING,
	  .offset = offsetof(struct run_options, join),
	  .text = "",
	  .ours = true,
	  .secret = true,
	  .help = "Join a cluster with this cluster token (applies only to a node that has no data yet)" },
	FLAG_END,
};
const struct flag_set run_flags = {
	"run", run_flag_rows,
	.lenient = "socketPath bindAddress config dataDir logFile logFormat logLevel trustDomain join"
};

int cmd_run(int argc, char **argv)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct handover handover = handover_receive(argc, argv, arena);
	struct run_options options = { 0 };
	struct err err = { 0 };
	enum code rc;

	rc = flags_read(&run_flags, &options, arena, argc, argv, NULL, &err);
	if (rc == CODE_CANCELLED) {
		flags_usage(&run_flags, stderr);
		if (flags_are_spires())
			fprintf(stderr, "%s\n", err.text);
		return 0;
	}
	if (rc != CODE_OK) {
		fprintf(stderr, "%s\n", err.text);
		flags_usage(&run_flags, stderr);
		if (flags_are_spires())
			fprintf(stderr, "%s\n", err.text);
		flags_suggest(&run_flags, argc, argv);
		return 1;
	}
	return daemon_main(&options, &handover, arena);
}
