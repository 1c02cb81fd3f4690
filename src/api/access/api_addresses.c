/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster.ApiAddresses: where clients reach the API, for the tokens that carry addresses. */
#include "api/access/api_addresses.h"

#include "api/handlers/svc.h"
#include "net/own_address.h"
#include "server/server.h"

#include <string.h>

static bool is_wildcard(const char *ip)
{
	return strspn(ip, "0.:") == strlen(ip);
}

static void add_member(Pb__ApiAddresses *out, const struct replica_member *member)
{
	if (member->removed || member->api_address[0] == '\0')
		return;
	if (member->signer)
		out->signers[out->n_signers++] = member->api_address;
	else
		out->addresses[out->n_addresses++] = member->api_address;
}

enum code api_addresses(struct call *call, Pb__ApiAddresses *out)
{
	const struct config *config = call->server->config;
	struct replica_cluster cluster = { 0 };

	if (config->cluster.enabled)
		TRY(replica_cluster(call->server->replica, call->arena, &cluster, call->err));
	out->trust_domain = call->server->td;
	out->port = (uint32_t)config->bind_port;
	out->addresses = arena_alloc(call->arena, (cluster.n + 1) * sizeof *out->addresses);
	out->signers = arena_alloc(call->arena, (cluster.n + 1) * sizeof *out->signers);
	for (int self = 1; self >= 0; self--)
		for (size_t i = 0; i < cluster.n; i++)
			if (cluster.members[i].self == (self == 1))
				add_member(out, &cluster.members[i]);
	if (out->n_addresses > 0)
		return CODE_OK;
	if (config->cluster.enabled) /* the first member has not written its row yet */
		out->addresses[out->n_addresses++] = config->cluster.api_advertise;
	else if (!is_wildcard(config->bind_address))
		out->addresses[out->n_addresses++] = address_join(call->arena, config->bind_address, config->bind_port);
	return CODE_OK;
}

enum code cluster_api_addresses(struct call *call, const void *request __attribute__((unused)), void *reply)
{
	return api_addresses(call, reply);
}
