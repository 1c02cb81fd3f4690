/* SPDX-License-Identifier: Apache-2.0 */
/* The response of one of SPIRE's List methods (spire-api.md "Pagination"). Field 1 has the items, and field 2 the token
 * of the next page. A page ends at the requested number of rows, or before it exceeds what a gRPC client accepts. */
#ifndef API_HANDLERS_PAGE_H
#define API_HANDLERS_PAGE_H

#include "api/call/call.h"
#include "base/limits.h"

/* Clients may take a short page for the last one, so only a page that they could not have received ends early. */
enum { PAGE_BYTES_MAX = LIMIT_MESSAGE - 32 };

struct list_page {
	struct call *call;
	uint32_t fields; /* of each item (proto/mask.h) */
	uint64_t after;  /* the row number in the request's token */
	size_t limit;    /* of rows; 0: the client wants the whole list */
	uint64_t last;   /* the number of the last row; the handler sets it for a row that it hides */
	size_t n_rows;
	struct buf *out;
	bool is_full;
	bool hides_no_rows; /* that count against the limit, so a short page is the last one */
};

/* Needs `call` and `fields`. INTERNAL "could not parse token 'x'": the token is not an unsigned 32-bit decimal. */
enum code page_begin(struct list_page *page, int32_t size, const char *token);
/* Add an encoded or a decoded item. If the page is full, they fail, which ends the walk over the rows. */
enum code page_add(struct list_page *page, uint64_t row, struct span item, struct err *err);
enum code page_add_message(struct list_page *page, uint64_t row, const void *item, struct err *err);
/* `rc` is the result of that walk. An error becomes "failed to list WHAT". */
enum code page_end(struct list_page *page, enum code rc, const char *what);

/* Adds at most page->limit rows above page->after that match the query with this index. */
typedef enum code page_query_fn(struct list_page *page, struct view *view, size_t index, void *ctx);
/* In place of page_begin and page_end, for the requests of find.proto. Other calls can run between two queries. */
enum code page_run_queries(struct list_page *page, size_t n, const char *token, page_query_fn *query, void *ctx);

#endif
