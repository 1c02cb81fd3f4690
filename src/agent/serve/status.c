/* SPDX-License-Identifier: Apache-2.0 */
/* The call behind `trefoil-agent status`. Any process can reach the public socket, so only an administrator of the
 * machine learns more than the verdict. The call never waits for a server. */
#include "agent/serve/sockets.h"

#include "agent/serve/usage.h"
#include "agent_status.pb-c.h"
#include "base/clock.h"
#include "ca/x509.h"
#include "proto/job_problems.h"
#include "proto/pb.h"

#include <string.h>
#include <unistd.h>

static const char *degrading_problem(const Pb__JobProblems *list)
{
	for (size_t i = 0; i < list->n_problems; i++)
		if (problem_kinds[job_kind_of(list->problems[i]->code)].degrades)
			return list->problems[i]->text;
	return "";
}

static const char *verdict(const struct agent *agent, struct arena *arena, const char **problem)
{
	struct err why = { 0 };
	const char *disk = agent_check_disk(agent, &why) != CODE_OK ? arena_strdup(arena, why.text) : NULL;

	if (agent->own.arena == NULL) {
		*problem = disk != NULL ? disk : "the agent has not attested yet";
		return "unhealthy";
	}
	if (sockets_check_ready(agent, &why) != CODE_OK) {
		*problem = arena_strdup(arena, why.text);
		return "unhealthy";
	}
	if (disk != NULL)
		*problem = disk;
	else if (agent->is_failing)
		*problem = "the agent cannot sync with a server, and serves workloads from its cache";
	else if (agent->own_backoff.pause_ms > 0)
		*problem = "the agent cannot renew its own SVID";
	else if (sockets_check_callers(agent, &why) != CODE_OK)
		*problem = arena_strdup(arena, why.text);
	else if (agent->synced_at_s == 0)
		*problem = "the agent has not synced since it started, and serves workloads from its cache";
	else
		*problem = degrading_problem(job_problems_own(arena));
	return (*problem)[0] != '\0' ? "degraded" : "healthy";
}

static void describe_servers(const struct agent *agent, Pb__AgentReportDetails *out)
{
	const char *current = channel_address(uplink_channel(agent->uplink));
	const struct strings *addresses = &agent->config->agent->addresses;

	out->server = current != NULL ? current : "";
	out->n_configured_servers = addresses->n;
	out->configured_servers = addresses->items;
	out->follows_members = agent->config->agent->follow == FOLLOW_ALWAYS || agent->members.addresses.n > 0;
	out->n_known_servers = agent->members.addresses.n;
	out->known_servers = agent->members.addresses.items;
	out->learned_at = agent->members.learned_at_s;
}

static void describe_bundle(const Pb__Bundle *bundle, Pb__AgentReportDetails *out, struct arena *arena)
{
	if (bundle == NULL)
		return;
	out->x509_authorities = (uint32_t)bundle->n_x509_authorities;
	out->jwt_authorities = (uint32_t)bundle->n_jwt_authorities;
	for (size_t i = 0; i < bundle->n_x509_authorities; i++) {
		struct x509_facts root;

		if (x509_read(pb_span(bundle->x509_authorities[i]->asn1), arena, &root, NULL) == CODE_OK &&
		    root.not_after_s > out->bundle_expires_at)
			out->bundle_expires_at = root.not_after_s;
	}
}

static void describe_cache(const struct agent *agent, Pb__AgentReportDetails *out, struct arena *arena)
{
	const struct bundle *own = cache_bundle(agent->cache, agent->config->trust_domain);

	describe_bundle(own != NULL ? own->message : agent->trusted, out, arena);
	for (const struct bundle *bundle = agent->cache->bundles; bundle != NULL; bundle = bundle->next)
		out->federated_bundles += bundle != own;
	out->entries = (uint32_t)agent->cache->n_records;
	RECORDS_FOR (record, &agent->cache->active)
		out->x509_svids += record_svid(record) != NULL;
	LIST_FOR (item, &agent->cache->jwts)
		out->jwt_svids += jwt_is_valid_now(LIST_ITEM(item, struct jwt, link));
}

static void describe(const struct agent *agent, Pb__AgentReportDetails *out, struct arena *arena)
{
	out->version = VERSION;
	out->trust_domain = agent->config->trust_domain;
	out->started_at = clock_wall_s() - (clock_mono_ms() - agent->started_ms) / 1000;
	if (agent->own.arena != NULL) {
		out->agent_id = agent->own.spiffe_id;
		out->svid_expires_at = agent->own.not_after_s;
	}
	out->last_sync_at = agent_synced_at_s(agent);
	out->watching = agent->is_told && !agent->is_failing;
	out->last_error = agent->last_error.text;
	out->last_error_at = agent->last_error_at_s;
	describe_servers(agent, out);
	describe_cache(agent, out, arena);
}

static enum code get_status(struct rpc_call *call, const void *request __attribute__((unused)), struct arena *arena,
			    struct err *err)
{
	Pb__AgentReportDetails details = PB__AGENT_REPORT_DETAILS__INIT;
	Pb__AgentReport out = PB__AGENT_REPORT__INIT;

	out.health = verdict(call->agent, arena, &details.problem);
	details.jobs = job_problems_own(arena);
	out.problem_count = (uint32_t)details.jobs->n_problems;
	if (caller_is_administrator(rpc_caller(call))) {
		describe(call->agent, &details, arena);
		out.details = &details;
	}
	return rpc_send(call, &out, err);
}

static const struct rpc_method methods[] = {
	{ "Status", GRPC_UNARY, &pb__empty__descriptor, get_status },
	{ "ReportFiles", GRPC_UNARY, &pb__files_report__descriptor, usage_take_files_report },
	{ 0 },
};
const struct rpc_service status_service = { NAME ".agent.v1.Agent", "Agent", NULL, NULL, false, methods };
