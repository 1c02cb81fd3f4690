/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLI_SLIPS_H
#define CLI_SLIPS_H

#include "cli/flags.h"

/* Finds the slips in a command line that Go's parser ignores, so that a command never does more than was meant:
 *
 *   1. No word is left over. Only `true` after a switch, and empty words, may end a line.
 *   2. A separate value is not one of the command's own flags.
 *   3. A value is not empty.
 *   4. A flag that takes one text has no two different ones.
 *
 * Rules 3 and 4 only warn where struct flag_set allows it. Under SPIRE's names, all rules only warn, except for the
 * flags that SPIRE lacks. These functions print nothing, and change no argument. */

/* A command line in the order that Go's parser needs. The items point into argv, or into the arena. */
struct sorted_line {
	struct strings flags; /* with their values, and with the command's argument as a flag */
	struct strings words; /* followed by NULL */
	struct strings warnings;
};

/* INVALID_ARGUMENT for the first slip. The search stops at an unknown flag, which the parser reports. */
enum code slips_check(const struct flag_set *set, int argc, char **argv, struct arena *arena, struct sorted_line *out,
		      struct err *err);

/* Whether the line has neither a slip nor an unknown flag. */
bool slips_accept(const struct flag_set *set, int argc, char **argv);

/* The arguments without their slips, quoted for a shell. NULL if there is no slip, or if one has no certain
 * correction, or if the line has a secret. */
const char *slips_correct(const struct flag_set *set, int argc, char **argv, struct arena *arena);

#endif
