/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLI_TERMINAL_H
#define CLI_TERMINAL_H

#include "base/err.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdio.h>

/* For the person before a command: how far it is, and questions. Pipes and files get none of it. */

int terminal_width(FILE *out); /* 0: it is no terminal */

/* The rows of a terminal whose cursor can be moved; otherwise 0. */
int terminal_height(FILE *out);
/* Makes these functions treat `buffer` as standard output, to compose a screen in memory. NULL undoes that. */
void terminal_compose_in(FILE *buffer);

enum terminal_style { STYLE_PLAIN, STYLE_GOOD, STYLE_WARNING, STYLE_BAD, STYLE_BOLD };
/* Prints the text. It has the style only on a terminal, and not with NO_COLOR or TERM=dumb. */
void terminal_print(FILE *out, enum terminal_style style, const char *text);

/* Something begins that may take long. After a second a line on standard error says what, and counts the seconds, until
 * terminal_idle. Of pairs within each other the outer one is shown. */
void terminal_busy(const char *what);
void terminal_idle(void);
/* Both, around one call -> its code. */
#define BUSY(what, call) (terminal_busy(what), terminal_idle_after(call))

static inline enum code terminal_idle_after(enum code rc)
{
	terminal_idle();
	return rc;
}

/* In between: what the line says from now on, at once. */
void terminal_progress(const char *fmt, ...) __attribute__((format(printf, 1, 2)));
/* A line on standard error, behind what has been printed, and in place of that line. */
void terminal_say(const char *fmt, ...) __attribute__((format(printf, 1, 2)));

bool terminal_can_ask(void);
/* Names the target, and asks for a "yes". CANCELLED for any other answer. Without a terminal, it fails and names -yes,
 * so silence never counts as consent. A command that calls a server uses cli_confirm. */
enum code terminal_confirm(const char *place, const char *trust_domain, const char *what, struct err *err);

#endif
