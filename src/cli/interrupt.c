/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/interrupt.h"

#include "base/clock.h"

#include <poll.h>
#include <signal.h>
#include <stdatomic.h>
#include <string.h>
#include <unistd.h>

enum { LOOK_MS = 100 }; /* another thread may get the signal */

static atomic_bool deferred;
static atomic_int noted;
static const char *_Atomic unfinished, *_Atomic farewell;

static void end_by(int number)
{
	const char *path = unfinished, *text = farewell;

	if (text != NULL)
		(void)!write(STDERR_FILENO, text, strlen(text));
	if (path != NULL)
		unlink(path);
	signal(number, SIG_DFL);
	raise(number);
}

static void heard(int number)
{
	if (!deferred || atomic_exchange(&noted, number) != 0)
		end_by(number);
}

static void listen_for_signals(void)
{
	static const int numbers[] = { SIGINT, SIGTERM, SIGHUP };
	const struct sigaction ours = { .sa_handler = heard, .sa_flags = SA_RESTART };
	struct sigaction before;

	for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++)
		if (sigaction(numbers[i], NULL, &before) == 0 && before.sa_handler != SIG_IGN) /* as by nohup */
			sigaction(numbers[i], &ours, NULL);
}

void interrupt_defer(void)
{
	deferred = true;
	listen_for_signals();
}

bool interrupted(void)
{
	return noted != 0;
}

void interrupt_sleep(int64_t ms)
{
	for (int64_t end_ms = clock_mono_ms() + ms; ms > 0 && !interrupted(); ms = end_ms - clock_mono_ms())
		poll(NULL, 0, ms < LOOK_MS ? (int)ms : LOOK_MS);
}

void interrupt_deliver(void)
{
	if (interrupted())
		end_by(noted);
}

void interrupt_removes(const char *path)
{
	unfinished = path;
	listen_for_signals();
}

void interrupt_prints(const char *text)
{
	farewell = text;
	listen_for_signals();
}
