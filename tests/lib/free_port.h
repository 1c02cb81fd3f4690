/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_LIB_FREE_PORT_H
#define TESTS_LIB_FREE_PORT_H

#include "lib/test.h"

#include <netinet/in.h>
#include <stdbool.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

/* A free TCP port of 127.0.0.1, as in tests/golden/wire.py. It lies below the ports that the kernel gives to other
 * sockets, and an abstract socket reserves it against other tests until this process exits. */
static inline int free_port(void)
{
	enum { FIRST = 12000, COUNT = 20000 };

	for (int i = 0; i < COUNT; i++) {
		int port = FIRST + (getpid() % COUNT * 64 + i) % COUNT;
		struct sockaddr_in at = { AF_INET, htons((uint16_t)port), { htonl(INADDR_LOOPBACK) } };
		struct sockaddr_un name = { .sun_family = AF_UNIX };
		int len = snprintf(name.sun_path + 1, sizeof name.sun_path - 1, "test-port-%d", port);
		socklen_t name_size = (socklen_t)(sizeof name.sun_family + 1 + (size_t)len);
		int reservation = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0), fd = socket(AF_INET, SOCK_STREAM, 0);
		bool is_free = bind(reservation, (struct sockaddr *)&name, name_size) == 0 &&
			       bind(fd, (struct sockaddr *)&at, sizeof at) == 0;

		close(fd);
		if (is_free)
			return port;
		close(reservation);
	}
	fail_msg("no port is free");
	return 0;
}

#endif
