/* SPDX-License-Identifier: Apache-2.0 */
/* The agent's commands, sorted. */
#include "agent/commands/commands.h"
#include "agent/run.h"
#include "cmd/command.h"

static const struct command commands[] = {
	{ "api fetch", "Fetches the caller's X509-SVIDs", &cmd_fetch_x509 },
	{ "api fetch jwt", "Fetches JWT-SVIDs for the caller", &cmd_fetch_jwt },
	{ "api fetch x509", "Fetches the caller's X509-SVIDs", &cmd_fetch_x509 },
	{ "api validate jwt", "Has the agent check a JWT-SVID", &cmd_validate_jwt },
	{ "api watch", "Prints the caller's X509-SVIDs whenever they change", &cmd_watch },
	{ "complete", "Tells a shell how a command may go on", .about = cmd_complete, .ours = true },
	{ "healthcheck", "Asks an agent whether it is healthy", &cmd_agent_healthcheck },
	{ "run", "Runs the agent", NULL, cmd_agent_run, &agent_run_flags },
	{ "validate", "Checks an agent's configuration file", NULL, cmd_agent_validate, &agent_validate_flags },
	{ 0 },
};

int main(int argc, char **argv)
{
	return command_main(commands, argc, argv);
}
