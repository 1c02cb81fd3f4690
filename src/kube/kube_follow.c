/* SPDX-License-Identifier: Apache-2.0 */
/* A list is a snapshot in pages, each with a token for the next. A watch is one line of JSON for each event. Its
 * connection may die silently, so each watch is short, and one that is silent for longer than its duration is dead. */
#include "kube/kube_follow.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/foreign_text.h"
#include "base/url.h"

#include <stdlib.h>
#include <string.h>

enum {
	PAGE = 250,
	LIST_MS = 30 * 1000,  /* for a page */
	BEGIN_MS = 10 * 1000, /* until a watch begins */
	WATCH_S = 30,
	TRIAL_WATCH_S = 5,
	SILENT_MS = 40 * 1000,       /* longer than that */
	STALLED_MS = 10 * 60 * 1000, /* a list without a new page for this long starts over */
	QUIET_MS = 2 * 60 * 1000,    /* without an event or a bookmark, until the version is checked */
	BAD_REQUEST = 400,
	NOT_FOUND = 404, /* an upgrade of Kubernetes has removed the API version */
	GONE = 410,      /* of HTTP: what was asked for is too old */
};

/* Nodes have long lists of images. A server that does not know this form answers in the usual one. */
#define BARE(kind) "application/json;as=PartialObjectMetadata" kind ";g=meta.k8s.io;v=v1,application/json"

static void set_version(struct kube_follow *f, const struct json *object)
{
	const char *version = kube_text(json_get(object, "metadata"), "resourceVersion");

	if (version == NULL)
		return;
	f->version.len = 0;
	buf_puts(&f->version, version);
}

void kube_follow_done(struct kube_follow *f)
{
	buf_done(&f->version);
	buf_done(&f->server);
	buf_done(&f->next_page);
}

/* A version is too old after a compaction, and too large after etcd was restored from a backup. */
static bool is_version_lost(int64_t status, int reason)
{
	return status == GONE || (status >= 500 && reason == REASON_FUTURE_VERSION);
}

/* A version means nothing to another cluster. */
static enum code find_same_server(const struct kube_follow *f, struct arena *arena, struct kube **out, struct err *err)
{
	TRY(kube_find(f->kubeconfig, arena, out, err));
	if (strlen(kube_server(*out)) != f->server.len || memcmp(kube_server(*out), f->server.data, f->server.len) != 0)
		return err_set(err, CODE_ABORTED, "the API server address in the kubeconfig has changed");
	return CODE_OK;
}

static void add_selector(const struct kube_follow *f, struct buf *path)
{
	if (f->selector == NULL)
		return;
	buf_puts(path, "&fieldSelector=");
	url_escape(path, f->selector, "");
}

/* --- the list --- */

/* Anybody may answer 200 in the API server's place. */
static enum code check_page(const struct json *page, struct err *err)
{
	const char *kind = kube_text(page, "kind");
	const struct json *items = json_get(page, "items");
	size_t len = kind == NULL ? 0 : strlen(kind);

	if (len < 4 || strcmp(kind + len - 4, "List") != 0 || items == NULL ||
	    (items->kind != JSON_ARRAY && items->kind != JSON_NULL) ||
	    kube_text(json_get(page, "metadata"), "resourceVersion") == NULL)
		return err_set(err, CODE_INTERNAL, "the response is not a Kubernetes object list");
	return CODE_OK;
}

static enum code get_page(struct kube_follow *f, const struct kube *kube, size_t limit, struct arena *arena,
			  const struct json **out, struct err *err)
{
	struct kube_request request = { .accept = f->bare ? BARE("List") : NULL,
					.keep = true,
					.timeout_ms = LIST_MS,
					.retry_after_ms = &f->retry_after_ms };
	OWN_BUF path = { 0 };
	int status;
	enum code rc;

	buf_printf(&path, "%s?limit=%zu", f->path, limit);
	add_selector(f, &path);
	if (kube_list_continues(f)) {
		buf_puts(&path, "&continue=");
		url_escape(&path, buf_text(&f->next_page), "");
	}
	request.path = buf_text(&path);
	rc = kube_ask(f->fetcher, kube, &request, arena, out, &status, err);
	if (rc != CODE_OK && (is_version_lost(status, err->reason) ||
			      ((status == BAD_REQUEST || status == NOT_FOUND) && kube_list_continues(f))))
		return err_wrap(err, CODE_ABORTED, "cannot fetch the next page of the list");
	TRY(rc);
	return check_page(*out, err);
}

static enum code list_page(struct kube_follow *f, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct json *page;
	struct kube *kube;

	if (kube_list_continues(f)) {
		TRY(find_same_server(f, arena, &kube, err));
	} else {
		TRY(kube_find(f->kubeconfig, arena, &kube, err));
		f->server.len = 0;
		buf_puts(&f->server, kube_server(kube));
	}
	TRY(get_page(f, kube, f->page, arena, &page, err));
	for (const struct json *at = json_get(page, "items")->first; at != NULL; at = at->next)
		f->each(f->ctx, at, false);
	set_version(f, page);
	f->next_page.len = 0;
	buf_puts(&f->next_page, json_text_of(json_get(page, "metadata"), "continue"));
	f->progress_ms = clock_mono_ms();
	return CODE_OK;
}

bool kube_list_continues(const struct kube_follow *f)
{
	return f->next_page.len > 0;
}

enum code kube_list(struct kube_follow *f, struct err *err)
{
	enum code rc;

	f->page = f->page == 0 ? PAGE : f->page;
	f->retry_after_ms = 0;
	do {
		rc = list_page(f, err);
		while (rc == CODE_RESOURCE_EXHAUSTED && f->page > 1) {
			f->page /= 2; /* the same page again, with fewer */
			rc = list_page(f, err);
		}
	} while (rc == CODE_OK && kube_list_continues(f));
	if (rc == CODE_ABORTED || clock_mono_ms() - f->progress_ms > STALLED_MS)
		f->next_page.len = 0;
	return rc;
}

/* --- the watch --- */

static int64_t number_of(const struct json *object, const char *name)
{
	const struct json *value = json_get(object, name);
	int64_t number;

	return value != NULL && json_int64(value, &number) ? number : 0;
}

static enum code take_error(struct kube_follow *f, const struct json *status, struct err *err)
{
	int64_t retry_after_s = number_of(json_get(status, "details"), "retryAfterSeconds");
	const char *message = json_text_of(status, "message");
	int reason = foreign_reason(FOREIGN_KUBERNETES, message);

	if (retry_after_s > 0 && retry_after_s < INT32_MAX)
		f->retry_after_ms = retry_after_s * 1000;
	return err_because(err, is_version_lost(number_of(status, "code"), reason) ? CODE_ABORTED : CODE_UNAVAILABLE,
			   reason, "%.512s",
			   message[0] == '\0' ? "the watch failed with an unspecified error" : message);
}

static enum code take_event(struct kube_follow *f, struct span line, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct json *event, *object;
	const char *type;

	if (json_parse((const char *)line.data, line.len, arena, &event, err) != CODE_OK)
		return err_wrap(err, CODE_UNAVAILABLE, "a watch event is not valid JSON");
	type = kube_text(event, "type");
	object = json_get(event, "object");
	if (type == NULL || object == NULL)
		return err_set(err, CODE_UNAVAILABLE, "a watch event has no type or no object");
	if (strcmp(type, "ERROR") == 0)
		return take_error(f, object, err);
	f->events++;
	f->progress_ms = clock_mono_ms();
	if (strcmp(type, "BOOKMARK") != 0)
		f->each(f->ctx, object, strcmp(type, "DELETED") == 0);
	set_version(f, object);
	return CODE_OK;
}

/* After etcd was restored from a backup, the API server accepts a watch from a version in its future and sends nothing,
 * not even a bookmark. A list of one object shows its current version. */
static enum code check_version(struct kube_follow *f, const struct kube *kube, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct json *page;
	const char *current;

	f->progress_ms = clock_mono_ms();
	TRY(get_page(f, kube, 1, arena, &page, err));
	current = kube_text(json_get(page, "metadata"), "resourceVersion");
	if (strtoull(current, NULL, 10) < strtoull(buf_text(&f->version), NULL, 10))
		return err_set(err, CODE_ABORTED, "the API server's resource version went back from %.30s to %.30s",
			       buf_text(&f->version), current);
	return CODE_OK;
}

enum code kube_watch(struct kube_follow *f, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(fetch_stream) stream = NULL;
	struct kube_request request = { .accept = f->bare ? BARE("") : NULL,
					.keep = true,
					.timeout_ms = BEGIN_MS,
					.retry_after_ms = &f->retry_after_ms };
	struct kube *kube;
	OWN_BUF path = { 0 };
	int status;
	enum code rc;

	f->retry_after_ms = 0;
	TRY(find_same_server(f, arena, &kube, err));
	if (clock_mono_ms() - f->progress_ms > fault_number("kube.quiet_ms", QUIET_MS))
		TRY(check_version(f, kube, err));
	buf_printf(&path, "%s?watch=1&allowWatchBookmarks=true&timeoutSeconds=%ld&resourceVersion=", f->path,
		   fault_number("kube.watch_s", f->is_failing ? TRIAL_WATCH_S : WATCH_S));
	url_escape(&path, buf_text(&f->version), "");
	add_selector(f, &path);
	request.path = buf_text(&path);
	rc = kube_open(f->fetcher, kube, &request, arena, &stream, &status, err);
	if (rc != CODE_OK && (is_version_lost(status, err->reason) || status == NOT_FOUND))
		return err_wrap(err, CODE_ABORTED, "cannot resume the watch");
	TRY(rc);
	for (;;) {
		struct span line = { 0 };

		TRY(fetch_line(stream, clock_mono_ms() + fault_number("kube.silent_ms", SILENT_MS), &line, err));
		if (line.data == NULL)
			return CODE_OK;
		if (line.len > 0)
			TRY(take_event(f, line, err));
	}
}
