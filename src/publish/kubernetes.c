/* SPDX-License-Identifier: Apache-2.0 */
/* The reads that "k8sbundle" and "k8s_configmap" share. */
#include "publish/kubernetes.h"

#include <string.h>

const char *publish_resource_version(const struct publish_attempt *attempt, const struct json *object)
{
	return attempt->is_conditional ? kube_text(json_get(object, "metadata"), "resourceVersion") : NULL;
}

bool publish_is_in_config_map(struct publish_attempt *attempt, const struct kube *kube, const char *path,
			      const char *key, const char **version)
{
	const struct kube_request request = { .method = "GET", .path = path, .timeout_ms = PUBLISH_READ_MS };
	const struct json *object = NULL;
	const char *found;
	int status;

	*version = NULL;
	if (kube_ask(attempt->fetcher, kube, &request, attempt->arena, &object, &status, NULL) != CODE_OK &&
	    status != 404)
		return false;
	*version = publish_resource_version(attempt, object);
	found = kube_text(json_get(object, "data"), key);
	return publish_is_there(attempt, (struct span){ (const uint8_t *)found, found == NULL ? 0 : strlen(found) });
}
