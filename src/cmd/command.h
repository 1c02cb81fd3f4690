/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_COMMAND_H
#define CMD_COMMAND_H

#include "cmd/cli.h"

#include <stdbool.h>
#include <stddef.h>

/* The command line: which words are which command, and the help (spire-operation.md 2.1). */

struct command {
	const char *words;                 /* "localauthority x509 show"; all but the last name groups */
	const char *summary;               /* for the list of commands */
	const struct cli_command *client;  /* a client of a server; or: */
	int (*run)(int argc, char **argv); /* anything else: what stands behind the words; the exit code. Knows -help */
	const struct flag_set *flags;      /* of `run` */
	int (*about)(const struct command *commands, int argc, char **argv); /* or: it tells of the other commands, and is in no list */
	bool of_agent;                     /* or: the agent's program has it, without the first word (cmd/hand_over.h) */
	bool ours;                         /* SPIRE has no such command: unknown under the name spire-server */
	bool later;                        /* it came with SPIRE 1.14 or after: there, but not in the list, which is that of 1.13 */
};

/* Runs what argv asks for. The table is ended by `words` NULL and sorted by them. The exit code: 127 for what is no
 * command. */
int command_main(const struct command *commands, int argc, char **argv);

bool command_is_spire(const char *called); /* argv[0] is a name of SPIRE's programs */

/* The flags that it takes; NULL: none that are known. */
const struct flag_set *command_flags(const struct command *command);

/* `manual commands`, `manual configuration`: the manual pages trefoil(1) and trefoil.conf(5), for man. */
int cmd_manual(const struct command *commands, int argc, char **argv);
/* `complete -- PROGRAM WORD...`: what the last word may become, one a line, "WORD\tWHAT IT IS"; nothing where a file or a value belongs. Shells ask it. */
int cmd_complete(const struct command *commands, int argc, char **argv);
/* The same, the words alone, for bash's `complete -C`, as `spire-server -autocomplete-install` has set it up. `point` may be NULL. */
int complete_line(const struct command *commands, const char *line, const char *point);

#endif
