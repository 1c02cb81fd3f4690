/* SPDX-License-Identifier: Apache-2.0 */
/* What the agent tells of itself at its sockets: gRPC's health check, SPIRE's debug API. */
#include "agent/serve/sockets.h"

#include "agent/attest/probes.h"
#include "agent_api.pb-c.h"
#include "base/clock.h"
#include "base/id.h"
#include "ca/x509.h"
#include "health.pb-c.h"
#include "proto/pb.h"

static enum code check_health(struct rpc_call *call, const void *request, struct arena *arena __attribute__((unused)), struct err *err)
{
	Pb__HealthCheckResponse out = PB__HEALTH_CHECK_RESPONSE__INIT;

	if (((const Pb__HealthCheckRequest *)request)->service[0] != '\0')
		return err_set(err, CODE_INVALID_ARGUMENT, "per-service health is not supported");
	out.status = PB__HEALTH_CHECK_RESPONSE__SERVING_STATUS__NOT_SERVING;
	if (agent_check_known(call->agent, NULL) == CODE_OK && agent_check_ready(call->agent, NULL) == CODE_OK &&
	    attestor_probes_check(call->agent->config, NULL) == CODE_OK)
		out.status = PB__HEALTH_CHECK_RESPONSE__SERVING_STATUS__SERVING;
	return rpc_send(call, &out, err);
}

static const struct rpc_method health_methods[] = {
	{ "Check", GRPC_UNARY, &pb__health_check_request__descriptor, check_health },
	{ 0 },
};
const struct rpc_service health_service = { "grpc.health.v1.Health", "Health", "health", NULL, false, health_methods };

/* The checks of the health port, on the status socket. That socket is private, so an error may name its cause. */
static enum code check_probe(struct rpc_call *call, const void *request, struct arena *arena __attribute__((unused)),
			     struct err *err)
{
	Pb__HealthCheckResponse out = PB__HEALTH_CHECK_RESPONSE__INIT;
	bool is_live = strcmp(((const Pb__HealthCheckRequest *)request)->service, "live") == 0;

	if ((is_live ? sockets_check_live(call->agent, err) : sockets_check_ready(call->agent, err)) != CODE_OK)
		return err->code = CODE_FAILED_PRECONDITION;
	out.status = PB__HEALTH_CHECK_RESPONSE__SERVING_STATUS__SERVING;
	return rpc_send(call, &out, err);
}

static const struct rpc_method probe_methods[] = {
	{ "Check", GRPC_UNARY, &pb__health_check_request__descriptor, check_probe },
	{ 0 },
};
const struct rpc_service probe_service = { "grpc.health.v1.Health", "Health", NULL, NULL, false, probe_methods };

static void add_cert(Pb__AgentInfo *out, struct span der, const struct x509_facts *facts, struct arena *arena)
{
	Pb__GetInfoResponse__Cert *cert = out->svid_chain[out->n_svid_chain++] = pb_new(&pb__get_info_response__cert__descriptor, arena);
	struct spiffe_id id;

	cert->expires_at = facts->not_after_s;
	cert->subject = x509_subject_text(der, arena);
	if (facts->n_uris != 1 || id_parse(facts->uri, arena, &id, NULL) != CODE_OK)
		return;
	cert->id = pb_new(&pb__spiffeid__descriptor, arena);
	cert->id->trust_domain = id.td;
	cert->id->path = id.path;
}

static enum code get_info(struct rpc_call *call, const void *request __attribute__((unused)), struct arena *arena, struct err *err)
{
	const struct agent *agent = call->agent;
	Pb__AgentInfo out = PB__AGENT_INFO__INIT;
	struct x509_facts last = { 0 }, root;

	out.svid_chain = arena_alloc(arena, (agent->own.n_chain + 1) * sizeof *out.svid_chain);
	for (size_t i = 0; i < agent->own.n_chain; i++) {
		TRY(x509_read(agent->own.chain[i], arena, &last, err));
		add_cert(&out, agent->own.chain[i], &last, arena);
	}
	for (size_t i = 0; agent->trusted != NULL && i < agent->trusted->n_x509_authorities && out.n_svid_chain == agent->own.n_chain; i++) {
		struct span der = pb_span(agent->trusted->x509_authorities[i]->asn1);

		if (x509_read(der, arena, &root, NULL) == CODE_OK && strcmp(root.subject_key_id, last.authority_key_id) == 0)
			add_cert(&out, der, &root, arena);
	}
	out.uptime = (int32_t)((clock_mono_ms() - agent->started_ms + 999) / 1000);
	out.svids_count = out.cached_x509_svids_count = (int32_t)(agent->cache->n_svids - agent->cache->n_stored);
	out.cached_svidstore_x509_svids_count = (int32_t)agent->cache->n_stored;
	out.cached_jwt_svids_count = (int32_t)agent->cache->n_jwts;
	out.last_sync_success = agent_synced_at_s(agent);
	return rpc_send(call, &out, err);
}

static const struct rpc_method debug_methods[] = {
	{ "GetInfo", GRPC_UNARY, &pb__empty__descriptor, get_info },
	{ 0 },
};
const struct rpc_service debug_service = { "spire.agent.debug.v1.Debug", "Debug", "debug", NULL, false, debug_methods };
