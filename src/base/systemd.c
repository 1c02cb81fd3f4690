/* SPDX-License-Identifier: Apache-2.0 */
/* A message is one datagram of NAME=VALUE lines. */
#include "base/systemd.h"

#include "base/buf.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

static struct {
	int fd; /* made at once: clients may hold all descriptors later */
	struct sockaddr_un address;
	socklen_t len;
} systemd = { .fd = -1 };

void systemd_open(void)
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

void systemd_pass_on(pid_t wrapper)
{
	static const char *const names[] = { "WATCHDOG_PID", "LISTEN_PID" };
	char text[sizeof systemd.address.sun_path];

	snprintf(text, sizeof text, "%d", (int)getpid());
	for (size_t i = 0; i < sizeof names / sizeof *names; i++)
		if (strtol(getenv(names[i]) ?: "", NULL, 10) == wrapper)
			setenv(names[i], text, true);
	unsetenv("LISTEN_PIDFDID"); /* it is optional, and also identifies the wrapper */
	if (!systemd_listens())
		return;
	memcpy(text, systemd.address.sun_path, sizeof text);
	if (text[0] == '\0')
		text[0] = '@';
	setenv("NOTIFY_SOCKET", text, true);
}

bool (*systemd_relay)(const char *lines, const char *status);

bool systemd_say(const char *lines, const char *status)
{
	OWN_BUF text = { 0 };

	if (systemd_relay != NULL && systemd_listens())
		return systemd_relay(lines, status);
	buf_printf(&text, "%sSTATUS=%.*s\n", lines, (int)strcspn(status, "\r\n"), status);
	return systemd.fd >= 0 && sendto(systemd.fd, text.data, text.len, MSG_NOSIGNAL, (const struct sockaddr *)&systemd.address, systemd.len) >= 0;
}

bool systemd_listens(void)
{
	return systemd.fd >= 0;
}

/* WATCHDOG_PID is not checked: with NotifyAccess=all, the limit of a wrapper script also applies to this process. */
int systemd_watchdog_ms(int longest_ms)
{
	unsigned long long ms = strtoull(getenv("WATCHDOG_USEC") ?: "", NULL, 10) / 1000 / 3;

	return ms > 0 && ms < (unsigned)longest_ms ? (int)ms : longest_ms;
}

const char *systemd_runtime_directory(struct arena *arena)
{
	const char *list = getenv("RUNTIME_DIRECTORY");

	return list != NULL && list[0] == '/' ? arena_strndup(arena, list, strcspn(list, ":")) : NULL;
}
