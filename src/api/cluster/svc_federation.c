/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster.Federation: any member reports the fetches of all members. */
#include "federation/federation.h"

#include "api/cluster/ask_members.h"
#include "api/handlers/svc.h"
#include "base/clock.h"
#include "base/id.h"
#include "federation/refresh.h"
#include "proto/pb.h"

enum { ASK_MS = 1000 };

static void tell(const struct server *server, const char *td, struct arena *arena, Pb__ClusterFederation *out)
{
	const struct config_cluster *cluster = &server->config->cluster;
	struct refresh_news news;

	if (!refresher_news(server->refresher, td, arena, &news))
		return;
	out->related = true;
	out->current_at = news.current_ms;
	out->failing_since = news.failing_ms;
	out->failed_at = news.failed_ms;
	out->error = news.error;
	if (!news.leads)
		return;
	out->looks = cluster->enabled ? cluster->name : "";
	out->next_at = news.next_ms == 0 ? clock_wall_ms() : news.next_ms;
}

enum code federation_tell(const struct server *server, struct span request, struct arena *arena, struct buf *answer,
			  struct err *err)
{
	Pb__ClusterFederation out = PB__CLUSTER_FEDERATION__INIT;
	Pb__ClusterFederationRequest *in;

	TRY(pb_parse(&pb__cluster_federation_request__descriptor, request, arena, (void **)&in, err));
	tell(server, in->trust_domain, arena, &out);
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
	if (one->current_at > all->current_at)
		all->current_at = one->current_at;
	if (one->failing_since != 0 && (all->failing_since == 0 || one->failing_since < all->failing_since))
		all->failing_since = one->failing_since;
	if (one->failed_at > all->failed_at) {
		all->failed_at = one->failed_at;
		all->error = one->error;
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

enum code cluster_federation(struct call *call, const void *request, void *reply)
{
	Pb__ClusterFederationRequest in = PB__CLUSTER_FEDERATION_REQUEST__INIT;
	const struct member_request question = { REPLICA_FEDERATION, &in, &pb__cluster_federation__descriptor,
						 .deadline_ms = clock_mono_ms() + ASK_MS };
	Pb__ClusterFederation own = PB__CLUSTER_FEDERATION__INIT, *out = reply;
	struct replica_member *members;
	size_t n = replica_members(call->server->replica, call->arena, &members);
	struct member_answer *answers = arena_zalloc(call->arena, n * sizeof *answers);

	if (id_parse_td(((const Pb__ClusterFederationRequest *)request)->trust_domain, call->arena, &in.trust_domain,
			call->err) != CODE_OK)
		return err_wrap(call->err, CODE_INVALID_ARGUMENT, "failed to parse trust domain");
	tell(call->server, in.trust_domain, call->arena, &own);
	federation_add(out, &own);
	for (size_t i = 0; i < n; i++)
		answers[i].member = members[i].up && !members[i].self ? members[i].id : 0;
	TRY(ask_members(call, &question, answers, n, call->arena));
	out->silent = arena_alloc(call->arena, n * sizeof *out->silent);
	for (size_t i = 0; i < n; i++) {
		if (answers[i].reply != NULL)
			federation_add(out, answers[i].reply);
		else if (!members[i].self)
			out->silent[out->n_silent++] = members[i].name;
	}
	federation_settle(out);
	return CODE_OK;
}
