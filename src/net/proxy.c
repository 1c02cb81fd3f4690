/* SPDX-License-Identifier: Apache-2.0 */
#include "net/proxy.h"

#include "base/host_name.h"
#include "base/ip_port.h"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

static const char *variable(const char *name, const char *lower)
{
	const char *value = getenv(name);

	if (value == NULL || value[0] == '\0')
		value = getenv(lower);
	return value != NULL && value[0] != '\0' ? value : NULL;
}

/* The port of the result is 0. */
static bool read_ip(const char *text, struct ip_port *out)
{
	uint8_t four[4];

	*out = (struct ip_port){ 0 };
	if (inet_pton(AF_INET, text, four) != 1)
		return inet_pton(AF_INET6, text, out->ip) == 1;
	ip_port_set_ipv4(out, four, 0);
	return true;
}

static bool is_name(const char *entry, const char *host)
{
	size_t n, len = strlen(host);

	if (strncmp(entry, "*.", 2) == 0)
		entry++;
	n = strlen(entry);
	if (entry[0] != '.' && strcasecmp(entry, host) == 0)
		return true;
	return n > 0 && len > n && strcasecmp(host + len - n, entry) == 0 &&
	       (entry[0] == '.' || host[len - n - 1] == '.');
}

/* Does this entry of NO_PROXY mean the host? `ip`: NULL if it is a name. */
static bool means(const char *entry, const char *host, const char *port, const struct ip_port *ip)
{
	struct subnet subnet;
	const char *its_port = host_port(entry);
	char its_host[HOST_NAME_MAX_BYTES];
	struct ip_port its_ip;

	if (strcmp(entry, "*") == 0)
		return true;
	if (strchr(entry, '/') != NULL)
		return ip != NULL && subnet_parse(entry, &subnet, NULL) == CODE_OK && subnet_has(&subnet, ip);
	entry = host_canonical(entry, its_host);
	if (its_port != NULL && strcmp(its_port, port) != 0)
		return false;
	if (read_ip(entry, &its_ip))
		return ip != NULL && memcmp(ip->ip, its_ip.ip, sizeof its_ip.ip) == 0;
	return is_name(entry, host);
}

static bool goes_direct(const struct url *url, struct arena *arena)
{
	const char *list = variable("NO_PROXY", "no_proxy"), *port = host_port(url->host);
	char host[HOST_NAME_MAX_BYTES];
	char *save = NULL, *text = arena_strdup(arena, list == NULL ? "" : list);
	struct ip_port ip;
	bool is_ip = read_ip(host_canonical(url->host, host), &ip);

	if (host_is_loopback(host))
		return true;
	for (char *entry = strtok_r(text, ", \t", &save); entry != NULL; entry = strtok_r(NULL, ", \t", &save))
		if (means(entry, host, port == NULL ? "" : port, is_ip ? &ip : NULL))
			return true;
	return false;
}

const char *proxy_for(const struct url *url, struct arena *arena)
{
	static const char socks[] = "socks5://";
	bool plain = strcmp(url->scheme, "http") == 0;
	const char *proxy = plain ? variable("HTTP_PROXY", "http_proxy") : variable("HTTPS_PROXY", "https_proxy");

	if (proxy == NULL || goes_direct(url, arena))
		return NULL;
	if (strncasecmp(proxy, socks, sizeof socks - 1) == 0) /* to Go it means that the proxy looks names up */
		return arena_printf(arena, "socks5h://%s", proxy + sizeof socks - 1);
	return proxy;
}
