/* SPDX-License-Identifier: Apache-2.0 */
/* A message is one datagram of NAME=VALUE lines. None is waited for: what could not be sent is said again at the next look. */
#include "node/supervisor.h"

#include "base/clock.h"
#include "base/task.h"
#include "node/availability.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>

enum { STARTING_LOOK_MS = 20, LOOK_MS = 1000, PATIENCE_MS = 10 * 1000 };

static struct {
	int fd; /* made at once: clients may hold all descriptors later */
	struct sockaddr_un address;
	socklen_t len;
} systemd = { .fd = -1 };

void supervisor_open(void)
{
	const char *path = getenv("NOTIFY_SOCKET");

	if (path == NULL || (path[0] != '/' && path[0] != '@') || strlen(path) >= sizeof systemd.address.sun_path)
		return;
	systemd.address.sun_family = AF_UNIX;
	memcpy(systemd.address.sun_path, path, strlen(path) + 1);
	if (path[0] == '@')
		systemd.address.sun_path[0] = '\0';
	systemd.len = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + strlen(path));
	systemd.fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	unsetenv("NOTIFY_SOCKET");
}

static bool say(const char *lines, const char *status)
{
	OWN_BUF text = { 0 };

	buf_printf(&text, "%sSTATUS=%.*s\n", lines, (int)strcspn(status, "\n"), status);
	return sendto(systemd.fd, text.data, text.len, MSG_NOSIGNAL, (const struct sockaddr *)&systemd.address, systemd.len) >= 0;
}

static const char *describe(const struct server *server, struct arena *arena)
{
	const char *role = "learner";
	struct replica_cluster cluster;
	struct err why = { 0 };

	if (availability_check(server, &why) != CODE_OK)
		return arena_strdup(arena, why.text);
	if (has_no_cluster(server->availability) || replica_cluster(server->replica, arena, &cluster, NULL) != CODE_OK)
		return arena_printf(arena, "Serving %s", server->td);
	if (cluster.leader == 0)
		return arena_printf(arena, "Serving %s without a leader, for another %" PRId64 " s: nothing can be changed", server->td,
				    availability_budget_left_s(server->availability));
	for (size_t i = 0; i < cluster.n; i++)
		if (cluster.members[i].self)
			role = replica_role(&cluster.members[i]);
	return arena_printf(arena, "Serving %s as %s; voters: %u", server->td, role, (unsigned)cluster.voters);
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
			started = say("READY=1\n", describe(server, arena));
		else if (loops_are_stuck(LOOP_STUCK_MS, name))
			say("", arena_printf(arena, "The loop '%s' is held up", name));
		else
			say("WATCHDOG=1\n", describe(server, arena));
	} while (task_sleep(LOOK_MS) == CODE_OK);
}

void supervisor_run(struct server *server, struct loop *loop)
{
	if (systemd.fd >= 0)
		task_spawn(loop, "tell systemd", keep_informed, server);
}

void supervisor_failed(const char *why)
{
	if (systemd.fd >= 0)
		say("", why);
}
