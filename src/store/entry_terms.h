/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_ENTRY_TERMS_H
#define STORE_ENTRY_TERMS_H

#include "store/state.h"
#include "store/view.h"

/* Finds entries by their hint, or by their first DNS name in any case. The index is derived data (derived.h). */

/* For the writer, within a transaction and after the entry's row has changed. Either entry may be NULL. */
enum code entry_terms_update(struct store *store, uint32_t seq, const Pb__Entry *before, const Pb__Entry *after,
			     struct err *err);
enum code entry_terms_fill(struct store *store, struct err *err); /* the table must be empty */

/* Appends the sequence numbers (int64_t) above `after` of the entries that have one of the texts, and of a few others,
 * in ascending order. Stops when there are more than `max`. */
enum code entry_terms_find(struct db *db, enum entry_text kind, const char *const *texts, size_t n, uint64_t after,
			   size_t max, struct buf *out, struct err *err);

#endif
