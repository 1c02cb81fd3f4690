/* SPDX-License-Identifier: Apache-2.0 */
#include "kube_bootstrap/statefulset.h"

#include "base/log.h"
#include "base/url.h"

#include <stdlib.h>
#include <string.h>

enum { ORDINAL_DIGITS = 9 };

int64_t statefulset_ordinal(const char *own, const char *name)
{
	const char *dash = strrchr(own, '-'), *digits;
	size_t n;

	if (dash == NULL || strncmp(own, name, (size_t)(dash - own) + 1) != 0)
		return -1;
	digits = name + (dash - own) + 1;
	n = strspn(digits, "0123456789");
	return n == 0 || n > ORDINAL_DIGITS || digits[n] != '\0' ? -1 : strtol(digits, NULL, 10);
}

bool statefulset_excludes(const struct statefulset *set, int64_t ordinal)
{
	return set->state == STATEFULSET_RUNNING && ordinal >= 0 &&
	       (ordinal < set->first || ordinal >= set->first + set->replicas);
}

enum code statefulset_get_pod(const struct pod *pod, const char *name, struct kube_asking *asking, struct kube_pod *out)
{
	struct err ignored = { 0 };
	struct kube *kube;

	TRY(kube_find(pod->config->cluster.kubernetes->kube_config_file, asking->arena, &kube, &ignored));
	asking->fetcher = pod->roll.fetcher;
	asking->kube = kube;
	return kube_get_pod(asking, pod->roll.namespace, name, out, &ignored);
}

static bool has_text(const struct json *object, const char *name, const char *value)
{
	const char *text = kube_text(object, name);

	return text != NULL && strcmp(text, value) == 0;
}

static bool is_terminating(const struct json *object)
{
	return kube_text(json_get(object, "metadata"), "deletionTimestamp") != NULL;
}

static bool is_ready(const struct json *pod)
{
	const struct json *conditions = json_get(json_get(pod, "status"), "conditions");

	for (const struct json *at = conditions == NULL ? NULL : conditions->first; at != NULL; at = at->next)
		if (has_text(at, "type", "Ready"))
			return has_text(at, "status", "True");
	return false;
}

enum pod_state statefulset_pod_state(const struct pod *pod, const char *name, int64_t deadline_ms)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct kube_asking asking = { .arena = arena, .deadline_ms = deadline_ms };
	struct kube_pod found;

	if (statefulset_get_pod(pod, name, &asking, &found) != CODE_OK)
		return asking.status == 404 ? POD_MISSING : POD_UNKNOWN;
	if (is_terminating(found.object))
		return POD_TERMINATING;
	return is_ready(found.object) ? POD_READY : POD_UNREADY;
}

/* Kubernetes stores these numbers as int32. */
static int64_t count_or(const struct json *object, const char *name, int64_t otherwise)
{
	const struct json *member = json_get(object, name);
	int64_t value;

	return member != NULL && json_int64(member, &value) && value >= 0 && value <= INT32_MAX ? value : otherwise;
}

/* NULL: no StatefulSet of Kubernetes itself controls the pod. OpenKruise, for example, has a kind of the same name. */
static const char *owner_name(const struct kube_pod *self)
{
	const struct json *owners = json_get(json_get(self->object, "metadata"), "ownerReferences");

	for (const struct json *at = owners == NULL ? NULL : owners->first; at != NULL; at = at->next)
		if (has_text(at, "uid", self->owner_uid) && has_text(at, "apiVersion", "apps/v1") &&
		    has_text(at, "kind", "StatefulSet"))
			return kube_text(at, "name");
	return NULL;
}

static struct statefulset parse(const struct json *object, const char *uid)
{
	const struct json *spec = json_get(object, "spec");
	int64_t replicas = count_or(spec, "replicas", -1);

	if (replicas < 0)
		return (struct statefulset){ STATEFULSET_UNKNOWN };
	if (replicas == 0 || is_terminating(object) || !has_text(json_get(object, "metadata"), "uid", uid))
		return (struct statefulset){ STATEFULSET_STOPPED };
	return (struct statefulset){ STATEFULSET_RUNNING, count_or(json_get(spec, "ordinals"), "start", 0), replicas };
}

static void warn_of_permission(struct pod *pod, const struct err *err)
{
	if (pod->warned_of_permission)
		return;
	pod->warned_of_permission = true;
	log_warn("Cannot read the StatefulSet; the cluster will notice a scale-down only when the pods are gone",
		 KV("subsystem_name", "raft"), KV("error", err->text),
		 KV("remedy", "allow the service account to get its StatefulSet, as deploy/kubernetes does"));
}

void statefulset_read(struct pod *pod, int64_t deadline_ms, struct statefulset *set)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF path = { 0 };
	struct kube_asking asking = { .arena = arena, .deadline_ms = deadline_ms };
	const struct json *object;
	struct err err = { 0 };
	struct kube_pod self;
	const char *name;

	if (statefulset_get_pod(pod, pod->config->cluster.name, &asking, &self) != CODE_OK)
		return;
	pod->grace_s = count_or(json_get(self.object, "metadata"), "deletionGracePeriodSeconds",
				count_or(json_get(self.object, "spec"), "terminationGracePeriodSeconds", pod->grace_s));
	name = owner_name(&self);
	if (name == NULL) {
		*set = (struct statefulset){ STATEFULSET_UNKNOWN };
		return;
	}
	buf_puts(&path, "/apis/apps/v1/namespaces/");
	url_escape(&path, pod->roll.namespace, "");
	buf_puts(&path, "/statefulsets/");
	url_escape(&path, name, "");
	if (kube_get(&asking, buf_text(&path), &object, &err) == CODE_OK)
		*set = parse(object, self.owner_uid);
	else if (asking.status == 404)
		*set = (struct statefulset){ STATEFULSET_STOPPED };
	else if (asking.status == 403)
		warn_of_permission(pod, &err);
}
