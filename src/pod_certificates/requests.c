/* SPDX-License-Identifier: Apache-2.0 */
/* Every member watches the pending requests. The leader answers at once, and the others answer what is still pending
 * after DELAY_MS. The API server accepts only the first answer, so the members need no coordination.
 *
 * A request is in `fresh`, in `retry`, or with a worker. The watch may free it at any time, so a worker uses a copy. */
#include "pod_certificates/inside.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/task.h"
#include "kube/kube_reflector.h"

#include <search.h>
#include <stdlib.h>
#include <string.h>

enum {
	DELAY_MS = 5 * 1000, /* also between two attempts */
	POLL_MS = 250,
	PAUSE_MS = 1000,
	WARN_EVERY_MS = 60 * 1000,
	REQUESTS_MAX = 10000,
	UNLISTED_MAX = 1000,  /* so that other namespaces cannot crowd out the listed ones */
	FIELD_MAX = 16 << 10, /* above all limits of the API server */
	DEFAULT_MAX_LIFETIME_S = 24 * 3600,
};

static const struct {
	const char *section, *name;
} fields[PCR_FIELDS] = {
	[PCR_UID] = { "metadata", "uid" },
	[PCR_NAMESPACE] = { "metadata", "namespace" },
	[PCR_NAME] = { "metadata", "name" },
	[PCR_VERSION] = { "metadata", "resourceVersion" },
	[PCR_POD] = { "spec", "podName" },
	[PCR_POD_UID] = { "spec", "podUID" },
	[PCR_ACCOUNT] = { "spec", "serviceAccountName" },
	[PCR_NODE] = { "spec", "nodeName" },
	[PCR_NODE_UID] = { "spec", "nodeUID" },
	[PCR_PUBLIC_KEY] = { "spec", "pkixPublicKey" },
	[PCR_CSR] = { "spec", "stubPKCS10Request" },
};

static const char *read_field(const struct json *object, enum request_field field)
{
	const char *text = json_text_of(json_get(object, fields[field].section), fields[field].name);

	return strlen(text) <= FIELD_MAX ? text : "";
}

/* --- the table --- */

static int compare_uids(const void *a, const void *b)
{
	const struct pod_request *left = a, *right = b;

	return strcmp(left->field[PCR_UID], right->field[PCR_UID]);
}

static struct pod_request *find_request(struct signer_cluster *cluster, const char *uid)
{
	const struct pod_request wanted = { .field[PCR_UID] = (char *)uid };
	struct pod_request **found = tfind(&wanted, &cluster->by_uid, compare_uids);

	return found == NULL ? NULL : *found;
}

static void enqueue(struct signer_cluster *cluster, struct link *queue, struct pod_request *request)
{
	request->due_ms = clock_mono_ms() + fault_number("pod_certificates.delay_ms", DELAY_MS);
	list_remove(&request->in_queue);
	list_push(queue, &request->in_queue);
	condition_wake(&cluster->work);
}

static void add_request(struct signer_cluster *cluster, const struct json *object)
{
	const struct json *spec = json_get(object, "spec"), *limit = json_get(spec, "maxExpirationSeconds");
	struct pod_request *request = xcalloc(1, sizeof *request);

	for (enum request_field i = 0; i < PCR_FIELDS; i++)
		request->field[i] = xstrdup(read_field(object, i));
	if (limit == NULL || !json_int64(limit, &request->max_lifetime_s))
		request->max_lifetime_s = DEFAULT_MAX_LIFETIME_S;
	request->has_annotations = json_first(spec, "unverifiedUserAnnotations", JSON_OBJECT) != NULL;
	request->is_seen = true;
	if (tsearch(request, &cluster->by_uid, compare_uids) == NULL)
		out_of_memory(0);
	cluster->n_requests++;
	list_init(&request->in_queue);
	enqueue(cluster, &cluster->fresh, request);
	pthread_mutex_lock(&cluster->lock);
	list_push(&cluster->all, &request->in_all);
	pthread_mutex_unlock(&cluster->lock);
}

static void remove_request(struct signer_cluster *cluster, struct pod_request *request)
{
	pthread_mutex_lock(&cluster->lock);
	list_remove(&request->in_all);
	pthread_mutex_unlock(&cluster->lock);
	list_remove(&request->in_queue);
	tdelete(request, &cluster->by_uid, compare_uids);
	cluster->n_requests--;
	for (int i = 0; i < PCR_FIELDS; i++)
		free(request->field[i]);
	free(request->obstacle);
	free(request);
}

/* --- the watch --- */

static bool is_pending(const struct signer_cluster *cluster, const struct json *object)
{
	static const char *final[] = { "Issued", "Denied", "Failed" };
	const struct json *at = json_first(json_get(object, "status"), "conditions", JSON_ARRAY);

	for (; at != NULL; at = at->next)
		if (strings_have(&(struct strings){ final, sizeof final / sizeof *final }, json_text_of(at, "type")))
			return false;
	return strcmp(json_text_of(json_get(object, "spec"), "signerName"), cluster->block->signer_name) == 0;
}

static void on_request(void *ctx, const struct json *object, bool gone)
{
	struct signer_cluster *cluster = ctx;
	struct pod_request *request = find_request(cluster, read_field(object, PCR_UID));
	bool is_served = strings_have(&cluster->config->namespaces, read_field(object, PCR_NAMESPACE));
	long limit = is_served ? fault_number("pod_certificates.requests_max", REQUESTS_MAX) : UNLISTED_MAX;

	if (gone || !is_pending(cluster, object)) {
		if (request != NULL)
			remove_request(cluster, request);
	} else if (request != NULL) { /* its specification is immutable */
		signer_set_text(cluster, &request->field[PCR_VERSION], read_field(object, PCR_VERSION));
		request->is_seen = true;
	} else if (cluster->n_requests < (size_t)limit) {
		add_request(cluster, object);
	} else if (is_served) {
		cluster->apis[API_REQUESTS].follow.wants_list = true;
	}
}

static enum code on_list_begin(void *ctx, struct err *err)
{
	struct signer_cluster *cluster = ctx;

	LIST_FOR (at, &cluster->all)
		LIST_ITEM(at, struct pod_request, in_all)->is_seen = false;
	return signer_find_version(&cluster->apis[API_REQUESTS], err);
}

static void on_list_end(void *ctx)
{
	struct signer_cluster *cluster = ctx;

	LIST_FOR_SAFE (at, &cluster->all)
		if (!LIST_ITEM(at, struct pod_request, in_all)->is_seen)
			remove_request(cluster, LIST_ITEM(at, struct pod_request, in_all));
}

static void on_success(void *ctx)
{
	struct signer_cluster *cluster = ctx;

	signer_set_error(cluster, &cluster->apis[API_REQUESTS], NULL);
}

static void on_failure(void *ctx, const struct err *err)
{
	struct signer_cluster *cluster = ctx;

	signer_set_error(cluster, &cluster->apis[API_REQUESTS], err->text);
}

void pod_requests_watch(void *arg)
{
	static const struct kube_reflector reflector = { on_list_begin, on_list_end, on_success, on_failure };
	struct signer_cluster *cluster = arg;
	struct kube_follow *follow = &cluster->apis[API_REQUESTS].follow;

	follow->each = on_request;
	follow->ctx = cluster;
	kube_reflect(follow, &reflector);
	LIST_FOR_SAFE (at, &cluster->all)
		remove_request(cluster, LIST_ITEM(at, struct pod_request, in_all));
}

/* --- the workers --- */

static struct pod_request *take_due(struct link *queue, int64_t now_ms)
{
	struct pod_request *first;

	if (list_empty(queue) || (first = LIST_ITEM(queue->next, struct pod_request, in_queue))->due_ms > now_ms)
		return NULL;
	list_remove(&first->in_queue);
	return first;
}

static enum code attempt(struct signer_cluster *cluster, struct pod_request *request)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct call call = signer_call(cluster, arena);
	struct pod_request copy = *request;
	enum code rc;

	for (int i = 0; i < PCR_FIELDS; i++)
		copy.field[i] = arena_strdup(arena, request->field[i]);
	rc = pod_request_answer(&call, cluster, &copy);
	request = find_request(cluster, copy.field[PCR_UID]);
	if (request == NULL || rc == CODE_CANCELLED)
		return rc;
	if (rc == CODE_OK) {
		remove_request(cluster, request);
		return rc;
	}
	if (rc != CODE_ABORTED && request->obstacle == NULL && log_is_due(&cluster->warned_ms, WARN_EVERY_MS))
		log_warn("A request for a Pod Certificate stays pending", KV("cluster", cluster->config->name),
			 KV("namespace", copy.field[PCR_NAMESPACE]), KV("pod", copy.field[PCR_POD]),
			 KV("error", call.err->text));
	signer_set_text(cluster, &request->obstacle, rc == CODE_ABORTED ? NULL : call.err->text);
	enqueue(cluster, &cluster->retry, request);
	return rc;
}

/* The pause spares a failing API server, and keeps followers from duplicating the work of a busy leader. */
static enum code work_once(struct signer_cluster *cluster)
{
	bool leads = replica_leads(cluster->api->server->replica);
	int64_t now_ms = clock_mono_ms();
	struct pod_request *request =
		take_due(&cluster->fresh, leads ? INT64_MAX : now_ms) ?: take_due(&cluster->retry, now_ms);
	enum code rc;

	if (request == NULL)
		return condition_wait(&cluster->work, cluster->n_requests == 0 ? INT64_MAX : now_ms + POLL_MS);
	rc = attempt(cluster, request);
	return task_sleep(rc == CODE_OK || rc == CODE_UNAUTHENTICATED || (rc == CODE_ABORTED && leads) ? 0 : PAUSE_MS);
}

void pod_requests_work(void *cluster)
{
	while (work_once(cluster) != CODE_CANCELLED)
		continue;
}
