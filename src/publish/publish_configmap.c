/* SPDX-License-Identifier: Apache-2.0 */
/* BundlePublisher "k8s_configmap": a key of a ConfigMap, by server-side apply. */
#include "base/json_writer.h"
#include "base/span_text.h"
#include "config/plugin.h"
#include "publish/kubernetes.h"

struct map {
	bool there;
	const char *cluster; /* the label */
	const char *name, *key, *namespace, *format, *refresh_hint;
	const char *kubeconfig_path; /* NULL: the pod's own service account */
};

static const struct option map_options[] = {
	OPT(STRING, map, name, "configmap_name", NULL,
	    "Name of the ConfigMap, which is created if it does not exist. Required"),
	OPT(STRING, map, key, "configmap_key", NULL, "ConfigMap key to write the bundle to. Required"),
	OPT(STRING, map, namespace, "namespace", NULL, "Namespace of the ConfigMap. Required"),
	OPT(STRING, map, kubeconfig_path, "kubeconfig_path", NULL,
	    "Path to a kubeconfig file for the cluster. Default: the pod's service account"),
	OPT(STRING, map, format, "format", NULL, "Bundle format: `spiffe`, `jwks`, `oidc_jwks` or `pem`. Required"),
	OPT(STRING, map, refresh_hint, "refresh_hint", NULL,
	    "Refresh hint to publish instead of the bundle's own (a duration)"),
	END,
};
static const struct section section_map = { .size = sizeof(struct map), .options = map_options };

struct clusters {
	struct blocks maps; /* struct map */
};

static const struct option options[] = {
	BLOCK(LABELLED, clusters, maps, "clusters", &section_map,
	      "Kubernetes clusters to publish to, by name. Each block describes one ConfigMap"),
	END,
};

/* What is applied: the ConfigMap with nothing but this key. */
static void write_body(const struct map *map, const char *document, const char *version, struct buf *out)
{
	json_write_object(out, J_STR("kind", "ConfigMap"), J_STR("apiVersion", "v1"),
			  J_OBJECT("metadata", J_STR("name", map->name), J_STR("namespace", map->namespace),
				   J_OPT("resourceVersion", version)),
			  J_OBJECT("data", J_STR(map->key, document)));
}

static enum code apply(struct publish_attempt *attempt, const struct map *map, struct err *err)
{
	struct publish_apply request = { .plugin = "k8s_configmap",
					 .path = kube_path(map->namespace, "configmaps", map->name, attempt->arena),
					 .permission = "the verbs \"patch\" and \"create\" on configmaps" };
	OWN_BUF body = { 0 };
	const char *version;
	struct kube *kube;

	TRY(publish_find_kube(map->kubeconfig_path, attempt->arena, &kube, err));
	TRY(publish_read_field(attempt, kube, request.path, "data", map->key, &version, err));
	if (publish_is_there(attempt))
		return CODE_OK;
	TRY(publish_confirm(attempt, err));
	write_body(map, span_text(attempt->document, attempt->arena), version, &body);
	request.body = buf_text(&body);
	request.has_version = version != NULL;
	return publish_apply(attempt, kube, &request, err);
}

static enum code look(const void *at, struct err *err)
{
	const struct map *map = at;

	return publish_check_kube(map->cluster, map->kubeconfig_path, err);
}

static enum code put(struct publish_attempt *attempt, const void *at, struct err *err)
{
	const struct map *map = at;
	enum code rc = apply(attempt, map, err);

	if (rc == CODE_OK || rc == CODE_CANCELLED)
		return rc;
	return err_wrap(err, rc, "failed to apply ConfigMap for cluster \"%s\"", map->cluster);
}

static enum code check_map(struct check *c, const struct map *map, struct err *err)
{
	struct publish_place place = { .plugin = "k8s_configmap", .put = put, .look = look, .at = map };
	const char *where = arena_printf(c->arena, "cluster %s", go_quoted(c->arena, map->cluster));
	const struct {
		const char *value, *what;
	} required[] = { { map->format, "bundle format" },
			 { map->namespace, "namespace" },
			 { map->name, "configmap name" },
			 { map->key, "configmap key" } };

	for (size_t i = 0; i < sizeof required / sizeof required[0]; i++)
		if (required[i].value == NULL)
			return WRONG(err, "missing %s in %s", required[i].what, where);
	TRY(publish_read_format(c, where, map->format, &place.format, err));
	TRY(publish_read_hint(arena_printf(c->arena, " from %s", where), map->refresh_hint, &place.refresh_hint_s,
			      err));
	publish_add(c, &place);
	return CODE_OK;
}

static enum code check(struct check *c, void *data, struct err *err)
{
	const struct clusters *clusters = data;
	const struct map *maps = clusters->maps.items;

	for (size_t i = 0; i < clusters->maps.n; i++)
		TRY(check_map(c, &maps[i], err));
	return publish_check_clusters(c, "k8s_configmap", &clusters->maps, &section_map, err);
}

PLUGIN(publish_configmap) = {
	.type = "BundlePublisher",
	.name = "k8s_configmap",
	.keys = { .size = sizeof(struct clusters), .options = options },
	.check = check,
};
