/* SPDX-License-Identifier: Apache-2.0 */
/* The agent enforces an entry's expiry itself, because it may be cut off from the servers, and because SPIRE's server
 * sends an expired entry until it prunes the entry. */
#include "agent/cache/cache.h"

#include "base/clock.h"

static bool has_expired(const struct record *record)
{
	return record->expires_at_s != 0 && record->expires_at_s <= clock_wall_s();
}

size_t cache_match_unexpired(const struct cache *cache, const char *selectors, struct arena *arena,
			     struct record ***out)
{
	size_t n_matching = cache_match(cache, selectors, arena, out), n = 0;

	for (size_t i = 0; i < n_matching; i++)
		if (!has_expired((*out)[i]))
			(*out)[n++] = (*out)[i];
	return n;
}

void cache_check_entry_expiry(struct cache *cache)
{
	size_t n_expired = 0, bucket;

	CACHE_FOR (record, bucket, cache)
		n_expired += has_expired(record);
	cache->changes += n_expired != cache->n_expired;
	cache->n_expired = n_expired;
}
