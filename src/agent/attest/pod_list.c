/* SPDX-License-Identifier: Apache-2.0 */
#include "agent/attest/pod_list.h"

#include "base/gojson.h"

/* A pod, or a container of one. */
struct listed {
	const char *id;
	struct span selectors;
	struct listed *containers, *next;
	bool has_ephemeral; /* the pod has an ephemeral container that has not terminated */
};

static void keep(struct arena *arena, const char *id, struct buf *selectors, struct listed *containers, struct listed **first)
{
	const struct listed one = { arena_strdup(arena, id), { arena_memdup(arena, selectors->data, selectors->len), selectors->len }, containers, *first };

	*first = arena_memdup(arena, &one, sizeof one);
}

/* By tag and by digest; containers may have the same. */
static void add_images(struct buf *selectors, const char *kind, const struct json *status)
{
	for (int i = 0; i < 2; i++) {
		OWN_BUF one = { 0 };

		texts_add(&one, "k8s:%s-image:%s", kind, json_text_of(status, i == 0 ? "image" : "imageID"));
		if (!texts_have(buf_text(selectors), buf_text(&one)))
			buf_append(selectors, one.data, one.len);
	}
}

static void add_containers(struct arena *arena, const char *kind, const struct json *status, struct buf *of_pod, struct listed **containers)
{
	size_t n = 0;

	for (; status != NULL; status = status->next, n++) {
		const char *id = strstr(json_text_of(status, "containerID"), "://");
		OWN_BUF own = { 0 };

		add_images(of_pod, kind, status);
		if (id == NULL) /* it has not started */
			continue;
		texts_add(&own, "k8s:container-name:%s", json_text_of(status, "name"));
		add_images(&own, "container", status);
		keep(arena, id + strlen("://"), &own, NULL, containers);
	}
	texts_add(of_pod, "k8s:%s-image-count:%zu", kind, n);
}

static bool has_ephemeral(const struct json *spec, const struct json *status)
{
	const struct json *at;
	ptrdiff_t n = 0;

	for (at = json_first(spec, "ephemeralContainers", JSON_ARRAY); at != NULL; at = at->next)
		n++;
	for (at = json_first(status, "ephemeralContainerStatuses", JSON_ARRAY); at != NULL; at = at->next)
		n -= json_get(json_get(at, "state"), "terminated") != NULL;
	return n > 0;
}

static void add_pod(struct pod_list *list, const struct json *pod)
{
	const struct json *meta = json_get(pod, "metadata"), *spec = json_get(pod, "spec"), *status = json_get(pod, "status");
	const char *source = json_text_of(json_get(meta, "annotations"), "kubernetes.io/config.source");
	struct listed *containers = NULL;
	OWN_BUF own = { 0 };

	if (json_text_of(meta, "uid")[0] == '\0')
		return;
	texts_add(&own, "k8s:sa:%s", json_text_of(spec, "serviceAccountName"));
	texts_add(&own, "k8s:ns:%s", json_text_of(meta, "namespace"));
	texts_add(&own, "k8s:node-name:%s", json_text_of(spec, "nodeName"));
	texts_add(&own, "k8s:pod-uid:%s", json_text_of(meta, "uid"));
	texts_add(&own, "k8s:pod-name:%s", json_text_of(meta, "name"));
	add_containers(list->arena, "pod", json_first(status, "containerStatuses", JSON_ARRAY), &own, &containers);
	add_containers(list->arena, "pod-init", json_first(status, "initContainerStatuses", JSON_ARRAY), &own, &containers);
	for (const struct json *label = json_first(meta, "labels", JSON_OBJECT); label != NULL; label = label->next)
		if (label->kind == JSON_STRING)
			texts_add(&own, "k8s:pod-label:%s:%s", label->name, label->text);
	for (const struct json *owner = json_first(meta, "ownerReferences", JSON_ARRAY); owner != NULL; owner = owner->next) {
		texts_add(&own, "k8s:pod-owner:%s:%s", json_text_of(owner, "kind"), json_text_of(owner, "name"));
		texts_add(&own, "k8s:pod-owner-uid:%s:%s", json_text_of(owner, "kind"), json_text_of(owner, "uid"));
	}
	keep(list->arena, json_text_of(meta, "uid"), &own, containers, &list->pods);
	list->pods->has_ephemeral = has_ephemeral(spec, status);
	list->has_api_pods |= strcmp(source, "api") == 0;
}

static enum code on_pod(void *ctx, const struct json *pod, const struct json *items __attribute__((unused)),
			struct err *err __attribute__((unused)))
{
	struct pod_list *list = ctx;

	add_pod(list, pod);
	arena_free(list->pod_arena);
	list->pod_arena = arena_new();
	return CODE_OK;
}

enum code pod_list_read(struct pod_list *list, struct io_reader in, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct json *document;
	enum code rc;

	list->pod_arena = arena_new();
	rc = json_walk(&in, &(struct json_items){ "items", &list->pod_arena, on_pod, list }, arena, &document, err);
	arena_free(TAKE(list->pod_arena));
	return rc;
}

static const struct listed *find(const struct listed *at, const char *id)
{
	while (at != NULL && strcmp(at->id, id) != 0)
		at = at->next;
	return at;
}

bool pod_list_select_pod(const struct pod_list *list, const struct container *container, struct buf *selectors)
{
	const struct listed *pod = find(list->pods, container->pod);

	if (pod == NULL || pod->has_ephemeral)
		return false;
	buf_append(selectors, pod->selectors.data, pod->selectors.len);
	return true;
}

enum code pod_list_select(const struct pod_list *list, const struct container *container, struct buf *selectors, struct err *err)
{
	enum code rc = CODE_NOT_FOUND;

	for (const struct listed *pod = list->pods; pod != NULL; pod = pod->next) {
		bool is_named = strcmp(pod->id, container->pod) == 0;
		const struct listed *own = is_named || container->pod[0] == '\0' ? find(pod->containers, container->id) : NULL;

		if (own == NULL && !(is_named && list->without_containers))
			continue;
		if (rc == CODE_OK)
			return err_set(err, CODE_INTERNAL, "two pods found with same container Id");
		buf_append(selectors, pod->selectors.data, pod->selectors.len);
		if (own != NULL && !list->without_containers)
			buf_append(selectors, own->selectors.data, own->selectors.len);
		rc = CODE_OK;
	}
	return rc;
}
