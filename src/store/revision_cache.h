/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_REVISION_CACHE_H
#define STORE_REVISION_CACHE_H

#include "store/view.h"

/* SPIRE's agent asks for the revisions of all its entries every few seconds. A reader caches them for each parent, so
 * after a change, only the first agent of that parent reads its entries. */

/* Appends the entry's EntryRevision, as field 1 of a message. False: the blob is damaged. */
bool revision_put(struct buf *out, struct span entry);

/* Like view_authorized_blobs, but `each` receives what revision_put makes of each entry. */
typedef void revision_fn(struct span field, void *ctx);
enum code view_authorized_revisions(struct view *view, const char *agent_id, int64_t now_s, revision_fn *each,
				    void *ctx, struct err *err);

/* How many of those are in the cache. The agent has at least as many entries. */
enum code view_count_cached_revisions(struct view *view, const char *agent_id, int64_t now_s, size_t *out,
				      struct err *err);

#endif
