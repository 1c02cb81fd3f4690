/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_READ_CACHE_H
#define STORE_READ_CACHE_H

#include "store/view.h"

/* Caches for what agents read in every call. Each function returns exactly what a view that is opened now would return:
 * a cached value is used only while none of its topics has changed (store/topics.h), and nothing that it depends on
 * has expired (store/expiry.h). Only successful reads are cached.
 *
 * *view is NULL or an open view of `reader`. After a cache miss it is open, and the caller closes it. */

/* What one client connection caches about its agent. Initialize the pointer to NULL, and always pass the same agent ID
 * with it. A NULL `cache` argument reads without a cache. */
struct agent_cache;
void agent_cache_free(struct agent_cache *cache); /* NULL is fine */

/* Like view_agent. */
enum code cached_agent(struct reader *reader, struct view **view, struct agent_cache **cache, const char *id,
		       struct arena *arena, struct agent_record *out, struct err *err);

/* Like view_authorized_entry. Uses the caches only if `now_s` is 0, because otherwise the result depends on time. */
enum code cached_authorized_entry(struct reader *reader, struct view **view, struct agent_cache **cache,
				  const char *agent_id, const char *entry_id, int64_t now_s, struct arena *arena,
				  Pb__Entry **out, struct err *err);

/* While the view is open, its reads about this agent with a `now_s` of 0 take the agent's parents from the cache. */
enum code cache_agent_parents(struct view *view, struct agent_cache **cache, const char *agent_id, struct err *err);

/* The next `n` entries that view_authorized_blobs reads with this view enter the cache. An agent's entries share a page
 * or two, while each lookup by ID reads other pages of the index. */
void cache_listed_entries(struct view *view, size_t n);

/* Like view_served_blob. A reader caches one bundle, so always pass the same `td`.
 * *out is valid until the next call. */
enum code cached_bundle_blob(struct reader *reader, struct view **view, const char *td, struct arena *arena,
			     struct span *out, struct err *err);

#endif
