/* SPDX-License-Identifier: Apache-2.0 */
/* A command is the longest row of words at the start of the line that the table knows; the words before its last one
 * are groups. -h, -help and --help count wherever they stand, --version only before the command, and "--" ends both. */
#include "cli/command.h"

#include "base/fault.h"
#include "base/string_list.h"
#include "cli/guess.h"
#include "cli/hand_over.h"
#include "cli/help.h"
#include "cli/print.h"
#include "cli/slips.h"
#include "cli/version.h"
#include "config/config.h"

#include <assert.h>
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

enum { EXIT_UNKNOWN = 127 };

struct line {
	const struct program *about;
	const struct command *commands;
	const char *program; /* argv[0] without its folder */
	bool spire;          /* called as spire-server */
	bool help, help_all, version, stray_flag;
	char words[128]; /* of the command or group that was found; "": none */
	int argc;        /* what stands behind them */
	char **argv;
};

static bool is_one_of(const char *word, const char *const list[3])
{
	return strcmp(word, list[0]) == 0 || strcmp(word, list[1]) == 0 || strcmp(word, list[2]) == 0;
}

static bool is_help(const char *word)
{
	static const char *const names[3] = { "-h", "-help", "--help" };

	return is_one_of(word, names);
}

static bool is_version(const char *word)
{
	static const char *const names[3] = { "-v", "-version", "--version" };

	return is_one_of(word, names);
}

static bool is_there(const struct line *line, const struct command *command)
{
	return !command->ours || !line->spire;
}

static bool is_listed(const struct line *line, const struct command *command)
{
	return is_there(line, command) && command->about == NULL;
}

/* Whether `words` are those of the command, or (group) the first of them. */
static bool begins(const char *whole, const char *words, bool group)
{
	size_t len = strlen(words);

	return strncmp(whole, words, len) == 0 && whole[len] == (group ? ' ' : '\0');
}

static const struct command *find(const struct line *line, const char *words, bool group)
{
	for (const struct command *command = line->commands; command->words != NULL; command++)
		if (is_there(line, command) && begins(command->words, words, group))
			return command;
	return NULL;
}

static bool is_known(const struct line *line, const char *words)
{
	return find(line, words, false) != NULL || find(line, words, true) != NULL;
}

/* The other command that `list` or `show` at the end of these words can mean, or NULL. */
static const struct command *other_list(const struct line *line, const char *words)
{
	const char *last = strrchr(words, ' ');
	char other[sizeof line->words];
	const struct command *parent;

	if (line->spire || last == NULL || !names_have("list show", last + 1))
		return NULL;
	snprintf(other, sizeof other, "%.*s", (int)(last - words), words);
	parent = find(line, other, false);
	if (parent != NULL && parent->is_list)
		return parent;
	snprintf(other, sizeof other, "%.*s %s", (int)(last - words), words, last[1] == 'l' ? "show" : "list");
	return find(line, other, false);
}

/* If both commands exist, the arguments decide: `agent list web1` shows one agent, and `agent show` lists all. */
static const struct command *choose_list(const struct line *line, const struct command *typed)
{
	const struct command *other = other_list(line, typed->words);
	bool needs_object =
		other != NULL && command_flags(typed)->words != NULL && strstr(typed->words, " show") != NULL;

	if (other == NULL || !slips_accept(command_flags(other), line->argc, line->argv))
		return typed;
	return needs_object || !slips_accept(command_flags(typed), line->argc, line->argv) ? other : typed;
}

/* Takes words from argv as long as they name a command or a group. An unknown first word is kept: nothing is called so.
 */
static void take_words(struct line *line, int argc, char **argv)
{
	char words[sizeof line->words] = "";
	int taken = 0;

	for (int i = 0; i < argc; i++) {
		size_t used = strlen(words);

		if (argv[i][0] == '-' || argv[i][0] == '\0' || strchr(argv[i], ' ') != NULL ||
		    used + strlen(argv[i]) + 2 > sizeof words)
			break;
		snprintf(words + used, sizeof words - used, "%s%s", used > 0 ? " " : "", argv[i]);
		if (!is_known(line, words) && other_list(line, words) != NULL)
			snprintf(words, sizeof words, "%s", other_list(line, words)->words);
		if (!is_known(line, words))
			break;
		taken = i + 1;
		memcpy(line->words, words, sizeof words);
	}
	line->argc = argc - taken;
	line->argv = argv + taken;
}

static void read_line(struct line *line, int argc, char **argv)
{
	bool found = false;

	for (int i = 1; i < argc && strcmp(argv[i], "--") != 0; i++) {
		if (!line->spire && (strcmp(argv[i], "-help-all") == 0 || strcmp(argv[i], "--help-all") == 0)) {
			line->help = line->help_all = true;
		} else if (!line->spire && strcmp(argv[i], "--h") == 0) { /* the flag parser accepts this form too */
			line->help = true;
		} else if (is_help(argv[i]) || (i == 1 && !line->spire && strcmp(argv[i], "help") == 0)) {
			line->help = true;
		} else if (!found && (is_version(argv[i]) || (!line->spire && strcmp(argv[i], "version") == 0))) {
			line->version = true;
		} else if (!found && argv[i][0] == '-') {
			line->stray_flag = true;
		} else if (!found && argv[i][0] != '\0') {
			found = true;
			take_words(line, argc - i, argv + i);
		}
	}
}

/* ---- help ---- */

/* The next word of `command` behind the group's; false when it is not in the group. */
static bool child_of(const struct line *line, const struct command *command, const char *group, char out[64])
{
	size_t skip = group[0] == '\0' ? 0 : strlen(group) + 1, len;

	if (!is_listed(line, command) || (skip > 0 && !begins(command->words, group, true)))
		return false;
	len = strcspn(command->words + skip, " ");
	assert(len < 64);
	memcpy(out, command->words + skip, len);
	out[len] = '\0';
	return true;
}

static bool is_leaf(const struct command *command, const char *group, const char *child)
{
	size_t skip = group[0] == '\0' ? 0 : strlen(group) + 1;

	return strcmp(command->words + skip, child) == 0;
}

static const char *group_summary(const struct line *line, const char *group, const char *child)
{
	char words[sizeof line->words + 64];

	snprintf(words, sizeof words, "%s%s%s", group, group[0] != '\0' && child[0] != '\0' ? " " : "", child);
	for (const struct term *term = line->about->groups; !line->spire && term->name != NULL; term++)
		if (strcmp(term->name, words) == 0)
			return term->text;
	return NULL;
}

static bool is_duplicate(const struct command *command)
{
	return command->is_duplicate || command->of_agent;
}

/* A group that has only duplicates lists them. */
static bool hides_duplicates(const struct line *line, const char *group)
{
	char child[64];

	for (const struct command *command = line->commands; command->words != NULL; command++)
		if (child_of(line, command, group, child) && !is_duplicate(command))
			return !line->spire && !line->help_all;
	return false;
}

/* Prints each name in a group with its summary, in the table's order. `only` lists the names to print, or is NULL. */
static void list_children(const struct line *line, const char *group, const char *only)
{
	bool hides = hides_duplicates(line, group);
	char child[64], last[64] = "";
	int width = 0;

	for (const struct command *command = line->commands; command->words != NULL; command++)
		if (child_of(line, command, group, child) && (int)strlen(child) > width)
			width = (int)strlen(child);
	for (const struct command *command = line->commands; command->words != NULL; command++) {
		if (!child_of(line, command, group, child) || strcmp(child, last) == 0)
			continue;
		if ((only != NULL && !names_have(only, child)) || (hides && is_duplicate(command)))
			continue;
		if (is_leaf(command, group, child))
			fprintf(stderr, "    %-*s    %s\n", width, child, command->summary);
		else if (group_summary(line, group, child) != NULL)
			fprintf(stderr, "    %-*s    %s\n", width, child, group_summary(line, group, child));
		else
			fprintf(stderr, "    %s\n", child);
		memcpy(last, child, sizeof last);
	}
}

static void point_to_help(const struct line *line)
{
	fprintf(stderr, "Run `%s %s%s<command> -h` for flags and examples.\n", line->program, line->words,
		line->words[0] != '\0' ? " " : "");
}

static void list_commands(const struct line *line)
{
	if (line->spire || line->about->tasks == NULL) {
		fputs("\nAvailable commands are:\n", stderr);
		list_children(line, "", NULL);
		return;
	}
	for (const struct term *task = line->about->tasks; task->name != NULL; task++) {
		fprintf(stderr, "\n%s:\n", task->name);
		list_children(line, "", task->text);
	}
}

static void put_first_commands(struct buf *out, const struct line *line)
{
	int width = 0;

	for (const char *const *words = line->about->first; *words != NULL; words++)
		width = MAX(width, (int)strlen(*words));
	buf_puts(out, "Where to begin:\n");
	for (const char *const *words = line->about->first; *words != NULL; words++)
		buf_printf(out, "    %-*s    %s\n", width, *words, find(line, *words, false)->summary);
	buf_put(out, '\n');
}

/* After an unknown command, the introduction would only hide the error. */
static void top_help(const struct line *line)
{
	bool introduce = !line->spire && line->argc == 0;
	OWN_BUF before = { 0 };
	OWN_BUF after = { 0 };

	if (introduce) {
		help_put_wrapped(&before, "", line->about->description, HELP_COLUMNS);
		buf_put(&before, '\n');
		put_first_commands(&before, line);
		buf_puts(&after, "Examples:\n");
		help_put_examples(&after, "  ", line->program, line->about->examples, HELP_COLUMNS);
		buf_put(&after, '\n');
	}
	fprintf(stderr, "%sUsage: %s [--version] [--help] <command> [<args>]\n", buf_text(&before), line->program);
	list_commands(line);
	fprintf(stderr, "\n%s", buf_text(&after));
	if (!line->spire)
		point_to_help(line);
	if (introduce)
		fprintf(stderr, "Run `man %s` for the full reference.\n", line->about->name);
}

/* SPIRE prints the flags of each command that is directly in the group, and then the list. */
static void spire_group_help(const struct line *line, const char *group)
{
	char child[64];

	for (const struct command *command = line->commands; command->words != NULL; command++)
		if (child_of(line, command, group, child) && is_leaf(command, group, child) && command->client != NULL)
			flags_usage(&command->client->flags, stderr);
	fprintf(stderr, "This command is accessed by using one of the subcommands below.\n\nSubcommands:\n");
	list_children(line, group, NULL);
}

static void group_help(const struct line *line, const char *group)
{
	const char *summary = group_summary(line, group, "");

	if (line->spire) {
		spire_group_help(line, group);
		return;
	}
	if (summary != NULL)
		fprintf(stderr, "%s.\n\n", summary);
	fprintf(stderr, "Usage: %s %s <command> [flags]\n\nSubcommands:\n", line->program, group);
	list_children(line, group, NULL);
	fputc('\n', stderr);
	point_to_help(line);
}

/* For wrong commands that are not typing errors. Returns whether the program's table has a suggestion. */
static bool suggest_from_table(const struct line *line, const char *typed)
{
	OWN_BUF key = { 0 };
	size_t n = 0;

	buf_printf(&key, "|%s%s%s|", line->words, line->words[0] != '\0' ? " " : "", typed);
	for (const struct term *row = line->about->guesses; row != NULL && row->name != NULL; row++)
		if (strstr(row->text, buf_text(&key)) != NULL)
			fprintf(stderr, "%s `%s %s`", n++ == 0 ? "Did you mean" : " or", line->program, row->name);
	if (n > 0)
		fputs("?\n", stderr);
	return n > 0;
}

/* Behind the list: the word that is not in it. */
static void name_unknown(const struct line *line)
{
	struct guess guess = { .typed = line->argc > 0 ? line->argv[0] : "-" };
	const char *blank = line->words[0] != '\0' ? " " : "";
	char child[64];

	if (line->spire || guess.typed[0] == '-')
		return;
	fprintf(stderr, "Unknown command: %s%s%s\n", line->words, blank, printable(guess.typed));
	if (suggest_from_table(line, guess.typed))
		return;
	for (const struct command *command = line->commands; command->words != NULL; command++)
		if (child_of(line, command, line->words, child))
			guess_offer(&guess, child);
	if (guess.best[0] != '\0')
		fprintf(stderr, "Did you mean `%s %s%s%s`?\n", line->program, line->words, blank, guess.best);
}

bool command_is_spire(const char *called)
{
	return strcmp(basename(called), "spire-server") == 0 || strcmp(basename(called), "spire-agent") == 0;
}

const struct flag_set *command_flags(const struct command *command)
{
	return command->client != NULL ? &command->client->flags : command->flags;
}

static int run(const struct line *line, const struct command *command, int argc, char **argv)
{
	if (command->about != NULL)
		return command->about(line->about, argc, argv);
	return command->client != NULL ? cli_main(command->client, argc, argv) : command->run(argc, argv);
}

/* Help goes to standard error under every name: that is where released versions and SPIRE print it. */
static void command_help(const struct line *line, const struct command *command)
{
	static char help[] = "-help";
	char *argv[] = { help, NULL };
	OWN_BUF text = { 0 };

	if (line->spire)
		run(line, command, 1, argv);
	else
		help_put_command(&text, line->program, command, line->help_all);
	fputs(buf_text(&text), stderr);
	if (find(line, line->words, true) != NULL) {
		fprintf(stderr, "\nSubcommands:\n");
		list_children(line, line->words, NULL);
	}
}

static void set_usage_hint(const struct line *line, const struct command *command)
{
	OWN_BUF typed = { 0 };
	OWN_BUF hint = { 0 };

	buf_printf(&typed, "%s %s", line->program, command->words);
	buf_puts(&hint, "Usage: ");
	help_put_usage(&hint, line->program, command);
	buf_printf(&hint, "\nRun `%s %s -h` for flags and examples.\n", line->program, command->words);
	flags_set_usage_hint(buf_text(&typed), buf_text(&hint));
}

/* `api fetch jtw`: a command that is a group, too. SPIRE runs it, without the flags behind that word. */
static bool has_unknown_child(const struct line *line, const struct command *command)
{
	return !line->spire && line->argc > 0 && isalnum((unsigned char)line->argv[0][0]) &&
	       find(line, line->words, true) != NULL && !slips_accept(command_flags(command), 1, line->argv);
}

int command_main(const struct program *program, int argc, char **argv)
{
	const struct command *commands = program->commands;
	const char *called = argc > 0 ? argv[0] : "", *slash = strrchr(called, '/');
	struct line line = { .about = program, .commands = commands, .program = slash != NULL ? slash + 1 : called };
	const struct command *command;

	if (argc > 1 && strcmp(argv[1], FAULT_FLAG) == 0) {
		fault_allow();
		argc--;
		argv++; /* the flag takes the place of the program's name, which is not read again */
	}
	line.spire = command_is_spire(called);
	if (line.spire)
		flags_as_spire();
	else
		config_locate_unknown_keys();
	if (getenv("COMP_LINE") != NULL && (argc < 2 || strcmp(argv[1], "complete") != 0))
		return complete_line(commands, getenv("COMP_LINE"), getenv("COMP_POINT"));
	read_line(&line, argc, argv);
	if (line.version) {
		version_print(line.spire);
		return 0;
	}
	if (line.words[0] == '\0') {
		top_help(&line);
		name_unknown(&line);
		return line.help ? 0 : EXIT_UNKNOWN;
	}
	command = find(&line, line.words, false);
	if (command == NULL || has_unknown_child(&line, command)) {
		group_help(&line, line.words);
		name_unknown(&line);
		return line.help ? 0 : 1;
	}
	if (command->of_agent) /* its two words stand before line.argv */
		return hand_over(argv + 1, (int)(line.argv - 2 - (argv + 1)), line.argv - 1, line.argc + 1);
	if (!line.help)
		command = choose_list(&line, command);
	set_usage_hint(&line, command);
	if (line.stray_flag)
		fprintf(stderr, "Flags must follow the command, not precede it\n");
	if (!line.help && !line.stray_flag)
		return run(&line, command, line.argc, line.argv);
	if (line.help || line.spire)
		command_help(&line, command);
	else
		flags_usage(command_flags(command), stderr);
	return line.help ? 0 : 1;
}
