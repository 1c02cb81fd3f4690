/* SPDX-License-Identifier: Apache-2.0 */
/* The labels of each namespace are a remote value, which is removed when no workload has needed it for hours. */
#include "agent/attest/namespaces.h"

#include "agent/attest/remote_value.h"
#include "agent/cache/texts.h"
#include "base/clock.h"
#include "base/gojson.h"
#include "base/list.h"
#include "base/text_file.h"
#include "net/http_client.h"
#include "net/roots.h"

#include <stdlib.h>

enum { HOLD_MS = 1000, RESPONSE_MS = 10 * 1000, RESPONSE_MAX = 4 << 20 };
enum { REFRESH_MS = 10 * 60 * 1000, IDLE_MS = 6 * 60 * 60 * 1000, CACHED_MAX = 256 };

struct namespaces {
	struct link cached;
	size_t n_cached;
	bool is_failing; /* the last request failed */
};

struct cached_namespace {
	struct link link;
	struct namespaces *owner;
	struct conn_pool *pool;
	char *name;
	struct buf description;
	struct remote_value labels; /* selectors, as by texts_add */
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
	if (text_file_read_token(SERVICE_ACCOUNT_DIR "token", arena, &request.token, err) != CODE_OK ||
	    text_file_read(SERVICE_ACCOUNT_DIR "ca.crt", TEXT_FILE_MAX, arena, &pem, err) != CODE_OK)
		return err->code = CODE_UNAVAILABLE;
	tls.roots = roots = roots_read(pem);
	request.tls = &tls;
	request.host = arena_printf(arena, strchr(host, ':') != NULL ? "[%s]:%s" : "%s:%s", host, port);
	request.conn.address = request.host;
	request.conn.deadline_ms = clock_mono_ms() + RESPONSE_MS;
	TRY(http_client_get(&client, &request, err));
	if (client.status == 404)
		return err_set(err, CODE_NOT_FOUND, "the namespace does not exist");
	if (client.status == 403)
		return err_set(err, CODE_UNAVAILABLE,
			       "the API server denied the request; the agent's service account needs the \"get\" "
			       "permission on namespaces");
	TRY(http_client_body(&client, &body, err));
	return json_walk(&body, NULL, arena, out, err);
}

static enum code fetch_labels(struct remote_value *remote, struct arena *result, const void **out, struct err *err)
{
	struct cached_namespace *entry = LIST_ITEM(remote, struct cached_namespace, labels);
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF target = { 0 }, selectors = { 0 };
	const struct json *object = NULL, *label;
	enum code rc;

	buf_puts(&target, "/api/v1/namespaces/");
	url_escape(&target, entry->name, "");
	rc = get(entry->pool, buf_text(&target), arena, &object, err);
	entry->owner->is_failing = rc != CODE_OK && rc != CODE_NOT_FOUND;
	if (rc != CODE_OK)
		return err_wrap(err, rc, "unable to get namespace labels for \"%s\"", entry->name);
	for (label = json_first(json_get(object, "metadata"), "labels", JSON_OBJECT); label != NULL;
	     label = label->next)
		if (label->kind == JSON_STRING)
			texts_add(&selectors, "k8s:ns-label:%s:%s", label->name, label->text);
	*out = arena_memdup(result, buf_text(&selectors), selectors.len + 1);
	return CODE_OK;
}

static void remove_entry(struct remote_value *remote)
{
	struct cached_namespace *entry = LIST_ITEM(remote, struct cached_namespace, labels);

	entry->owner->n_cached--;
	list_remove(&entry->link);
	buf_done(&entry->description);
	free(entry->name);
	free(entry);
}

static struct cached_namespace *find_or_add(struct namespaces *namespaces, struct conn_pool *pool, const char *name)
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
	buf_printf(&entry->description, "the labels of namespace %s", name);
	entry->labels = (struct remote_value){ .name = buf_text(&entry->description),
					       .fetch = fetch_labels,
					       .hold_ms = HOLD_MS,
					       .failure_hold_ms = HOLD_MS,
					       .refresh_ms = REFRESH_MS,
					       .release = remove_entry,
					       .idle_ms = namespaces->n_cached++ < CACHED_MAX ? IDLE_MS : 0 };
	return entry;
}

enum code namespaces_select(struct namespaces *namespaces, const struct workload *workload, const char *name,
			    struct buf *selectors, struct err *err)
{
	struct remote_value *remote = &find_or_add(namespaces, workload->pool, name)->labels;
	/* An unreachable API server must not make every call wait for the timeout. No caller waits for a retry. */
	bool waits = remote_value_last(remote) == NULL && (!namespaces->is_failing || workload->is_retry);
	enum code rc = remote_value_update(remote, waits, err);
	const char *labels = rc != CODE_CANCELLED ? remote_value_last(remote) : NULL;

	if (rc == CODE_RESOURCE_EXHAUSTED) /* no task owns the entry */
		remove_entry(remote);
	if (labels == NULL)
		return rc;
	TEXTS_FOR (label, labels)
		texts_add(selectors, "%s", label);
	return CODE_OK;
}

struct namespaces *namespaces_new(void)
{
	struct namespaces *namespaces = xcalloc(1, sizeof *namespaces);

	list_init(&namespaces->cached);
	return namespaces;
}

void namespaces_free(struct namespaces *namespaces)
{
	free(namespaces);
}
