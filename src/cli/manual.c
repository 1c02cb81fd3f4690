/* SPDX-License-Identifier: Apache-2.0 */
/* `manual`: `make install` writes the manual pages with it, and t_help.py writes docs/reference/cli.md. */
#include "cli/reference.h"

#include <string.h>

const struct flag_set manual_flags = { "manual", (const struct flag[]){ FLAG_END }, "PAGE" };

int cmd_manual(const struct program *program, int argc, char **argv)
{
	OWN_BUF out = { 0 };

	if (argc == 1 && strcmp(argv[0], "commands") == 0) {
		reference_put_man(&out, program);
	} else if (argc == 1 && strcmp(argv[0], "markdown") == 0) {
		reference_put_markdown(&out, program);
	} else {
		fprintf(stderr, "Error: expected the name of a page, such as \"commands\"\n");
		flags_usage(&manual_flags, stderr);
		return 1;
	}
	fputs(buf_text(&out), stdout);
	return fflush(stdout) == 0 ? 0 : 1;
}
