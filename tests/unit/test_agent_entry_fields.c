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
		const struct record *record = cache_put(cache, entry, 0);

		CHECK(record != NULL && record_is_of(record, entry));
		check_same_fields(record_entry(record, arena), entry, synced);
		check_same_fields(record_entry(record, arena), &none, ~synced);
	}
	cache_free(cache);
}

TEST(a_difference_in_any_synced_field_is_noticed)
{
	const uint32_t synced = entry_fields_with(ENTRY_SYNCED);
	OWN_STRUCT(arena) arena = arena_new();
	const Pb__Entry *full = full_entry(arena, 1), none = PB__ENTRY__INIT;
	struct cache *cache = cache_new(1);

	ENTRY_FIELDS_FOR (field) {
		Pb__Entry with = none, without;

		with.id = full->id;
		mask_merge(&with, full, 1u << ENTRY_SPIFFE_ID | 1u << ENTRY_SELECTORS | 1u << field->id);
		without = with;
		mask_merge(&without, &none, 1u << field->id);
		CHECK(record_equals(cache_put(cache, &with, 0), &with));
		if (record_equals(cache_find(cache, with.id), &without) == mask_has(synced, field->id))
			fail_msg("field %s", field->name);
	}
	cache_free(cache);
}
