/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_SELECTOR_INDEX_H
#define STORE_SELECTOR_INDEX_H

#include "store/state.h"

/* Lets a search by selectors skip entries that cannot match. The index is derived data: it is in no digest, needs no
 * state format, and may differ between members. A search must read the entries that the index does not cover. */

enum { SELECTOR_BLOCK = 256 }; /* sequence numbers in one row of the index */

/* For the writer. The last three need an open transaction. */
enum code selector_index_open(struct store *store, struct err *err);
enum code selector_index_extend(struct store *store, uint64_t max_blocks, struct err *err);
enum code selector_index_update(struct store *store, uint32_t seq, struct span entry, struct err *err);
enum code selector_index_delete(struct store *store, uint32_t seq, struct err *err); /* after the entry's row */

/* One search, within one read transaction. *out is NULL if the database has no index. */
struct selector_search;
enum code selector_search_new(struct db *db, const struct selector_set *filter, int behavior, struct arena *arena,
			      struct selector_search **out, struct err *err);
/* Advances *seq, at most to `end`, past the sequence numbers whose entries cannot match. */
enum code selector_search_skip(struct selector_search *search, uint64_t *seq, uint64_t end, struct err *err);

#endif
