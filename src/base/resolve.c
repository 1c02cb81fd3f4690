/* SPDX-License-Identifier: Apache-2.0 */
#include "base/resolve.h"

#include "base/arena.h"

#include <netdb.h>
#include <netinet/in.h>
#include <string.h>
#include <strings.h>

bool resolve_is_localhost(const char *host)
{
	static const char name[] = "localhost";
	size_t len = strlen(host), n = sizeof name - 1;

	if (len > 0 && host[len - 1] == '.')
		len--;
	return len >= n && strncasecmp(host + len - n, name, n) == 0 && (len == n || host[len - n - 1] == '.');
}

/* The next one from *at on that is of that family, or of any other; NULL: none is left. */
static const struct addrinfo *take(const struct addrinfo **at, int family, bool same)
{
	while (*at != NULL) {
		const struct addrinfo *item = *at;

		*at = item->ai_next;
		if ((item->ai_family == family) == same && item->ai_addrlen <= sizeof(struct sockaddr_storage))
			return item;
	}
	return NULL;
}

static void add(struct addresses *all, const struct addrinfo *item)
{
	if (item == NULL || all->n == RESOLVE_MAX)
		return;
	memcpy(&all->list[all->n].at, item->ai_addr, item->ai_addrlen);
	all->list[all->n++].len = item->ai_addrlen;
}

static struct addresses *in_turns(const struct addrinfo *found)
{
	struct addresses *all = xcalloc(1, sizeof *all + RESOLVE_MAX * sizeof all->list[0]);
	const struct addrinfo *first = found, *second = found;

	while (first != NULL || second != NULL) {
		add(all, take(&first, found->ai_family, true));
		add(all, take(&second, found->ai_family, false));
	}
	return all;
}

static int ask(const char *host, const char *port, int flags, struct addresses **out)
{
	const struct addrinfo hints = { .ai_socktype = SOCK_STREAM, .ai_flags = flags };
	struct addrinfo *found = NULL;
	int status = getaddrinfo(host, port, &hints, &found);

	if (status == 0) {
		*out = in_turns(found);
		freeaddrinfo(found);
	}
	return status;
}

static int loopback(const char *port, struct addresses **out)
{
	struct addresses *other;
	int status = ask("::1", port, AI_NUMERICHOST, out);

	if (status == 0)
		status = ask("127.0.0.1", port, AI_NUMERICHOST, &other);
	if (status == 0) {
		(*out)->list[(*out)->n++] = other->list[0];
		free(other);
	}
	return status;
}

bool resolve_at_once(const char *host, const char *port, struct addresses **out, int *status)
{
	*status = resolve_is_localhost(host) ? loopback(port, out) : ask(host, port, AI_NUMERICHOST, out);
	return *status != EAI_NONAME;
}

int resolve(const char *host, const char *port, struct addresses **out)
{
	int status;

	if (resolve_at_once(host, port, out, &status))
		return status;
	return ask(host, port, 0, out);
}

const char *resolve_error(int status)
{
	return status == EAI_NONAME ? "no such host" : gai_strerror(status);
}
