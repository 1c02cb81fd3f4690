/* SPDX-License-Identifier: Apache-2.0 */
#include "agent/commands/commands.h"

static enum code run(struct cli *cli __attribute__((unused)), const void *options __attribute__((unused)),
		     struct err *err)
{
	return err_set(err, CODE_UNIMPLEMENTED, "this command is not implemented");
}

static const struct flag flags[] = { FLAG_END };

const struct cli_command cmd_agent_status = { { "status", flags }, sizeof(struct cli_flags), run };
