/* SPDX-License-Identifier: Apache-2.0 */
/* The pages of a list are not one snapshot. They are in creation order, so an object that is deleted and created again
 * while a command reads them can occur twice. */
#ifndef CLI_LISTING_H
#define CLI_LISTING_H

#include "cli/cli.h"

/* Like cli_call for one of SPIRE's List methods, but reads all pages, and returns their items in one reply. */
enum code listing_read(struct cli *cli, const struct rpc *rpc, void *request, int32_t page_size, void *reply,
		       struct err *err);

/* Of the items with the same name, keeps only the last, which is the newest. The order stays. Returns the new count. */
size_t listing_drop_repeats(void *items, size_t n, size_t size, const char *(*name_of)(const void *item));

#endif
