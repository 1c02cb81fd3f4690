/* SPDX-License-Identifier: Apache-2.0 */
/* The agent's commands, sorted. */
#include "agent/run.h"
#include "cmd/command.h"

static const struct command commands[] = {
	{ "run", "Runs the agent", NULL, cmd_agent_run, &agent_run_flags },
	{ "validate", "Checks an agent's configuration file", NULL, cmd_agent_validate, &agent_validate_flags },
	{ 0 },
};

int main(int argc, char **argv)
{
	return command_main(commands, argc, argv);
}
