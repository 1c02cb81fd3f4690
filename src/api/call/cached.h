/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_CALL_CACHED_H
#define API_CALL_CACHED_H

#include "api/call/call.h"

/* Reads on behalf of a calling agent, through the caches of its connection and its loop (store/read_cache.h). They
 * return what a new view would. *view is NULL or open, and they open it only after a cache miss. */

/* The record of the caller's SPIFFE ID. NOT_FOUND if it has none. `err` may be NULL. */
enum code call_agent_record(struct call *call, struct view **view, struct agent_record *out, struct err *err);

/* An entry that the caller may have, or NOT_FOUND. */
enum code call_authorized_entry(struct call *call, struct view **view, const char *id, Pb__Entry **out);

/* The same without the caches, and all entries that the caller may have. */
enum code call_read_authorized_entry(struct call *call, struct view *view, const char *id, struct arena *arena,
				     Pb__Entry **out);
enum code call_authorized_blobs(struct call *call, struct view *view, blob_fn *each, void *ctx);

/* Like call_view, for reads that need the calling agent's parents. The caller also closes *out after an error. */
enum code call_agent_view(struct call *call, struct view **out);

#endif
