/* SPDX-License-Identifier: Apache-2.0 */
#include "kube/kube_certificates.h"

#include "base/json_writer.h"

#include <string.h>

static bool has_resource(const struct json *list, const char *resource)
{
	for (const struct json *at = json_first(list, "resources", JSON_ARRAY); at != NULL; at = at->next)
		if (strcmp(json_text_of(at, "name"), resource) == 0)
			return true;
	return false;
}

enum code kube_certificates_version(struct kube_asking *asking, const char *resource, const char **out, struct err *err)
{
	static const char *const versions[] = { "v1", "v1beta1", "v1alpha1" };

	for (size_t i = 0; i < sizeof versions / sizeof *versions; i++) {
		const char *path = arena_printf(asking->arena, "/apis/" CERTIFICATES_GROUP "/%s", versions[i]);
		const struct json *list;
		enum code rc = kube_get(asking, path, &list, err);

		if (rc != CODE_OK && asking->status != 404)
			return rc;
		if (rc == CODE_OK && has_resource(list, resource)) {
			*out = versions[i];
			return CODE_OK;
		}
	}
	return err_set(err, CODE_UNIMPLEMENTED,
		       "the API server does not serve this resource; it needs Kubernetes 1.37, or 1.34 with feature "
		       "gates");
}

const char *kube_trust_bundle_json(const struct kube_trust_bundle *bundle, struct arena *arena)
{
	return json_object_text(
		arena, J_STR("apiVersion", arena_printf(arena, CERTIFICATES_GROUP "/%s", bundle->api_version)),
		J_STR("kind", "ClusterTrustBundle"),
		J_OBJECT("metadata", J_STR("name", bundle->name), J_OPT("resourceVersion", bundle->resource_version),
			 J_IF(bundle->managed_by != NULL,
			      J_OBJECT("labels", J_OPT(MANAGED_BY_LABEL, bundle->managed_by)))),
		J_OBJECT("spec", J_OPT("signerName", bundle->signer_name), J_STR("trustBundle", bundle->pem)));
}
