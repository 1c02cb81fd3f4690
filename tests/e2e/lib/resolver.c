/* SPDX-License-Identifier: Apache-2.0 */
/* A resolver for names under .test, preloaded into a program. The directory $RESOLVER_DIR has a file for each name,
 * with its IP address. While the file "hang" exists there, lookups block, and each appends its name to "hung". */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static int hung;

/* A confined program cannot open the file later. */
__attribute__((constructor)) static void open_hung(void)
{
	int dir = open(getenv("RESOLVER_DIR"), O_RDONLY | O_CLOEXEC);

	hung = openat(dir, "hung", O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
	close(dir);
}

static void hang(int dir, const char *host)
{
	if (faccessat(dir, "hang", F_OK, 0) != 0)
		return;
	dprintf(hung, "%d %s\n", getpid(), host);
	while (faccessat(dir, "hang", F_OK, 0) == 0)
		usleep(50 * 1000);
}

int getaddrinfo(const char *host, const char *port, const struct addrinfo *hints, struct addrinfo **out)
{
	__typeof__(&getaddrinfo) real = dlsym(RTLD_NEXT, "getaddrinfo");
	const char *dot = host != NULL ? strrchr(host, '.') : NULL;
	char ip[64] = "";
	ssize_t n;
	int dir, record;

	if (dot == NULL || strcmp(dot, ".test") != 0 || (hints != NULL && hints->ai_flags & AI_NUMERICHOST))
		return real(host, port, hints, out);
	dir = open(getenv("RESOLVER_DIR"), O_RDONLY | O_CLOEXEC);
	hang(dir, host);
	record = openat(dir, host, O_RDONLY | O_CLOEXEC);
	close(dir);
	if (record < 0)
		return EAI_NONAME;
	n = read(record, ip, sizeof ip - 1);
	close(record);
	for (char *rest = ip; n > 0 && rest != NULL;) { /* spaces separate several addresses */
		int status = real(strsep(&rest, " "), port, hints, out);

		if (status != 0)
			return status;
		while (*out != NULL)
			out = &(*out)->ai_next;
	}
	return n > 0 ? 0 : EAI_AGAIN;
}
