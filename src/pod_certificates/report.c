/* SPDX-License-Identifier: Apache-2.0 */
/* Every member attempts every pending request, so each can report without asking the leader. Only signer_check runs on
 * the signer's thread. */
#include "pod_certificates/inside.h"

#include "base/id.h"
#include "base/job.h"

#include <string.h>

enum { NAMED_MAX = 10 };

/* Other threads need the lock for the next two functions. */

static size_t count_blocked(const struct signer_cluster *cluster, const struct pod_request **oldest)
{
	size_t n = 0;

	LIST_FOR (at, &cluster->all) {
		const struct pod_request *request = LIST_ITEM(at, struct pod_request, in_all);

		if (request->obstacle != NULL && n++ == 0)
			*oldest = request;
	}
	return n;
}

static const char *api_problem(const struct signer_cluster *cluster, int api, struct arena *arena)
{
	return arena_printf(arena, "cannot use %s in Kubernetes cluster %s: %s", cluster->apis[api].resource,
			    cluster->config->name, cluster->apis[api].error);
}

enum code signer_check(void *arg, struct err *err)
{
	const struct signer_cluster *cluster = arg;
	const struct pod_request *oldest = NULL;
	size_t n = count_blocked(cluster, &oldest);
	OWN_BUF text = { 0 };

	if (oldest != NULL)
		buf_printf(&text, "; %zu Pod %s pending; pod %s/%s: %s", n,
			   n == 1 ? "Certificate is" : "Certificates are", oldest->field[PCR_NAMESPACE],
			   oldest->field[PCR_POD], oldest->obstacle);
	for (const struct certificate_api *api = cluster->apis; api < cluster->apis + API_COUNT; api++)
		if (api->error != NULL)
			buf_printf(&text, "; cannot use %s: %s", api->resource, api->error);
	if (text.len == 0)
		return CODE_OK;
	return err_set(err, oldest != NULL ? JOB_CRITICAL : CODE_UNAVAILABLE, "%s", buf_text(&text) + 2);
}

void pod_certificates_fill_gauges(struct pod_certificates *self)
{
	for (size_t i = 0; self != NULL && i < self->n_clusters; i++) {
		struct signer_cluster *cluster = &self->clusters[i];
		const char *name = cluster->config->name;
		const struct pod_request *oldest;

		pthread_mutex_lock(&cluster->lock);
		metric_set(
			metric_get(METRIC_GAUGE, NAME "_pod_certificates_pending", METRIC_LABELS({ "cluster", name })),
			(double)count_blocked(cluster, &oldest));
		for (const struct certificate_api *api = cluster->apis; api < cluster->apis + API_COUNT; api++)
			metric_set(metric_get(METRIC_GAUGE, NAME "_pod_certificates_api_failing",
					      METRIC_LABELS({ "cluster", name }, { "resource", api->resource })),
				   api->error != NULL);
		pthread_mutex_unlock(&cluster->lock);
	}
}

/* --- explain --- */

struct question {
	struct call *call;
	const char *id, *namespace, *account;
	Pb__ClusterPods *out;
};

static void add_obstacle(const struct question *q, const struct signer_cluster *cluster, const char *pod_name,
			 const char *reason)
{
	Pb__ClusterPod *pod = pb_new(&pb__cluster_pod__descriptor, q->call->arena);

	pod->cluster = cluster->config->name;
	pod->namespace_ = q->namespace;
	pod->name = arena_strdup(q->call->arena, pod_name);
	pod->reason = arena_strdup(q->call->arena, reason);
	q->out->pending_certificates[q->out->n_pending_certificates++] = pod;
}

/* Adds at most NAMED_MAX obstacles. One without a pod name applies to all pods. */
static void explain_cluster(const struct question *q, struct signer_cluster *cluster)
{
	bool is_listed = strings_have(&cluster->config->namespaces, q->namespace);
	size_t limit = q->out->n_pending_certificates + NAMED_MAX;
	const Pb__Entry *entry;

	if (is_listed)
		q->out->certificate_clusters[q->out->n_certificate_clusters++] = cluster->config->name;
	if (is_listed && pod_identity_check(q->call, cluster, q->id, &entry) != CODE_OK) {
		add_obstacle(q, cluster, "", q->call->err->text);
		return;
	}
	pthread_mutex_lock(&cluster->lock);
	if (is_listed && cluster->apis[API_REQUESTS].error != NULL)
		add_obstacle(q, cluster, "", api_problem(cluster, API_REQUESTS, q->call->arena));
	LIST_FOR (at, &cluster->all) {
		const struct pod_request *request = LIST_ITEM(at, struct pod_request, in_all);

		if (request->obstacle != NULL && q->out->n_pending_certificates < limit &&
		    strcmp(request->field[PCR_NAMESPACE], q->namespace) == 0 &&
		    strcmp(request->field[PCR_ACCOUNT], q->account) == 0)
			add_obstacle(q, cluster, request->field[PCR_POD], request->obstacle);
	}
	pthread_mutex_unlock(&cluster->lock);
}

void pod_certificates_explain(struct call *call, const char *path, Pb__ClusterPods *out)
{
	struct pod_certificates *self = call->server->pod_certificates;
	struct question q = { call, id_join(call->server->td, path, call->arena), .out = out };
	char *rest;

	if (self == NULL || strncmp(path, "/ns/", 4) != 0)
		return;
	rest = arena_strdup(call->arena, path + 4);
	q.namespace = strsep(&rest, "/");
	if (rest == NULL || strncmp(rest, "sa/", 3) != 0 || strchr(rest + 3, '/') != NULL)
		return;
	q.account = rest + 3;
	out->n_certificate_clusters = out->n_pending_certificates = 0;
	out->certificate_clusters = arena_alloc(call->arena, self->n_clusters * sizeof *out->certificate_clusters);
	out->pending_certificates =
		arena_alloc(call->arena, self->n_clusters * NAMED_MAX * sizeof *out->pending_certificates);
	for (size_t i = 0; i < self->n_clusters; i++)
		explain_cluster(&q, &self->clusters[i]);
}
