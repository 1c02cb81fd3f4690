/* SPDX-License-Identifier: Apache-2.0 */
#include "api/handlers/page.h"

#include "base/task.h"
#include "find.pb-c.h"
#include "grpc/metadata.h"
#include "proto/mask.h"
#include "proto/pb.h"
#include "proto/pb_wire.h"

#include <inttypes.h>
#include <stdlib.h>

enum { FIELD_ITEMS = 1, FIELD_NEXT_TOKEN = 2 };
enum { STEP_ROWS = 500, QUERIES_PAGE_BYTES = 1 << 20 };

enum code page_begin(struct list_page *page, int32_t size, const char *token)
{
	page->limit = size > 0 ? (size_t)size : 0;
	for (const char *c = token; size > 0 && *c != '\0'; c++)
		if (*c < '0' || *c > '9' || (page->after = page->after * 10 + (uint64_t)(*c - '0')) > UINT32_MAX)
			return err_set(page->call->err, CODE_INTERNAL, "could not parse token '%s'", token);
	page->out = call_reply_raw(page->call);
	return CODE_OK;
}

enum code page_add(struct list_page *page, uint64_t row, struct span item, struct err *err)
{
	size_t before = page->out->len;

	if (!mask_embed(page->out, FIELD_ITEMS, item, page->fields))
		return err_set(err, CODE_INTERNAL, "stored row %" PRIu64 " is corrupt", row);
	page->is_full = page->limit > 0 && page->last > 0 && page->out->len > PAGE_BYTES_MAX;
	if (page->is_full) {
		page->out->len = before;
		return CODE_OUT_OF_RANGE;
	}
	page->last = row;
	page->n_rows++;
	return CODE_OK;
}

enum code page_add_message(struct list_page *page, uint64_t row, const void *item, struct err *err)
{
	OWN_BUF encoded = { 0 };

	pb_encode(item, &encoded);
	return page_add(page, row, buf_span(&encoded), err);
}

/* As in SPIRE, a list is complete only after an empty page, unless the client wants to save that call. */
static bool needs_token(const struct list_page *page)
{
	const char *wanted = call_metadata(page->call, METADATA_LAST_PAGE) ?: "";
	bool is_last = page->hides_no_rows && !page->is_full && page->n_rows < page->limit;

	return page->limit > 0 && page->last > 0 && !(is_last && strcmp(wanted, "true") == 0);
}

enum code page_end(struct list_page *page, enum code rc, const char *what)
{
	if (rc != CODE_OK && !page->is_full)
		return err_wrap(page->call->err, CODE_INTERNAL, "failed to list %s", what);
	if (needs_token(page))
		pb_wire_put_text(page->out, FIELD_NEXT_TOKEN, arena_printf(page->call->arena, "%" PRIu64, page->last));
	return CODE_OK;
}

/* A cursor has the index of a query in its upper half, and the number of the last row in its lower half. */
static enum code run_step(struct list_page *page, uint64_t *cursor, page_query_fn *query, void *ctx)
{
	size_t index = *cursor >> 32, before = page->out->len;
	OWN_STRUCT(view) view = NULL;
	enum code rc;

	page->after = page->last = (uint32_t)*cursor;
	page->n_rows = 0;
	TRY(call_view(page->call, &view));
	rc = query(page, view, index, ctx);
	view_close(TAKE(view));
	if (!page->is_full)
		TRY(rc);
	*cursor = page->is_full || page->n_rows == page->limit ? index << 32 | page->last : (index + 1) << 32;
	return page->is_full ? CODE_OK : call_hold(page->call, page->out->len - before);
}

enum code page_run_queries(struct list_page *page, size_t n, const char *token, page_query_fn *query, void *ctx)
{
	char *end;
	uint64_t cursor = strtoull(token, &end, 10);

	if (n > PB__FIND_LIMIT__QUERIES_MAX)
		return err_set(page->call->err, CODE_INVALID_ARGUMENT, "a request can have at most %d queries",
			       PB__FIND_LIMIT__QUERIES_MAX);
	if (*end != '\0')
		return err_set(page->call->err, CODE_INVALID_ARGUMENT, "the page token is invalid");
	page->limit = STEP_ROWS;
	page->out = call_reply_raw(page->call);
	while (cursor >> 32 < n && !page->is_full && page->out->len < QUERIES_PAGE_BYTES) {
		TRY(run_step(page, &cursor, query, ctx));
		task_yield_slice();
		if (task_cancelled())
			return err_set(page->call->err, CODE_CANCELLED, "context canceled");
	}
	if (cursor >> 32 < n)
		pb_wire_put_text(page->out, FIELD_NEXT_TOKEN, arena_printf(page->call->arena, "%" PRIu64, cursor));
	return CODE_OK;
}
