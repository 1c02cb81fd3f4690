/* SPDX-License-Identifier: Apache-2.0 */
#include "preflight/ports.h"

#include "base/resolve.h"
#include "base/span_text.h"

#include <errno.h>
#include <netinet/in.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum { PORTS_MAX = 4 + ENDPOINT_PROFILES };

struct port {
	const char *key, *address; /* NULL: all */
	int number;
	bool dispensable; /* the program starts without it */
};

static bool is_every(const char *address)
{
	return address == NULL || address[0] == '\0' || strcmp(address, "0.0.0.0") == 0 || strcmp(address, "::") == 0;
}

static bool is_same_host(const struct address *a, const struct address *b)
{
	const struct sockaddr_in *a4 = (const void *)&a->at, *b4 = (const void *)&b->at;
	const struct sockaddr_in6 *a6 = (const void *)&a->at, *b6 = (const void *)&b->at;

	if (a->at.ss_family != b->at.ss_family)
		return false;
	return a->at.ss_family == AF_INET ? a4->sin_addr.s_addr == b4->sin_addr.s_addr
					  : memcmp(&a6->sin6_addr, &b6->sin6_addr, sizeof a6->sin6_addr) == 0;
}

/* Whether that listener takes the address, at the same port. */
static bool takes(const struct port *port, int number, const struct address *at)
{
	OWN_STRUCT(addresses) all = NULL;
	bool found = false;

	if (number == 0 || port->number != number)
		return false;
	if (at == NULL || is_every(port->address))
		return true;
	if (resolve(port->address, NULL, &all) != 0)
		return false;
	for (size_t i = 0; i < all->n; i++)
		found |= is_same_host(&all->list[i], at);
	return found;
}

/* The first of `n` listeners that takes the address; NULL: none does. */
static const struct port *who_takes(const struct port *ports, size_t n, int number, const struct address *at)
{
	for (size_t i = 0; i < n; i++)
		if (takes(&ports[i], number, at))
			return &ports[i];
	return NULL;
}

/* Returns 0, or the errno that keeps this machine from listening at the address. Port 0 tries only the address. */
static int try_address(struct address at, int number)
{
	int fd = socket(at.at.ss_family, SOCK_STREAM | SOCK_CLOEXEC, 0), on = 1, why;

	if (fd < 0)
		return errno;
	if (at.at.ss_family == AF_INET)
		((struct sockaddr_in *)&at.at)->sin_port = htons((uint16_t)number);
	else
		((struct sockaddr_in6 *)&at.at)->sin6_port = htons((uint16_t)number);
	setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
	why = bind(fd, (const struct sockaddr *)&at.at, at.len) == 0 ? 0 : errno;
	close(fd);
	return why;
}

static bool is_in_use(const struct port *port)
{
	OWN_STRUCT(addresses) all = NULL;

	if (resolve(is_every(port->address) ? "0.0.0.0" : port->address, NULL, &all) != 0)
		return false;
	for (size_t i = 0; i < all->n; i++)
		if (try_address(all->list[i], port->number) != EADDRINUSE)
			return false;
	return true;
}

/* One usable address of a name is enough, as in net/listener.h. The `n` listeners in `before` are opened first. */
static enum code check_port(const struct port *port, const struct port *before, size_t n, struct err *err)
{
	const struct port *other = is_every(port->address) ? who_takes(before, n, port->number, NULL) : NULL;
	OWN_STRUCT(addresses) all = NULL;
	int status = 0, why = 0;

	if (!is_every(port->address)) {
		status = resolve(port->address, NULL, &all);
		if (status != 0)
			return err_set(err, CODE_INVALID_ARGUMENT, "%s: lookup %s: %s", port->key, port->address,
				       resolve_error(status));
		for (size_t i = 0; i < all->n; i++) {
			const struct port *taken = who_takes(before, n, port->number, &all->list[i]);
			int failure = taken != NULL ? 0 : try_address(all->list[i], 0);

			if (taken == NULL && failure == 0)
				return CODE_OK;
			other = other != NULL ? other : taken;
			why = why != 0 ? why : failure;
		}
	}
	if (other != NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "%s must differ from %s, but both are %d", port->key,
			       other->key, port->number);
	return why == 0 ? CODE_OK
			: err_set(err, CODE_INVALID_ARGUMENT,
				  "%s: cannot listen on %s: %s; use an address of this machine", port->key,
				  port->address, strerror(why));
}

static size_t ports_of(const struct config *config, struct port ports[PORTS_MAX])
{
	const struct config_bundle_endpoint *endpoint = &config->bundle_endpoint;
	size_t n = 0;

	if (config->agent == NULL)
		ports[n++] = (struct port){ "server.bind_port", config->bind_address, config->bind_port, false };
	for (const struct config_endpoint_port *at = endpoint->ports; at < endpoint->ports + ENDPOINT_PROFILES; at++)
		if (at->is_served)
			ports[n++] = (struct port){ at->key, endpoint->address, at->number, false };
	if (config->cluster.enabled)
		ports[n++] = (struct port){ "cluster.bind_port", config->cluster.bind_address,
					    config->cluster.bind_port, false };
	if (config->prometheus_enabled)
		ports[n++] = (struct port){ "telemetry.Prometheus.port", config->prometheus_host,
					    config->prometheus_port, true };
	if (config->health_enabled)
		ports[n++] =
			(struct port){ "health_checks.bind_port", config->health_address, config->health_port, false };
	return n;
}

static enum code check_ports(struct preflight *preflight, bool must_be_free, struct err *err)
{
	const struct config *config = preflight->config;
	struct port ports[PORTS_MAX];
	size_t n = ports_of(config, ports);

	for (size_t i = 0; i < n; i++) {
		struct err why = { 0 };
		enum code rc = check_port(&ports[i], ports, i, &why);

		if (rc == CODE_OK && must_be_free && is_in_use(&ports[i]))
			rc = err_set(&why, CODE_UNAVAILABLE,
				     "%s: port %d is in use; stop the process that listens there, which may be SPIRE",
				     ports[i].key, ports[i].number);
		if (text_after(ports[i].key, ENDPOINT_KEY) != NULL && ports[i].number != config->bind_port)
			rc = preflight_feature(preflight, ENDPOINT_KEY, rc, &why);
		if (rc == CODE_OK)
			continue;
		if (!ports[i].dispensable)
			return err_set(err, why.code, "%s", why.text);
		preflight_warn(preflight, PREFLIGHT_MINOR, "Metrics will not be available", NULL, NULL, why.text);
	}
	return CODE_OK;
}

enum code preflight_ports(struct preflight *preflight, struct err *err)
{
	return check_ports(preflight, preflight->mode == PREFLIGHT_IMPORT, err);
}

enum code preflight_free_ports(struct preflight *preflight, struct err *err)
{
	return check_ports(preflight, true, err);
}

const char *preflight_list_ports(const struct config *config, struct arena *arena)
{
	struct port ports[PORTS_MAX];
	const char *list = " ";

	for (size_t i = 0, n = ports_of(config, ports); i < n; i++)
		list = arena_printf(arena, "%s%d ", list, ports[i].number);
	return list;
}

enum code preflight_new_ports(const struct config *config, const char *held, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct port ports[PORTS_MAX];

	for (size_t i = 0, n = ports_of(config, ports); i < n; i++)
		if (strstr(held, arena_printf(arena, " %d ", ports[i].number)) == NULL && is_in_use(&ports[i]))
			return err_set(err, CODE_FAILED_PRECONDITION,
				       "%s: another process uses port %d; choose a free port", ports[i].key,
				       ports[i].number);
	return CODE_OK;
}
