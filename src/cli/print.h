/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLI_PRINT_H
#define CLI_PRINT_H

#include "types.pb-c.h"

#include <stdio.h>

/* Text that others have chosen, as it may stand on a terminal: what would move the cursor, end the line, colour it or
 * turn it around is escaped as Go's %q does, all else is as it was. Good until eight more have been made. */
const char *printable(const char *text);

/* An object of our own, in a line, in the order in which it was made. It is gone afterwards. */
struct json_t; /* jansson's */
void print_object(FILE *out, struct json_t *object);

#endif
