/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLI_COMMAND_H
#define CLI_COMMAND_H

#include "cli/cli.h"

#include <stdbool.h>
#include <stddef.h>

/* The command line: which words are which command, and the help (spire-operation.md 2.1). */

struct program;

struct command {
	const char *words;                 /* "localauthority x509 show"; all but the last name groups */
	const char *summary;               /* for the list of commands */
	const struct cli_command *client;  /* a client of a server; or: */
	int (*run)(int argc, char **argv); /* anything else: what stands behind the words; the exit code. Knows -help */
	const struct flag_set *flags;      /* of `run` and `about` */
	/* or: it describes the other commands, and -h does not list it */
	int (*about)(const struct program *program, int argc, char **argv);
	bool of_agent;                     /* or: the agent runs it, without the first word (cli/hand_over.h) */
	bool ours;                         /* SPIRE has no such command: unknown under the name spire-server */
	bool is_list;                      /* it also answers with `list` or `show` behind its words */
	bool is_duplicate; /* another command does its job, so only -help-all lists it; that holds for `of_agent` too */
	const char *description; /* one to three sentences: what it does, where to run it, what cannot be undone */
	const char *examples;    /* lines: a "# comment", or a command line without the program's name */
};

/* A row of a list in the help. The last row has a NULL name. */
struct term {
	const char *name, *text;
};

/* The environment variables that both the server and the agent read. */
/* clang-format off */
#define COMMON_ENVIRONMENT                                                                                             \
	{ "NOTIFY_SOCKET, WATCHDOG_USEC, JOURNAL_STREAM",                                                              \
	  "Set by systemd, for readiness and watchdog notifications and for logging to the journal." },                \
	{ "NO_COLOR, TERM", "Output to a terminal has no colors if NO_COLOR is set, or if TERM is dumb." },            \
	{ "TZ", "Time zone of printed times." },                                                                       \
	{ "COMP_LINE, COMP_POINT",                                                                                     \
	  "Set by bash during completion. If COMP_LINE is set, the program prints completions and runs no command." }, \
	{ "TREFOIL_SET, TREFOIL_FAULT",                                                                                \
	  "For tests only: they override internal limits and inject failures. They are ignored unless the program's "  \
	  "first argument is -allowFaultInjection, which the log reports." }
/* clang-format on */

/* Everything that -h, the manual page and docs/reference/cli.md say about a program. */
struct program {
	const char *name;
	const char *summary; /* the NAME line of the manual page */
	const char *description;
	const char *examples;           /* written like those of a command */
	const struct command *commands; /* sorted by `words`; the last row has NULL `words` */
	const struct term *groups;      /* the summary of each group of commands */
	const struct term *exit_codes, *environment, *files;
	const char *see_also;
	const struct term *tasks;   /* optional: the headings in -h, each with the first words of its commands */
	const struct term *guesses; /* commands, each with the wrong commands that lead to it: "|undo|revert|" */
	const char *const *first;   /* the commands that a new user needs, followed by NULL */
};

/* Runs what argv asks for. The exit code: 127 for what is no command. */
int command_main(const struct program *program, int argc, char **argv);

bool command_is_spire(const char *called); /* argv[0] is a name of SPIRE's programs */

/* The flags that it takes; NULL: none that are known. */
const struct flag_set *command_flags(const struct command *command);

/* `manual commands` and `manual markdown`: the program's manual page, and its part of docs/reference/cli.md. */
int cmd_manual(const struct program *program, int argc, char **argv);
/* The same, and `manual configuration`: trefoil.conf(5). */
int cmd_server_manual(const struct program *program, int argc, char **argv);
/* `complete -- PROGRAM WORD...`, for shells: prints the completions of the last word as "WORD\tDESCRIPTION" lines. It
 * prints nothing where a file or a value belongs. */
int cmd_complete(const struct program *program, int argc, char **argv);
/* Prints only the words, for the `complete -C` of bash that `spire-server -autocomplete-install` sets up. `point` may
 * be NULL. */
int complete_line(const struct command *commands, const char *line, const char *point);

extern const struct flag_set manual_flags, complete_flags;

/* Both programs have this row. */
#define COMMAND_COMPLETE                                                                                               \
	{                                                                                                              \
		"complete", "Prints completions for a shell", .about = cmd_complete, .flags = &complete_flags,         \
		.ours = true,                                                                                          \
		.description = "Prints the commands and flags that can complete the last word of a command line. "     \
			       "The completion scripts for bash and zsh call it.",                                     \
		.examples = "complete -- " NAME " hea"                                                                 \
	}

#endif
