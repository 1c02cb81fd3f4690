/* SPDX-License-Identifier: Apache-2.0 */
/* What may stand next on a command line. The scripts in deploy/completion hand over the line as far as it is written, and show the answer. */
#include "cli/command.h"

#include "cli/cli.h"
#include "cli/hand_over.h"

#include <stdlib.h>
#include <string.h>

/* What is on the line before its last word. */
struct begun {
	bool spire;               /* it is called as spire-server */
	char words[128];          /* of the command, or of a group */
	const struct flag *waits; /* the last word but one is a flag that takes the last one */
	const char *part;         /* the last word */
	bool bare;                /* words are offered without what they are */
	bool flags;               /* there are some: no more words of a command */
};

/* Whether the command stands behind those words: the rest of its own, "" if they are all. */
static const char *rest_behind(const struct command *command, const char *words)
{
	size_t len = strlen(words);

	if (strncmp(command->words, words, len) != 0)
		return NULL;
	if (len == 0 || command->words[len] == '\0')
		return command->words + len;
	return command->words[len] == ' ' ? command->words + len + 1 : NULL;
}

static bool is_shown(const struct begun *begun, const struct command *command)
{
	return command->about == NULL && !(begun->spire && command->ours);
}

static const struct flag *find_flag(const struct command *commands, const char *words, const char *text)
{
	const char *name = text + strspn(text, "-");

	for (const struct command *command = commands; command->words != NULL; command++)
		if (strcmp(command->words, words) == 0 && command_flags(command) != NULL)
			for (const struct flag *flag = command_flags(command)->flags; flag->type != FLAG_TYPE_END; flag++)
				if (strcmp(flag->name, name) == 0)
					return flag;
	return NULL;
}

static struct begun read_begun(const struct command *commands, int argc, char **argv)
{
	struct begun begun = { .spire = command_is_spire(argv[0]) };

	for (int i = 1; i < argc; i++) {
		size_t used = strlen(begun.words);

		if (argv[i][0] == '-') {
			const struct flag *flag = find_flag(commands, begun.words, argv[i]);

			begun.flags = true;
			begun.waits = flag != NULL && flag->type != FLAG_TYPE_BOOL ? flag : NULL;
		} else if (begun.waits != NULL) {
			begun.waits = NULL;
		} else if (!begun.flags) {
			snprintf(begun.words + used, sizeof begun.words - used, "%s%s", used > 0 ? " " : "", argv[i]);
		}
	}
	return begun;
}

/* If the word begins with the part that is there. */
static void offer(const struct begun *begun, const char *word, size_t len, const char *what)
{
	if (strlen(begun->part) > len || memcmp(word, begun->part, strlen(begun->part)) != 0)
		return;
	if (begun->bare)
		printf("%.*s\n", (int)len, word);
	else
		printf("%.*s\t%.*s\n", (int)len, word, (int)strcspn(what, "\n"), what);
}

static void offer_flags(const struct command *command, const struct begun *begun)
{
	const struct flag *sorted[FLAGS_MAX];
	size_t n = command_flags(command) != NULL ? flags_sorted(command_flags(command), sorted) : 0;

	for (size_t i = 0; i < n; i++) {
		char word[64];

		snprintf(word, sizeof word, "-%s", sorted[i]->name);
		offer(begun, word, strlen(word), sorted[i]->help);
	}
}

/* The next words of commands, each once, and the flags of the command that is there already. */
static void offer_next(const struct command *commands, const struct begun *begun)
{
	char last[64] = "";

	for (const struct command *command = commands; command->words != NULL; command++) {
		const char *rest = is_shown(begun, command) ? rest_behind(command, begun->words) : NULL;
		size_t len = rest != NULL ? strcspn(rest, " ") : 0;

		if (rest != NULL && len == 0)
			offer_flags(command, begun);
		else if (rest != NULL && !begun->flags && (strncmp(last, rest, len) != 0 || last[len] != '\0')) {
			offer(begun, rest, len, rest[len] == '\0' ? command->summary : "");
			snprintf(last, sizeof last, "%.*s", (int)len, rest);
		}
	}
}

static void complete(const struct command *commands, int argc, char **argv, bool bare)
{
	struct begun begun = read_begun(commands, argc - 1, argv);

	begun.part = argv[argc - 1];
	begun.bare = bare;
	if (begun.spire)
		flags_as_spire();
	if (begun.waits == NULL)
		offer_next(commands, &begun);
	if (begun.waits != NULL && strcmp(begun.waits->name, "output") == 0) {
		offer(&begun, "pretty", strlen("pretty"), "Human-readable text");
		if (begun.waits->set == cli_set_table_output && !begun.spire)
			offer(&begun, "table", strlen("table"), "One row for each item");
		offer(&begun, "json", strlen("json"), "JSON, for scripts");
	}
}

int complete_line(const struct command *commands, const char *line, const char *point)
{
	OWN_STRUCT(arena) arena = arena_new();
	size_t len = point != NULL ? strnlen(line, strtoul(point, NULL, 10)) : strlen(line);
	char *text = arena_strndup(arena, line, len), **words = arena_alloc(arena, (len + 1) * sizeof *words), *save = NULL;
	int n = 0;

	for (char *word = strtok_r(text, " ", &save); word != NULL; word = strtok_r(NULL, " ", &save))
		words[n++] = word;
	if (len > 0 && line[len - 1] == ' ')
		words[n++] = text + len;
	if (n > 1)
		complete(commands, n, words, true);
	return 0;
}

/* Whether two whole words behind the program's name are a command of the agent. */
static bool is_for_agent(const struct command *commands, int argc, char **argv)
{
	for (const struct command *command = commands; argc > 3 && command->words != NULL; command++) {
		const char *rest = command->of_agent ? rest_behind(command, argv[1]) : NULL;

		if (rest != NULL && strcmp(rest, argv[2]) == 0)
			return !command_is_spire(argv[0]);
	}
	return false;
}

const struct flag_set complete_flags = { "complete", (const struct flag[]){ FLAG_END }, "-- PROGRAM WORD..." };

int cmd_complete(const struct program *program, int argc, char **argv)
{
	const struct command *commands = program->commands;

	if (argc > 0 && strcmp(argv[0], "--") == 0) {
		argc--;
		argv++;
	}
	if (argc < 2) {
		flags_usage(&complete_flags, stderr);
		return 1;
	}
	if (is_for_agent(commands, argc, argv))
		return hand_over((char *[]){ "complete", "--" }, 2, argv + 1, argc - 1);
	complete(commands, argc, argv, false);
	return 0;
}
