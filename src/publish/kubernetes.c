/* SPDX-License-Identifier: Apache-2.0 */
/* The reads that "k8sbundle" and "k8s_configmap" share. */
#include "publish/kubernetes.h"

#include <string.h>

const char *publish_resource_version(const struct publish_attempt *attempt, const struct json *object)
{
	return attempt->is_conditional ? kube_text(json_get(object, "metadata"), "resourceVersion") : NULL;
}

enum code publish_read_config_map(struct publish_attempt *attempt, const struct kube *kube, const char *path,
				  const char *key, const char **version, struct err *err)
{
	const struct kube_request request = { .method = "GET", .path = path, .timeout_ms = PUBLISH_READ_MS };
	const struct json *object = NULL;
	const char *found;
	int status;
	enum code rc = kube_ask(attempt->fetcher, kube, &request, attempt->arena, &object, &status, err);

	if (rc != CODE_OK && status < 300) /* no response, or an unusable one */
		return rc;
	*version = publish_resource_version(attempt, object);
	found = json_text_of(json_get(object, "data"), key);
	return publish_note_read(attempt, status, (struct span){ (const uint8_t *)found, strlen(found) }, err);
}
