/* SPDX-License-Identifier: Apache-2.0 */
#include "net/own_address.h"

#include <arpa/inet.h>
#include <errno.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { RANK_IPV6 = 1, RANK_NOT_DEFAULT = 2, RANK_CONTAINERS = 4, RANKS = 8, RANK_UNUSABLE = RANKS };

/* The interface of the IPv4 default route with the lowest metric, or "". */
static const char *default_interface(struct arena *arena)
{
	enum { INTERFACE = 0, METRIC = 6, MASK = 7, FIELDS };
	FILE *routes = fopen("/proc/net/route", "re");
	const char *found = "";
	unsigned long lowest = 0;
	char line[256];

	while (routes != NULL && fgets(line, sizeof line, routes) != NULL) {
		char *fields[FIELDS], *rest = line;

		for (int i = 0; i < FIELDS; i++)
			fields[i] = strsep(&rest, "\t");
		if (fields[MASK] == NULL || strcmp(fields[MASK], "00000000") != 0)
			continue;
		if (found[0] == '\0' || strtoul(fields[METRIC], NULL, 10) < lowest) {
			found = arena_strdup(arena, fields[INTERFACE]);
			lowest = strtoul(fields[METRIC], NULL, 10);
		}
	}
	if (routes != NULL)
		fclose(routes);
	return found;
}

static bool is_for_containers(const char *interface)
{
	static const char *const prefixes[] = { "docker", "br-", "podman", "cni", "virbr", "lxc", "lxd", "flannel" };

	for (size_t i = 0; i < sizeof prefixes / sizeof prefixes[0]; i++)
		if (strncmp(interface, prefixes[i], strlen(prefixes[i])) == 0)
			return true;
	return false;
}

/* Lower is more likely. Also writes the address as text. */
static int rank_of(const struct ifaddrs *entry, const char *preferred, char ip[IP_PORT_TEXT])
{
	const struct sockaddr_in *four = (const void *)entry->ifa_addr;
	const struct sockaddr_in6 *six = (const void *)entry->ifa_addr;
	int rank = 0;

	if (entry->ifa_addr == NULL || (entry->ifa_flags & (IFF_UP | IFF_LOOPBACK)) != IFF_UP)
		return RANK_UNUSABLE;
	if (entry->ifa_addr->sa_family == AF_INET && ntohl(four->sin_addr.s_addr) >> 16 != 0xa9fe) {
		inet_ntop(AF_INET, &four->sin_addr, ip, IP_PORT_TEXT);
	} else if (entry->ifa_addr->sa_family == AF_INET6 && !IN6_IS_ADDR_LINKLOCAL(&six->sin6_addr)) {
		inet_ntop(AF_INET6, &six->sin6_addr, ip, IP_PORT_TEXT);
		rank = RANK_IPV6;
	} else {
		return RANK_UNUSABLE;
	}
	if (strcmp(entry->ifa_name, preferred) == 0)
		return rank;
	return rank + RANK_NOT_DEFAULT + (is_for_containers(entry->ifa_name) ? RANK_CONTAINERS : 0);
}

enum code own_addresses(struct arena *arena, struct own_address **out, size_t *n, struct err *err)
{
	const char *preferred = default_interface(arena);
	struct ifaddrs *all;
	size_t count = 1;

	if (getifaddrs(&all) != 0)
		return err_errno(err, CODE_INTERNAL, errno, "cannot list the network interfaces", NULL);
	for (const struct ifaddrs *entry = all; entry != NULL; entry = entry->ifa_next)
		count++;
	*out = arena_zalloc(arena, count * sizeof **out);
	*n = 0;
	for (int rank = 0; rank < RANKS; rank++)
		for (const struct ifaddrs *entry = all; entry != NULL; entry = entry->ifa_next)
			if (rank_of(entry, preferred, (*out)[*n].ip) == rank)
				(*out)[(*n)++].interface = arena_strdup(arena, entry->ifa_name);
	freeifaddrs(all);
	return CODE_OK;
}

const char *address_join(struct arena *arena, const char *host, int port)
{
	return arena_printf(arena, strchr(host, ':') != NULL ? "[%s]:%d" : "%s:%d", host, port);
}
