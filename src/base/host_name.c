/* SPDX-License-Identifier: Apache-2.0 */
#include "base/host_name.h"

#include "base/resolve.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <netinet/in.h>
#include <string.h>

const char *host_port(const char *address)
{
	const char *colon = strrchr(address, ':');

	if (colon == NULL || (address[0] == '[' ? colon[-1] != ']' : colon != strchr(address, ':')))
		return NULL;
	return colon + 1;
}

const char *host_canonical(const char *address, char out[HOST_NAME_MAX_BYTES])
{
	const char *port = host_port(address), *host = address;
	size_t len = port != NULL ? (size_t)(port - 1 - address) : strlen(address);

	if (len >= 2 && host[0] == '[' && host[len - 1] == ']') {
		host++;
		len -= 2;
	}
	if (strcspn(host, ":") < strcspn(host, "%") && strcspn(host, "%") < len) /* only IPv6 has zones */
		len = strcspn(host, "%");
	if (len > 1 && host[len - 1] == '.')
		len--;
	if (len >= HOST_NAME_MAX_BYTES)
		len = 0;
	for (size_t i = 0; i < len; i++)
		out[i] = (char)tolower((unsigned char)host[i]);
	out[len] = '\0';
	return out;
}

bool host_is_ip(const char *address)
{
	char host[HOST_NAME_MAX_BYTES];
	struct in6_addr ip;

	host_canonical(address, host);
	return inet_pton(AF_INET, host, &ip) == 1 || inet_pton(AF_INET6, host, &ip) == 1;
}

bool host_is_loopback(const char *address)
{
	const char *port = host_port(address) ?: "";
	char host[HOST_NAME_MAX_BYTES];
	struct in6_addr ip;

	if (strchr(address, '%') != NULL || port[strspn(port, "0123456789")] != '\0')
		return false;
	host_canonical(address, host);
	if (inet_pton(AF_INET, host, &ip) == 1)
		return ip.s6_addr[0] == IN_LOOPBACKNET;
	if (inet_pton(AF_INET6, host, &ip) == 1)
		return IN6_IS_ADDR_LOOPBACK(&ip) || (IN6_IS_ADDR_V4MAPPED(&ip) && ip.s6_addr[12] == IN_LOOPBACKNET);
	return host[strspn(host, "abcdefghijklmnopqrstuvwxyz0123456789-_.")] == '\0' && resolve_is_localhost(host);
}

bool host_same_address(const char *a, const char *b)
{
	char host_a[HOST_NAME_MAX_BYTES], host_b[HOST_NAME_MAX_BYTES];
	const char *port_a = host_port(a), *port_b = host_port(b);

	if (strcmp(host_canonical(a, host_a), host_canonical(b, host_b)) != 0 || host_a[0] == '\0')
		return strcmp(a, b) == 0;
	return port_a == NULL || port_b == NULL ? port_a == port_b : strcmp(port_a, port_b) == 0;
}
