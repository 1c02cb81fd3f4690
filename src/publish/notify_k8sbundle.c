/* SPDX-License-Identifier: Apache-2.0 */
/* Notifier "k8sbundle": the X.509 authorities in a ConfigMap, from which agents begin, and as caBundle of the webhooks and API services
 * that carry a label. Those are looked for again and again: one may be new, or somebody has put an old file of his in place. */
#include "base/gojson.h"
#include "base/json_writer.h"
#include "base/span_text.h"
#include "base/url.h"
#include "config/plugin.h"
#include "kube/kube_check.h"
#include "publish/kubernetes.h"

#include <string.h>

enum { ASK_MS = 30 * 1000, AGAIN_MS = 10 * 1000 };

struct cluster {
	const char *namespace, *config_map, *config_map_key, *webhook_label, *api_service_label;
	const char *kubeconfig; /* NULL: the pod's own service account */
};

struct keys {
	struct cluster own;
	struct blocks clusters; /* struct cluster */
};

#define CLUSTER_KEYS(of, at)                                                                                           \
	OPT(STRING, of, at namespace, "namespace", NULL, "Namespace of the ConfigMap. Default: `spire`"),           \
	OPT(STRING, of, at config_map, "config_map", NULL,                                                             \
	    "Name of the ConfigMap, which must already exist. Default: `spire-bundle`"),                            \
	OPT(STRING, of, at config_map_key, "config_map_key", NULL,                                                     \
	    "ConfigMap key to write the CA certificates (PEM) to. Default: `bundle.crt`"),                          \
	OPT(STRING, of, at webhook_label, "webhook_label", NULL,                                                       \
	    "Also update `caBundle` in webhook configurations that have this label set to `true`"),                    \
	OPT(STRING, of, at api_service_label, "api_service_label", NULL,                                               \
	    "Also update `caBundle` in API services that have this label set to `true`"),                              \
	OPT(STRING, of, at kubeconfig, "kube_config_file_path", NULL,                                                  \
	    "Path to a kubeconfig file for the cluster. Default: the pod's service account")

static const struct option cluster_options[] = { CLUSTER_KEYS(cluster, ), END };
static const struct section section_cluster = { .size = sizeof(struct cluster), .options = cluster_options };
static const struct option options[] = {
	CLUSTER_KEYS(keys, own.),
	BLOCK(BLOCKS, keys, clusters, "clusters", &section_cluster,
	      "Additional clusters to update. Each cluster must set `kube_config_file_path`"),
	END,
};

/* One way through a cluster. */
struct round {
	struct publish_attempt *attempt;
	const struct cluster *cluster;
	struct kube *kube;
	struct arena *arena;
	const char *pem, *base64;
};

static const char *rights(int status)
{
	return status == 403 ? "; the account's role needs the verb \"patch\" on this resource, and \"list\" on "
			       "resources selected by label"
			     : "";
}

static enum code ask(const struct round *r, const struct kube_request *request, const struct json **answer, int *status,
		     struct err *err)
{
	enum code rc = kube_ask(r->attempt->fetcher, r->kube, request, r->arena, answer, status, err);

	if (rc == CODE_OK || *status <= 0)
		return rc;
	return err_set(err, rc, "%s: status %d: %s%s", request->path, *status, err->text, rights(*status));
}

/* `members` are those of the patch. `version` is its precondition, or NULL. */
static enum code patch(const struct round *r, const char *type, const char *path, const char *version,
		       struct buf *members, struct err *err)
{
	struct kube_request request = {
		.method = "PATCH", .path = path, .type = type, .repeats_conflict = version == NULL, .timeout_ms = ASK_MS
	};
	OWN_BUF body = { 0 };
	int status;
	enum code rc;

	json_write_object(&body, J_IF(version != NULL, J_OBJECT("metadata", J_STR("resourceVersion", version))),
			  J_FROM(members));
	request.body = buf_span(&body);
	rc = ask(r, &request, NULL, &status, err);
	r->attempt->has_conflict |= status == 409 && version != NULL;
	return rc;
}

static const char *path_of(const struct round *r, const char *above, const char *name)
{
	OWN_BUF path = { 0 };

	buf_puts(&path, above);
	buf_put(&path, '/');
	url_escape(&path, name, "");
	return arena_strdup(r->arena, buf_text(&path));
}

static enum code put_config_map(const struct round *r, struct err *err)
{
	const char *path = kube_path(r->cluster->namespace, "configmaps", r->cluster->config_map, r->arena);
	const char *version;
	OWN_BUF members = { 0 };

	TRY(publish_read_field(r->attempt, r->kube, path, "data", r->cluster->config_map_key, &version, err));
	if (publish_is_there(r->attempt))
		return CODE_OK;
	TRY(publish_confirm(r->attempt, err));
	json_write(&members, J_OBJECT("data", J_STR(r->cluster->config_map_key, r->pem)));
	return patch(r, "application/merge-patch+json", path, version, &members, err);
}

/* --- what has a label --- */

static bool is_ours(const struct round *r, const struct json *holder)
{
	const char *there = kube_text(holder, "caBundle");

	return there != NULL && strcmp(there, r->base64) == 0;
}

/* False: each has it already. Webhooks are told apart by their names. */
static bool write_webhooks(const struct round *r, const struct json *object, struct buf *members)
{
	const struct json *hooks = json_get(object, "webhooks");
	OWN_BUF stale = { 0 };

	for (const struct json *hook = hooks == NULL ? NULL : hooks->first; hook != NULL; hook = hook->next) {
		const char *name = kube_text(hook, "name");

		if (name != NULL && !is_ours(r, json_get(hook, "clientConfig")))
			json_write_object(&stale, J_STR("name", name),
					  J_OBJECT("clientConfig", J_STR("caBundle", r->base64)));
	}
	json_write(members, J_ARRAY("webhooks", J_FROM(&stale)));
	return stale.len > 0;
}

static bool write_api_service(const struct round *r, const struct json *object, struct buf *members)
{
	json_write(members, J_OBJECT("spec", J_STR("caBundle", r->base64)));
	return !is_ours(r, json_get(object, "spec"));
}

/* A kind of objects, and how one gets our authorities. */
struct kind {
	const char *path, *patch_type;
	bool (*write)(const struct round *r, const struct json *object, struct buf *members);
};
static const struct kind webhooks[] = {
	{ "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations", "application/strategic-merge-patch+json", write_webhooks },
	{ "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations", "application/strategic-merge-patch+json", write_webhooks },
};
static const struct kind api_services = { "/apis/apiregistration.k8s.io/v1/apiservices", "application/merge-patch+json", write_api_service };

static enum code may_replace(const struct round *r, const struct json *holder, struct err *err)
{
	const char *base64 = json_text_of(holder, "caBundle");
	OWN_BUF found = { 0 };

	buf_unbase64(&found, base64, strlen(base64), 0); /* the API server accepts only valid base64 */
	return publish_may_replace(r->attempt, buf_span(&found), err);
}

/* `object` is a webhook configuration or an API service. */
static enum code check_ownership(const struct round *r, const struct json *object, struct err *err)
{
	for (const struct json *hook = json_first(object, "webhooks", JSON_ARRAY); hook != NULL; hook = hook->next)
		TRY(may_replace(r, json_get(hook, "clientConfig"), err));
	return may_replace(r, json_get(object, "spec"), err);
}

/* One that cannot be changed holds up no other. */
static enum code put_labelled(const struct round *r, const struct kind *kind, const char *label, struct err *err)
{
	const struct json *answer, *items;
	OWN_BUF path = { 0 };
	struct kube_request list = { .method = "GET", .timeout_ms = ASK_MS };
	struct err first = { 0 };
	int status;

	buf_printf(&path, "%s?labelSelector=", kind->path);
	url_escape(&path, label, "");
	buf_puts(&path, "%3Dtrue");
	list.path = buf_text(&path);
	TRY(ask(r, &list, &answer, &status, err));
	items = json_get(answer, "items");
	for (const struct json *item = items == NULL ? NULL : items->first; item != NULL; item = item->next) {
		const char *name = kube_text(json_get(item, "metadata"), "name");
		const char *version = publish_resource_version(r->attempt, item);
		OWN_BUF members = { 0 };
		struct err why = { 0 };
		enum code rc;

		if (name == NULL || !kind->write(r, item, &members))
			continue;
		TRY(publish_confirm(r->attempt, err));
		if (check_ownership(r, item, &why) != CODE_OK)
			rc = err_wrap(&why, why.code, "%s", path_of(r, kind->path, name));
		else
			rc = patch(r, kind->patch_type, path_of(r, kind->path, name), version, &members, &why);
		if (rc != CODE_OK && first.code == CODE_OK)
			first = why;
	}
	return first.code == CODE_OK ? CODE_OK : err_set(err, first.code, "%s", first.text);
}

/* --- a place --- */

static enum code put(struct publish_attempt *attempt, const void *at, struct err *err)
{
	struct round r = { .attempt = attempt, .cluster = at, .arena = attempt->arena };
	OWN_BUF base64 = { 0 };

	TRY(kube_find(r.cluster->kubeconfig, r.arena, &r.kube, err));
	r.pem = span_text(attempt->document, r.arena);
	buf_base64(&base64, attempt->document.data, attempt->document.len, 0);
	r.base64 = buf_text(&base64);
	TRY(put_config_map(&r, err));
	for (size_t i = 0; r.cluster->webhook_label != NULL && i < 2; i++)
		TRY(put_labelled(&r, &webhooks[i], r.cluster->webhook_label, err));
	return r.cluster->api_service_label == NULL ? CODE_OK : put_labelled(&r, &api_services, r.cluster->api_service_label, err);
}

static enum code look(const void *at, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct cluster *cluster = at;
	struct kube *kube;

	TRY(kube_find(cluster->kubeconfig, arena, &kube, err));
	return kube_check_expiry(kube, err);
}

static void add(struct check *c, struct cluster *cluster)
{
	bool labelled = cluster->webhook_label != NULL || cluster->api_service_label != NULL;
	const struct publish_place place = {
		.plugin = "k8sbundle", .put = put, .look = look, .at = cluster, .format = PUBLISH_PEM, .notifies = true, .again_ms = labelled ? AGAIN_MS : 0,
	};

	if (cluster->namespace == NULL)
		cluster->namespace = "spire";
	if (cluster->config_map == NULL)
		cluster->config_map = "spire-bundle";
	if (cluster->config_map_key == NULL)
		cluster->config_map_key = "bundle.crt";
	publish_add(c, &place);
}

static bool is_empty(const struct cluster *cluster)
{
	return cluster->namespace == NULL && cluster->config_map == NULL && cluster->config_map_key == NULL && cluster->webhook_label == NULL &&
	       cluster->api_service_label == NULL && cluster->kubeconfig == NULL;
}

/* The keys beside `clusters` name one more cluster; without either it is the pod's own. */
static enum code check(struct check *c, void *data, struct err *err)
{
	struct keys *keys = data;
	struct cluster *clusters = keys->clusters.items;

	if (keys->clusters.n == 0 || !is_empty(&keys->own))
		add(c, &keys->own);
	for (size_t i = 0; i < keys->clusters.n; i++) {
		if (clusters[i].kubeconfig == NULL)
			return WRONG(err, "cluster configuration is missing kube_config_file_path");
		add(c, &clusters[i]);
	}
	return CODE_OK;
}

PLUGIN(notify_k8sbundle) = {
	.type = "Notifier",
	.name = "k8sbundle",
	.keys = { .size = sizeof(struct keys), .options = options },
	.check = check,
};
