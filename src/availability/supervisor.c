/* SPDX-License-Identifier: Apache-2.0 */
/* No message is waited for: what could not be sent is said again at the next look. */
#include "availability/supervisor.h"

#include "availability/availability.h"
#include "base/clock.h"
#include "base/systemd.h"
#include "base/task.h"

#include <inttypes.h>

enum { STARTING_LOOK_MS = 20, LOOK_MS = 1000, PATIENCE_MS = 10 * 1000 };

static const char *describe(const struct server *server, struct arena *arena)
{
	struct replica_cluster cluster;
	struct err why = { 0 };

	if (availability_check(server, &why) != CODE_OK)
		return arena_strdup(arena, why.text);
	if (has_no_cluster(server->availability) || replica_cluster(server->replica, arena, &cluster, NULL) != CODE_OK)
		return arena_printf(arena, "Serving %s", server->td);
	if (cluster.leader == 0)
		return arena_printf(arena,
				    "Serving %s without a leader for up to %" PRId64 " s more; writes are unavailable",
				    server->td, availability_budget_left_s(server->availability));
	return arena_printf(arena, "Serving %s as %s; voters: %u", server->td, cluster_role_names[cluster.self->role],
			    cluster.voters);
}

static void keep_informed(void *arg)
{
	const struct server *server = arg;
	int64_t end_ms = clock_mono_ms() + PATIENCE_MS;
	bool started = false;

	while (!availability_serves(server->availability) && clock_mono_ms() < end_ms)
		if (task_sleep(STARTING_LOOK_MS) != CODE_OK)
			return;
	do {
		OWN_STRUCT(arena) arena = arena_new();
		char name[LOOP_NAME];

		if (!started)
			started = systemd_say("READY=1\n", describe(server, arena));
		else if (loops_are_stuck(LOOP_STUCK_MS, name))
			systemd_say("", arena_printf(arena, "Event loop '%s' is blocked", name));
		else
			systemd_say("WATCHDOG=1\n", describe(server, arena));
	} while (task_sleep(systemd_watchdog_ms(LOOK_MS)) == CODE_OK);
}

void supervisor_run(struct server *server, struct loop *loop)
{
	if (systemd_listens())
		task_spawn(loop, "notify systemd", keep_informed, server);
}
