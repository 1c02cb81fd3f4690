/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_LIB_FREE_PORT_H
#define TESTS_LIB_FREE_PORT_H

#include "lib/test.h"

#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

/* A TCP port of 127.0.0.1 that was free a moment ago. */
static inline int free_port(void)
{
	struct sockaddr_in at = { .sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
	socklen_t len = sizeof at;
	int fd = socket(AF_INET, SOCK_STREAM, 0);

	CHECK(fd >= 0 && bind(fd, (struct sockaddr *)&at, len) == 0 &&
	      getsockname(fd, (struct sockaddr *)&at, &len) == 0);
	close(fd);
	return ntohs(at.sin_port);
}

#endif
