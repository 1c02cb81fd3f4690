/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLI_CLI_H
#define CLI_CLI_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"
#include "base/reason.h"
#include "cli/flags.h"
#include "cli/print.h"
#include "cli/rpc.h"

#include <protobuf-c/protobuf-c.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* What every command that talks to a server shares. A command is a struct cli_command: its flags, and a function that
 * calls, prints and answers an error, which is shown as `Error: <text>` with exit code 1.
 *
 *   struct ban_options { struct cli_flags cli; const char *spiffe_id; };
 *   static const struct flag ban_flags[] = { CLI_FLAGS(struct ban_options), FLAG_STRING(...), FLAG_END };
 *   const struct cli_command cmd_agent_ban = { { "agent ban", ban_flags }, sizeof(struct ban_options), agent_ban };
 */

#define CLI_SOCKET_PATH "/tmp/spire-server/private/api.sock"
#define CLI_SERVICE_SOCKET "/run/" NAME "/api.sock" /* of deploy/trefoil.service */
/* The default of -socketPath, CLI_SOCKET_PATH. The same path typed by a user has another address. */
extern const char cli_default_socket[];
/* Where SPIRE's own commands look since 1.14, when -socketPath does not say. */
#define CLI_SOCKET_VARIABLE "SPIRE_SERVER_PRIVATE_SOCKET"
#define CLI_TEMPLATE_VARIABLE "SPIRE_SERVER_PRIVATE_SOCKET_TEMPLATE"
#define CLI_SERVERS_VARIABLE "TREFOIL_SERVERS" /* the name is part of the contract (peers.md "Commands") */
#define CLI_OWN_SOCKET_VARIABLE "TREFOIL_SOCKET"
#define CLI_CONTEXT_VARIABLE "TREFOIL_CONTEXT"
#define CLI_SVID_VARIABLE "TREFOIL_SVID"
#define CLI_KEY_VARIABLE "TREFOIL_KEY"
#define CLI_BUNDLE_VARIABLE "TREFOIL_BUNDLE"
#define CLI_WAITING "Waiting for the server"
#define CLI_TIMEOUT_NS (30 * INT64_C(1000000000))

enum output { OUTPUT_UNSET, OUTPUT_PRETTY, OUTPUT_JSON, OUTPUT_TABLE };

enum cli_scope {
	SCOPE_CLUSTER, /* any member can answer */
	SCOPE_NODE,    /* the command changes the node that answers, so it ignores the current context */
	SCOPE_SOCKET,  /* only the socket has its calls, so it also ignores CLI_SERVERS_VARIABLE */
};

struct cli_flags { /* the first member of every command's options, by the name of `cli` */
	const char *socket_path, *instance;
	const char *servers;             /* HOST:PORT[,HOST:PORT...]: by TCP instead, */
	const char *svid, *key, *bundle; /* as an admin: files of an X509-SVID; or: */
	const char *workload_socket;     /* of an agent that gives it */
	const char *context;             /* or a login (cli/context.h) */
	const char *note;                /* of CLI_NOTE_FLAG; NULL or empty: none */
	int64_t timeout_ns;              /* of a whole call */
	int64_t retry_ns;                /* how much of that may go to finding a server that answers; 0: all */
	enum output output;
	enum cli_scope scope; /* of the command */
};

flag_set_fn cli_set_output, cli_set_table_output, cli_set_note;

#define CLI_OURS(options, field_, name_, type_, text_, number_, help_)                                                 \
	{                                                                                                              \
		.name = (name_), .type = (type_), .offset = offsetof(options, field_), .text = (text_),                \
		.number = (number_), .help = (help_), .ours = true                                                     \
	}
/* For a command that SPIRE also has. Under SPIRE's names, such a command asks nothing. */
#define CLI_YES_FLAG(options, help_)                                                                                   \
	{ .name = "yes",                                                                                               \
	  .type = FLAG_TYPE_BOOL,                                                                                      \
	  .offset = offsetof(options, yes),                                                                            \
	  .help = (help_),                                                                                             \
	  .ours = true,                                                                                                \
	  .only_ours = true }
#define CLI_SERVER_FLAGS(options, default_timeout_ns)                                                                  \
	FLAG_STRING(options, cli.instance, "instance", "",                                                             \
		    "Name of a local server instance; it replaces %i in " CLI_TEMPLATE_VARIABLE),                      \
		CLI_OURS(options, cli.context, "context", FLAG_TYPE_STRING, "", 0,                                     \
			 "Login to use instead of the current context, or `local` for this machine's socket "          \
			 "(environment: " CLI_CONTEXT_VARIABLE ")"),                                                   \
		CLI_OURS(options, cli.servers, "server", FLAG_TYPE_STRING, "", 0,                                      \
			 "Comma-separated HOST:PORT addresses of servers to call instead of the socket. If one is "    \
			 "unavailable, the next is tried. Requires a login, -svid or -workloadSocket "                 \
			 "(environment: " CLI_SERVERS_VARIABLE ")"),                                                   \
		CLI_OURS(options, cli.svid, "svid", FLAG_TYPE_STRING, "", 0,                                           \
			 "Admin X509-SVID for -server: a PEM file, with -key and -bundle, or a directory written by "  \
			 "`x509 mint -write` (environment: " CLI_SVID_VARIABLE ")"),                                   \
		CLI_OURS(options, cli.key, "key", FLAG_TYPE_STRING, "", 0,                                             \
			 "PEM file with the private key of -svid (environment: " CLI_KEY_VARIABLE ")"),                \
		CLI_OURS(options, cli.bundle, "bundle", FLAG_TYPE_STRING, "", 0,                                       \
			 "PEM file with the trust bundle that verifies the servers "                                   \
			 "(environment: " CLI_BUNDLE_VARIABLE ")"),                                                    \
		CLI_OURS(options, cli.workload_socket, "workloadSocket", FLAG_TYPE_STRING, "", 0,                      \
			 "Workload API socket of an agent that issues an admin X509-SVID to this command; replaces "   \
			 "-svid, -key and -bundle"),                                                                   \
		CLI_OURS(options, cli.timeout_ns, "timeout", FLAG_TYPE_DURATION, NULL, default_timeout_ns,             \
			 "Time limit for each call, including retries on other servers")
#define CLI_SOCKET_HELP                                                                                                \
	"Path of the server's API socket (environment: " CLI_OWN_SOCKET_VARIABLE "). If you set neither, the command " \
	"also finds the service's socket, " CLI_SERVICE_SOCKET
#define CLI_OUTPUT_HELP "Output format: pretty (the default) or json"
#define CLI_SOCKET_FLAG(options)                                                                                       \
	FLAG_STRING(options, cli.socket_path, "socketPath", cli_default_socket, CLI_SOCKET_HELP),                      \
		CLI_SERVER_FLAGS(options, CLI_TIMEOUT_NS)
#define CLI_OUTPUT_FLAG(options) FLAG_VALUE(options, cli.output, "output", cli_set_output, CLI_OUTPUT_HELP)
/* Where SPIRE's command has none. */
#define CLI_OUR_OUTPUT_FLAG(options, field_)                                                                           \
	{                                                                                                              \
		.name = "output", .type = FLAG_TYPE_VALUE, .offset = offsetof(options, field_), .set = cli_set_output, \
		.help = CLI_OUTPUT_HELP, .ours = true, .only_ours = true                                               \
	}
#define CLI_FLAGS(options) CLI_SOCKET_FLAG(options), CLI_OUTPUT_FLAG(options)
/* For a command whose changes the history lists. All calls of a command are one change, with or without this flag. */
#define CLI_NOTE_FLAG(options)                                                                                         \
	{ .name = "note",                                                                                              \
	  .type = FLAG_TYPE_STRING,                                                                                    \
	  .offset = offsetof(options, cli.note),                                                                       \
	  .text = "",                                                                                                  \
	  .set = cli_set_note,                                                                                         \
	  .help = "Reason for the change, which `" NAME " history` shows (up to 256 bytes)",                           \
	  .ours = true }
#define CLI_CHANGE_FLAGS(options) CLI_FLAGS(options), CLI_NOTE_FLAG(options)
/* Adds -output table (cli/table.h). Under the name spire-server, the flag keeps SPIRE's values, help and errors. */
#define CLI_TABLE_FLAGS(options)                                                                                       \
	CLI_SOCKET_FLAG(options),                                                                                      \
	{                                                                                                              \
		.name = "output", .type = FLAG_TYPE_VALUE, .offset = offsetof(options, cli.output),                    \
		.set = cli_set_table_output, .help = "Output format: pretty (the default), table or json",             \
		.spire_help = CLI_OUTPUT_HELP                                                                          \
	}
/* A command that carries a whole file, or waits for restarts. It still finds a server within CLI_TIMEOUT_NS. */
#define CLI_LONG_TIMEOUT_NS (600 * INT64_C(1000000000))
#define CLI_LONG_FLAGS(options)                                                                                        \
	FLAG_STRING(options, cli.socket_path, "socketPath", cli_default_socket, CLI_SOCKET_HELP),                      \
		CLI_SERVER_FLAGS(options, CLI_LONG_TIMEOUT_NS), CLI_OUTPUT_FLAG(options)

struct Pb__CallerRoles;
struct client;
struct reach; /* cli/reach.h */

struct cli {
	struct arena *arena; /* of the whole command */
	struct arena *replies; /* where replies are made, if not there: a command with many calls has room for one */
	const struct cli_flags *flags;
	struct flag_rest rest; /* words behind the command, if it takes some */
	struct reach *reach;   /* NULL until the first call */
	struct client *client; /* NULL until the first call */
	const char *node;      /* the member that is to do what is asked; NULL: the one that is asked */
	const char *if_serial; /* METADATA_IF_SERIAL for the next calls; NULL: none */
	bool reinstates;       /* the same for METADATA_REINSTATE */
	int exit_code;         /* of a failure, if not 0; else 1 */
	bool sent, lost;       /* of the last call: it left this process; an attempt has an unknown outcome */
	bool said_stale;       /* the warning about it is out */
	const char *said_pending; /* those whom the last such warning named */
	/* What cli_caller and cli_trust_domain have learned. They keep nothing while `call` is set. */
	const struct Pb__CallerRoles *caller;
	const char *trust_domain;
	/* If set, cli_call only calls this function: for a command that has its own connections, and must not print. */
	enum code (*call)(struct cli *cli, struct rpc rpc, struct err *err);
};

struct cli_command {
	struct flag_set flags;
	size_t options_size;
	enum code (*run)(struct cli *cli, const void *options, struct err *err);
	bool bare;  /* no "Error: " before its errors, as with spire-agent */
	enum cli_scope scope;
};

/* Runs before each command, if the program has set it (cmd/short_forms.h). */
extern enum code (*cli_expand_ids)(struct cli *cli, const struct flag_set *set, void *options, struct err *err);

/* Reads the flags argv[0..argc), runs, prints the error. The exit code. */
int cli_main(const struct cli_command *command, int argc, char **argv);

/* Only this knows how to reach a server: by the socket of -socketPath, or by TCP (cli/reach.h); cli_call connects by
 * itself. Checks the flags about it, without connecting; by TCP, calls may be made more than once. */
enum code cli_reach(struct cli *cli, struct reach **out, struct err *err);
struct reach_call;
enum code cli_attempt(struct cli *cli, struct reach_call *call, struct err *err); /* reach_call with its client */

static inline struct arena *cli_replies(const struct cli *cli)
{
	return cli->replies != NULL ? cli->replies : cli->arena;
}

/* One call; with -server, servers that are unavailable are passed over until -timeout ends, and a write has one request
 * id over all attempts, so it is done once. The reply lives in cli_replies. The text of a refusal is grpc-go's:
 * `rpc error: code = NotFound desc = agent not found`. cli/print.h has the functions that show it. */
enum code cli_call(struct cli *cli, struct rpc rpc, struct err *err);
static inline enum code cli_call_in(struct cli *cli, struct arena *replies, struct rpc rpc, struct err *err)
{
	struct arena *former = cli->replies;
	enum code rc;

	cli->replies = replies;
	rc = cli_call(cli, rpc, err);
	cli->replies = former;
	return rc;
}
void cli_word_refusal(enum code rc, struct err *err);
static inline enum code cli_refusal(enum code rc, struct err *err) /* makes that text of a client's error */
{
	cli_word_refusal(rc, err);
	return rc;
}
const char *cli_reason(const struct err *err); /* of such a refusal: "agent not found"; valid as plain_error's result */
/* These two ask the server once for each command, and usually share that call. */
enum code cli_caller(struct cli *cli, const struct Pb__CallerRoles **out, struct err *err);
enum code cli_trust_domain(struct cli *cli, const char **out, struct err *err);
enum code cli_confirm(struct cli *cli, const char *what, struct err *err); /* terminal_confirm, for the server */

bool cli_json(const struct cli *cli);                           /* -output json */
bool cli_table(const struct cli *cli);                          /* -output table */
enum code cli_print_json(const void *message, struct err *err); /* the message, a line on standard output */
/* With further members from json_write. In a message of SPIRE's, they belong into one object named NAME. */
enum code cli_print_json_with(const void *message, struct buf *members, struct err *err);

/* A whole file, "-" is standard input (cli/input.h). */
enum code cli_read_file(const char *path, struct arena *arena, struct span *out, struct err *err);
/* file_set_write for one file. */
enum code cli_write_file(const char *path, struct span data, unsigned mode, struct err *err);

/* seconds from a duration in ns, rounded up, as an int32; and a number: `overflow converting int(2147483648) to int32`.
 */
enum code cli_ttl_seconds(int64_t ttl_ns, int32_t *out, struct err *err);
enum code cli_int32(int64_t value, int32_t *out, struct err *err);

/* "one" for 1, else "many" (after "<n> "): "entry", "entries". */
const char *cli_plural(size_t n, const char *one, const char *many);

#endif
