/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLI_HELP_H
#define CLI_HELP_H

#include "cli/command.h"

/* A command's help under the names trefoil and trefoil-agent, and the parts that -h, the manual pages and
 * docs/reference/cli.md share. `called` is the program's name as the user typed it. */

enum { HELP_COLUMNS = 80 };

enum help_flags {
	HELP_OWN = 1 << 0,
	HELP_OUTPUT = 1 << 1,     /* -output of a command that calls a server */
	HELP_CONNECTION = 1 << 2, /* how to reach the server */
};

/* The command's flags of those kinds, sorted by name. Returns their number. */
size_t help_flags(const struct command *command, unsigned kinds, const struct flag *out[FLAGS_MAX]);
/* The same for the flags that all commands share that call a server. */
size_t help_common_flags(const struct program *program, const struct flag *out[FLAGS_MAX]);

/* Appends `text` broken into lines at spaces. Each line begins with `indent` and ends with a newline. A line
 * of `text` that begins with "- " is an item of a list, which must come last. */
void help_put_wrapped(struct buf *out, const char *indent, const char *text, size_t columns);
/* "trefoil cluster remove NAME [flags]", without a newline. */
void help_put_usage(struct buf *out, const char *called, const struct command *command);
/* Examples as a user types them. A line that exceeds `columns` continues after a backslash. */
void help_put_examples(struct buf *out, const char *indent, const char *called, const char *examples, size_t columns);

/* What -h prints; with `all`, what -help-all prints. */
void help_put_command(struct buf *out, const char *called, const struct command *command, bool all);

#endif
