/* SPDX-License-Identifier: Apache-2.0 */
/* Entry, as agents ask for it: all that they may have (GetAuthorizedEntries) and what has changed of it
 * (SyncAuthorizedEntries, spire-api.md 4.2). Every agent asks every few seconds: the answers are the rows'
 * own bytes, masked.
 *
 * Sync of more than a page of entries: the client gets the revisions of all, page by page, then asks for those that it
 * lacks by id. No view may be open while the client thinks, so the revisions are gathered first, and what it asks for
 * is looked up afterwards: few ids one by one, many from one more walk whose entries are kept until the stream ends. An
 * entry may be newer than the revision announced; one that is gone by then is passed over, as an unknown id is.
 *
 * Entries that would fill the agent's memory quota are not kept, because the quota would then reject the agent's next
 * request on the same stream. They are all looked up one by one. */
#include "api/call/cached.h"
#include "api/handlers/page.h"
#include "api/handlers/svc.h"
#include "api/handlers/sync_answer.h"
#include "base/string_list.h"
#include "base/task.h"
#include "entry.pb-c.h"
#include "proto/mask.h"
#include "proto/pb.h"
#include "proto/pb_wire.h"
#include "server/server.h"

#include <stdlib.h>
#include <string.h>

enum { SYNC_LOOKUPS = 64 }; /* up to so many ids are looked up one by one */

static enum code failed(struct call *call)
{
	return err_wrap(call->err, CODE_INTERNAL, "failed to fetch entries");
}

static enum code walk(struct call *call, blob_fn *each, void *ctx)
{
	OWN_STRUCT(view) view = NULL;

	TRY(call_agent_view(call, &view));
	return call_authorized_blobs(call, view, each, ctx) == CODE_OK ? CODE_OK : failed(call);
}

/* --- GetAuthorizedEntries --- */

struct gathering {
	struct buf *out;
	uint32_t set;
};

static enum code get_one(struct span blob, uint32_t, void *ctx, struct err *err)
{
	struct gathering *gathering = ctx;

	return mask_embed(gathering->out, 1, blob, gathering->set) ? CODE_OK : sync_damaged(err);
}

enum code entry_get_authorized(struct call *call, const void *request, void *reply __attribute__((unused)))
{
	const Pb__GetAuthorizedEntriesRequest *req = request;
	struct gathering gathering = { .out = call_reply_raw(call), .set = mask_of_entry(req->output_mask) };

	return walk(call, get_one, &gathering);
}

/* --- SyncAuthorizedEntries --- */

struct sync {
	struct call *call;
	struct arena *kept; /* the call's own, while a request has one of its own */
	uint32_t set;
	/* all entries, masked, once the client has asked for many: */
	bool known, is_too_large;
	size_t bytes_max;
	struct arena *ids;
	struct buf entries;
	struct sync_entry *index; /* by id */
	size_t n_index, index_cap;
};

struct sync_entry {
	const char *id;
	size_t at, len; /* in `entries` */
};

static void sync_done(struct sync *sync)
{
	buf_done(&sync->entries);
	free(TAKE(sync->index));
	arena_free(TAKE(sync->ids));
}

static enum code send_page(struct sync *sync, const void *data, size_t len, bool more)
{
	OWN_BUF page = { 0 };

	buf_append(&page, data, len);
	pb_wire_put_number(&page, SYNC_FIELD_MORE, more);
	return call_send_raw(sync->call, &page);
}

static enum code send_first(struct sync *sync, bool *is_whole)
{
	OWN_STRUCT(sync_answer) answer = NULL;
	size_t bytes = 0;

	TRY(sync_answer_of(sync->call, sync->set, &answer));
	for (size_t i = 0; i < answer->n_pages; i++)
		bytes += answer->pages[i].cap;
	if (answer->n_pages > 1) /* a single page is queued without a wait */
		TRY(call_hold(sync->call, bytes));
	for (size_t i = 0; i < answer->n_pages; i++)
		TRY(call_send_raw(sync->call, &answer->pages[i]));
	if (answer->n_pages > 1)
		call_release(sync->call, bytes);
	*is_whole = !answer->has_revisions;
	return CODE_OK;
}

/* --- the entries that the client lacks --- */

static size_t kept_bytes(const struct sync *sync)
{
	return sync->entries.len + sync->index_cap * sizeof *sync->index + arena_used(sync->ids);
}

static enum code know_one(struct span blob, uint32_t, void *ctx, struct err *err)
{
	struct sync *sync = ctx;
	struct sync_entry *entry;
	struct entry_version version;

	if (!mask_entry_version(blob, &version))
		return sync_damaged(err);
	if (sync->n_index == sync->index_cap) {
		sync->index_cap = sync->index_cap == 0 ? 1024 : sync->index_cap * 2;
		sync->index = xrealloc(sync->index, sync->index_cap * sizeof *sync->index);
	}
	entry = &sync->index[sync->n_index++];
	entry->id = arena_strndup(sync->ids, (const char *)version.id.data, version.id.len);
	entry->at = sync->entries.len;
	if (!mask_embed(&sync->entries, SYNC_FIELD_ENTRIES, blob, sync->set))
		return sync_damaged(err);
	entry->len = sync->entries.len - entry->at;
	sync->is_too_large = kept_bytes(sync) > sync->bytes_max;
	return sync->is_too_large ? err_set(err, CODE_RESOURCE_EXHAUSTED, "too many entries to keep") : CODE_OK;
}

static int compare_entries(const void *a, const void *b)
{
	return strcmp(((const struct sync_entry *)a)->id, ((const struct sync_entry *)b)->id);
}

static enum code know_all(struct sync *sync)
{
	struct call *call = sync->call;
	enum code rc;

	if (sync->known || sync->is_too_large)
		return CODE_OK;
	sync->bytes_max = call->grpc != NULL ? quota_memory_max(call->grpc->conn->account) / 4 * 3 : SIZE_MAX;
	sync->ids = arena_new();
	rc = walk(call, know_one, sync);
	if (sync->is_too_large) {
		sync_done(sync);
		*call->err = (struct err){ 0 };
		return CODE_OK;
	}
	TRY(rc);
	if (sync->entries.len > 0) { /* only `len` is charged */
		sync->entries.data = xrealloc(sync->entries.data, sync->entries.len);
		sync->entries.cap = sync->entries.len;
	}
	TRY(call_hold(call, kept_bytes(sync)));
	qsort(sync->index, sync->n_index, sizeof *sync->index, compare_entries);
	sync->known = true;
	return CODE_OK;
}

struct pages {
	struct buf page;
	size_t n;
};

/* A page goes out when one more entry comes, so that the last one knows that it is the last. */
static enum code add_entry(struct sync *sync, struct pages *pages, const void *data, size_t len)
{
	if (pages->n == SYNC_PAGE || (pages->n > 0 && pages->page.len + len > PAGE_BYTES_MAX)) {
		TRY(send_page(sync, pages->page.data, pages->page.len, true));
		pages->page.len = 0;
		pages->n = 0;
	}
	buf_append(&pages->page, data, len);
	pages->n++;
	return CODE_OK;
}

/* Appends nothing for an unknown ID. */
static enum code look_up(struct sync *sync, const char *id, struct buf *out)
{
	struct call *call = sync->call;
	OWN_STRUCT(view) view = NULL;
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF bytes = { 0 };
	Pb__Entry *entry;
	enum code rc;

	TRY(call_agent_view(call, &view));
	rc = call_read_authorized_entry(call, view, id, arena, &entry);
	if (rc == CODE_NOT_FOUND)
		return CODE_OK;
	if (rc != CODE_OK)
		return failed(call);
	mask_message(entry, sync->set);
	pb_encode(entry, &bytes);
	pb_wire_put_bytes(out, SYNC_FIELD_ENTRIES, bytes.data, bytes.len);
	return CODE_OK;
}

static enum code add_by_id(struct sync *sync, struct pages *pages, const char *id)
{
	OWN_BUF bytes = { 0 };

	if (sync->known) {
		const struct sync_entry key = { .id = id }, *found = NULL;

		if (sync->index != NULL && sync->n_index > 0)
			found = bsearch(&key, sync->index, sync->n_index, sizeof key, compare_entries);
		return found == NULL ? CODE_OK : add_entry(sync, pages, sync->entries.data + found->at, found->len);
	}
	task_yield_slice();
	if (task_cancelled())
		return err_set(sync->call->err, CODE_CANCELLED, "context canceled");
	TRY(look_up(sync, id, &bytes));
	return bytes.len == 0 ? CODE_OK : add_entry(sync, pages, bytes.data, bytes.len);
}

static enum code answer_ids(struct sync *sync, struct pages *pages, const char *const *ids, size_t n)
{
	const char **sorted = arena_memdup(sync->call->arena, ids, n * sizeof *ids);

	if (n > SYNC_LOOKUPS)
		TRY(know_all(sync));
	strings_sort(sorted, n);
	for (size_t i = 0; i < n; i++)
		if (i == 0 || strcmp(sorted[i], sorted[i - 1]) != 0)
			TRY(add_by_id(sync, pages, sorted[i]));
	return send_page(sync, pages->page.data, pages->page.len, false);
}

/* What a request needs goes with it: a client may send any number of them. */
static enum code serve_one(struct sync *sync, bool *end)
{
	Pb__SyncAuthorizedEntriesRequest *request;
	struct pages pages = { 0 };
	enum code rc;

	TRY(call_recv(sync->call, &pb__sync_authorized_entries_request__descriptor, (void **)&request));
	*end = request == NULL;
	if (*end)
		return CODE_OK;
	rc = answer_ids(sync, &pages, request->ids, request->n_ids);
	buf_done(&pages.page);
	return rc;
}

static enum code serve_ids(struct sync *sync)
{
	enum code rc = CODE_OK;
	bool end = false;

	sync->kept = sync->call->arena;
	while (rc == CODE_OK && !end) {
		OWN_STRUCT(arena) scratch = arena_new();

		sync->call->arena = scratch;
		rc = serve_one(sync, &end);
		sync->call->arena = sync->kept;
	}
	return rc;
}

/* SPIRE refuses a first request without a line in its log. */
static enum code refuse_first(struct call *call, const char *text)
{
	call->logged = true;
	return err_set(call->err, CODE_INVALID_ARGUMENT, "%s", text);
}

static enum code run_sync(struct sync *sync)
{
	struct call *call = sync->call;
	Pb__SyncAuthorizedEntriesRequest *request;
	bool is_whole = true;

	TRY(call_recv(call, &pb__sync_authorized_entries_request__descriptor, (void **)&request));
	if (request == NULL)
		return err_set(call->err, CODE_UNKNOWN, "EOF");
	if (request->n_ids > 0)
		return refuse_first(call, "specifying IDs on initial request is not supported");
	if (request->output_mask != NULL && !request->output_mask->revision_number)
		return refuse_first(call, "revision number cannot be masked");
	sync->set = mask_of_entry(request->output_mask);
	TRY(send_first(sync, &is_whole));
	return is_whole ? CODE_OK : serve_ids(sync);
}

enum code entry_sync_authorized(struct call *call)
{
	struct sync sync = { .call = call };
	enum code rc = run_sync(&sync);

	sync_done(&sync);
	return rc;
}
