/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster.Federation: any node that is asked tells what all of them have seen. It asks the others one after the other;
 * only those that are connected, so it is soon done. */
#include "federation/federation.h"

#include "api/handlers/svc.h"
#include "base/clock.h"
#include "base/cond.h"
#include "base/id.h"
#include "federation/refresh.h"
#include "proto/pb.h"

#include <string.h>

enum { ONE_MS = 1000, ALL_MS = 3000 };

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

static enum code ask(struct call *call, const struct replica_facts *member, struct span body, int64_t latest_ms,
		     Pb__ClusterFederation **out)
{
	struct err unread = { 0 };
	struct span answer;

	TRY(replica_ask(call->server->replica, member->id, REPLICA_FEDERATION, body, clock_sooner(latest_ms, ONE_MS), call->arena, &answer,
			&unread));
	return pb_parse(&pb__cluster_federation__descriptor, answer, call->arena, (void **)out, &unread);
}

enum code cluster_federation(struct call *call, const void *request, void *reply)
{
	Pb__ClusterFederationRequest in = PB__CLUSTER_FEDERATION_REQUEST__INIT;
	Pb__ClusterFederation own = PB__CLUSTER_FEDERATION__INIT, *out = reply, *word;
	int64_t latest_ms = clock_mono_ms() + ALL_MS;
	struct replica_facts *members;
	OWN_BUF body = { 0 };
	size_t n;

	if (id_parse_td(((const Pb__ClusterFederationRequest *)request)->trust_domain, call->arena, &in.trust_domain,
			call->err) != CODE_OK)
		return err_wrap(call->err, CODE_INVALID_ARGUMENT, "failed to parse trust domain");
	pb_encode(&in, &body);
	tell(call->server, in.trust_domain, call->arena, &own);
	federation_add(out, &own);
	n = replica_census(call->server->replica, call->arena, &members);
	out->silent = arena_alloc(call->arena, n * sizeof *out->silent);
	for (size_t i = 0; i < n; i++) {
		enum code rc = CODE_UNAVAILABLE;

		if (members[i].self)
			continue;
		if (members[i].up)
			rc = ask(call, &members[i], (struct span){ body.data, body.len }, latest_ms, &word);
		if (rc == CODE_CANCELLED)
			return err_set(call->err, rc, "context canceled");
		if (rc == CODE_OK)
			federation_add(out, word);
		else
			out->silent[out->n_silent++] = members[i].name;
	}
	federation_settle(out);
	return CODE_OK;
}
