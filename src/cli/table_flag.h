/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLI_TABLE_FLAG_H
#define CLI_TABLE_FLAG_H

#include "cli/cli.h"

/* -output table, for commands that can print one row for each item (cli/table.h). Use CLI_TABLE_FLAGS in place of
 * CLI_FLAGS. Under the name spire-server, the flag has SPIRE's values, help and errors. */

flag_set_fn cli_set_table_output;
bool cli_table(const struct cli *cli);

#define CLI_TABLE_FLAGS(options)                                                                                       \
	CLI_SOCKET_FLAG(options),                                                                                      \
	{                                                                                                              \
		.name = "output", .type = FLAG_TYPE_VALUE, .offset = offsetof(options, cli.output),                    \
		.set = cli_set_table_output, .help = "Output format: pretty (the default), table or json",             \
		.spire_help = CLI_OUTPUT_HELP                                                                          \
	}

#endif
