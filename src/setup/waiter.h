/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SETUP_WAITER_H
#define SETUP_WAITER_H

#include "base/err.h"

#include <stdbool.h>
#include <stdint.h>

/* A polling loop that says on standard error what it waits for. A terminal gets one line that is redrawn. A pipe gets a
 * line after the first second, when the detail changes, and every ten seconds.
 *
 *   WAITER(waiter, "the service to start", 60000);
 *   while (!started())
 *           TRY(waiter_pause(&waiter, status_text(), err));
 *
 * The wait ends with the block. On a terminal, print during a wait only with terminal_say. */

struct waiter {
	const char *what;
	int64_t began_ms, timeout_ms, shown_ms;
	char shown[512]; /* the last detail that a pipe got */
};

/* A timeout of 0 means no limit. `what` must outlive the waiter. */
#define WAITER(name, what, timeout_ms)                                                                                 \
	__attribute__((cleanup(waiter_end))) struct waiter name = waiter_begin(what, timeout_ms)

struct waiter waiter_begin(const char *what, int64_t timeout_ms);
void waiter_end(struct waiter *waiter);

/* Shows `detail`, which may be NULL or empty, and sleeps until the next poll is due. DEADLINE_EXCEEDED with "timed out
 * after 60 s waiting for WHAT: DETAIL"; CANCELLED after Ctrl-C, if the command has called interrupt_defer. */
enum code waiter_pause(struct waiter *waiter, const char *detail, struct err *err);
int64_t waiter_elapsed_ms(const struct waiter *waiter);

#endif
