/* SPDX-License-Identifier: Apache-2.0 */
/* The agent's commands, sorted by words, and their help. -h, trefoil-agent(1) and docs/reference/cli.md are printed
 * from these tables. After a change, record the page again: RECORD=1 tests/e2e/run help-page */
#include "agent/commands/ask.h"
#include "agent/commands/commands.h"
#include "agent/files/files.h"
#include "agent/run.h"
#include "cli/command.h"

#define ADMIN_SOCKET ASK_SERVICE_DIRECTORY "/admin.sock" /* in examples */

static const struct command commands[] = {
	{ "api fetch", "Fetches SVIDs; X509-SVIDs by default", &cmd_fetch_x509,
	  .description = "Fetches the caller's X509-SVIDs from the local agent. The same as `api fetch x509`.",
	  .examples = "api fetch" },
	{ "api fetch jwt", "Fetches the caller's JWT-SVIDs", &cmd_fetch_jwt,
	  .description = "Fetches a JWT-SVID for each of the caller's identities from the local agent, and prints "
			 "the tokens and the JWT bundles. Run it as the workload's user.",
	  .examples = "api fetch jwt -audience vault\n"
		      "# Only the token, for a script\n"
		      "api fetch jwt -audience vault -raw" },
	{ "api fetch wit", "Fails, because WIT-SVIDs are not supported", &cmd_fetch_wit,
	  .description = "Reports that Trefoil does not support WIT-SVIDs, and exits with 1.",
	  .examples = "api fetch wit" },
	{ "api fetch x509", "Fetches the caller's X509-SVIDs", &cmd_fetch_x509,
	  .description = "Fetches the caller's X509-SVIDs from the local agent. Run it as the workload's user, "
			 "because the agent attests the calling process. With `-output json`, the output includes "
			 "the private keys.",
	  .examples = "# Save the SVIDs, keys and bundles once; `files` keeps them current\n"
		      "api fetch x509 -write ./svids" },
	{ "api validate jwt", "Validates a JWT-SVID", &cmd_validate_jwt,
	  .description = "Asks the local agent to validate a JWT-SVID. Prints the token's SPIFFE ID and claims, or "
			 "the reason why it is not valid.",
	  .examples = "api validate jwt -audience vault -svid \"$TOKEN\"" },
	{ "api watch", "Prints the caller's X509-SVIDs whenever they change", &cmd_watch,
	  .description = "Prints the caller's X509-SVIDs whenever they change, until you press Ctrl-C. If the agent "
			 "is unavailable, the command keeps retrying.",
	  .examples = "api watch" },
	COMMAND_COMPLETE,
	{ "debug getinfo", "Shows the agent's uptime, last sync, cache and SVID", &cmd_agent_getinfo,
	  .description = "Shows the agent's uptime, its last sync, the number of cached SVIDs, and the chain of its "
			 "own SVID. It needs the admin socket; `status` shows more, and does not.",
	  .examples = "debug getinfo -socketPath " ADMIN_SOCKET },
	{ "enroll", "Sets up and starts the agent with one token", &cmd_agent_enroll, .ours = true,
	  .description = "Writes the configuration, starts the service, and waits until the agent has attested. Run "
			 "it as root, with the token that `trefoil agent token` prints on a server. It is safe to "
			 "run it again.",
	  .examples = "enroll agent1.Cg0xMC4wLjAuMTo4" },
	{ "files", "Keeps an SVID and its bundles current in files", &cmd_files, .ours = true,
	  .description = "Writes the caller's X509-SVID, trust bundles and JWT-SVIDs into a directory, and replaces "
			 "them atomically whenever they change. If the identity is withdrawn, the key and token files "
			 "become empty. PROGRAM starts after the first write and receives the command's signals; its "
			 "exit status becomes the command's (see docs/use/files.md).",
	  .examples = "files -dir /run/nginx-svid -reload 'systemctl reload nginx'\n"
		      "files -dir /run/app -signal HUP -- ./server\n"
		      "files -dir /run/job -once -jwt aws.token=sts.amazonaws.com" },
	{ "healthcheck", "Checks the health of the agent", &cmd_agent_healthcheck,
	  .description = "Checks whether the agent on this machine is healthy, and exits with 0 if it is.",
	  .examples = "healthcheck" },
	{ "logger get", "Shows the log level", &cmd_agent_logger_get,
	  .description = "Shows the agent's current and configured log levels. It needs the admin socket.",
	  .examples = "logger get -socketPath " ADMIN_SOCKET },
	{ "logger reset", "Restores the configured log level", &cmd_agent_logger_reset,
	  .description = "Sets the agent's log level back to the configured one. It needs the admin socket.",
	  .examples = "logger reset -socketPath " ADMIN_SOCKET },
	{ "logger set", "Sets the log level", &cmd_agent_logger_set,
	  .description = "Sets the agent's log level until the agent restarts. It needs the admin socket.",
	  .examples = "logger set -level debug -socketPath " ADMIN_SOCKET },
	{ "manual", "Prints the manual page", .about = cmd_manual, .flags = &manual_flags, .ours = true,
	  .description = "Prints a manual page. PAGE is `commands` for trefoil-agent(1), or `markdown` for the "
			 "command reference in Markdown.",
	  .examples = "manual commands | man -l -" },
	{ "run", "Runs the agent", NULL, cmd_agent_run, &agent_run_flags,
	  .description = "Runs the agent in the foreground until it receives SIGTERM or SIGINT; SIGHUP reloads the "
			 "log level. The agent attests to a server and serves the Workload API on this machine. Flags "
			 "override the configuration file.",
	  .examples = "run -config /etc/trefoil/agent.conf\n"
		      "# The first start, with a token from `trefoil agent token`\n"
		      "run -config /etc/trefoil/agent.conf -joinTokenFile ./token" },
	{ "status", "Shows the state of the agent", &cmd_agent_status, .ours = true,
	  .description = "Shows the health of the agent on this machine, its server, its last sync and last error, "
			 "its SVID, its trust bundle and its cache. Only root and the agent's user see more than the "
			 "health. Exits with 3 if the agent is degraded, and with 4 if it is unhealthy.",
	  .examples = "status\n"
		      "status -output json" },
	{ "validate", "Checks an agent's configuration file", NULL, cmd_agent_validate, &agent_validate_flags,
	  .description = "Checks a configuration file without starting the agent. Run it on the agent's machine, "
			 "because it also checks the plugins and their files, the directories and the ports.",
	  .examples = "validate -config /etc/trefoil/agent.conf" },
	{ 0 },
};

static const struct term groups[] = {
	{ "api", "Calls the Workload API, as a workload does" },
	{ "api validate", "Validates SVIDs" },
	{ "debug", "Shows the agent's internal state" },
	{ "logger", "Shows and changes the log level" },
	{ 0 },
};

static const struct term exit_codes[] = {
	{ "0", "Success." },
	{ "1", "Failure, including a wrong flag or an unknown subcommand. The reason is on standard error. `api watch` "
	       "also exits with 1 after Ctrl-C." },
	{ "3", "`status`: the agent is degraded. It serves workloads, but its calls to the servers fail." },
	{ "4", "`status`: the agent is unhealthy. It has no valid SVID to serve." },
	{ "126", "`files`: the program cannot be run." },
	{ "127", "The command is missing or unknown. `files`: the program does not exist." },
	{ 0 },
};

static const struct term environment[] = {
	{ ASK_SOCKET_VARIABLE,
	  "Address of the agent's socket as unix:///PATH, for `api`, `files`, `healthcheck` and `status`. "
	  "-socketPath overrides it." },
	{ ASK_SPIRE_VARIABLE, "Path of the same socket, as for SPIRE. It overrides " ASK_SOCKET_VARIABLE "." },
	{ ASK_TEMPLATE_VARIABLE, "Path of the socket for -instance, with %i for the instance's name." },
	{ "TREFOIL_FLAGS",
	  "Additional flags for `run` or `files`. The systemd unit reads this variable; the program does not." },
	{ "RUNTIME_DIRECTORY",
	  "Directory in which the agent keeps its cache across restarts. systemd sets it; the default is /dev/shm." },
	{ "HOST_PROC", "Replaces /proc for workload attestation, for an agent in a container." },
	{ "MY_NODE_NAME",
	  "Name of the Kubernetes node, for WorkloadAttestor `k8s`. The key node_name_env selects another variable." },
	{ "KUBERNETES_SERVICE_HOST, KUBERNETES_SERVICE_PORT",
	  "Address of the Kubernetes API server, for enable_namespace_labels. Kubernetes sets them in every pod." },
	{ "DBUS_SYSTEM_BUS_ADDRESS", "Address of the system bus, for WorkloadAttestor `systemd`." },
	{ "TMPDIR", "Directory for the sockets of external plugins." },
	{ "HTTPS_PROXY, HTTP_PROXY, NO_PROXY",
	  "Proxy for outgoing HTTP requests, such as the download of trust_bundle_url, and the hosts that bypass it. "
	  "The lowercase names also work." },
	{ "SSL_CERT_FILE, SSL_CERT_DIR", "File and directories that replace the system's root certificates." },
	{ "DD_AGENT_HOST, DD_DOGSTATSD_PORT, DD_ENTITY_ID, DD_ENV, DD_SERVICE, DD_VERSION",
	  "For DogStatsd sinks: the collector of a block without an address, and Datadog's standard tags." },
	COMMON_ENVIRONMENT,
	{ 0 },
};

static const struct term files[] = {
	{ "/etc/trefoil/agent.conf", "Configuration file of trefoil-agent.service." },
	{ "/etc/trefoil/agent.env", "Optional environment file of trefoil-agent.service." },
	{ "/etc/trefoil/files-NAME.env", "Optional environment file of trefoil-files@NAME.service." },
	{ "/run/trefoil-agent/public/api.sock", "Workload API socket in the sample configuration." },
	{ "/run/trefoil-agent/status.sock",
	  "Socket of the service for `status`. It is open before the agent has attested." },
	{ 0 },
};

static const struct term guesses[] = {
	{ "api fetch", "|fetch|whoami|" },
	{ "api watch", "|watch|" },
	{ "enroll", "|join|init|login|register|" },
	{ 0 },
};

static const struct program program = {
	.name = NAME "-agent",
	.summary = "delivers SPIFFE identities to the workloads of a machine",
	.description = "The Trefoil agent is a drop-in replacement for SPIRE Agent. It runs on each machine that has "
		       "workloads, attests them, and delivers their SVIDs through the SPIFFE Workload API.",
	.examples = "validate -config /etc/trefoil/agent.conf\n"
		    "run -config /etc/trefoil/agent.conf\n"
		    "api fetch x509",
	.first = (const char *const[]){ "enroll", "status", "api fetch", "files", NULL },
	.commands = commands,
	.groups = groups,
	.guesses = guesses,
	.exit_codes = exit_codes,
	.environment = environment,
	.files = files,
	.see_also = "`trefoil`(1), and docs/deploy/agent.md in the installed manual.",
};

int main(int argc, char **argv)
{
	output_filter_install();
	int status = command_main(&program, argc, argv);

	if (status != 0)
		ask_print_advice();
	return status;
}
