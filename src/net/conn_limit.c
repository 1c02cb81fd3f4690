/* SPDX-License-Identifier: Apache-2.0 */
/* The log line for a connection that a limit has closed. */
#include "net/conn_limit.h"

#include "base/ip_port.h"
#include "base/log.h"

#include <pthread.h>
#include <stdio.h>
#include <sys/socket.h>

enum { LOG_AGAIN_MS = 60 * 1000 };

/* Port scanners and machines that are switched off reach the time limits, so those are no warnings. */
static const struct {
	enum log_level level;
	const char *reason;
} limits[CONN_LIMITS] = {
	[CONN_LIMIT_FRAMES] = { LOG_WARN, "too many HTTP/2 pings, settings, empty frames or canceled calls" },
	[CONN_LIMIT_HTTP2] = { LOG_WARN, "the client broke a limit or a rule of HTTP/2" },
	[CONN_LIMIT_REQUEST_SIZE] = { LOG_WARN, "a request was too large, or too many requests were queued" },
	[CONN_LIMIT_UNREAD] = { LOG_WARN, "the client does not read its responses" },
	[CONN_LIMIT_CONNECTIONS] = { LOG_WARN, "the listener has too many connections" },
	[CONN_LIMIT_QUEUE_TIME] = { LOG_WARN, "this node is overloaded, and did not begin the TLS handshake in time" },
	[CONN_LIMIT_REQUEST_TIME] = { LOG_INFO, "the client did not finish its handshake or its request in time" },
	[CONN_LIMIT_KEEPALIVE] = { LOG_INFO, "the client did not answer a keepalive ping" },
	[CONN_LIMIT_AGE] = { LOG_INFO, "the client was asked to reconnect, and did not finish its calls in time" },
};

static bool is_due(enum conn_limit limit)
{
	static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
	static int64_t logged_ms[CONN_LIMITS];
	bool is;

	pthread_mutex_lock(&lock);
	is = log_is_due(&logged_ms[limit], LOG_AGAIN_MS);
	pthread_mutex_unlock(&lock);
	return is;
}

void conn_limit_log(enum conn_limit limit, int fd, const char *detail)
{
	char client[IP_PORT_TEXT], listener[IP_PORT_TEXT] = "UNIX socket";
	struct ucred process = { 0 };
	socklen_t len = sizeof process;
	struct ip_port here, there;

	if (!is_due(limit))
		return;
	ip_port_here(fd, &here);
	if (here.port != 0) {
		ip_port_there(fd, &there);
		ip_port_text(&there, client);
		ip_port_text(&here, listener);
	} else {
		getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &process, &len);
		snprintf(client, sizeof client, "process %d of user %u", (int)process.pid, (unsigned)process.uid);
	}
	LOG_(limits[limit].level, "A limit has closed a connection", KV("subsystem_name", "endpoints"),
	     KV("reason", limits[limit].reason), KV("error", detail), KV("client", client), KV("listener", listener));
}
