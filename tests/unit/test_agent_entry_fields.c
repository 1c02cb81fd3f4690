/* SPDX-License-Identifier: Apache-2.0 */
/* The agent's cache keeps the fields of an entry that are marked ENTRY_SYNCED, and no others. */
#include "lib/full_entry.h"

#include "agent/cache/cache.h"

TEST(the_cache_keeps_exactly_the_synced_fields)
{
	enum { DOWNSTREAM = 8 }; /* the cache merges it into `admin` */
	const uint32_t synced = (entry_fields_with(ENTRY_SYNCED) | 1u << ENTRY_ID) & ~(1u << DOWNSTREAM);
	OWN_STRUCT(arena) arena = arena_new();
	const Pb__Entry none = PB__ENTRY__INIT;
	struct cache *cache = cache_new(1);

	for (int variant = 1; variant <= 2; variant++) {
		const Pb__Entry *entry = full_entry(arena, variant);
		const struct record *record = cache_put(cache, entry);

		CHECK(record != NULL && record_is_of(record, entry));
		check_same_fields(record_entry(record, arena), entry, synced);
		check_same_fields(record_entry(record, arena), &none, ~synced);
	}
	cache_free(cache);
}
