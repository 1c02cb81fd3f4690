/* SPDX-License-Identifier: Apache-2.0 */
/* What comes first is looked at and left in the socket until it is known to be a header: else it is the client's. A balancer
 * sends the header with the connection, so it is nearly always there already, and a task that sleeps for a moment will do. */
#include "net/proxy_protocol.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/task.h"

#include <arpa/inet.h>
#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/socket.h>

enum { V1_MAX = 107, V2_HEAD = 16, V2_MAX = 4096, PAUSE_MAX_MS = 64, WARN_AGAIN_MS = 60 * 1000 };

static const uint8_t v1_begin[] = "PROXY ";
static const uint8_t v2_begin[] = { '\r', '\n', '\r', '\n', 0, '\r', '\n', 'Q', 'U', 'I', 'T', '\n' };

struct reading {
	int fd;
	int64_t deadline_ms, pause_ms;
};

/* At least `least` bytes, of which nothing is taken away. *got less: the client has ended. */
static enum code look(struct reading *r, uint8_t *out, size_t least, size_t room, size_t *got, struct err *err)
{
	for (;;) {
		ssize_t n = recv(r->fd, out, room, MSG_PEEK);
		size_t before = *got;

		if (n == 0 || (n < 0 && errno != EAGAIN && errno != EINTR))
			return err_set(err, CODE_UNAVAILABLE,
				       "the connection was closed before its PROXY header arrived");
		*got = n < 0 ? 0 : (size_t)n;
		if (*got >= least)
			return CODE_OK;
		r->pause_ms = *got > before ? 1 : r->pause_ms < PAUSE_MAX_MS ? 2 * r->pause_ms : PAUSE_MAX_MS;
		if (clock_mono_ms() >= r->deadline_ms)
			return err_set(err, CODE_DEADLINE_EXCEEDED, "timed out waiting for the PROXY header");
		if (task_sleep(r->pause_ms) != CODE_OK)
			return err_set(err, CODE_CANCELLED, "the server is stopping");
	}
}

static enum code take(const struct reading *r, uint8_t *out, size_t len, struct err *err)
{
	if (recv(r->fd, out, len, 0) != (ssize_t)len) /* look has seen them */
		return err_set(err, CODE_UNAVAILABLE, "the connection was closed in the middle of its PROXY header");
	return CODE_OK;
}

static enum code malformed(struct err *err)
{
	return err_set(err, CODE_INVALID_ARGUMENT, "malformed PROXY header");
}

/* "PROXY TCP4 192.0.2.1 192.0.2.9 51000 8081\r\n"; "PROXY UNKNOWN ...\r\n". */
static enum code read_v1(struct reading *r, struct ip_port *from, struct err *err)
{
	uint8_t line[V1_MAX + 1] = { 0 }, ip[16];
	char family[8], source[46], port[6], *end = NULL;
	size_t got = sizeof v1_begin - 1;
	bool six;

	while ((end = strstr((char *)line, "\r\n")) == NULL) {
		if (got >= V1_MAX)
			return malformed(err);
		TRY(look(r, line, got + 1, V1_MAX, &got, err));
	}
	TRY(take(r, line, (size_t)(end - (char *)line) + 2, err));
	*end = '\0';
	if (strncmp((char *)line, "PROXY UNKNOWN", 13) == 0)
		return CODE_OK;
	if (sscanf((char *)line, "PROXY %7s %45s %*45s %5[0-9] %*5[0-9]", family, source, port) != 3)
		return malformed(err);
	six = strcmp(family, "TCP6") == 0;
	if ((!six && strcmp(family, "TCP4") != 0) || inet_pton(six ? AF_INET6 : AF_INET, source, ip) != 1 || atoi(port) > UINT16_MAX)
		return malformed(err);
	if (six)
		memcpy(from->ip, ip, sizeof ip);
	else
		ip_port_set_ipv4(from, ip, 0);
	from->port = (uint16_t)atoi(port);
	return CODE_OK;
}

static uint16_t number(const uint8_t *at)
{
	return (uint16_t)(at[0] << 8 | at[1]);
}

/* Command and version, family and transport, length; both addresses, both ports; what else the balancer has to say. */
static enum code read_v2(struct reading *r, struct ip_port *from, struct err *err)
{
	uint8_t all[V2_HEAD + V2_MAX];
	const uint8_t *rest = all + V2_HEAD;
	size_t got = 0, len;

	TRY(look(r, all, V2_HEAD, V2_HEAD, &got, err));
	len = number(all + 14);
	if (all[12] >> 4 != 2 || len > V2_MAX)
		return malformed(err);
	TRY(look(r, all, V2_HEAD + len, V2_HEAD + len, &got, err));
	TRY(take(r, all, V2_HEAD + len, err));
	if ((all[12] & 15) == 0)
		return CODE_OK; /* LOCAL: a health check of the balancer's own */
	if (all[13] == 0x11 && len >= 12) {
		ip_port_set_ipv4(from, rest, number(rest + 8));
	} else if (all[13] == 0x21 && len >= 36) {
		memcpy(from->ip, rest, sizeof from->ip);
		from->port = number(rest + 32);
	} else if (all[13] == 0x11 || all[13] == 0x21) {
		return malformed(err);
	}
	return CODE_OK;
}

enum code proxy_protocol_read(int fd, int64_t deadline_ms, struct ip_port *from, struct err *err)
{
	struct reading r = { fd, deadline_ms, 1 };
	uint8_t begin[sizeof v2_begin] = { 0 };
	size_t got = 0;

	do { /* as long as it may still become one of the two */
		TRY(look(&r, begin, got + 1, sizeof begin, &got, err));
		if (got >= sizeof v1_begin - 1 && memcmp(begin, v1_begin, sizeof v1_begin - 1) == 0)
			return read_v1(&r, from, err);
		if (got == sizeof begin && memcmp(begin, v2_begin, sizeof begin) == 0)
			return read_v2(&r, from, err);
	} while (memcmp(begin, v1_begin, got < sizeof v1_begin - 1 ? got : sizeof v1_begin - 1) == 0 || memcmp(begin, v2_begin, got) == 0);
	return CODE_OK;
}

ssize_t proxy_protocol_length(struct span bytes)
{
	const uint8_t *end;

	if (bytes.len == 0)
		return -1;
	if (memcmp(bytes.data, v2_begin, MIN(bytes.len, sizeof v2_begin)) == 0) {
		size_t len = bytes.len < V2_HEAD ? 0 : number(bytes.data + 14);

		return len > V2_MAX ? 0 : bytes.len < V2_HEAD + len ? -1 : (ssize_t)(V2_HEAD + len);
	}
	if (memcmp(bytes.data, v1_begin, MIN(bytes.len, sizeof v1_begin - 1)) != 0)
		return 0;
	end = memmem(bytes.data, MIN(bytes.len, V1_MAX), "\r\n", 2);
	return end != NULL ? end + 2 - bytes.data : bytes.len < V1_MAX ? -1 : 0;
}

void proxy_protocol_warn(int fd)
{
	static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
	static int64_t logged_ms;
	char sender[IP_PORT_TEXT], listener[IP_PORT_TEXT];
	struct ip_port here, there;
	bool is_due;

	pthread_mutex_lock(&lock);
	is_due = log_is_due(&logged_ms, WARN_AGAIN_MS);
	pthread_mutex_unlock(&lock);
	if (!is_due)
		return;
	ip_port_here(fd, &here);
	ip_port_there(fd, &there);
	ip_port_text(&here, listener);
	ip_port_ip(&there, sender);
	log_warn("Refused a connection that began with a PROXY header", KV("subsystem_name", "endpoints"),
		 KV("sender", sender), KV("listener", listener),
		 KV("remedy", "if the sender is your load balancer, add it to proxy_protocol_trusted_cidrs for the API "
			      "port, or turn its header off for any other port"));
}
