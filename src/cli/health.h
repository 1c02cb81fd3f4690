/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLI_HEALTH_H
#define CLI_HEALTH_H

#include "cli/cli.h"

/* What `healthcheck` of the server and of the agent share. */

struct health_options {
	struct cli_flags cli;
	bool shallow, verbose;
};

#define HEALTH_FLAGS                                                                                                   \
	CLI_OUR_OUTPUT_FLAG(struct health_options, cli.output),                                                        \
		FLAG_BOOL(struct health_options, shallow, "shallow",                                                   \
			  "Ignored; accepted for compatibility with SPIRE"),                                           \
		FLAG_BOOL(struct health_options, verbose, "verbose", "Print progress and error details")

struct health_subject {
	const char *name, *capital; /* "server", "Server" */
	enum code (*call)(struct cli *cli, struct rpc rpc, struct err *err);
};
extern const struct health_subject health_server;

/* Asks and prints. The error is why it is not healthy. */
enum code health_report(struct cli *cli, const struct health_options *options, const struct health_subject *subject, struct err *err);

#endif
