/* SPDX-License-Identifier: Apache-2.0 */
/* Each cached namespace belongs to a task, which fetches the labels, holds the result, and then removes it. A caller
 * that gives up therefore does not cancel the request of the others. */
#include "agent/attest/namespaces.h"

#include "agent/cache/texts.h"
#include "base/clock.h"
#include "base/condition.h"
#include "base/gojson.h"
#include "base/list.h"
#include "base/task.h"
#include "base/text_file.h"
#include "net/http_client.h"
#include "net/roots.h"

#include <stdlib.h>

enum { HOLD_MS = 1000, FAILING_WAIT_MS = 500, RESPONSE_MS = 10 * 1000, RESPONSE_MAX = 4 << 20 };

struct namespaces {
	struct link cached;
	struct condition fetched;
	bool is_failing; /* the last request failed */
};

struct cached_namespace {
	struct link link;
	struct namespaces *owner;
	struct conn_pool *pool;
	char *name;
	bool is_fetched;
	enum code code;
	struct err err;
	struct buf selectors;
};

OWNABLE(X509_STORE, X509_STORE_free)

/* The files are read for each request, because Kubernetes rotates them. */
static enum code get(struct conn_pool *pool, const char *target, struct arena *arena, const struct json **out,
		     struct err *err)
{
	const char *host = getenv("KUBERNETES_SERVICE_HOST"), *port = getenv("KUBERNETES_SERVICE_PORT");
	struct http_client_request request = { .conn = { .pool = pool, .max = RESPONSE_MAX }, .target = target };
	OWN(X509_STORE) roots = NULL;
	struct task_conn_tls tls = { .name = host };
	OWN_HTTP_CLIENT client = { 0 };
	struct io_reader body;
	struct span pem;

	if (host == NULL || host[0] == '\0' || port == NULL || port[0] == '\0')
		return err_set(err, CODE_UNAVAILABLE,
			       "KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT are not set; "
			       "enable_namespace_labels works only if the agent runs in a pod");
	TRY(text_file_read_token(SERVICE_ACCOUNT_DIR "token", arena, &request.token, err));
	TRY(text_file_read(SERVICE_ACCOUNT_DIR "ca.crt", TEXT_FILE_MAX, arena, &pem, err));
	tls.roots = roots = roots_read(pem);
	request.tls = &tls;
	request.host = arena_printf(arena, strchr(host, ':') != NULL ? "[%s]:%s" : "%s:%s", host, port);
	request.conn.address = request.host;
	request.conn.deadline_ms = clock_mono_ms() + RESPONSE_MS;
	TRY(http_client_get(&client, &request, err));
	if (client.status == 403)
		return err_set(err, CODE_UNAVAILABLE,
			       "the API server denied the request; the agent's service account needs the \"get\" "
			       "permission on namespaces");
	TRY(http_client_body(&client, &body, err));
	return json_walk(&body, NULL, arena, out, err);
}

static enum code fetch_labels(struct cached_namespace *entry, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF target = { 0 };
	const struct json *object, *label;

	buf_puts(&target, "/api/v1/namespaces/");
	url_escape(&target, entry->name, "");
	TRY(get(entry->pool, buf_text(&target), arena, &object, err));
	for (label = json_first(json_get(object, "metadata"), "labels", JSON_OBJECT); label != NULL;
	     label = label->next)
		if (label->kind == JSON_STRING)
			texts_add(&entry->selectors, "k8s:ns-label:%s:%s", label->name, label->text);
	return CODE_OK;
}

static void remove_entry(struct cached_namespace *entry)
{
	list_remove(&entry->link);
	buf_done(&entry->selectors);
	free(entry->name);
	free(entry);
}

static void fetch_and_hold(void *arg)
{
	struct cached_namespace *entry = arg;

	entry->code = fetch_labels(entry, &entry->err);
	entry->is_fetched = true;
	entry->owner->is_failing = entry->code != CODE_OK;
	condition_wake(&entry->owner->fetched);
	task_sleep(HOLD_MS);
	remove_entry(entry);
}

/* Returns NULL if no task can be started. */
static struct cached_namespace *find_or_fetch(struct namespaces *namespaces, struct conn_pool *pool, const char *name)
{
	struct cached_namespace *entry;

	LIST_FOR_SAFE (item, &namespaces->cached) {
		entry = LIST_ITEM(item, struct cached_namespace, link);
		if (strcmp(entry->name, name) == 0)
			return entry;
	}
	entry = xcalloc(1, sizeof *entry);
	entry->owner = namespaces;
	entry->pool = pool;
	entry->name = xstrdup(name);
	list_push(&namespaces->cached, &entry->link);
	if (task_spawn(loop_self(), "fetch a namespace", fetch_and_hold, entry) != NULL)
		return entry;
	remove_entry(entry);
	return NULL;
}

enum code namespaces_select(struct namespaces *namespaces, const struct workload *workload, const char *name,
			    struct buf *selectors, struct err *err)
{
	/* An unreachable API server must not make every call wait for the timeout. No caller waits for a retry. */
	int64_t deadline_ms =
		namespaces->is_failing && !workload->is_retry ? clock_mono_ms() + FAILING_WAIT_MS : INT64_MAX;
	const struct cached_namespace *entry;

	while ((entry = find_or_fetch(namespaces, workload->pool, name)) != NULL && !entry->is_fetched) {
		enum code rc = condition_wait(&namespaces->fetched, deadline_ms);

		if (rc != CODE_OK)
			return err_set(err, rc, "gave up waiting for the labels of namespace \"%s\"", name);
	}
	if (entry == NULL)
		return err_set(err, CODE_RESOURCE_EXHAUSTED, "too many concurrent calls");
	if (entry->code != CODE_OK)
		return err_set(err, CODE_INTERNAL, "unable to get namespace labels for \"%s\": %s", name,
			       entry->err.text);
	if (entry->selectors.len > 0)
		buf_append(selectors, entry->selectors.data, entry->selectors.len);
	return CODE_OK;
}

struct namespaces *namespaces_new(void)
{
	struct namespaces *namespaces = xcalloc(1, sizeof *namespaces);

	list_init(&namespaces->cached);
	condition_init(&namespaces->fetched);
	return namespaces;
}

void namespaces_free(struct namespaces *namespaces)
{
	free(namespaces);
}
