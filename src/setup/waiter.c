/* SPDX-License-Identifier: Apache-2.0 */
#include "setup/waiter.h"

#include "base/clock.h"
#include "cli/interrupt.h"
#include "cli/terminal.h"

#include <string.h>

enum { FIRST_POLL_MS = 100, POLL_MS = 400, QUIET_MS = 1000, REPEAT_MS = 10000 };

struct waiter waiter_begin(const char *what, int64_t timeout_ms)
{
	char line[256];

	snprintf(line, sizeof line, "Waiting for %s", what);
	terminal_busy(line);
	return (struct waiter){ .what = what, .began_ms = clock_mono_ms(), .timeout_ms = timeout_ms };
}

void waiter_end(struct waiter *waiter)
{
	(void)waiter;
	terminal_idle();
}

int64_t waiter_elapsed_ms(const struct waiter *waiter)
{
	return clock_mono_ms() - waiter->began_ms;
}

static void show(struct waiter *waiter, const char *detail)
{
	int64_t elapsed_ms = waiter_elapsed_ms(waiter), silent_ms = elapsed_ms - waiter->shown_ms;
	char text[sizeof waiter->shown] = "";

	if (detail[0] != '\0')
		snprintf(text, sizeof text, ": %s", detail);
	/* The detail can come from another process. */
	for (char *at = text; *at != '\0'; at++)
		if ((unsigned char)*at < ' ' || *at == 0x7F)
			*at = ' ';
	if (terminal_width(stderr) > 0) {
		terminal_progress("Waiting for %s%s", waiter->what, text);
	} else if (silent_ms >= (waiter->shown_ms > 0 && strcmp(text, waiter->shown) == 0 ? REPEAT_MS : QUIET_MS)) {
		terminal_say("Waiting for %s%s (%d s)", waiter->what, text, (int)(elapsed_ms / 1000));
		memcpy(waiter->shown, text, sizeof text);
		waiter->shown_ms = elapsed_ms;
	}
}

enum code waiter_pause(struct waiter *waiter, const char *detail, struct err *err)
{
	int64_t elapsed_ms = waiter_elapsed_ms(waiter);

	if (detail == NULL)
		detail = "";
	if (waiter->timeout_ms > 0 && elapsed_ms >= waiter->timeout_ms)
		return err_set(err, CODE_DEADLINE_EXCEEDED, "timed out after %d s waiting for %s%s%s",
			       (int)(elapsed_ms / 1000), waiter->what, detail[0] != '\0' ? ": " : "", detail);
	show(waiter, detail);
	interrupt_sleep(elapsed_ms < QUIET_MS ? FIRST_POLL_MS : POLL_MS);
	if (interrupted())
		return err_set(err, CODE_CANCELLED, "interrupted while waiting for %s", waiter->what);
	return CODE_OK;
}
