/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster.Federation: any member reports the leader's fetches, and the endpoints of all members. The leader's fetches
 * also decide about the problems and the metrics, so all views agree. Cluster.CheckEndpoint: a trial fetch. */
#include "api/attest/attest.h"
#include "api/auth/auth_role.h"
#include "api/call/ask_members.h"
#include "api/call/member_calls.h"
#include "api/handlers/relationship_check.h"
#include "api/handlers/svc.h"
#include "authority/slots.h"
#include "base/clock.h"
#include "base/id.h"
#include "federation/health.h"
#include "federation/refresh.h"
#include "proto/pb.h"
#include "trustdomain.pb-c.h"

enum { ASK_MS = 1000 };

static void add_own_endpoint(const struct config *config, enum config_endpoint_profile profile, struct arena *arena,
			     Pb__ClusterFederation *out)
{
	Pb__ClusterBundleEndpoint *endpoint = pb_new(&pb__cluster_bundle_endpoint__descriptor, arena);
	const struct slot ca = { .not_after_s = config->ca_ttl_s };

	if (!config->bundle_endpoint.ports[profile].is_served)
		return;
	endpoint->member = config->cluster.enabled ? config->cluster.name : "";
	endpoint->port = (uint32_t)config->bundle_endpoint.ports[profile].number;
	endpoint->is_web = profile == ENDPOINT_HTTPS_WEB;
	endpoint->refresh_hint_s = config->bundle_endpoint.refresh_hint_s;
	if (!endpoint->is_web && config->upstream == NULL)
		endpoint->bundle_lasts_s = slot_activate_after_s(&ca) - slot_prepare_after_s(&ca);
	ARENA_PUSH(arena, out->endpoints, out->n_endpoints, endpoint);
}

static void add_own_endpoints(const struct config *config, struct arena *arena, Pb__ClusterFederation *out)
{
	out->is_list = true;
	add_own_endpoint(config, ENDPOINT_HTTPS_SPIFFE, arena, out);
	add_own_endpoint(config, ENDPOINT_HTTPS_WEB, arena, out);
}

static void list_fetches(const struct server *server, struct arena *arena, Pb__ClusterFederation *out)
{
	const struct strings names = refresher_names(server->refresher, arena);

	add_own_endpoints(server->config, arena, out);
	for (size_t i = 0; i < names.n; i++) {
		Pb__ClusterFederation *domain = pb_new(&pb__cluster_federation__descriptor, arena);

		domain->trust_domain = names.items[i];
		federation_read_fetches(server, arena, domain);
		ARENA_PUSH(arena, out->domains, out->n_domains, domain);
	}
}

enum code federation_answer(struct call *call, const void *request, struct buf *answer)
{
	Pb__ClusterFederation out = PB__CLUSTER_FEDERATION__INIT;
	const Pb__ClusterFederationRequest *in = request;

	out.trust_domain = in->trust_domain;
	if (in->all)
		list_fetches(call->server, call->arena, &out);
	else
		federation_read_fetches(call->server, call->arena, &out);
	pb_encode(&out, answer);
	return CODE_OK;
}

/* The leader can still report on a relationship that was just deleted or changed. Only its configuration is certain. */
static void take_fetches(Pb__ClusterFederation *all, const Pb__ClusterFederation *leaders)
{
	Pb__ClusterFederation *domain = federation_find(all, leaders->trust_domain);

	if (domain == NULL || !leaders->related ||
	    (!leaders->configured && (!domain->related || !federation_is_same_source(domain, leaders->source))))
		return;
	domain->related = true;
	domain->configured |= leaders->configured;
	domain->looks = leaders->looks;
	domain->next_at = leaders->next_at;
	domain->current_at = leaders->current_at;
	domain->skipped = leaders->skipped;
	domain->failing_since = leaders->failing_since;
	domain->failed_at = leaders->failed_at;
	domain->error = leaders->error;
	domain->untrusted = leaders->untrusted;
	domain->other_server = leaders->other_server;
	domain->other_bundle = leaders->other_bundle;
}

static enum code add_members(struct call *call, const Pb__ClusterFederationRequest *in, bool only_leader,
			     Pb__ClusterFederation *all)
{
	const struct member_request question = { REPLICA_FEDERATION, in, &pb__cluster_federation__descriptor,
						 .deadline_ms = clock_mono_ms() + ASK_MS };
	struct replica_member *members;
	size_t n = replica_members(call->server->replica, call->arena, &members);
	struct member_answer *answers = arena_zalloc(call->arena, n * sizeof *answers);
	struct replica_view now;

	replica_view(call->server->replica, &now);
	for (size_t i = 0; i < n; i++)
		if (members[i].up && !members[i].self && (!only_leader || members[i].id == now.leader))
			answers[i].member = members[i].id;
	TRY(ask_members(call, &question, answers, n, call->arena));
	for (size_t i = 0; i < n; i++) {
		const Pb__ClusterFederation *one = answers[i].reply;

		if (!only_leader && !members[i].self && (one == NULL || one->is_list != in->all))
			ARENA_PUSH(call->arena, all->silent, all->n_silent, members[i].name);
		for (size_t k = 0; one != NULL && k < MIN(one->n_endpoints, ENDPOINT_PROFILES); k++)
			ARENA_PUSH(call->arena, all->endpoints, all->n_endpoints, one->endpoints[k]);
		if (one == NULL || members[i].id != now.leader)
			continue;
		take_fetches(all, one);
		for (size_t k = 0; k < one->n_domains; k++)
			take_fetches(all, one->domains[k]);
	}
	return CODE_OK;
}

static enum code count_entries(struct view *view, Pb__ClusterFederation *domain, struct err *err)
{
	domain->has_entry_count = true;
	return view_federating_count(view, domain->trust_domain, &domain->entry_count, err);
}

static enum code read_own(struct call *call, const char *only, bool with_entries, Pb__ClusterFederation *all)
{
	OWN_STRUCT(view) view = NULL;

	add_own_endpoints(call->server->config, call->arena, all);
	TRY(view_open(call->api->reader, &view, call->err));
	TRY(federation_list(call->server, view, only, call->arena, all, call->err));
	for (size_t i = 0; with_entries && i < all->n_domains; i++)
		TRY(count_entries(view, all->domains[i], call->err));
	return CODE_OK;
}

enum code cluster_federation(struct call *call, const void *request, void *reply)
{
	Pb__ClusterFederationRequest in = PB__CLUSTER_FEDERATION_REQUEST__INIT;
	Pb__ClusterFederation all = PB__CLUSTER_FEDERATION__INIT, *out = reply;
	const Pb__ClusterFederationRequest *asked = request;
	const struct roles *roles = call->caller->roles;
	size_t n = 0;

	in.all = asked->all;
	if (!in.all && id_parse_td(asked->trust_domain, call->arena, &in.trust_domain, call->err) != CODE_OK)
		return err_wrap(call->err, CODE_INVALID_ARGUMENT, "failed to parse trust domain");
	if (!in.all && !roles_see(roles, PERMIT_FEDERATION_READ, in.trust_domain))
		TRY(auth_role_require(call, &(struct role_request){ PERMIT_CLUSTER_READ }));
	if (in.all && roles != NULL && !roles_have(roles, PERMIT_FEDERATION_READ)) /* an empty list would look fine */
		TRY(auth_role_require(call, &(struct role_request){ PERMIT_FEDERATION_READ, .name = "" }));
	/* A restricted role gets no count: the total would reveal hidden entries, and a partial count would mislead. */
	TRY(read_own(call, in.all ? NULL : in.trust_domain, asked->count_entries && roles_see_all(roles), &all));
	TRY(add_members(call, &in, asked->local, &all));
	for (size_t i = 0; i < all.n_domains; i++) {
		federation_assess(all.domains[i], clock_wall_s(), call->arena);
		if (!in.all || roles_see(roles, PERMIT_FEDERATION_READ, all.domains[i]->trust_domain))
			all.domains[n++] = all.domains[i];
	}
	all.n_domains = n;
	*out = in.all || n == 0 ? all : *all.domains[0];
	out->silent = all.silent;
	out->n_silent = all.n_silent;
	return CODE_OK;
}

enum code refresh_answer(struct call *call, const void *request, struct buf *)
{
	const Pb__RefreshBundleRequest *in = request;

	return refresher_refresh(call->server->refresher, in->trust_domain, call->deadline_ms, call->err);
}

enum code cluster_check_endpoint(struct call *call, const void *request, void *reply)
{
	struct poll poll = { call->server, attest_fetcher(call), call->arena };
	struct err *why = arena_zalloc(call->arena, sizeof *why);
	Pb__FederationRelationship *planned;
	Pb__EndpointCheck *out = reply;
	OWN_STRUCT(view) view = NULL;

	TRY(relationship_from_proto(call, request, &planned, call->err));
	CALL_AUDIT_ADD(call, KV("trust_domain_id", planned->trust_domain),
		       KV("bundle_endpoint_url", planned->bundle_endpoint_url));
	TRY(auth_role_require(call, &(struct role_request){ PERMIT_FEDERATION_WRITE, .name = planned->trust_domain }));
	TRY(call_view(call, &view));
	TRY(poll_plan_facts(call->server->config, view, planned, call->arena, &poll.facts, call->err));
	view_close(TAKE(view));
	if (poll_fetch(&poll, call->api->reader, why) == CODE_OK)
		out->bundle = poll.update ?: poll.facts.bundle;
	else if (poll.distrust == DISTRUST_OTHER_BUNDLE)
		out->fault = why->text;
	return CODE_OK;
}
