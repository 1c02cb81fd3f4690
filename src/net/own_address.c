/* SPDX-License-Identifier: Apache-2.0 */
#include "net/own_address.h"

#include "base/buf.h"

#include <arpa/inet.h>
#include <errno.h>
#include <ifaddrs.h>
#include <linux/rtnetlink.h>
#include <net/if.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* A DHCP lease and a stable SLAAC address have finite lifetimes, but are renewed, so they are not transient. A static
 * IPv6 address ranks before them, because it survives a new prefix. A static IPv4 address does not: beside a lease, it
 * is often a virtual address that moves between machines. */
enum {
	RANK_DYNAMIC_IPV6 = 1,
	RANK_IPV6 = 2,
	RANK_NOT_DEFAULT = 4,
	RANK_TRANSIENT = 8,
	RANK_CONTAINERS = 16,
	RANKS = 32,
	RANK_UNUSABLE = RANKS,
};

enum { NETLINK_CHUNK = 32 << 10 };

struct address_flags {
	char ip[IP_PORT_TEXT];
	unsigned flags; /* IFA_F_* */
};

static void add_flags(struct buf *out, const struct nlmsghdr *message)
{
	const struct ifaddrmsg *header = NLMSG_DATA(message);
	struct address_flags found = { .flags = header->ifa_flags };
	int left = (int)IFA_PAYLOAD(message);

	/* On a point-to-point link, IFA_ADDRESS is the peer's address. */
	for (const struct rtattr *part = IFA_RTA(header); RTA_OK(part, left); part = RTA_NEXT(part, left))
		if (part->rta_type == IFA_LOCAL || (part->rta_type == IFA_ADDRESS && found.ip[0] == '\0'))
			inet_ntop(header->ifa_family, RTA_DATA(part), found.ip, sizeof found.ip);
	buf_append(out, &found, sizeof found);
}

/* getifaddrs omits these flags. After an error, `out` is incomplete. */
static void read_flags(struct buf *out, struct arena *arena)
{
	const struct {
		struct nlmsghdr header;
		struct ifaddrmsg body;
	} request = { { sizeof request, RTM_GETADDR, NLM_F_REQUEST | NLM_F_DUMP } };
	int fd = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_ROUTE);
	bool more = fd >= 0 && send(fd, &request, sizeof request, 0) > 0;
	struct nlmsghdr *chunk = arena_alloc(arena, NETLINK_CHUNK);

	for (ssize_t left; more && (left = recv(fd, chunk, NETLINK_CHUNK, 0)) > 0;)
		for (const struct nlmsghdr *at = chunk; more && NLMSG_OK(at, left); at = NLMSG_NEXT(at, left)) {
			more = at->nlmsg_type == RTM_NEWADDR;
			if (more)
				add_flags(out, at);
		}
	if (fd >= 0)
		close(fd);
}

static int rank_of_flags(const struct buf *list, const char *ip, bool is_ipv6)
{
	/* For IPv4, the bit of IFA_F_TEMPORARY marks a secondary address. */
	unsigned transient = IFA_F_DEPRECATED | IFA_F_TENTATIVE | IFA_F_DADFAILED | (is_ipv6 ? IFA_F_TEMPORARY : 0);
	const struct address_flags *all = (const void *)list->data;

	for (size_t i = 0; i < list->len / sizeof *all; i++)
		if (strcmp(all[i].ip, ip) == 0)
			return ((all[i].flags & transient) != 0 ? RANK_TRANSIENT : 0) +
			       (is_ipv6 && (all[i].flags & IFA_F_PERMANENT) == 0 ? RANK_DYNAMIC_IPV6 : 0);
	return 0;
}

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
static int rank_of(const struct ifaddrs *entry, const char *preferred, const struct buf *flags, char ip[IP_PORT_TEXT])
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
	rank += rank_of_flags(flags, ip, rank == RANK_IPV6);
	if (strcmp(entry->ifa_name, preferred) == 0)
		return rank;
	return rank + RANK_NOT_DEFAULT + (is_for_containers(entry->ifa_name) ? RANK_CONTAINERS : 0);
}

enum code own_addresses(struct arena *arena, struct own_address **out, size_t *n, struct err *err)
{
	const char *preferred = default_interface(arena);
	OWN_BUF flags = { 0 };
	struct ifaddrs *all;
	size_t count = 1;

	if (getifaddrs(&all) != 0)
		return err_errno(err, CODE_INTERNAL, errno, "cannot list the network interfaces", NULL);
	for (const struct ifaddrs *entry = all; entry != NULL; entry = entry->ifa_next)
		count++;
	*out = arena_zalloc(arena, count * sizeof **out);
	*n = 0;
	read_flags(&flags, arena);
	for (int rank = 0; rank < RANKS; rank++)
		for (const struct ifaddrs *entry = all; entry != NULL; entry = entry->ifa_next)
			if (rank_of(entry, preferred, &flags, (*out)[*n].ip) == rank) {
				(*out)[*n].is_transient = (rank & RANK_TRANSIENT) != 0;
				(*out)[(*n)++].interface = arena_strdup(arena, entry->ifa_name);
			}
	freeifaddrs(all);
	return CODE_OK;
}

const struct own_address *own_address_lasting(const struct own_address *all, size_t n,
					      const struct own_address *address)
{
	const struct own_address *best = address;
	size_t most_groups = 0;

	for (size_t i = 0; address->is_transient && i < n; i++) {
		size_t groups = 1;

		if (all[i].is_transient || strcmp(all[i].interface, address->interface) != 0 ||
		    (strchr(all[i].ip, ':') == NULL) != (strchr(address->ip, ':') == NULL))
			continue;
		for (const char *a = all[i].ip, *b = address->ip; *a == *b && *a != '\0'; a++, b++)
			groups += *a == ':' || *a == '.';
		if (groups > most_groups) {
			best = &all[i];
			most_groups = groups;
		}
	}
	return best;
}

const char *address_join(struct arena *arena, const char *host, int port)
{
	return arena_printf(arena, strchr(host, ':') != NULL ? "[%s]:%d" : "%s:%d", host, port);
}
