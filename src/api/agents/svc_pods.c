/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster.Pods: who asks for a SPIFFE ID by an annotation, and does not get it. The leader alone knows; whoever is asked asks it. */
#include "api/handlers/svc.h"
#include "availability/availability.h"
#include "base/clock.h"
#include "base/cond.h"
#include "cluster.pb-c.h"
#include "pod_certificates/pod_certificates.h"
#include "proto/pb.h"
#include "registrar/registrar.h"
#include "server/server.h"

enum { ASK_MS = 2000 };

static enum code ask_registrar(struct call *call, const void *request, void *reply)
{
	int64_t until_ms = clock_sooner(call->deadline_ms, ASK_MS);
	struct server *server = call->server;
	OWN_BUF body = { 0 }, own = { 0 };
	struct replica_view now;
	struct span answer;
	Pb__ClusterPods *word;

	if (server->registrar == NULL)
		return CODE_OK;
	replica_view(server->replica, &now);
	pb_encode(request, &body);
	if (now.alone || now.is_leader || availability_now(server->availability) == NODE_ALONE) {
		TRY(registrar_pods(server->registrar, buf_span(&body), until_ms, &own, call->err));
		answer = (struct span){ own.data, own.len };
	} else {
		if (now.leader == 0)
			return err_set(call->err, CODE_UNAVAILABLE, "no leader; only the leader tracks pods");
		TRY(replica_ask(server->replica, now.leader, REPLICA_PODS, (struct span){ body.data, body.len }, until_ms, call->arena, &answer,
				call->err));
	}
	TRY(pb_parse(&pb__cluster_pods__descriptor, answer, call->arena, (void **)&word, call->err));
	*(Pb__ClusterPods *)reply = *word;
	return CODE_OK;
}

/* The part about Pod Certificates needs no leader. */
enum code cluster_pods(struct call *call, const void *request, void *reply)
{
	enum code rc = ask_registrar(call, request, reply);

	if (call->server->pod_certificates == NULL || rc == CODE_CANCELLED)
		return rc;
	pod_certificates_explain(call, ((const Pb__ClusterPodsRequest *)request)->path, reply);
	return CODE_OK;
}
