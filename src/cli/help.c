/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/help.h"

#include <string.h>

#define FLAG_INDENT "        "
#define CONTINUATION "    "

static bool calls_server(const struct command *command)
{
	if (command->client == NULL)
		return false;
	for (const struct flag *flag = command->client->flags.flags; flag->type != FLAG_TYPE_END; flag++)
		if (flag->offset == offsetof(struct cli_flags, servers))
			return true;
	return false;
}

/* The options of a client begin with struct cli_flags. */
static enum help_flags kind_of(const struct command *command, const struct flag *flag)
{
	if (!calls_server(command) || flag->offset >= sizeof(struct cli_flags) ||
	    flag->offset == offsetof(struct cli_flags, note))
		return HELP_OWN;
	if (flag->offset == offsetof(struct cli_flags, output))
		return HELP_OUTPUT;
	/* A -timeout with an unusual default is listed with its command. */
	return flag->type == FLAG_TYPE_DURATION && flag->number != CLI_TIMEOUT_NS ? HELP_OWN : HELP_CONNECTION;
}

size_t help_flags(const struct command *command, unsigned kinds, const struct flag *out[FLAGS_MAX])
{
	const struct flag_set *set = command_flags(command);
	size_t total = set != NULL ? flags_sorted(set, out) : 0, n = 0;

	for (size_t i = 0; i < total; i++)
		if ((kind_of(command, out[i]) & kinds) != 0)
			out[n++] = out[i];
	return n;
}

size_t help_common_flags(const struct program *program, const struct flag *out[FLAGS_MAX])
{
	const struct command *best = program->commands;
	size_t most = 0;

	for (const struct command *command = program->commands; command->words != NULL; command++) {
		size_t n = help_flags(command, HELP_OUTPUT | HELP_CONNECTION, out);

		if (n > most) {
			best = command;
			most = n;
		}
	}
	return help_flags(best, HELP_OUTPUT | HELP_CONNECTION, out);
}

/* The length of the first word. A quoted command is one word, so that it can be copied, and so is a flag's default. */
static size_t word_length(const char *text)
{
	static const char initial[] = "(default ";
	size_t len = strncmp(text, initial, strlen(initial)) == 0 ? strlen(initial) : 0;
	bool quoted = false;

	for (; text[len] != '\0' && text[len] != '\n' && (quoted || text[len] != ' '); len++)
		quoted ^= text[len] == '`';
	return len;
}

void help_put_wrapped(struct buf *out, const char *indent, const char *text, size_t columns)
{
	size_t column = 0;
	bool in_list = false;

	for (text += strspn(text, " \n"); *text != '\0'; text += strspn(text, " \n")) {
		size_t len = word_length(text);
		bool item = column > 0 && strncmp(text - 1, "\n- ", 3) == 0;
		const char *hanging = "";

		if (item || (column > 0 && column + 1 + len > columns)) {
			buf_puts(out, item && !in_list ? "\n\n" : "\n");
			in_list |= item;
			hanging = in_list && !item ? "  " : "";
			column = 0;
		}
		buf_printf(out, "%s%s%.*s", column == 0 ? indent : " ", hanging, (int)len, text);
		column += (column == 0 ? strlen(indent) + strlen(hanging) : 1) + len;
		text += len;
	}
	buf_put(out, '\n');
}

void help_put_usage(struct buf *out, const char *called, const struct command *command)
{
	const struct flag_set *set = command_flags(command);
	bool has_words = set != NULL && set->words != NULL;
	bool words_are_last = has_words && strstr(set->words, "-- ") != NULL;

	buf_printf(out, "%s %s", called, command->words);
	if (has_words && !words_are_last)
		buf_printf(out, " %s", set->words);
	if (command->about == NULL)
		buf_puts(out, " [flags]");
	if (words_are_last)
		buf_printf(out, " %s", set->words);
}

/* Breaks only before a flag, so that each flag stays with its value. */
static void put_example(struct buf *out, const char *indent, const char *called, const char *line, size_t columns)
{
	const char *end = line + strcspn(line, "\n");
	size_t column = strlen(indent) + strlen(called);

	buf_printf(out, "%s%s", indent, called);
	for (const char *at = line; at < end;) {
		const char *next = memmem(at, (size_t)(end - at), " -", 2);
		size_t len = (size_t)((next != NULL ? next : end) - at);

		if (at > line && column + 1 + len + (next != NULL ? strlen(" \\") : 0) > columns) {
			buf_printf(out, " \\\n%s" CONTINUATION, indent);
			column = strlen(indent) + strlen(CONTINUATION);
		} else {
			buf_put(out, ' ');
			column++;
		}
		buf_append(out, at, len);
		column += len;
		at += len + (next != NULL);
	}
	buf_put(out, '\n');
}

void help_put_examples(struct buf *out, const char *indent, const char *called, const char *examples, size_t columns)
{
	for (const char *line = examples; *line != '\0';) {
		size_t len = strcspn(line, "\n");

		if (line[0] == '#')
			buf_printf(out, "%s%s%.*s\n", line > examples ? "\n" : "", indent, (int)len, line);
		else
			put_example(out, indent, called, line, columns);
		line += len + (line[len] == '\n');
	}
}

static void put_flags(struct buf *out, const char *heading, const struct command *command, unsigned kinds)
{
	const struct flag *flags[FLAGS_MAX];
	size_t n = help_flags(command, kinds, flags);

	if (n > 0)
		buf_printf(out, "\n%s:\n", heading);
	for (size_t i = 0; i < n; i++) {
		OWN_BUF text = { 0 };

		buf_printf(out, "  -%s%s\n", flags[i]->name, flag_type_word(flags[i]->type));
		buf_puts(&text, flags[i]->help);
		flag_put_default(&text, flags[i]);
		help_put_wrapped(out, FLAG_INDENT, buf_text(&text), HELP_COLUMNS);
	}
}

void help_put_command(struct buf *out, const char *called, const struct command *command, bool all)
{
	help_put_wrapped(out, "", command->description, HELP_COLUMNS);
	buf_puts(out, "\nUsage: ");
	help_put_usage(out, called, command);
	buf_put(out, '\n');
	put_flags(out, "Flags", command, HELP_OWN | HELP_OUTPUT);
	if (all)
		put_flags(out, "Connection flags", command, HELP_CONNECTION);
	buf_puts(out, "\nExamples:\n");
	help_put_examples(out, "  ", called, command->examples, HELP_COLUMNS);
	if (!all && calls_server(command))
		buf_puts(out, "\nConnection flags (-socketPath, -server and others): use -help-all to list them.\n");
}
