/* SPDX-License-Identifier: Apache-2.0 */
#include "api/attest/istio.h"

#include "api/attest/attest.h"
#include "base/gotext.h"
#include "base/job.h"
#include "bundle/jws.h"
#include "config/istio.h"
#include "kube/kube_lane.h"
#include "server/server.h"

#include <stdlib.h>
#include <string.h>
#include <strings.h>

struct place {
	const struct config_istio_cluster *cluster;
	struct kube_lane lane;
};

struct istio {
	size_t n;
	struct place places[];
};

struct istio *istio_open(const struct config *config)
{
	const struct config_istio *block = config->istio;
	const struct config_istio_cluster *clusters;
	struct istio *istio;

	if (block == NULL)
		return NULL;
	clusters = block->clusters.items;
	istio = xcalloc(1, sizeof *istio + block->clusters.n * sizeof *istio->places);
	for (; istio->n < block->clusters.n; istio->n++) {
		struct place *place = &istio->places[istio->n];

		place->cluster = &clusters[istio->n];
		kube_lane_init(&place->lane, place->cluster->kube_config_file);
	}
	return istio;
}

void istio_close(struct istio *istio)
{
	for (size_t i = 0; istio != NULL && i < istio->n; i++)
		kube_lane_done(&istio->places[i].lane);
	free(istio);
}

/* Where there is one cluster, it is the one: what a proxy calls it is no secret, and its token is judged there anyway. */
static enum code find_place(struct istio *istio, const char *name, struct place **out, struct err *err)
{
	OWN_BUF quoted = { 0 };

	*out = istio->places;
	if (istio->n == 1)
		return CODE_OK;
	for (; name != NULL && *out < istio->places + istio->n; ++*out)
		if (strcmp((*out)->cluster->name, name) == 0)
			return CODE_OK;
	if (name == NULL || name[0] == '\0')
		return err_set(err, CODE_UNAUTHENTICATED,
			       "the proxy did not identify its cluster: the request has no 'clusterid' metadata");
	go_quote(&quoted, name);
	return err_set(err, CODE_UNAUTHENTICATED, "the proxy's cluster %s is not configured in istio.clusters",
		       buf_text(&quoted));
}

static enum code find_token(struct call *call, const char **out, struct err *err)
{
	static const char scheme[] = "Bearer ";
	const char *text = call_metadata(call, "authorization");

	if (text == NULL || strncasecmp(text, scheme, sizeof scheme - 1) != 0 || text[sizeof scheme - 1] == '\0')
		return err_set(err, CODE_UNAUTHENTICATED, "the request metadata has no bearer token");
	*out = text + sizeof scheme - 1;
	return CODE_OK;
}

static enum code judge(const struct config_istio_cluster *cluster, const struct kube_user *user, struct arena *arena,
		       struct istio_caller *out, struct err *err)
{
	OWN_BUF quoted = { 0 };

	if (!user->authenticated)
		return err_set(err, CODE_UNAUTHENTICATED, "the Kubernetes API server rejected the token");
	if (!kube_user_is_in(user, "system:serviceaccounts"))
		return err_set(err, CODE_UNAUTHENTICATED, "the token does not belong to a service account");
	if (kube_user_account(user, arena, &out->account, err) != CODE_OK)
		return err_wrap(err, CODE_UNAUTHENTICATED, "fail to parse username from token review status");
	if (!strings_have(&cluster->namespaces, out->account.namespace)) {
		go_quote(&quoted, out->account.namespace);
		return err_set(err, CODE_UNAUTHENTICATED,
			       "namespace %s is not listed in the cluster's namespaces in istio.clusters",
			       buf_text(&quoted));
	}
	out->cluster = cluster->name;
	out->origin = (struct token_origin){ .namespace = out->account.namespace,
					     .pod_name = kube_user_extra(user, "pod-name"),
					     .pod_uid = kube_user_extra(user, "pod-uid"),
					     .node_name = kube_user_extra(user, "node-name"),
					     .node_uid = kube_user_extra(user, "node-uid") };
	return CODE_OK;
}

/* Only tokens from the TokenRequest API have the claim "kubernetes.io". The API server has verified the signature. */
static bool may_be_legacy(const char *token, struct arena *arena)
{
	const struct json *claims;
	struct err ignored = { 0 };
	struct jws jws;

	return jws_read(token, arena, &jws, &ignored) != CODE_OK ||
	       jws_claims(&jws, arena, &claims, &ignored) != CODE_OK || json_get(claims, "kubernetes.io") == NULL;
}

static enum code review(struct call *call, struct place *place, const char *token, struct kube_user *out, struct err *err)
{
	static const char *usual[] = { "istio-ca" };
	struct strings audience = place->cluster->audience;
	struct kube_asking asking;
	enum code rc;

	if (audience.items == NULL)
		audience = (struct strings){ usual, 1 };
	rc = kube_lane_enter(&place->lane, attest_fetcher(call), call->arena, call->deadline_ms, &asking, err);
	if (rc == CODE_OK) {
		rc = kube_review_token(&asking, token, audience.items, audience.n, out, err);
		kube_lane_leave(&place->lane);
	}
	if (rc == CODE_OK || !kube_has_judged(&asking))
		job_report(PROBLEM_ATTESTATION_FAILING,
			   arena_printf(call->arena, "Istio cluster %s", place->cluster->name), rc, err->text);
	if (rc == CODE_OK)
		return rc;
	return err_wrap(err, rc == CODE_CANCELLED ? rc : kube_has_judged(&asking) ? CODE_UNAUTHENTICATED : CODE_UNAVAILABLE,
			"unable to validate token with TokenReview API");
}

enum code istio_identify(struct call *call, struct istio_caller *out, struct err *err)
{
	struct place *place;
	struct kube_user user;
	const char *token;

	TRY(find_token(call, &token, err));
	TRY(find_place(call->server->istio, call_metadata(call, "clusterid"), &place, err));
	TRY(review(call, place, token, &user, err));
	out->lane = &place->lane;
	TRY(judge(place->cluster, &user, call->arena, out, err));
	out->origin.may_be_legacy = out->origin.pod_name == NULL && may_be_legacy(token, call->arena);
	return CODE_OK;
}

enum code istio_check_bans(struct call *call, const struct istio_caller *who, const struct node_ban *bans,
			   struct err *err)
{
	struct kube_asking asking;
	enum code rc;

	if (!node_bans_need_lookup(bans, &who->origin))
		return node_bans_check(bans, &who->origin, NULL, err);
	rc = kube_lane_enter(who->lane, attest_fetcher(call), call->arena, call->deadline_ms, &asking, err);
	if (rc != CODE_OK)
		return err_wrap(err, rc == CODE_CANCELLED ? rc : CODE_UNAVAILABLE, "cannot look up the pod's node");
	rc = node_bans_check(bans, &who->origin, &asking, err);
	kube_lane_leave(who->lane);
	return rc;
}
