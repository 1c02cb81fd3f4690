/* SPDX-License-Identifier: Apache-2.0 */
/* Handles the server's signals while the main loop does not run. */
#include "daemon/signal_gaps.h"

#include "monitor/monitor.h"

#include <pthread.h>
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

void signal_gaps_after_loop(uv_signal_t *handles, size_t n)
{
	const struct sigaction once = { .sa_handler = record_stop, .sa_flags = (int)(SA_RESTART | SA_RESETHAND) };
	sigset_t all, before;

	sigfillset(&all);
	pthread_sigmask(SIG_BLOCK, &all, &before); /* closing a handle restores the default action, which kills */
	for (size_t i = 0; i < n; i++)
		uv_close((uv_handle_t *)&handles[i], NULL);
	set_action(false, (struct sigaction){ .sa_handler = SIG_IGN });
	set_action(true, once);
	pthread_sigmask(SIG_SETMASK, &before, NULL);
}

bool signal_gaps_has_stop(void)
{
	return has_stop;
}
