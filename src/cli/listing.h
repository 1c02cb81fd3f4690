/* SPDX-License-Identifier: Apache-2.0 */
/* Reads a list page by page: entries, agents, bundles, relationships, roles, contacts and the history.
 *
 *   struct list_reader list = { cli, RPC(ListEntries, &request, &page) };
 *
 *   while (listing_next(&list, err))
 *           listing_keep(&list, summary_of(page->entries[list.index]));
 *   TRY(listing_end(&list));
 *
 * The pages are not one snapshot. SPIRE's lists are in creation order, so an object that is deleted and created again
 * during the read occurs twice. The results have only its newest occurrence. */
#ifndef CLI_LISTING_H
#define CLI_LISTING_H

#include "cli/cli.h"

struct list_reader {
	struct cli *cli;
	struct rpc rpc;       /* the reader updates the request's cursor, page size and remaining `limit` */
	const char *progress; /* optional: what the progress line says, before the number of items */
	/* Optional: fetches each page in place of cli_call_in. */
	enum code (*fetch)(struct list_reader *list, struct arena *arena, struct err *err);
	void *ctx;

	size_t index;          /* of the current item in the current page */
	struct arena *scratch; /* is freed with that page */
	void **kept;           /* after listing_end: the values of listing_keep, in cli_replies */
	size_t n_kept;

	/* Private. */
	const struct list_type *type;
	struct arena *name_arena;
	struct kept_name *names;
	void **items;
	size_t n_items, n_read;
	bool keeps_pages, is_last_page;
	enum code rc;
};

/* Moves to the next item. Returns false at the end of the list, and after an error. */
bool listing_next(struct list_reader *list, struct err *err);
/* Adds a value for the current item to the results. The value must not point into the page. */
void listing_keep(struct list_reader *list, const void *value);
/* Must follow the loop, which may end early. Frees the last page, and returns the error of listing_next. */
enum code listing_end(struct list_reader *list);

/* Reads all pages into cli_replies. The reply is the last page, with the items of all pages. */
enum code listing_collect(struct list_reader *list, struct err *err);

static inline enum code listing_read(struct cli *cli, struct rpc rpc, struct err *err)
{
	return listing_collect(&(struct list_reader){ cli, rpc }, err);
}

#endif
