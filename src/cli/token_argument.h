/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLI_TOKEN_ARGUMENT_H
#define CLI_TOKEN_ARGUMENT_H

#include "cli/flags.h"

/* For the description of a command that takes a token. */
#define TOKEN_ARGUMENT_HELP "TOKEN can also be a file that contains the token, or - for standard input."

/* Reads the only word of a command line: a token (base/token_text.h), a file with a token, or "-". A token in the
 * command line is overwritten, because every user of the machine can read it there. The result is in the arena. */
enum code token_argument(struct flag_rest words, struct arena *arena, const char **out, struct err *err);

#endif
