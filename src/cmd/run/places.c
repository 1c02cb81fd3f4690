/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/run/places.h"

#include "base/arena.h"
#include "base/log.h"
#include "base/resolve.h"
#include "ca/key_manager.h"
#include "net/listener.h"
#include "net/place.h"
#include "net/tls.h"
#include "raft/consensus/conf.h"
#include "raft/node.h"
#include "raft/state_files.h"
#include "store/store.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netinet/in.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

/* --- data --- */

static enum code check_data_dir(const struct config *config, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct store_position at;
	const char *state;
	struct conf conf;
	struct stat st;

	if (stat(config->data_dir, &st) != 0)
		return errno == ENOTDIR ? err_errno(err, CODE_INVALID_ARGUMENT, errno, "mkdir", config->data_dir) : CODE_OK;
	if (!S_ISDIR(st.st_mode))
		return err_errno(err, CODE_INVALID_ARGUMENT, ENOTDIR, "mkdir", config->data_dir);
	state = generations_peek(config->data_dir, arena);
	if (state == NULL)
		return CODE_OK;
	TRY(store_look(state, config->trust_domain, arena, &at, err));
	if (config->cluster.enabled || at.conf.len == 0 || conf_decode(at.conf.data, at.conf.len, &conf, NULL) != CODE_OK || conf.n <= 1)
		return CODE_OK;
	return err_set(err, CODE_FAILED_PRECONDITION,
		       "the data directory belongs to a cluster of %u members, but the configuration has no cluster {} "
		       "block; add the block again",
		       conf.n);
}

static enum code check_keys(const struct config *config, struct err *err)
{
	const struct key_manager_plugin *plugin = config->key_manager;
	char node[37];

	if (plugin->look == NULL)
		return CODE_OK;
	node_peek(config->data_dir, node);
	return plugin->look(config, plugin->keys, node, err);
}

/* --- ports --- */

struct port {
	const char *key, *address; /* NULL: all */
	int number;
	bool dispensable; /* the server goes on without it */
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

/* 0, or why this machine cannot listen there. The port is not tried: a running server may have it. */
static int try_address(const struct address *at)
{
	int fd = socket(at->at.ss_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
	int why = fd >= 0 && bind(fd, (const struct sockaddr *)&at->at, at->len) == 0 ? 0 : errno;

	if (fd >= 0)
		close(fd);
	return why;
}

/* Of a name's addresses one is enough, as for net/listener.h. The `n` before it have theirs already. */
static enum code check_port(const struct port *port, const struct port *before, size_t n, struct err *err)
{
	const struct port *other = is_every(port->address) ? who_takes(before, n, port->number, NULL) : NULL;
	OWN_STRUCT(addresses) all = NULL;
	int status = 0, why = 0;

	if (!is_every(port->address)) {
		status = resolve(port->address, NULL, &all);
		if (status != 0)
			return err_set(err, CODE_INVALID_ARGUMENT, "%s: lookup %s: %s", port->key, port->address, resolve_error(status));
		for (size_t i = 0; i < all->n; i++) {
			const struct port *taken = who_takes(before, n, port->number, &all->list[i]);
			int failure = taken != NULL ? 0 : try_address(&all->list[i]);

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
			: err_set(err, CODE_INVALID_ARGUMENT, "%s: cannot listen on %s: %s", port->key, port->address,
				  strerror(why));
}

static enum code check_ports(const struct config *config, struct err *err)
{
	const struct config_bundle_endpoint *endpoint = &config->bundle_endpoint;
	struct port ports[5];
	size_t n = 0;

	ports[n++] = (struct port){ "server.bind_port", config->bind_address, config->bind_port, false };
	if (endpoint->enabled)
		ports[n++] = (struct port){ "server.federation.bundle_endpoint.port", endpoint->address, endpoint->port, false };
	if (config->cluster.enabled)
		ports[n++] = (struct port){ "cluster.bind_port", config->cluster.bind_address, config->cluster.bind_port, false };
	if (config->prometheus_enabled)
		ports[n++] = (struct port){ "telemetry.Prometheus.port", config->prometheus_host, config->prometheus_port, true };
	if (config->health_enabled)
		ports[n++] = (struct port){ "health_checks.bind_port", config->health_address, config->health_port, false };
	for (size_t i = 0; i < n; i++) {
		struct err why = { 0 };

		if (check_port(&ports[i], ports, i, &why) == CODE_OK)
			continue;
		if (!ports[i].dispensable)
			return err_set(err, why.code, "%s", why.text);
		log_warn("Metrics will not be available", KV("error", why.text));
	}
	return CODE_OK;
}

enum code places_check(const struct config *config, struct err *err)
{
	TRY(check_data_dir(config, err));
	TRY(check_keys(config, err));
	TRY(listener_unix_check(config->socket_path, err));
	TRY(place_check(config->socket_path, err));
	return check_ports(config, err);
}

enum code places_check_tls(const struct config *config, struct err *err)
{
	struct err why = { 0 };

	if (!config->require_pq_kem || tls_check_pq(&why) == CODE_OK)
		return CODE_OK;
	return err_set(err, why.code, "server.experimental.require_pq_kem = true: %s", why.text);
}
