/* SPDX-License-Identifier: Apache-2.0 */
/* `api fetch wit` only refuses. Without this command, the words would select `api fetch`. */
#include "agent/commands/ask.h"
#include "agent/commands/commands.h"
#include "grpc/workload.h"

struct options {
	struct cli_flags cli;
	const char *spiffe_id;
};

static enum code refuse(struct cli *cli __attribute__((unused)), const void *options __attribute__((unused)),
			struct err *err)
{
	return err_set(err, CODE_UNIMPLEMENTED, WORKLOAD_NO_WIT);
}

static const struct flag flags[] = {
	ASK_FLAGS(struct options),
	FLAG_STRING(struct options, spiffe_id, "spiffeID", "", "Ignored; accepted for compatibility with SPIRE"),
	FLAG_END,
};
const struct cli_command cmd_fetch_wit = { { "fetch wit", flags }, sizeof(struct options), refuse, .bare = true };
