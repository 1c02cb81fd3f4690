/* SPDX-License-Identifier: Apache-2.0 */
#include "agent/cache/cache.h"

#include "agent/cache/kept.h"
#include "base/clock.h"
#include "base/sum.h"

#include <search.h>
#include <stdlib.h>

enum { BYTES_EACH = 4096 }; /* on average: callers choose the audiences */

static int by_key(const void *a, const void *b)
{
	return memcmp(a, b, JWT_KEY_LEN);
}

/* --- shares: a workload that asks for many audiences must not evict the tokens that others need in an outage --- */

struct share {
	uint64_t entry_sum;
	size_t weight; /* 1 for each token, and 1 more for each BYTES_EACH of it */
};

static int by_entry(const void *a, const void *b)
{
	return memcmp(a, b, sizeof(uint64_t));
}

static struct share *share_of(struct cache *cache, const struct jwt *jwt)
{
	struct share **found = tfind(&jwt->entry_sum, &cache->jwt_shares.by_entry, by_entry), *share;

	if (found != NULL)
		return *found;
	share = xmemdup(&(struct share){ jwt->entry_sum }, sizeof *share);
	if (tsearch(share, &cache->jwt_shares.by_entry, by_entry) == NULL)
		out_of_memory(0);
	cache->jwt_shares.n++;
	return share;
}

/* `sign` is 1 for a new token, and -1 for one that is removed. */
static void count_share(struct cache *cache, const struct jwt *jwt, ptrdiff_t sign)
{
	struct share *share = share_of(cache, jwt);
	size_t change = (size_t)sign * (1 + strlen(jwt->token) / BYTES_EACH);

	share->weight += change;
	cache->jwt_shares.weight += change;
	if (share->weight > 0)
		return;
	tdelete(share, &cache->jwt_shares.by_entry, by_entry);
	cache->jwt_shares.n--;
	free(share);
}

/* The least recently used token that is invalid, or whose entry has at least the average share. */
static struct jwt *next_to_evict(struct cache *cache)
{
	for (struct link *item = cache->jwts.next;; item = item->next) {
		struct jwt *jwt = LIST_ITEM(item, struct jwt, link);

		if (!jwt_is_valid_now(jwt) ||
		    share_of(cache, jwt)->weight * cache->jwt_shares.n >= cache->jwt_shares.weight)
			return jwt;
	}
}

/* --- tokens --- */

void cache_remove_jwt(struct cache *cache, struct jwt *jwt)
{
	count_share(cache, jwt, -1);
	tdelete(jwt, &cache->jwts_by_key, by_key);
	list_remove(&jwt->link);
	cache->n_jwts--;
	cache->jwt_bytes -= strlen(jwt->token);
	free(jwt);
}

bool cache_remove_jwts_of(struct cache *cache, const char *entry_id)
{
	uint64_t entry_sum = sum_add(0, entry_id, strlen(entry_id));

	if (tfind(&entry_sum, &cache->jwt_shares.by_entry, by_entry) == NULL)
		return false;
	LIST_FOR_SAFE (item, &cache->jwts)
		if (LIST_ITEM(item, struct jwt, link)->entry_sum == entry_sum)
			cache_remove_jwt(cache, LIST_ITEM(item, struct jwt, link));
	return true;
}

bool jwt_is_valid_now(const struct jwt *jwt)
{
	int64_t now_s = clock_wall_s();

	return now_s < jwt->not_after_s && now_s + CLOCK_LEEWAY_S >= jwt->issued_at_s;
}

struct jwt *cache_jwt(struct cache *cache, const uint8_t key[JWT_KEY_LEN])
{
	struct jwt **found = tfind(key, &cache->jwts_by_key, by_key);

	if (found == NULL || !jwt_is_valid_now(*found))
		return NULL;
	list_remove(&(*found)->link);
	list_push(&cache->jwts, &(*found)->link);
	return *found;
}

void cache_put_jwt(struct cache *cache, const Pb__KeptJwt *from)
{
	struct jwt **old = tfind(from->key.data, &cache->jwts_by_key, by_key), *jwt;
	size_t len = strlen(from->token);

	if (old != NULL)
		cache_remove_jwt(cache, *old);
	while (cache->n_jwts > 0 && (cache->n_jwts >= cache->jwts_max || cache->jwt_bytes / BYTES_EACH >= cache->jwts_max))
		cache_remove_jwt(cache, next_to_evict(cache));
	jwt = xmalloc(sizeof *jwt + len + 1);
	*jwt = (struct jwt){ .issued_at_s = from->issued_at, .not_after_s = from->not_after, .renew_at_s = from->renew_at };
	jwt->entry_sum = from->entry_sum;
	memcpy(jwt->key, from->key.data, JWT_KEY_LEN);
	memcpy(jwt->token, from->token, len + 1);
	if (tsearch(jwt, &cache->jwts_by_key, by_key) == NULL)
		out_of_memory(0);
	list_push(&cache->jwts, &jwt->link);
	count_share(cache, jwt, 1);
	cache->n_jwts++;
	cache->jwt_bytes += len;
	kept_jwt(cache->kept, jwt);
}
