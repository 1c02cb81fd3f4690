/* SPDX-License-Identifier: Apache-2.0 */
/* The kubelet's pod list. The input is the JSON document.
 *
 * The selectors do not depend on how the bytes arrive, and their memory is linear in the input. A container gets the
 * selectors of exactly one pod, and never those of another pod than its cgroup names. */
#include "agent/attest/pod_list.h"
#include "base/gojson.h"
#include "fuzz/input.h"

enum { CONTAINERS_MAX = 8 };

static enum code read_list(struct span bytes, size_t longest, struct pod_list *list)
{
	struct input_stream stream = input_stream(bytes, longest);
	struct err err = { 0 };
	enum code rc = pod_list_read(list, (struct io_reader){ input_stream_read, &stream }, &err);

	assert(rc == CODE_OK || err.text[0] != '\0');
	assert(arena_used(list->arena) <= 32 * bytes.len);
	return rc;
}

static enum code check_container(const struct pod_list lists[2], const struct container *container)
{
	OWN_BUF whole = { 0 }, split = { 0 };
	enum code rc = pod_list_select(&lists[0], container, &whole, NULL);
	size_t uids = 0, names = 0;

	assert(pod_list_select(&lists[1], container, &split, NULL) == rc);
	assert(input_equal(buf_span(&whole), buf_span(&split)));
	if (rc != CODE_OK)
		return rc;
	TEXTS_FOR (selector, buf_text(&whole)) {
		assert(strncmp(selector, "k8s:", 4) == 0);
		names += strncmp(selector, "k8s:container-name:", 19) == 0;
		if (strncmp(selector, "k8s:pod-uid:", 12) == 0) {
			assert(container->pod[0] == '\0' || strcmp(selector + 12, container->pod) == 0);
			uids++;
		}
	}
	assert(uids == 1 && names == !lists[0].without_containers);
	return rc;
}

/* Looks up the first container of the pod with its own pod UID, with none, and with that of the first pod. */
static void check_pod(const struct pod_list lists[2], const struct json *pod, const struct json *first_pod)
{
	const struct json *status = json_first(json_get(pod, "status"), "containerStatuses", JSON_ARRAY);
	const char *id = strstr(json_text_of(status, "containerID"), "://");
	const char *uid = json_text_of(json_get(pod, "metadata"), "uid");
	struct container container = { 0 };

	if (id == NULL || strlen(id + 3) >= sizeof container.id || uid[0] == '\0' ||
	    strlen(uid) >= sizeof container.pod)
		return;
	snprintf(container.id, sizeof container.id, "%s", id + 3);
	assert(check_container(lists, &container) != CODE_NOT_FOUND);
	snprintf(container.pod, sizeof container.pod, "%s", uid);
	assert(check_container(lists, &container) != CODE_NOT_FOUND);
	snprintf(container.pod, sizeof container.pod, "%s", json_text_of(json_get(first_pod, "metadata"), "uid"));
	check_container(lists, &container);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(arena) whole = arena_new();
	OWN_STRUCT(arena) split = arena_new();
	struct pod_list lists[2] = { { .arena = whole }, { .arena = split } };
	const struct json *document, *first;
	enum code rc;
	size_t n = 0;

	lists[0].without_containers = lists[1].without_containers = size % 4 == 0;
	rc = read_list((struct span){ data, size }, 0, &lists[0]);
	assert(read_list((struct span){ data, size }, 1 + size % 64, &lists[1]) == rc);
	assert(json_parse((const char *)data, size, arena, &document, &(struct err){ 0 }) == rc);
	first = rc == CODE_OK ? json_first(document, "items", JSON_ARRAY) : NULL;
	for (const struct json *pod = first; pod != NULL && n++ < CONTAINERS_MAX; pod = pod->next)
		check_pod(lists, pod, first);
	return 0;
}
