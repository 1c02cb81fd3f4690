/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_HISTORY_INDEX_H
#define STORE_HISTORY_INDEX_H

#include "store/history.h"

/* Lets a search of the history for one object, or for deletions, skip the records that cannot match. The index is
 * derived data (derived.h). A search must still compare each record that it does not skip. */

enum { HISTORY_BLOCK = 256 }; /* record numbers in one row of the index */

/* For the writer, within a transaction. */
enum code history_index_append(struct db *db, uint64_t record, struct err *err); /* after the record's row */
enum code history_index_shrink(struct db *db, int64_t block, struct err *err);   /* after records were pruned */
enum code history_index_fill(struct db *db, struct err *err);                    /* the table must be empty */

/* What each record that matches the filter has in the index. 0: the index does not help. */
uint32_t history_index_term(const Pb__HistoryFilter *filter);
/* Advances *after past records that lack the term. Reads at most `max_blocks`, and adds their number to *work. */
enum code history_index_skip(struct db *db, uint32_t term, int64_t max_blocks, uint64_t *after, int64_t *work,
			     struct err *err);

#endif
