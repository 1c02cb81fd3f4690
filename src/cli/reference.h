/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLI_REFERENCE_H
#define CLI_REFERENCE_H

#include "cli/command.h"

/* The reference of a program's commands, printed from its tables. */

void reference_put_man(struct buf *out, const struct program *program);      /* its page in section 1 */
void reference_put_markdown(struct buf *out, const struct program *program); /* its part of docs/reference/cli.md */

/* Appends text for man(7), whatever characters it has. At the start of a line, write "\\&" first. */
void man_put_text(struct buf *out, const char *text);
void man_put_head(struct buf *out, const char *name, const char *section, const char *summary);

#endif
