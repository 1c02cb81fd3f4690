/* SPDX-License-Identifier: Apache-2.0 */
/* What the publishers and the Notifier for Kubernetes share. */
#include "publish/kubernetes.h"

#include "base/fault.h"
#include "kube/kube_check.h"

#include <string.h>

enum { APPLY_MS = 30 * 1000 };

enum code publish_find_kube(const char *kubeconfig_path, struct arena *arena, struct kube **out, struct err *err)
{
	enum code rc = kube_find(kubeconfig_path, arena, out, err);

	if (rc == CODE_OK || kubeconfig_path != NULL)
		return rc;
	return err_set(err, rc, "%s; set kubeconfig_path if the server runs outside a pod", err->text);
}

enum code publish_check_kube(const char *cluster, const char *kubeconfig_path, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct kube *kube;
	enum code rc = publish_find_kube(kubeconfig_path, arena, &kube, err);

	if (rc == CODE_OK)
		rc = kube_check_expiry(kube, err);
	return rc == CODE_OK ? rc : err_wrap(err, rc, "cluster \"%s\"", cluster);
}

enum code publish_check_clusters(struct check *c, const char *plugin, const struct blocks *clusters,
				 const struct section *section, struct err *err)
{
	const char *twice = labelled_twice(clusters, section);

	if (clusters->n == 0)
		NOTE(c, LOG_WARN, "No clusters configured, bundle will not be published", KV("plugin", plugin));
	if (twice != NULL)
		return WRONG(err, "cluster %s is configured twice; give each cluster a unique name",
			     go_quoted(c->arena, twice));
	return CODE_OK;
}

const char *publish_resource_version(const struct publish_attempt *attempt, const struct json *object)
{
	return attempt->is_conditional ? kube_text(json_get(object, "metadata"), "resourceVersion") : NULL;
}

enum code publish_read_field(struct publish_attempt *attempt, const struct kube *kube, const char *path,
			     const char *parent, const char *key, const char **version, struct err *err)
{
	const struct kube_request request = { .method = "GET", .path = path, .timeout_ms = PUBLISH_READ_MS };
	const struct json *object = NULL;
	const char *found;
	int status;
	enum code rc = kube_ask(attempt->fetcher, kube, &request, attempt->arena, &object, &status, err);

	if (rc != CODE_OK && status < 300) /* no response, or an unusable one */
		return rc;
	*version = publish_resource_version(attempt, object);
	found = json_text_of(json_get(object, parent), key);
	return publish_note_read(attempt, status, (struct span){ (const uint8_t *)found, strlen(found) }, err);
}

static const char *remedy(int status, const char *permission, struct arena *arena)
{
	switch (status) {
	case 401:
		return "; the cluster rejected the token or client certificate";
	case 403:
		return arena_printf(arena, "; the account's role needs %s", permission);
	case 409:
		return "; to repair a key that others have changed, the account's role needs the verb \"get\"";
	default:
		return "";
	}
}

enum code publish_apply(struct publish_attempt *attempt, const struct kube *kube, const struct publish_apply *apply,
			struct err *err)
{
	/* Whoever patches a field becomes its manager, and only force takes it back. If the field cannot be read, its
	 * manager is the only sign that it belongs to someone else. */
	const struct kube_request request = {
		.method = "PATCH",
		.path = arena_printf(attempt->arena, "%s?fieldManager=spire-bundlepublisher-%s&force=%s", apply->path,
				     apply->plugin, attempt->has_read ? "true" : "false"),
		.type = "application/apply-patch+yaml",
		.body = { (const uint8_t *)apply->body, strlen(apply->body) },
		.timeout_ms = fault_number("configmap.apply_ms", APPLY_MS),
	};
	int status;
	enum code rc = kube_ask(attempt->fetcher, kube, &request, attempt->arena, NULL, &status, err);

	attempt->has_conflict = status == 409 && apply->has_version;
	if (rc == CODE_OK || status <= 0)
		return rc;
	return err_set(err, rc, "status %d: %s%s", status, err->text,
		       remedy(status, apply->permission, attempt->arena));
}
