/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_LIB_STORE_APPLY_H
#define TESTS_LIB_STORE_APPLY_H

#include "store/state.h"

/* Applies the commands as one log entry of the current term, without deduplication. */
static inline enum code store_apply(struct store *store, uint64_t index, int64_t stamp_ms, struct store_item *items,
				    size_t n, struct arena *arena, struct err *err)
{
	struct store_parcel parcel = { .items = items, .n = n };
	struct store_step step = {
		.index = index, .term = store->term, .stamp_ms = stamp_ms, .parcels = &parcel, .n_parcels = 1
	};

	return store_apply_steps(store, &step, 1, arena, err);
}

#endif
