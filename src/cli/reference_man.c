/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/help.h"
#include "cli/reference.h"

#include <string.h>

enum { EXAMPLE_COLUMNS = 70 }; /* man indents them */

void man_put_text(struct buf *out, const char *text)
{
	static const char special[] = "\\-'^~\n";
	static const char *const written[] = { "\\e", "\\-", "\\(aq", "\\(ha", "\\(ti", " " };
	bool bold = false;

	for (; *text != '\0'; text++) {
		const char *at = strchr(special, *text);

		if (*text == '`') {
			bold = !bold;
			buf_puts(out, bold ? "\\fB" : "\\fR");
		} else if (strncmp(text, "\n- ", 3) == 0) {
			buf_puts(out, "\n.IP \\(bu 2\n\\&");
			text += 2;
		} else if (at != NULL) {
			buf_puts(out, written[at - special]);
		} else {
			buf_put(out, (uint8_t)*text);
		}
	}
}

void man_put_head(struct buf *out, const char *name, const char *section, const char *summary)
{
	buf_printf(out, ".TH %s %s \"\" \"Trefoil " VERSION "\"\n.ad l\n.SH NAME\n%s \\- %s\n.SH SYNOPSIS\n", name,
		   section, name, summary);
}

static void put_line(struct buf *out, const char *text)
{
	buf_puts(out, "\\&");
	man_put_text(out, text);
	buf_put(out, '\n');
}

static void put_examples(struct buf *out, const char *called, const char *examples)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF text = { 0 };

	help_put_examples(&text, "", called, examples, EXAMPLE_COLUMNS);
	buf_puts(out, ".PP\n.EX\n");
	for (char *rest = arena_strdup(arena, buf_text(&text)); *rest != '\0';)
		put_line(out, strsep(&rest, "\n"));
	buf_puts(out, ".EE\n");
}

static void put_flags(struct buf *out, const struct flag **flags, size_t n)
{
	for (size_t i = 0; i < n; i++) {
		OWN_BUF text = { 0 };

		buf_puts(out, ".TP\n.BI \"\\-");
		man_put_text(out, flags[i]->name);
		buf_printf(out, "\" \"%s\"\n", flag_type_word(flags[i]->type));
		buf_puts(&text, flags[i]->help);
		flag_put_default(&text, flags[i]);
		put_line(out, buf_text(&text));
	}
}

static void put_command(struct buf *out, const struct program *program, const struct command *command)
{
	const struct flag *flags[FLAGS_MAX];
	OWN_BUF usage = { 0 };

	help_put_usage(&usage, program->name, command);
	buf_puts(out, ".SS ");
	put_line(out, buf_text(&usage));
	put_line(out, command->description);
	put_flags(out, flags, help_flags(command, HELP_OWN, flags));
	put_examples(out, program->name, command->examples);
}

static void put_terms(struct buf *out, const char *heading, const struct term *terms)
{
	buf_printf(out, ".SH %s\n", heading);
	for (const struct term *term = terms; term->name != NULL; term++) {
		buf_puts(out, ".TP\n.B ");
		put_line(out, term->name);
		put_line(out, term->text);
	}
}

void reference_put_man(struct buf *out, const struct program *program)
{
	const struct flag *flags[FLAGS_MAX];
	size_t n_common = help_common_flags(program, flags);

	man_put_head(out, program->name, "1", program->summary);
	buf_printf(out, ".B %s\n.I command\n.RI [ flags ]\n.SH DESCRIPTION\n", program->name);
	put_line(out, program->description);
	buf_puts(out, ".PP\n");
	put_line(out, "Flags follow the command, as -flag value or -flag=value. With -h, a command prints its help.");
	buf_puts(out, ".SH EXAMPLES\n");
	put_examples(out, program->name, program->examples);
	buf_puts(out, ".SH COMMANDS\n");
	for (const struct command *command = program->commands; command->words != NULL; command++)
		put_command(out, program, command);
	if (n_common > 0)
		buf_puts(out, ".SH COMMON FLAGS\nEvery command that calls a server accepts these flags.\n");
	put_flags(out, flags, n_common);
	put_terms(out, "EXIT STATUS", program->exit_codes);
	put_terms(out, "ENVIRONMENT", program->environment);
	put_terms(out, "FILES", program->files);
	buf_puts(out, ".SH SEE ALSO\n");
	put_line(out, program->see_also);
}
