/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLI_SCREEN_H
#define CLI_SCREEN_H

#include "base/buf.h"

#include <stdbool.h>
#include <stdio.h>

/* Redraws the terminal of standard output, if terminal_height(stdout) > 0. No mode of the terminal is changed, so there
 * is nothing to restore after Ctrl-C or a kill. */

/* Sets `text` to what `print` writes. The FILE has the width and the colors of standard output. */
void screen_compose(struct buf *text, void (*print)(FILE *out, const void *ctx), const void *ctx);
bool screen_fits(struct span text);

void screen_begin(void); /* scrolls the present content away, so that it is not overwritten */
/* Replaces the screen's content. Lines that do not fit are counted in the last row. */
void screen_draw(struct span text);

#endif
