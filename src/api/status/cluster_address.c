/* SPDX-License-Identifier: Apache-2.0 */
#include "api/status/cluster_address.h"

#include "api/status/cluster_problems.h"
#include "base/host_name.h"
#include "base/offload.h"
#include "net/own_address.h"
#include "server/server.h"

#include <stdlib.h>

struct interfaces {
	struct arena *arena;
	struct own_address *addresses;
	size_t n;
};

static enum code read_interfaces(void *arg, struct err *err)
{
	struct interfaces *interfaces = arg;

	return own_addresses(interfaces->arena, &interfaces->addresses, &interfaces->n, err);
}

static const char *remedy_for(const struct config *config, const struct interfaces *own, struct arena *arena)
{
	if (own->n == 0)
		return "Repair this machine's network.";
	if (!config->is_generated)
		return "Unless this node is behind NAT, give the machine that address back. Or set advertise and "
		       "api_advertise in the cluster block, and restart the server.";
	return arena_printf(arena,
			    "Unless this node is behind NAT, give the machine that address back. Or run `" NAME
			    " init -address %s` on this machine.",
			    own->n == 1 ? own->addresses[0].ip : "ADDRESS");
}

void cluster_add_lost_address(struct call *call, Pb__ClusterStatus *status)
{
	const struct config *config = call->server->config;
	const char *advertised = config->cluster.advertise;
	struct cluster_problem problem = { PROBLEM_ADDRESS_LOST, status->node };
	struct interfaces own = { call->arena };
	OWN_BUF present = { 0 };

	if (!host_is_ip(advertised) || host_is_loopback(advertised) ||
	    offload_call(read_interfaces, &own, &(struct err){ 0 }) != CODE_OK)
		return;
	for (size_t i = 0; i < own.n; i++) {
		int port = (int)strtol(host_port(advertised), NULL, 10);

		if (host_same_address(advertised, address_join(call->arena, own.addresses[i].ip, port)))
			return;
		buf_printf(&present, "%s%s", i > 0 ? ", " : "", own.addresses[i].ip);
	}
	problem.text = arena_printf(call->arena, "%s advertises %s, but its machine has %s%s", status->node, advertised,
				    own.n > 0 ? "only " : "no address", buf_text(&present));
	problem.remedy = remedy_for(config, &own, call->arena);
	cluster_add_root_cause(call->arena, status, &problem);
}
