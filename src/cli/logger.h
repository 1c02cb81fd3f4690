/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLI_LOGGER_H
#define CLI_LOGGER_H

#include "cli/cli.h"

/* The commands `logger get`, `logger set` and `logger reset` of both programs. */

struct logger_options {
	struct cli_flags cli;
	const char *level; /* of `logger set` */
};

#define LOGGER_LEVEL_FLAG                                                                                              \
	FLAG_STRING(struct logger_options, level, "level", "",                                                         \
		    "New log level: panic, fatal, error, warn, info, debug or trace")

/* Makes one call, like cli_call. `rpc` names a method of the server's Logger service. */
typedef enum code logger_call_fn(struct cli *cli, struct rpc rpc, struct err *err);

/* Each prints the levels from the response. */
enum code cli_logger_get(struct cli *cli, logger_call_fn *call, struct err *err);
enum code cli_logger_set(struct cli *cli, logger_call_fn *call, const struct logger_options *o, struct err *err);
enum code cli_logger_reset(struct cli *cli, logger_call_fn *call, struct err *err);

#endif
