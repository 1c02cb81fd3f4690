/* SPDX-License-Identifier: Apache-2.0 */
/* Other pages link to the headings, so keep them stable. */
#include "cli/help.h"
#include "cli/reference.h"

#include <ctype.h>
#include <string.h>

enum { PAGE_COLUMNS = 120, EXAMPLE_COLUMNS = 100 };

/* A flag, a variable, a path or a configuration key. */
static bool is_code(const char *word, size_t len)
{
	if (len == 1 && word[0] == '-') /* as plain text, it would begin a list if a line broke before it */
		return true;
	if (len > 1 && (word[0] == '$' || word[0] == '/' || (word[0] == '-' && isalpha((unsigned char)word[1]))))
		return true;
	return memchr(word, '_', len) != NULL;
}

static void put_escaped(struct buf *out, const char *text, size_t len, const char *special)
{
	for (size_t i = 0; i < len; i++) {
		if (strchr(special, text[i]) != NULL)
			buf_put(out, '\\');
		buf_put(out, text[i] == '\n' ? ' ' : (uint8_t)text[i]);
	}
}

/* Help texts are written for a terminal, where flags and paths have no quotes. */
static void put_text(struct buf *out, const char *text)
{
	while (*text != '\0') {
		const char *closing = *text == '`' ? strchr(text + 1, '`') : NULL;
		size_t len = closing != NULL ? (size_t)(closing - text) + 1 : strcspn(text, " \n,;()'\"`");

		while (len > 0 && strchr(".:", text[len - 1]) != NULL)
			len--;
		if (len == 0)
			len = 1;
		if (closing != NULL) {
			put_escaped(out, text, len, "|");
		} else if (strncmp(text, "\n- ", 3) == 0) { /* an item of a list */
			buf_puts(out, "\n-");
			len = 2;
		} else if (is_code(text, len)) {
			buf_put(out, '`');
			put_escaped(out, text, len, "|");
			buf_put(out, '`');
		} else {
			put_escaped(out, text, len, "|<*\\`");
		}
		text += len;
	}
}

static void put_paragraph(struct buf *out, const char *text)
{
	OWN_BUF marked = { 0 };

	put_text(&marked, text);
	buf_put(out, '\n');
	help_put_wrapped(out, "", buf_text(&marked), PAGE_COLUMNS);
}

/* `trefoil agent run` has no section, because its anchor would be that of `trefoil-agent run`. */
static void put_link(struct buf *out, const char *program, const struct command *command)
{
	buf_printf(out, "[`%s %s`]", program, command->words);
	if (command->of_agent) {
		buf_puts(out, "(#agent-commands)");
		return;
	}
	buf_printf(out, "(#%s-", program);
	for (const char *at = command->words; *at != '\0'; at++)
		buf_put(out, *at == ' ' ? '-' : (uint8_t)*at);
	buf_put(out, ')');
}

static void put_flags(struct buf *out, const struct flag **flags, size_t n)
{
	if (n > 0)
		buf_puts(out, "\n| Flag | Default | Description |\n|---|---|---|\n");
	for (size_t i = 0; i < n; i++) {
		OWN_BUF value = { 0 };

		buf_printf(out, "| `-%s%s` | ", flags[i]->name, flag_type_word(flags[i]->type));
		if (flag_put_default_value(&value, flags[i]))
			buf_printf(out, "`%s` ", buf_text(&value));
		buf_puts(out, "| ");
		put_text(out, flags[i]->help);
		buf_puts(out, " |\n");
	}
}

static void put_command(struct buf *out, const struct program *program, const struct command *command)
{
	const struct flag *flags[FLAGS_MAX];

	buf_printf(out, "\n## %s %s\n", program->name, command->words);
	put_paragraph(out, command->description);
	buf_puts(out, "\nUsage: `");
	help_put_usage(out, program->name, command);
	buf_puts(out, "`\n");
	put_flags(out, flags, help_flags(command, HELP_OWN, flags));
	if (help_flags(command, HELP_CONNECTION, flags) > 0)
		buf_puts(out, "\nAccepts the [common flags](#common-flags).\n");
	buf_puts(out, "\n```sh\n");
	help_put_examples(out, "", program->name, command->examples, EXAMPLE_COLUMNS);
	buf_puts(out, "```\n");
}

/* The server's headings are plain, and the agent's begin with "Agent". */
static void put_heading(struct buf *out, const struct program *program, const char *heading)
{
	if (strcmp(program->name, NAME) == 0)
		buf_printf(out, "\n## %c%s\n", toupper((unsigned char)heading[0]), heading + 1);
	else
		buf_printf(out, "\n## Agent %s\n", heading);
}

static void put_terms(struct buf *out, const char *column, const struct term *terms)
{
	buf_printf(out, "\n| %s | Meaning |\n|---|---|\n", column);
	for (const struct term *term = terms; term->name != NULL; term++) {
		buf_puts(out, "| `");
		for (const char *at = term->name; *at != '\0'; at++) {
			if (strncmp(at, ", ", 2) == 0) {
				buf_puts(out, "`, `");
				at++;
			} else {
				buf_put(out, (uint8_t)*at);
			}
		}
		buf_puts(out, "` | ");
		put_text(out, term->text);
		buf_puts(out, " |\n");
	}
}

void reference_put_markdown(struct buf *out, const struct program *program)
{
	const struct flag *flags[FLAGS_MAX];
	size_t n_common = help_common_flags(program, flags);

	put_heading(out, program, "commands");
	put_paragraph(out, program->description);
	buf_puts(out, "\n| Command | Summary |\n|---|---|\n");
	for (const struct command *command = program->commands; command->words != NULL; command++) {
		buf_puts(out, "| ");
		put_link(out, program->name, command);
		buf_printf(out, " | %s |\n", command->summary);
	}
	if (n_common > 0) {
		put_heading(out, program, "common flags");
		put_paragraph(out, "Every command that calls a server accepts these flags.");
		put_flags(out, flags, n_common);
	}
	put_heading(out, program, "exit codes");
	put_terms(out, "Code", program->exit_codes);
	put_heading(out, program, "environment variables");
	put_terms(out, "Variable", program->environment);
	for (const struct command *command = program->commands; command->words != NULL; command++)
		if (!command->of_agent)
			put_command(out, program, command);
}
