/* SPDX-License-Identifier: Apache-2.0 */
/* Bounds the history by size and by age. A change loses its records in order, and its row with the last one. */
#include "store/history_counters.h"

#include "store/history_index.h"

#include <string.h>

enum {
	PRUNE_AT_ONCE = 5000, /* beyond what a log entry has added, so that a lower limit does not stall the apply */
	PRUNE_CHUNK = 128,    /* from one author, so that a full history does not look for the largest at each write */
};

/* `q` is at the change's row, and is done afterwards. */
static enum code mark_incomplete(struct store *store, struct query *q, struct err *err)
{
	struct cell cells[CHANGE_COLUMNS];

	for (int i = 0; i < CHANGE_COLUMNS; i++)
		cells[i] = i == CHANGE_AUTHOR || i == CHANGE_NOTE ? TEXT(arena_strdup(store->arena, column_text(q, i)))
								  : INT(column_int(q, i));
	query_done(q);
	cells[CHANGE_INCOMPLETE] = INT(true);
	return row_replace(store, TABLE_HISTORY_CHANGE, cells, err);
}

static bool is_due(const struct query *record, int64_t before_ms, int64_t budget)
{
	return budget > 0 && column_int(record, RECORD_STAMP_MS) < before_ms;
}

static void count_pruned(struct recorder *r, const struct query *record, int64_t *budget)
{
	int64_t size = record_row_size(record), block = column_int(record, RECORD_NUMBER) / HISTORY_BLOCK;

	if (r->pruned.len == 0 || memcmp(r->pruned.data + r->pruned.len - sizeof block, &block, sizeof block) != 0)
		buf_append(&r->pruned, &block, sizeof block);
	counters_note_gap(r, column_int(record, RECORD_NUMBER), column_int(record, RECORD_STAMP_MS));
	counters_grow(r, -size);
	*budget -= size;
}

/* One statement deletes them all, which takes half the time of a statement for each. *left: some records remain. */
static enum code prune_later_records(struct store *store, int64_t change, int64_t before_ms, int64_t *budget,
				     bool *left, struct err *err)
{
	OWN_QUERY q = { 0 };
	int64_t n = 0, last = 0;

	TRY(query_first(store->db, SQL_HISTORY_LATER_RECORDS, CELLS(INT(change), INT(0)), &q, left, err));
	for (; *left && is_due(&q, before_ms, *budget); n++) {
		last = column_int(&q, RECORD_NUMBER);
		count_pruned(store->recorder, &q, budget);
		row_leave_digest(store, TABLE_HISTORY_RECORD, &q);
		TRY(query_step(&q, left, err));
	}
	query_done(&q);
	if (n == 0)
		return CODE_OK;
	return rows_delete(store, SQL_HISTORY_LATER_RECORDS_DROP, CELLS(INT(change), INT(last)), n, err);
}

/* Deletes the first records of the change at `change` that are older than `before_ms`, while *budget is positive. */
static enum code prune_change(struct store *store, struct query *change, int64_t before_ms, int64_t *budget,
			      struct err *err)
{
	bool incomplete = column_int(change, CHANGE_INCOMPLETE) != 0, row = false, left;
	OWN_QUERY first = { 0 };

	TRY(counters_switch_owner(store, column_int(change, CHANGE_OWNER), err));
	if (!incomplete)
		TRY(query_first(store->db, SQL_HISTORY_RECORD_GET, CELLS(INT(column_int(change, CHANGE_FIRST_RECORD))),
				&first, &row, err));
	if (row && !is_due(&first, before_ms, *budget))
		return CODE_OK;
	if (row) {
		count_pruned(store->recorder, &first, budget);
		TRY(row_drop_current(store, TABLE_HISTORY_RECORD, &first, err));
	}
	TRY(prune_later_records(store, column_int(change, CHANGE_NUMBER), before_ms, budget, &left, err));
	if (left)
		return incomplete ? CODE_OK : mark_incomplete(store, change, err);
	store->recorder->continued.change = 0;
	return row_drop_current(store, TABLE_HISTORY_CHANGE, change, err);
}

/* Has the effect of prune_change on consecutive changes of one owner that have a single record each, but needs four
 * statements in all instead of five for each. Starts at the change *number, and sets it to the last one deleted. */
static enum code prune_single_changes(struct store *store, int64_t owner, int64_t *number, int64_t *budget,
				      struct err *err)
{
	int64_t first_change = *number, first_record, n = 0;
	OWN_QUERY change = { 0 };
	OWN_QUERY record = { 0 };
	bool has_change, has_record;

	TRY(query_first(store->db, SQL_HISTORY_SINGLE_CHANGES, CELLS(INT(first_change)), &change, &has_change, err));
	if (!has_change)
		return CODE_OK;
	first_record = column_int(&change, CHANGE_FIRST_RECORD);
	TRY(counters_switch_owner(store, owner, err));
	TRY(query_first(store->db, SQL_HISTORY_RECORDS_AFTER, CELLS(INT(first_record - 1)), &record, &has_record, err));
	while (has_change && has_record && *budget > 0 && column_int(&change, CHANGE_OWNER) == owner &&
	       column_int(&change, CHANGE_FIRST_RECORD) == first_record + n &&
	       column_int(&record, RECORD_NUMBER) == first_record + n) {
		n++;
		*number = column_int(&change, CHANGE_NUMBER);
		count_pruned(store->recorder, &record, budget);
		row_leave_digest(store, TABLE_HISTORY_RECORD, &record);
		row_leave_digest(store, TABLE_HISTORY_CHANGE, &change);
		TRY(query_step(&change, &has_change, err));
		TRY(query_step(&record, &has_record, err));
	}
	query_done(&change);
	query_done(&record);
	if (n == 0)
		return CODE_OK;
	store->recorder->continued.change = 0;
	TRY(rows_delete(store, SQL_HISTORY_RECORDS_DROP, CELLS(INT(first_record), INT(first_record + n - 1)), n, err));
	return rows_delete(store, SQL_HISTORY_CHANGES_DROP, CELLS(INT(first_change), INT(*number)), n, err);
}

/* Deletes the oldest records of the author who has the most, `chunk` of them or all. An index of the changes by owner
 * would slow down every write. So the owner's row says where the search for its oldest change begins. */
static enum code prune_largest_share(struct store *store, int64_t chunk, struct err *err)
{
	int64_t owner, oldest, wanted = chunk;
	OWN_QUERY largest = { 0 };
	bool row;

	TRY(counters_save_owner(store, err));
	TRY(query_first(store->db, SQL_HISTORY_LARGEST_OWNER, NULL, &largest, &row, err));
	owner = row ? column_int(&largest, OWNER_ID) : 0;
	oldest = row ? column_int(&largest, OWNER_OLDEST) : 0;
	query_done(&largest);
	if (row)
		TRY(prune_single_changes(store, owner, &oldest, &chunk, err));
	while (row && chunk > 0) {
		OWN_QUERY change = { 0 };

		TRY(query_first(store->db, SQL_HISTORY_OLDEST_OF_OWNER, CELLS(INT(oldest), INT(owner)), &change, &row,
				err));
		if (!row)
			break;
		oldest = column_int(&change, CHANGE_NUMBER);
		TRY(prune_change(store, &change, INT64_MAX, &chunk, err));
	}
	if (chunk == wanted)
		return err_set(err, CODE_DATA_LOSS, "the history in '%s' is damaged", store->db->path);
	store->recorder->owner_oldest = oldest;
	return counters_save_owner(store, err);
}

enum code history_enforce_size(struct store *store, struct err *err)
{
	struct recorder *r = store->recorder;
	uint64_t chunk = r->state.max_records / 100 + 1, budget = r->added + PRUNE_AT_ONCE;

	if (chunk > PRUNE_CHUNK)
		chunk = PRUNE_CHUNK;
	for (uint64_t spent = 0; r->state.size > r->state.max_records && spent < budget; spent += chunk)
		TRY(prune_largest_share(store, (int64_t)chunk, err));
	for (size_t i = 0; i < r->pruned.len / sizeof(int64_t); i++)
		TRY(history_index_shrink(store->db, ((const int64_t *)(const void *)r->pruned.data)[i], err));
	r->pruned.len = 0;
	return CODE_OK;
}

enum code apply_history_prune(struct apply *a, struct err *err)
{
	int64_t before_ms = a->command->history_prune->before_ms, budget = PRUNE_AT_ONCE, number = 0;
	struct store *store = a->store;

	if (store->recorder->state.size > 0)
		TRY(counters_save_owner(store, err));
	while (budget > 0 && store->recorder->state.size > 0) {
		OWN_QUERY change = { 0 };
		int64_t stamp_ms;
		bool row;

		TRY(query_first(store->db, SQL_HISTORY_OLDEST_CHANGE, CELLS(INT(number)), &change, &row, err));
		if (!row)
			break;
		number = column_int(&change, CHANGE_NUMBER);
		stamp_ms = column_int(&change, CHANGE_STAMP_MS);
		/* A change from the future was stamped by a wrong clock, and must not shield those after it. */
		if (stamp_ms >= before_ms && stamp_ms <= store->now_ms)
			break;
		TRY(prune_change(store, &change, before_ms, &budget, err));
	}
	a->out->changed = budget < PRUNE_AT_ONCE;
	a->out->count = budget <= 0 ? (uint32_t)(PRUNE_AT_ONCE - budget) : 0;
	return CODE_OK;
}
