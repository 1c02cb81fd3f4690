/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLI_OUTPUT_FILTER_H
#define CLI_OUTPUT_FILTER_H

#include <stdio.h>

/* A filtered stream escapes control characters as \uXXXX, which keeps the meaning of JSON, and invalid UTF-8 as \xXX.
 * Newlines and tabs pass, so a value that must stay on its line still needs `printable`. */
struct output_filter {
	FILE *target;
	char pending[4]; /* a write can end inside a character */
	size_t len;
};

/* Filters stdout and stderr. Afterwards, fileno fails for both, and binary data must go to the descriptor. */
void output_filter_install(void);
/* `buffering` is a mode of setvbuf. Closing the result does not close `target`. */
FILE *output_filter_open(struct output_filter *filter, FILE *target, int buffering);
/* Writes the program's own control sequences to any stream. */
void output_unfiltered(FILE *out, const char *text);

#endif
