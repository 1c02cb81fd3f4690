/* SPDX-License-Identifier: Apache-2.0 */
/* After each commit, SQLite drops the cached pages that lie beyond the end of the file. Its cache skips that search if
 * it has never held such a page. But to swap two pages of a B-tree, SQLite briefly gives one of them a number at 1 GiB.
 * So in a smaller file, each commit that split a page would visit all 4,000 pages of the writer's cache.
 *
 * This wrapper notices that the page has moved back. Its invariant: at most `moved_above` pages have a number above
 * `highest`. */
#include "store/page_cache.h"

#include "base/arena.h"

#include <sqlite3.h>
#include <stdlib.h>

struct page_cache {
	sqlite3_pcache *real;
	unsigned highest, moved_above;
};

static sqlite3_pcache_methods2 builtin;

static sqlite3_pcache *real_cache(sqlite3_pcache *handle)
{
	return ((struct page_cache *)handle)->real;
}

static sqlite3_pcache *cache_create(int page_size, int extra_size, int purgeable)
{
	struct page_cache *cache = xcalloc(1, sizeof *cache);

	cache->real = builtin.xCreate(page_size, extra_size, purgeable); /* cannot fail with our allocator */
	return (sqlite3_pcache *)cache;
}

static void cache_destroy(sqlite3_pcache *handle)
{
	builtin.xDestroy(real_cache(handle));
	free(handle);
}

static sqlite3_pcache_page *cache_fetch(sqlite3_pcache *handle, unsigned number, int create)
{
	struct page_cache *cache = (struct page_cache *)handle;

	if (create && number > cache->highest)
		cache->highest = number;
	return builtin.xFetch(cache->real, number, create);
}

static void cache_rekey(sqlite3_pcache *handle, sqlite3_pcache_page *page, unsigned from, unsigned to)
{
	struct page_cache *cache = (struct page_cache *)handle;

	cache->moved_above += to > cache->highest;
	cache->moved_above -= from > cache->highest;
	builtin.xRekey(cache->real, page, from, to);
}

/* Drops the pages from `limit` on. Page numbers start at 1. */
static void cache_truncate(sqlite3_pcache *handle, unsigned limit)
{
	struct page_cache *cache = (struct page_cache *)handle;

	if (cache->highest < limit && cache->moved_above == 0)
		return;
	builtin.xTruncate(cache->real, limit);
	cache->highest = limit > 0 ? limit - 1 : 0;
	cache->moved_above = 0;
}

static void cache_set_size(sqlite3_pcache *handle, int pages)
{
	builtin.xCachesize(real_cache(handle), pages);
}

static int cache_count(sqlite3_pcache *handle)
{
	return builtin.xPagecount(real_cache(handle));
}

static void cache_unpin(sqlite3_pcache *handle, sqlite3_pcache_page *page, int discard)
{
	builtin.xUnpin(real_cache(handle), page, discard);
}

static void cache_shrink(sqlite3_pcache *handle)
{
	builtin.xShrink(real_cache(handle));
}

int page_cache_register(void)
{
	sqlite3_pcache_methods2 methods;
	int rc = sqlite3_config(SQLITE_CONFIG_GETPCACHE2, &builtin);

	if (rc != SQLITE_OK)
		return rc;
	methods = builtin;
	methods.xCreate = cache_create;
	methods.xDestroy = cache_destroy;
	methods.xFetch = cache_fetch;
	methods.xRekey = cache_rekey;
	methods.xTruncate = cache_truncate;
	methods.xCachesize = cache_set_size;
	methods.xPagecount = cache_count;
	methods.xUnpin = cache_unpin;
	methods.xShrink = cache_shrink;
	return sqlite3_config(SQLITE_CONFIG_PCACHE2, &methods);
}
