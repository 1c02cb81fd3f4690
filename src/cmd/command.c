/* SPDX-License-Identifier: Apache-2.0 */
/* A command is the longest row of words at the start of the line that the table knows; the words before its last one
 * are groups. -h, -help and --help count wherever they stand, --version only before the command, and "--" ends both. */
#include "cmd/command.h"

#include "cmd/guess.h"
#include "cmd/hand_over.h"
#include "cmd/print.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { EXIT_UNKNOWN = 127 };

struct line {
	const struct command *commands;
	const char *program; /* argv[0] without its folder */
	bool spire;          /* called as spire-server */
	bool help, version, stray_flag;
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
	return is_there(line, command) && command->about == NULL && (!command->later || !line->spire);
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
		if (is_help(argv[i]) || (i == 1 && !line->spire && strcmp(argv[i], "help") == 0)) {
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

/* What the groups of the table are about. */
static const char *subject_of(const char *group)
{
	static const char *const subjects[][2] = {
		{ "agent", "Runs an agent; lists, bans, evicts attested ones" },
		{ "api", "Asks an agent for SVIDs, as a workload does" },
		{ "bundle", "Trust bundles: the own one, and those of others" },
		{ "cluster", "Members, their tokens, leadership, a lost quorum" },
		{ "debug", "What a server does now" },
		{ "drill", "Tries a failover or a restore before it is needed" },
		{ "entry", "Which workload gets which SPIFFE ID" },
		{ "export", "Moves a trust domain back to SPIRE" },
		{ "federation", "Trust domains whose bundles are followed" },
		{ "import", "Moves a trust domain here from SPIRE" },
		{ "jwt", "Mints JWT-SVIDs" },
		{ "localauthority", "Changes the signing keys by hand" },
		{ "logger", "The log's level; checks an audit log" },
		{ "snapshot", "Backup and restore" },
		{ "token", "Join tokens for agents" },
		{ "upstreamauthority", "Ends an old authority above this server" },
		{ "x509", "Mints X509-SVIDs" },
	};

	for (size_t i = 0; i < sizeof subjects / sizeof subjects[0]; i++)
		if (strcmp(subjects[i][0], group) == 0)
			return subjects[i][1];
	return "";
}

/* The names in a group, each once, as the table is sorted; what a command does beside its name. */
static void list_children(const struct line *line, const char *group)
{
	char child[64], last[64] = "";
	int width = 0;

	for (const struct command *command = line->commands; command->words != NULL; command++)
		if (child_of(line, command, group, child) && (int)strlen(child) > width)
			width = (int)strlen(child);
	for (const struct command *command = line->commands; command->words != NULL; command++) {
		if (!child_of(line, command, group, child) || strcmp(child, last) == 0)
			continue;
		if (is_leaf(command, group, child))
			fprintf(stderr, "    %-*s    %s\n", width, child, command->summary);
		else if (!line->spire && group[0] == '\0' && subject_of(child)[0] != '\0')
			fprintf(stderr, "    %-*s    %s\n", width, child, subject_of(child));
		else
			fprintf(stderr, "    %s\n", child);
		memcpy(last, child, sizeof last);
	}
}

static void top_help(const struct line *line)
{
	fprintf(stderr, "Usage: %s [--version] [--help] <command> [<args>]\n\nAvailable commands are:\n",
		line->program);
	list_children(line, "");
	fputc('\n', stderr);
}

/* The list; as spire-server behind the flags of each command that is right in the group. */
static void group_help(const struct line *line, const char *group)
{
	char child[64];

	for (const struct command *command = line->commands; line->spire && command->words != NULL; command++)
		if (child_of(line, command, group, child) && is_leaf(command, group, child) && command->client != NULL)
			flags_usage(&command->client->flags, stderr);
	fprintf(stderr, "This command is accessed by using one of the subcommands below.\n\nSubcommands:\n");
	list_children(line, group);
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
		return command->about(line->commands, argc, argv);
	return command->client != NULL ? cli_main(command->client, argc, argv) : command->run(argc, argv);
}

static void command_help(const struct line *line, const struct command *command)
{
	static char help[] = "-help";
	char *argv[] = { help, NULL };

	run(line, command, 1, argv);
	if (!line->spire)
		fprintf(stderr, "\n%s.\n", command->summary);
	if (find(line, line->words, true) != NULL) {
		fprintf(stderr, "\nSubcommands:\n");
		list_children(line, line->words);
	}
}

/* `api fetch jtw`: a command that is a group, too. SPIRE runs it, without the flags behind that word. */
static bool has_unknown_child(const struct line *line)
{
	return !line->spire && line->argc > 0 && line->argv[0][0] != '-' && find(line, line->words, true) != NULL;
}

int command_main(const struct command *commands, int argc, char **argv)
{
	const char *called = argc > 0 ? argv[0] : "", *slash = strrchr(called, '/');
	struct line line = { .commands = commands, .program = slash != NULL ? slash + 1 : called };
	const struct command *command;

	line.spire = command_is_spire(called);
	if (line.spire)
		flags_as_spire();
	if (getenv("COMP_LINE") != NULL && (argc < 2 || strcmp(argv[1], "complete") != 0))
		return complete_line(commands, getenv("COMP_LINE"), getenv("COMP_POINT"));
	read_line(&line, argc, argv);
	if (line.version) {
		fprintf(stderr, "%s\n", VERSION);
		return 0;
	}
	if (line.words[0] == '\0') {
		top_help(&line);
		name_unknown(&line);
		return line.help ? 0 : EXIT_UNKNOWN;
	}
	command = find(&line, line.words, false);
	if (command == NULL || has_unknown_child(&line)) {
		group_help(&line, line.words);
		name_unknown(&line);
		return line.help ? 0 : 1;
	}
	if (command->of_agent) /* its two words stand before line.argv */
		return hand_over(argv + 1, (int)(line.argv - 2 - (argv + 1)), line.argv - 1, line.argc + 1);
	if (line.stray_flag)
		fprintf(stderr, "A flag stands before the command: flags follow it, %s %s [flags]\n\n", line.program,
			line.words);
	if (!line.help && !line.stray_flag)
		return run(&line, command, line.argc, line.argv);
	command_help(&line, command);
	return line.stray_flag && !line.help ? 1 : 0;
}
