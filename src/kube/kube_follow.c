/* SPDX-License-Identifier: Apache-2.0 */
/* A list comes in pages of one moment, each with a token for the next. A watch is a line of JSON an event. Its connection may be dead
 * without a word of it, so each watch is short: one that says nothing for longer than it was to last is dead. */
#include "kube/kube_follow.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/url.h"

#include <string.h>

enum {
	PAGE = 250,
	LIST_MS = 30 * 1000,   /* for a page */
	BEGIN_MS = 10 * 1000,  /* until a watch begins */
	WATCH_S = 30,
	SILENT_MS = 40 * 1000, /* longer than that */
	GONE = 410,            /* of HTTP: what was asked for is too old */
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
}

/* --- the list --- */

/* Anybody may answer 200 in the API server's place. */
static enum code check_page(const struct json *page, struct err *err)
{
	const char *kind = kube_text(page, "kind");
	const struct json *items = json_get(page, "items");
	size_t len = kind == NULL ? 0 : strlen(kind);

	if (len < 4 || strcmp(kind + len - 4, "List") != 0 || items == NULL || (items->kind != JSON_ARRAY && items->kind != JSON_NULL) ||
	    kube_text(json_get(page, "metadata"), "resourceVersion") == NULL)
		return err_set(err, CODE_INTERNAL, "the response is not a Kubernetes object list");
	return CODE_OK;
}

static enum code list_page(struct kube_follow *f, const struct kube *kube, struct buf *next, bool *more, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct kube_request request = { .accept = f->bare ? BARE("List") : NULL, .keep = true, .timeout_ms = LIST_MS };
	const struct json *page;
	const char *token;
	OWN_BUF path = { 0 };
	int status;
	enum code rc;

	buf_printf(&path, "%s?limit=%zu", f->path, f->page);
	if (next->len > 0) {
		buf_puts(&path, "&continue=");
		url_escape(&path, buf_text(next), "");
	}
	request.path = buf_text(&path);
	rc = kube_ask(f->fetcher, kube, &request, arena, &page, &status, err);
	if (status == GONE)
		return err_wrap(err, CODE_ABORTED, "cannot fetch the next page of the list");
	TRY(rc);
	TRY(check_page(page, err));
	for (const struct json *at = json_get(page, "items")->first; at != NULL; at = at->next)
		f->each(f->ctx, at, false);
	set_version(f, page);
	token = kube_text(json_get(page, "metadata"), "continue");
	*more = token != NULL;
	next->len = 0;
	buf_puts(next, token == NULL ? "" : token);
	return CODE_OK;
}

enum code kube_list(struct kube_follow *f, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF next = { 0 };
	struct kube *kube; /* one for all pages: the file may be another cluster's by the next one */
	bool more = true;

	f->page = f->page == 0 ? PAGE : f->page;
	TRY(kube_find(f->kubeconfig, arena, &kube, err));
	f->server.len = 0;
	buf_puts(&f->server, kube_server(kube));
	while (more) {
		enum code rc = list_page(f, kube, &next, &more, err);

		if (rc == CODE_RESOURCE_EXHAUSTED && f->page > 1)
			f->page /= 2; /* the same page again, with fewer */
		else
			TRY(rc);
	}
	return CODE_OK;
}

/* --- the watch --- */

static enum code take_error(const struct json *status, struct err *err)
{
	const struct json *code = json_get(status, "code");
	const char *message = kube_text(status, "message");
	int64_t number = 0;

	if (code != NULL)
		json_int64(code, &number);
	return err_set(err, number == GONE ? CODE_ABORTED : CODE_UNAVAILABLE, "%.512s",
		       message == NULL ? "the watch failed with an unspecified error" : message);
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
		return take_error(object, err);
	f->events++;
	if (strcmp(type, "BOOKMARK") != 0)
		f->each(f->ctx, object, strcmp(type, "DELETED") == 0);
	set_version(f, object);
	return CODE_OK;
}

enum code kube_watch(struct kube_follow *f, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(fetch_stream) stream = NULL;
	struct kube_request request = { .accept = f->bare ? BARE("") : NULL, .keep = true, .timeout_ms = BEGIN_MS };
	struct kube *kube;
	OWN_BUF path = { 0 };
	int status;
	enum code rc;

	TRY(kube_find(f->kubeconfig, arena, &kube, err));
	if (strcmp(kube_server(kube), buf_text(&f->server)) != 0)
		return err_set(err, CODE_ABORTED, "the API server address in the kubeconfig has changed");
	buf_printf(&path, "%s?watch=1&allowWatchBookmarks=true&timeoutSeconds=%ld&resourceVersion=", f->path,
		   fault_number("kube.watch_s", WATCH_S));
	url_escape(&path, buf_text(&f->version), "");
	request.path = buf_text(&path);
	rc = kube_open(f->fetcher, kube, &request, arena, &stream, &status, err);
	if (status == GONE)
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
