/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_SETUP_NODE_PLAN_H
#define CMD_SETUP_NODE_PLAN_H

#include "cli/cli.h"
#include "cmd/setup/node_address.h"
#include "raft/membership_peek.h"
#include "setup/config_text.h"
#include "setup/unit.h"

/* The first half of `init` and `join`: examines the machine, decides on the configuration, and checks it. Everything is
 * derived from the files on the machine, so a second run continues where the first one stopped. */

#define NODE_CONFIG "/etc/" NAME "/server.conf"
#define NODE_DATA_DIR "/var/lib/" NAME
#define NODE_FIRST_START "/etc/" NAME "/first-start"
#define NODE_TOKEN_FILE "/etc/" NAME "/join"

struct node_options {
	struct cli_flags cli; /* only `output` and `timeout_ns` */
	const char *name, *address, *bind_address, *known_members;
	int64_t server_port, peer_port, health_port, metrics_port;
	const char *config, *data_dir, *socket_path;
	bool dry_run, no_start;
};

/* For options that begin with a struct node_options. An empty or zero value means that the flag was not given. */
#define NODE_FLAGS                                                                                                     \
	CLI_OUTPUT_FLAG(struct node_options),                                                                          \
		FLAG_DURATION(struct node_options, cli.timeout_ns, "timeout", 10 * CLI_TIMEOUT_NS,                     \
			      "How long to wait for the node"),                                                        \
		FLAG_STRING(struct node_options, name, "name", "",                                                     \
			    "Name of this node, unique in the cluster (default: from the host name)"),                 \
		FLAG_STRING(struct node_options, address, "address", "",                                               \
			    "IP address or DNS name at which other machines reach this node (default: detected)"),     \
		FLAG_STRING(struct node_options, bind_address, "bindAddress", "",                                      \
			    "Address on which all four ports listen, and the default of -address (default: all)"),     \
		FLAG_STRING(struct node_options, known_members, "knownMembers", "",                                    \
			    "Comma-separated HOST:PORT peer addresses of other nodes, to add to known_members"),       \
		FLAG_INT(struct node_options, server_port, "serverPort", 0, "Port of the API (default: 8081)"),        \
		FLAG_INT(struct node_options, peer_port, "peerPort", 0, "Port for the other members (default: 8082)"), \
		FLAG_INT(struct node_options, health_port, "healthPort", 0,                                            \
			 "Port of the health checks (default: 8080)"),                                                 \
		FLAG_INT(struct node_options, metrics_port, "metricsPort", 0,                                          \
			 "Port of the Prometheus metrics (default: 9988)"),                                            \
		FLAG_STRING(struct node_options, config, "config", NODE_CONFIG,                                        \
			    "Path of the configuration file. Another path requires -no-start"),                        \
		FLAG_STRING(struct node_options, data_dir, "dataDir", "",                                              \
			    "Path of the data directory (default: /var/lib/" NAME "). Requires -no-start"),            \
		FLAG_STRING(struct node_options, socket_path, "socketPath", "",                                        \
			    "Path of the local API socket (default: " CLI_SERVICE_SOCKET "). Requires -no-start"),     \
		FLAG_BOOL(struct node_options, dry_run, "dry-run",                                                     \
			  "Make the checks, and show the files and commands, but change nothing"),                     \
		FLAG_BOOL(struct node_options, no_start, "no-start",                                                   \
			  "Only write the files, so that you can edit them, or start the server without systemd")

struct node_plan {
	/* Set by the caller: */
	const struct node_options *options;
	const char *command;            /* "trefoil init" */
	const char *trust_domain;       /* NULL: that of the existing configuration */
	const struct join_token *token; /* NULL for `init` */
	const char *upstream;           /* the absolute directory of an upstream CA's files, or NULL */
	const char *settings;           /* the shared settings of a node without data; NULL: none */
	bool restores;                  /* a restore fills the data directory before the first start */

	struct setup setup;
	struct unit unit;
	const char *path;             /* of the configuration; absolute */
	bool for_unit;                /* systemd will run the server with this configuration */
	enum config_origin origin;    /* of the file that was there */
	bool changes_trust_domain;    /* that file has another trust domain, and no data */
	struct membership membership; /* before this command changed anything */
	struct config config;         /* with which the server will run */
	const char *text;             /* of the file to write; NULL: the existing file stays */
	const char *old_text;         /* of the file that `text` has replaced; NULL: none */
	struct node_address address;  /* how the address was chosen */
};

/* Call these in turn. They change nothing, except that the first one creates and locks the configuration's directory.
 * It needs only `options` and `command`, and finds the existing configuration and data. */
enum code node_plan_examine(struct node_plan *plan, struct cli *cli, struct err *err);
enum code node_plan_make(struct node_plan *plan, struct err *err);

const char *node_absolute_path(struct arena *arena, const char *path);
const char *node_reset_command(const struct node_plan *plan); /* with the flags that lead to this node */

#endif
