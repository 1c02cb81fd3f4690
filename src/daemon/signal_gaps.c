/* SPDX-License-Identifier: Apache-2.0 */
/* Handles the server's signals while the main loop does not run. */
#include "daemon/signal_gaps.h"

#include "monitor/monitor.h"

#include <signal.h>
#include <stdatomic.h>

static atomic_bool recorded[NSIG], has_stop;

static void record(int number)
{
	recorded[number] = true;
}

static void record_stop(int number __attribute__((unused)))
{
	has_stop = true;
}

static void set_action(bool for_stops, struct sigaction action)
{
	for (int i = 0; i < MONITOR_SIGNALS; i++) {
		if (for_stops != (monitor_signals[i] == SIGINT || monitor_signals[i] == SIGTERM))
			continue;
		sigaction(monitor_signals[i], &action, NULL);
		sigaction(SIGRTMIN + i, &action, NULL);
	}
}

void signal_gaps_before_loop(void)
{
	set_action(false, (struct sigaction){ .sa_handler = record, .sa_flags = SA_RESTART });
}

void signal_gaps_replay(void)
{
	for (int number = 1; number < NSIG; number++)
		if (recorded[number])
			raise(number);
}

void signal_gaps_after_loop(bool was_told_to_stop)
{
	const struct sigaction once = { .sa_handler = record_stop, .sa_flags = (int)(SA_RESTART | SA_RESETHAND) };

	set_action(false, (struct sigaction){ .sa_handler = SIG_IGN });
	if (!was_told_to_stop)
		set_action(true, once);
}

bool signal_gaps_has_stop(void)
{
	return has_stop;
}
