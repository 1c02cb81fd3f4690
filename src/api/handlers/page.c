/* SPDX-License-Identifier: Apache-2.0 */
#include "api/handlers/page.h"

#include "proto/mask.h"
#include "proto/pb.h"
#include "proto/pb_wire.h"

#include <inttypes.h>

enum { FIELD_ITEMS = 1, FIELD_NEXT_TOKEN = 2 };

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
	return CODE_OK;
}

enum code page_add_message(struct list_page *page, uint64_t row, const void *item, struct err *err)
{
	OWN_BUF encoded = { 0 };

	pb_encode(item, &encoded);
	return page_add(page, row, buf_span(&encoded), err);
}

enum code page_end(struct list_page *page, enum code rc, const char *what)
{
	if (rc != CODE_OK && !page->is_full)
		return err_wrap(page->call->err, CODE_INTERNAL, "failed to list %s", what);
	if (page->limit > 0 && page->last > 0)
		pb_wire_put_text(page->out, FIELD_NEXT_TOKEN, arena_printf(page->call->arena, "%" PRIu64, page->last));
	return CODE_OK;
}
