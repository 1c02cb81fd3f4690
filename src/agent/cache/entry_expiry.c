/* SPDX-License-Identifier: Apache-2.0 */
/* The agent enforces an entry's expiry itself, because it may be cut off from the servers, and because SPIRE's server
 * sends an expired entry until it prunes the entry. */
#include "agent/cache/cache.h"

#include "base/clock.h"

static bool has_expired(const struct record *record, int64_t now_s)
{
	return record->expires_at_s != 0 && record->expires_at_s <= now_s;
}

size_t cache_match_unexpired(const struct cache *cache, const char *selectors, struct arena *arena,
			     struct record ***out)
{
	size_t n_matching = cache_match(cache, selectors, arena, out), n = 0;

	for (size_t i = 0; i < n_matching; i++)
		if (!has_expired((*out)[i], clock_wall_s()))
			(*out)[n++] = (*out)[i];
	return n;
}

/* Reads the records only if one may have expired since the last call, or if the clock has stepped back. */
void cache_check_entry_expiry(struct cache *cache)
{
	int64_t now_s = clock_wall_s(), last_s = cache->expiry_checked_s;
	size_t bucket;

	cache->expiry_checked_s = now_s;
	if (now_s >= last_s && now_s < cache->next_expiry_s)
		return;
	cache->next_expiry_s = INT64_MAX;
	CACHE_FOR (record, bucket, cache) {
		if (has_expired(record, now_s) != has_expired(record, last_s))
			cache_touch(cache, record);
		if (record->expires_at_s > now_s && record->expires_at_s < cache->next_expiry_s)
			cache->next_expiry_s = record->expires_at_s;
	}
}
