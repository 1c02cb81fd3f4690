/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLI_PRINT_H
#define CLI_PRINT_H

#include "base/json_writer.h"
#include "types.pb-c.h"

#include <stdio.h>

/* Text that others have chosen, as it may stand on a terminal: what would move the cursor, end the line, colour it or
 * turn it around is escaped as Go's %q does, all else is as it was. Good until eight more have been made. */
const char *printable(const char *text);

/* An error as the user sees it: without grpc-go's wrappers, except under SPIRE's names. The result is not escaped, and
 * is valid until the thread's next call. */
const char *plain_error(const char *text);

/* Prints the plain error on standard error. JSON output has the original text instead. */
void show_error(const char *prefix, const char *text);

/* Print one line of JSON: any value, or an object with these members. */
#define print_document(out, ...) print_json_tokens(out, J_TOKENS(__VA_ARGS__))
#define print_object(out, ...) print_document(out, J_OBJECT(NULL, __VA_ARGS__))
void print_json_tokens(FILE *out, const struct json_token *tokens, size_t n);

/* A filtered stream escapes control characters as \uXXXX, which keeps the meaning of JSON, and invalid UTF-8 as \xXX.
 * Newlines and tabs pass, so a value that must stay on its line still needs `printable`. */
struct output_filter {
	FILE *target;    /* stays open when the filtered stream is closed */
	char pending[4]; /* a write can end inside a character */
	size_t len;
};
FILE *output_filter_open(struct output_filter *filter, FILE *target, int buffering);
void output_filter_install(void); /* on stdout and stderr, for which fileno then fails */
void output_unfiltered(FILE *out, const char *fmt, ...) __attribute__((format(printf, 2, 3)));

#endif
