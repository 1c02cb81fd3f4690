/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_RESOLVE_H
#define BASE_RESOLVE_H

#include "base/own.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdlib.h>
#include <sys/socket.h>

/* The addresses of a name, from /etc/hosts, DNS or whatever the system has. `localhost` and all names below it are the
 * loopback addresses, without asking anybody (RFC 6761 section 6.3): also where there is no /etc/hosts. */
struct address {
	struct sockaddr_storage at;
	socklen_t len;
};

struct addresses {
	size_t n; /* 1 to RESOLVE_MAX */
	struct address list[];
};
OWNABLE_STRUCT(addresses, free)

enum { RESOLVE_MAX = 32 }; /* of a name that has more the rest is passed over */

/* `port`: a number, or a service's name. The families take turns, as RFC 8305 section 4 has it; the system's choice
 * comes first. Waits for as long as the system does. 0, or getaddrinfo's number. */
int resolve(const char *host, const char *port, struct addresses **out);
/* Only what needs no waiting: IP addresses and localhost; false: ask resolve. */
bool resolve_at_once(const char *host, const char *port, struct addresses **out, int *status);
const char *resolve_error(int status); /* as Go says it: "no such host" */

bool resolve_is_localhost(const char *host);

#endif
