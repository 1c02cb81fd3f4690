/* SPDX-License-Identifier: Apache-2.0 */
/* Each Kubernetes cluster has its own tasks, so an API server that hangs delays no other cluster. */
#include "pod_certificates/inside.h"

#include "base/clock.h"
#include "base/job.h"
#include "base/task.h"
#include "kube/kube_objects.h"

#include <stdio.h>
#include <stdlib.h>

enum { WORKERS = 8, BUNDLES_MS = 200, CHECK_MS = 1000, CALL_MS = 30 * 1000, WARN_EVERY_MS = 5 * 60 * 1000 };

struct call signer_call(const struct signer_cluster *cluster, struct arena *arena)
{
	return (struct call){ .server = cluster->api->server,
			      .api = cluster->api,
			      .arena = arena,
			      .caller = arena_zalloc(arena, sizeof(struct caller)),
			      .request_id = "",
			      .deadline_ms = clock_mono_ms() + CALL_MS };
}

enum code signer_find_version(struct certificate_api *api, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct kube_asking asking = { api->follow.fetcher, NULL, arena, clock_mono_ms() + KUBE_TIMEOUT_MS };
	struct kube *kube;

	TRY(kube_find(api->follow.kubeconfig, arena, &kube, err));
	asking.kube = kube;
	TRY(kube_certificates_version(&asking, api->resource, &api->version, err));
	snprintf(api->path, sizeof api->path, "/apis/" CERTIFICATES_GROUP "/%s/%s", api->version, api->resource);
	return CODE_OK;
}

void signer_set_text(struct signer_cluster *cluster, char **slot, const char *text)
{
	pthread_mutex_lock(&cluster->lock);
	free(*slot);
	*slot = text == NULL ? NULL : xstrdup(text);
	pthread_mutex_unlock(&cluster->lock);
}

void signer_set_error(struct signer_cluster *cluster, struct certificate_api *api, const char *error)
{
	if (error != NULL && log_is_due(&api->warned_ms, WARN_EVERY_MS))
		log_warn("Cannot use a Kubernetes API for Pod Certificates", KV("cluster", cluster->config->name),
			 KV("resource", api->resource), KV("error", error));
	signer_set_text(cluster, &api->error, error);
}

static void cluster_init(struct pod_certificates *self, struct signer_cluster *cluster)
{
	cluster->api = &self->api;
	cluster->apis[API_REQUESTS].resource = "podcertificaterequests";
	cluster->apis[API_BUNDLES].resource = "clustertrustbundles";
	for (struct certificate_api *api = cluster->apis; api < cluster->apis + API_COUNT; api++)
		api->follow = (struct kube_follow){ .fetcher = self->api.fetcher,
						    .kubeconfig = cluster->config->kube_config_file,
						    .path = api->path,
						    .selector = buf_text(&self->selector) };
	pthread_mutex_init(&cluster->lock, NULL);
	list_init(&cluster->all);
	list_init(&cluster->fresh);
	list_init(&cluster->retry);
	condition_init(&cluster->work);
}

enum code pod_certificates_new(struct server *server, struct pod_certificates **out, struct err *err)
{
	const struct config_pod_certificates *block = server->config->pod_certificates;
	struct pod_certificates *self;
	struct reader *reader;

	*out = NULL;
	if (block == NULL)
		return CODE_OK;
	TRY(replica_reader(server->replica, &reader, err));
	self = xcalloc(1, sizeof *self + block->clusters.n * sizeof *self->clusters);
	self->api.server = server;
	self->api.reader = reader;
	self->api.loop = loop_new("certificates");
	self->api.fetcher = fetcher_new(self->api.loop);
	buf_printf(&self->selector, "spec.signerName=%s", block->signer_name);
	self->n_clusters = block->clusters.n;
	for (size_t i = 0; i < self->n_clusters; i++) {
		self->clusters[i].block = block;
		self->clusters[i].config = (const struct config_certificate_cluster *)block->clusters.items + i;
		cluster_init(self, &self->clusters[i]);
	}
	*out = self;
	return CODE_OK;
}

void pod_certificates_start(struct pod_certificates *self)
{
	if (self == NULL)
		return;
	for (size_t i = 0; i < self->n_clusters; i++) {
		struct signer_cluster *cluster = &self->clusters[i];
		OWN_BUF subject = { 0 };

		buf_printf(&subject, "the trust bundles of cluster %s", cluster->config->name);
		job_start(self->api.loop, &(struct job_plan){ PROBLEM_KUBERNETES_FAILING, buf_text(&subject),
							      trust_bundles_reconcile, cluster, BUNDLES_MS });
		job_start(self->api.loop, &(struct job_plan){ PROBLEM_POD_CERTIFICATES, cluster->config->name,
							      signer_check, cluster, CHECK_MS });
		task_spawn(self->api.loop, "watch certificate requests", pod_requests_watch, cluster);
		for (int k = 0; k < WORKERS; k++)
			task_spawn(self->api.loop, "sign pod certificates", pod_requests_work, cluster);
	}
	self->started = true;
	loop_start(self->api.loop);
}

void pod_certificates_stop(struct pod_certificates *self)
{
	if (self == NULL || !self->started)
		return;
	loop_stop(self->api.loop);
	loop_join(self->api.loop);
	self->started = false;
}

void pod_certificates_free(struct pod_certificates *self)
{
	if (self == NULL)
		return;
	pod_certificates_stop(self);
	loop_free(self->api.loop);
	fetcher_free(self->api.fetcher);
	reader_close(self->api.reader);
	for (size_t i = 0; i < self->n_clusters; i++) {
		for (int k = 0; k < API_COUNT; k++)
			free(self->clusters[i].apis[k].error);
		pthread_mutex_destroy(&self->clusters[i].lock);
	}
	buf_done(&self->selector);
	free(self);
}
