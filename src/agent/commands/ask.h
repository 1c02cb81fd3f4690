/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_COMMANDS_ASK_H
#define AGENT_COMMANDS_ASK_H

#include "base/gotext.h"
#include "cli/cli.h"
#include "config/agent.h"
#include "workload.pb-c.h"

/* Calls to an agent's socket, for commands in the frame of cli/cli.h. `reply` and the texts of errors are as with cli_call. */

#define ASK_SERVICE_DIRECTORY "/run/" NAME "-agent"
#define ASK_SERVICE_SOCKET ASK_SERVICE_DIRECTORY "/public/api.sock" /* of deploy/agent.conf */
#define ASK_REFUSAL_ADVICE "To see why, run `" NAME " agent refusals` on a server, or with a login"
#define ASK_SOCKET_VARIABLE "SPIFFE_ENDPOINT_SOCKET"
#define ASK_SPIRE_VARIABLE "SPIRE_AGENT_PUBLIC_SOCKET"
#define ASK_TEMPLATE_VARIABLE "SPIRE_AGENT_PUBLIC_SOCKET_TEMPLATE"
#define ASK_ADMIN_SOCKET "/tmp/spire-agent/private/admin.sock"

/* The defaults of -socketPath. Their addresses distinguish them from typed paths. */
extern const char ask_default_socket[], ask_default_admin_socket[];

/* Stores the path of the instance's socket, so that a bad template fails like any bad flag. */
flag_set_fn ask_set_instance;

#define ASK_SOCKET_FLAG(options)                                                                                       \
	FLAG_STRING(options, cli.socket_path, "socketPath", ask_default_socket,                                        \
		    "Path of the agent's Workload API socket (environment: " ASK_SOCKET_VARIABLE "). If you set "      \
		    "neither, the command also finds the service's socket, " ASK_SERVICE_SOCKET),                      \
	{                                                                                                              \
		.name = "instance", .type = FLAG_TYPE_STRING, .offset = offsetof(options, cli.instance), .text = "",   \
		.set = ask_set_instance,                                                                               \
		.help = "Name of a local agent instance; it replaces %i in " ASK_TEMPLATE_VARIABLE                     \
	}
#define ASK_FLAGS(options)                                                                                             \
	ASK_SOCKET_FLAG(options), CLI_OUTPUT_FLAG(options),                                                            \
		FLAG_DURATION(options, cli.timeout_ns, "timeout", 5 * GO_SECOND,                                       \
			      "Time limit for each call; 0 means no limit")
#define ASK_ADMIN_FLAGS(options)                                                                                       \
	FLAG_STRING(options, cli.socket_path, "socketPath", ask_default_admin_socket,                                  \
		    "Path of the agent's admin socket (admin_socket_path)"),                                           \
		CLI_OUTPUT_FLAG(options),                                                                              \
		CLI_OURS(options, cli.timeout_ns, "timeout", FLAG_TYPE_DURATION, NULL, CLI_TIMEOUT_NS,                 \
			 "Time limit for the call")

/* The first answer, on a new connection. */
enum code ask(struct cli *cli, struct rpc rpc, struct err *err);
/* The same. If the service's Workload API socket is not open, the call goes to `fallback`. */
enum code ask_or_fall_back(struct cli *cli, const char *fallback, struct rpc rpc, struct err *err);
/* The same on the admin socket, for a command with ASK_ADMIN_FLAGS. */
enum code ask_admin(struct cli *cli, struct rpc rpc, struct err *err);
/* The next one of that call. Its end is an error, too. */
enum code ask_next(struct cli *cli, struct rpc rpc, struct err *err);

/* The socket for a command that runs unattended. SPIRE's default path counts only if the service has no socket, and
 * if no other user can have created that path (net/place.h). */
const char *ask_trusted_socket(struct cli *cli);

/* After an error has been printed: prints the remedy for a failed connection or a refusal, without repeating it. */
void ask_print_advice(void);

/* By trust domain: an agent sends them in any order. */
void sort_bundles(Pb__WorkloadBundle **bundles, size_t n);

#endif
