/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/table_flag.h"

#include "base/gotext.h"

#include <strings.h>

/* Only this file knows the value, so every other command sees a format that is not JSON. */
#define OUTPUT_TABLE ((enum output)(OUTPUT_JSON + 1))

enum code cli_set_table_output(void *field, const char *text, struct arena *arena, struct err *err)
{
	enum output *output = field, wanted = OUTPUT_UNSET;

	if (flags_are_spires())
		return cli_set_output(field, text, arena, err);
	if (strcasecmp(text, "table") == 0)
		wanted = OUTPUT_TABLE;
	else if (cli_set_output(&wanted, text, arena, err) != CODE_OK)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "bad formatter flag: unknown format option: %s (pretty, table or json)",
			       go_quoted(arena, text));
	if (*output != OUTPUT_UNSET && *output != wanted)
		return err_set(err, CODE_INVALID_ARGUMENT, "the output format has already been set to \"%s\"",
			       *output == OUTPUT_TABLE  ? "table"
			       : *output == OUTPUT_JSON ? "json"
							: "pretty");
	*output = wanted;
	return CODE_OK;
}

bool cli_table(const struct cli *cli)
{
	return cli->flags->output == OUTPUT_TABLE;
}
