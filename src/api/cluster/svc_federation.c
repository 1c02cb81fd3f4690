/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster.Federation: any member reports the fetches of all members. Cluster.CheckEndpoint: a trial fetch. */
#include "federation/federation.h"

#include "api/attest/attest.h"
#include "api/auth/auth_role.h"
#include "api/cluster/ask_members.h"
#include "api/handlers/relationship_check.h"
#include "api/handlers/svc.h"
#include "authority/slots.h"
#include "base/clock.h"
#include "base/id.h"
#include "federation/health.h"
#include "federation/refresh.h"
#include "proto/pb.h"

enum { ASK_MS = 1000 };

static void add_own_endpoint(const struct config *config, struct arena *arena, Pb__ClusterFederation *out)
{
	Pb__ClusterBundleEndpoint *endpoint = pb_new(&pb__cluster_bundle_endpoint__descriptor, arena);
	const struct slot ca = { .not_after_s = config->ca_ttl_s };

	out->is_list = true;
	if (!config->bundle_endpoint.enabled)
		return;
	endpoint->member = config->cluster.enabled ? config->cluster.name : "";
	endpoint->port = (uint32_t)config->bundle_endpoint.port;
	endpoint->is_web = config->bundle_endpoint.acme || config->bundle_endpoint.profile == ENDPOINT_HTTPS_WEB;
	endpoint->refresh_hint_s = config->bundle_endpoint.refresh_hint_s;
	if (!endpoint->is_web && config->upstream == NULL)
		endpoint->bundle_lasts_s = slot_activate_after_s(&ca) - slot_prepare_after_s(&ca);
	ARENA_PUSH(arena, out->endpoints, out->n_endpoints, endpoint);
}

static void list_fetches(const struct server *server, struct arena *arena, Pb__ClusterFederation *out)
{
	const struct strings names = refresher_names(server->refresher, arena);

	add_own_endpoint(server->config, arena, out);
	for (size_t i = 0; i < names.n; i++) {
		Pb__ClusterFederation *domain = pb_new(&pb__cluster_federation__descriptor, arena);

		domain->trust_domain = names.items[i];
		federation_read_fetches(server, arena, domain);
		ARENA_PUSH(arena, out->domains, out->n_domains, domain);
	}
}

enum code federation_tell(const struct server *server, struct span request, struct arena *arena, struct buf *answer,
			  struct err *err)
{
	Pb__ClusterFederation out = PB__CLUSTER_FEDERATION__INIT;
	Pb__ClusterFederationRequest *in;

	TRY(pb_parse(&pb__cluster_federation_request__descriptor, request, arena, (void **)&in, err));
	out.trust_domain = in->trust_domain;
	if (in->all)
		list_fetches(server, arena, &out);
	else
		federation_read_fetches(server, arena, &out);
	pb_encode(&out, answer);
	return CODE_OK;
}

void federation_add(Pb__ClusterFederation *all, const Pb__ClusterFederation *one)
{
	all->related = all->related || one->related;
	if (one->next_at != 0) {
		all->looks = one->looks;
		all->next_at = one->next_at;
	}
	if (one->current_at > all->current_at) {
		all->current_at = one->current_at;
		all->skipped = one->skipped;
	}
	if (one->failing_since != 0 && (all->failing_since == 0 || one->failing_since < all->failing_since))
		all->failing_since = one->failing_since;
	if (one->failed_at > all->failed_at) {
		all->failed_at = one->failed_at;
		all->error = one->error;
		all->untrusted = one->untrusted;
		all->other_server = one->other_server;
		all->other_bundle = one->other_bundle;
	}
}

/* A success anywhere ends the failures before it everywhere. */
void federation_settle(Pb__ClusterFederation *all)
{
	if (all->failed_at <= all->current_at) {
		all->failing_since = all->failed_at = 0;
		all->error = "";
	} else if (all->failing_since < all->current_at) {
		all->failing_since = all->current_at;
	}
}

/* A member can still report on a relationship that was just deleted or changed. Only its configuration is certain. */
static void add_fetches(Pb__ClusterFederation *domain, const Pb__ClusterFederation *fetches)
{
	if (domain == NULL ||
	    (!fetches->configured && (!domain->related || !federation_is_same_source(domain, fetches->source))))
		return;
	domain->configured |= fetches->configured;
	federation_add(domain, fetches);
}

static enum code add_members(struct call *call, const Pb__ClusterFederationRequest *in, Pb__ClusterFederation *all)
{
	const struct member_request question = { REPLICA_FEDERATION, in, &pb__cluster_federation__descriptor,
						 .deadline_ms = clock_mono_ms() + ASK_MS };
	struct replica_member *members;
	size_t n = replica_members(call->server->replica, call->arena, &members);
	struct member_answer *answers = arena_zalloc(call->arena, n * sizeof *answers);

	for (size_t i = 0; i < n; i++)
		answers[i].member = members[i].up && !members[i].self ? members[i].id : 0;
	TRY(ask_members(call, &question, answers, n, call->arena));
	for (size_t i = 0; i < n; i++) {
		const Pb__ClusterFederation *one = answers[i].reply;

		if (!members[i].self && (one == NULL || one->is_list != in->all))
			ARENA_PUSH(call->arena, all->silent, all->n_silent, members[i].name);
		if (one == NULL)
			continue;
		add_fetches(federation_find(all, in->trust_domain), one);
		for (size_t k = 0; k < one->n_domains; k++)
			add_fetches(federation_find(all, one->domains[k]->trust_domain), one->domains[k]);
		if (one->n_endpoints > 0)
			ARENA_PUSH(call->arena, all->endpoints, all->n_endpoints, one->endpoints[0]);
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

	add_own_endpoint(call->server->config, call->arena, all);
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
	if (!asked->local)
		TRY(add_members(call, &in, &all));
	for (size_t i = 0; i < all.n_domains; i++) {
		federation_settle(all.domains[i]);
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
