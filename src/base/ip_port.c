/* SPDX-License-Identifier: Apache-2.0 */
#include "base/ip_port.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

enum { MAPPED = 12 };
static const uint8_t mapped[MAPPED] = { [10] = 0xff, [11] = 0xff };

void ip_port_set_ipv4(struct ip_port *at, const uint8_t ip[4], uint16_t port)
{
	memcpy(at->ip, mapped, MAPPED);
	memcpy(at->ip + MAPPED, ip, 4);
	at->port = port;
}

bool ip_port_is_ipv4(const struct ip_port *at)
{
	return memcmp(at->ip, mapped, MAPPED) == 0;
}

static void ask(int fd, int (*name)(int fd, struct sockaddr *out, socklen_t *len), struct ip_port *out)
{
	union {
		struct sockaddr any;
		struct sockaddr_in four;
		struct sockaddr_in6 six;
	} at = { 0 };
	socklen_t len = sizeof at;

	*out = (struct ip_port){ 0 };
	if (name(fd, &at.any, &len) != 0)
		return;
	if (at.any.sa_family == AF_INET) {
		ip_port_set_ipv4(out, (const uint8_t *)&at.four.sin_addr, ntohs(at.four.sin_port));
	} else if (at.any.sa_family == AF_INET6) {
		memcpy(out->ip, &at.six.sin6_addr, sizeof out->ip);
		out->port = ntohs(at.six.sin6_port);
	}
}

void ip_port_here(int fd, struct ip_port *out)
{
	ask(fd, getsockname, out);
}

void ip_port_there(int fd, struct ip_port *out)
{
	ask(fd, getpeername, out);
}

void ip_port_ip(const struct ip_port *at, char out[IP_PORT_TEXT])
{
	bool four = ip_port_is_ipv4(at);

	inet_ntop(four ? AF_INET : AF_INET6, at->ip + (four ? MAPPED : 0), out, IP_PORT_TEXT);
}

const char *ip_port_network(const struct ip_port *from, char name[IP_PORT_TEXT])
{
	struct ip_port net = *from;

	if (!ip_port_is_ipv4(from))
		memset(net.ip + 8, 0, 8);
	ip_port_ip(&net, name);
	return name;
}

void ip_port_text(const struct ip_port *at, char out[IP_PORT_TEXT])
{
	char ip[IP_PORT_TEXT];

	ip_port_ip(at, ip);
	snprintf(out, IP_PORT_TEXT, ip_port_is_ipv4(at) ? "%.46s:%u" : "[%.46s]:%u", ip, at->port);
}

enum code subnet_parse(const char *text, struct subnet *out, struct err *err)
{
	const char *slash = strchr(text, '/');
	unsigned most = strchr(text, ':') != NULL ? 128 : 32;
	uint8_t *to = out->ip + (most == 32 ? MAPPED : 0);
	char ip[INET6_ADDRSTRLEN] = "", *end;
	unsigned long bits;

	if (slash == NULL || !isdigit((unsigned char)slash[1]) || (size_t)(slash - text) >= sizeof ip)
		return err_set(err, CODE_INVALID_ARGUMENT, "invalid CIDR address: %s", text);
	memcpy(ip, text, (size_t)(slash - text));
	bits = strtoul(slash + 1, &end, 10);
	memcpy(out->ip, mapped, MAPPED);
	if (*end != '\0' || bits > most || inet_pton(most == 32 ? AF_INET : AF_INET6, ip, to) != 1)
		return err_set(err, CODE_INVALID_ARGUMENT, "invalid CIDR address: %s", text);
	out->bits = (unsigned)bits + 128 - most;
	return CODE_OK;
}

bool subnet_has(const struct subnet *subnet, const struct ip_port *at)
{
	unsigned whole = subnet->bits / 8, rest = subnet->bits % 8;

	return memcmp(subnet->ip, at->ip, whole) == 0 &&
	       (rest == 0 || ((subnet->ip[whole] ^ at->ip[whole]) >> (8 - rest)) == 0);
}
