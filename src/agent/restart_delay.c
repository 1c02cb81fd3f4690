/* SPDX-License-Identifier: Apache-2.0 */
/* Exponential backoff for an agent that systemd restarts and that keeps failing, such as a banned agent. Without it,
 * each such agent would call the servers and write to the journal once a second. systemd has its own backoff
 * (RestartSteps) only since version 254.
 *
 * The first failure exits at once, so that `systemctl start` reports it. A file in the runtime directory carries the
 * last delay to the next process. The file is missing during the wait, so a manual restart has no delay. */
#include "agent/restart_delay.h"

#include "base/arena.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/systemd.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { FIRST_DELAY_S = 2, LONGEST_DELAY_S = 30, RECENT_MS = 15 * 1000 };

static int next_delay_s(const char *path)
{
	FILE *file = fopen(path, "re");
	int64_t exited_ms, now_ms = clock_mono_ms();
	bool is_recent;
	int last_s;

	if (file == NULL)
		return 0;
	is_recent = fscanf(file, "%18" SCNd64 " %2d", &exited_ms, &last_s) == 2 && exited_ms <= now_ms &&
		    now_ms - exited_ms < RECENT_MS;
	fclose(file);
	if (!is_recent)
		return 0;
	return last_s <= 0 ? FIRST_DELAY_S : 2 * last_s < LONGEST_DELAY_S ? 2 * last_s : LONGEST_DELAY_S;
}

void restart_delay(const char *why)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *directory = systemd_runtime_directory(arena), *path;
	FILE *file;
	int delay_s;

	if (!systemd_listens() || directory == NULL)
		return;
	path = arena_printf(arena, "%s/last-failure", directory);
	delay_s = next_delay_s(path);
	unlink(path);
	if (delay_s > 0)
		log_warn("Agent keeps failing; waiting before it exits", KV_NUM("seconds", delay_s));
	for (int64_t end_ms = clock_mono_ms() + delay_s * INT64_C(1000); clock_mono_ms() < end_ms;) {
		systemd_say("WATCHDOG=1\n", arena_printf(arena, "Restarting in %d s: %s", delay_s, why));
		usleep((useconds_t)systemd_watchdog_ms(1000) * 1000);
	}
	file = fopen(path, "wxe");
	if (file == NULL)
		return;
	fprintf(file, "%" PRId64 " %d\n", clock_mono_ms(), delay_s);
	fclose(file);
}
