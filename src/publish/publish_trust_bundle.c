/* SPDX-License-Identifier: Apache-2.0 */
/* BundlePublisher "k8s_clustertrustbundle": the CAs as a ClusterTrustBundle, by server-side apply. The object gets no
 * managed-by label, because the signer of Pod Certificates deletes the labeled objects that it does not know. */
#include "base/clock.h"
#include "base/span_text.h"
#include "base/string_list.h"
#include "base/url.h"
#include "config/plugin.h"
#include "kube/kube_certificates.h"
#include "publish/kubernetes.h"

#include <string.h>

#define PLUGIN_NAME "k8s_clustertrustbundle"
#define RESOURCE "clustertrustbundles"

struct trust_bundle {
	bool there;
	const char *cluster; /* the label */
	const char *name;
	const char *signer_name;     /* may be NULL */
	const char *kubeconfig_path; /* NULL: the pod's own service account */
};

static const struct option bundle_options[] = {
	OPT(STRING, trust_bundle, name, "cluster_trust_bundle_name", NULL,
	    "Name of the ClusterTrustBundle, which is created if it does not exist. With the signer `example.org/ca`, "
	    "it must begin with `example.org:ca:`. Required"),
	OPT(STRING, trust_bundle, signer_name, "signer_name", NULL,
	    "Signer name of the ClusterTrustBundle. Kubernetes does not let you change it later"),
	OPT(STRING, trust_bundle, kubeconfig_path, "kubeconfig_path", NULL,
	    "Path to a kubeconfig file for the cluster. Default: the pod's service account"),
	END,
};
static const struct section section_bundle = { .size = sizeof(struct trust_bundle), .options = bundle_options };

struct clusters {
	struct blocks bundles; /* struct trust_bundle */
};

static const struct option options[] = {
	BLOCK(LABELLED, clusters, bundles, "clusters", &section_bundle,
	      "Kubernetes clusters to publish to, by name. Each block describes one ClusterTrustBundle"),
	END,
};

static const char *path_of(const struct kube_trust_bundle *object, struct arena *arena)
{
	OWN_BUF name = { 0 };

	url_escape(&name, object->name, ":");
	return arena_printf(arena, "/apis/" CERTIFICATES_GROUP "/%s/" RESOURCE "/%s", object->api_version,
			    buf_text(&name));
}

static enum code apply(struct publish_attempt *attempt, const struct trust_bundle *bundle, struct err *err)
{
	struct arena *arena = attempt->arena;
	struct kube_asking asking = { attempt->fetcher, NULL, arena, clock_mono_ms() + PUBLISH_READ_MS };
	struct kube_trust_bundle object = { .name = bundle->name,
					    .signer_name = bundle->signer_name,
					    .pem = span_text(attempt->document, arena) };
	struct publish_apply request = {
		.plugin = PLUGIN_NAME,
		.permission = "the verbs \"patch\" and \"create\" on " RESOURCE ", and \"attest\" on any signer_name",
	};
	struct kube *kube;

	TRY(publish_find_kube(bundle->kubeconfig_path, arena, &kube, err));
	asking.kube = kube;
	TRY(kube_certificates_version(&asking, RESOURCE, &object.api_version, err));
	request.path = path_of(&object, arena);
	TRY(publish_read_field(attempt, kube, request.path, "spec", "trustBundle", &object.resource_version, err));
	if (publish_is_there(attempt))
		return CODE_OK;
	TRY(publish_confirm(attempt, err));
	request.body = kube_trust_bundle_json(&object, arena);
	request.has_version = object.resource_version != NULL;
	return publish_apply(attempt, kube, &request, err);
}

static enum code put(struct publish_attempt *attempt, const void *at, struct err *err)
{
	const struct trust_bundle *bundle = at;
	/* An object cannot be empty, so it waits for the first CA. */
	enum code rc = attempt->document.len == 0 ? CODE_OK : apply(attempt, bundle, err);

	if (rc == CODE_OK || rc == CODE_CANCELLED)
		return rc;
	return err_wrap(err, rc, "failed to apply ClusterTrustBundle for cluster \"%s\"", bundle->cluster);
}

static enum code look(const void *at, struct err *err)
{
	const struct trust_bundle *bundle = at;

	return publish_check_kube(bundle->cluster, bundle->kubeconfig_path, err);
}

/* The API server has these rules. */
static enum code check_name(const struct trust_bundle *bundle, struct arena *arena, struct err *err)
{
	const char *cluster = go_quoted(arena, bundle->cluster), *prefix;

	if (bundle->name == NULL)
		return WRONG(err, "missing cluster_trust_bundle_name in cluster %s", cluster);
	if (bundle->signer_name == NULL) {
		if (strchr(bundle->name, ':') == NULL)
			return CODE_OK;
		return WRONG(err, "cluster_trust_bundle_name in cluster %s has a colon, so it needs a signer_name",
			     cluster);
	}
	prefix = arena_printf(arena, "%s:", string_replace(arena, bundle->signer_name, "/", ":"));
	if (strncmp(bundle->name, prefix, strlen(prefix)) == 0)
		return CODE_OK;
	return WRONG(err, "cluster_trust_bundle_name in cluster %s must begin with %s, to match signer_name", cluster,
		     go_quoted(arena, prefix));
}

static enum code check(struct check *c, void *data, struct err *err)
{
	const struct clusters *clusters = data;
	const struct trust_bundle *bundles = clusters->bundles.items;

	for (size_t i = 0; i < clusters->bundles.n; i++) {
		TRY(check_name(&bundles[i], c->arena, err));
		publish_add(c, &(struct publish_place){ .plugin = PLUGIN_NAME,
							.put = put,
							.look = look,
							.at = &bundles[i],
							.format = PUBLISH_DISTINCT_CAS });
	}
	return publish_check_clusters(c, PLUGIN_NAME, &clusters->bundles, &section_bundle, err);
}

PLUGIN(publish_trust_bundle) = {
	.type = "BundlePublisher",
	.name = PLUGIN_NAME,
	.keys = { .size = sizeof(struct clusters), .options = options },
	.check = check,
};
