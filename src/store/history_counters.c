/* SPDX-License-Identifier: Apache-2.0 */
/* Each page that a transaction changes is written twice, so counters that changed with every write would cost as much
 * as the records. They are therefore saved only after TAIL_MAX records, or when something else has changed. The records
 * since then, the tail, all have one owner, and whoever reads the counters adds them.
 *
 * When to save depends only on the tables, so a member that has restarted saves at the same log entry as the others. */
#include "store/history_counters.h"

#include <stdlib.h>
#include <string.h>

enum {
	RECORD_UNIT = 1024, /* bytes that count as one record */
	TAIL_MAX = 512,
};

int64_t record_size(const char *name, size_t before, size_t after)
{
	return (int64_t)((strlen(name) + before + after) / RECORD_UNIT + 1);
}

int64_t record_row_size(const struct query *q)
{
	return record_size(column_text(q, RECORD_NAME), column_blob(q, RECORD_OLD).len, column_blob(q, RECORD_NEW).len);
}

static enum code read_saved(struct db *db, struct arena *arena, Pb__HistoryState **out, struct err *err)
{
	bool exists;

	*out = NULL;
	TRY(table_exists(db, TABLE_HISTORY_STATE, &exists, err));
	if (!exists)
		return CODE_OK;
	return query_message(db, SQL_HISTORY_STATE_GET, INT(1), &pb__history_state__descriptor, "the history", arena,
			     out, err);
}

/* *change is that of the tail's last record, and stays as it is if the tail is empty. */
static enum code add_tail(struct db *db, Pb__HistoryState *state, uint64_t *change, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	TRY(query_first(db, SQL_HISTORY_RECORDS_AFTER, CELLS(INT(state->last_record)), &q, &row, err));
	while (row) {
		*change = (uint64_t)column_int(&q, RECORD_CHANGE);
		if (*change > state->last_change)
			state->last_change = *change;
		state->last_record = (uint64_t)column_int(&q, RECORD_NUMBER);
		state->size += (uint64_t)record_row_size(&q);
		TRY(query_step(&q, &row, err));
	}
	return CODE_OK;
}

enum code history_state_read(struct db *db, struct arena *arena, Pb__HistoryState **out, struct err *err)
{
	uint64_t change;

	TRY(read_saved(db, arena, out, err));
	return *out != NULL ? add_tail(db, *out, &change, err) : CODE_OK;
}

enum code counters_load(struct store *store, struct err *err)
{
	Pb__HistoryState *saved;
	OWN_QUERY q = { 0 };
	uint64_t change = 0;
	struct recorder *r;
	bool row;

	if (store->recorder != NULL)
		return CODE_OK;
	TRY(read_saved(store->db, store->arena, &saved, err));
	r = store->recorder = xcalloc(1, sizeof *store->recorder);
	r->state = r->saved = saved != NULL ? *saved : (Pb__HistoryState)PB__HISTORY_STATE__INIT;
	if (saved != NULL)
		TRY(add_tail(store->db, &r->state, &change, err));
	if (change == 0)
		return CODE_OK;
	TRY(query_first(store->db, SQL_HISTORY_CHANGE_GET, CELLS(INT(change)), &q, &row, err));
	if (!row)
		return err_set(err, CODE_DATA_LOSS, "the history in '%s' is damaged", store->db->path);
	r->owner = column_int(&q, CHANGE_OWNER);
	r->owner_growth = (int64_t)(r->state.size - r->saved.size);
	return CODE_OK;
}

void history_close(struct store *store)
{
	if (store->recorder != NULL)
		buf_done(&store->recorder->pruned);
	free(TAKE(store->recorder));
}

enum code counters_save_owner(struct store *store, struct err *err)
{
	struct recorder *r = store->recorder;
	OWN_QUERY q = { 0 };
	int64_t size, oldest;
	bool row;

	if (r->owner_growth == 0)
		return CODE_OK;
	TRY(query_first(store->db, SQL_HISTORY_OWNER_GET, CELLS(INT(r->owner)), &q, &row, err));
	size = (row ? column_int(&q, OWNER_SIZE) : 0) + r->owner_growth;
	oldest = r->owner_oldest ?: row ? column_int(&q, OWNER_OLDEST) : (int64_t)r->saved.last_change + 1;
	query_done(&q);
	r->owner_growth = r->owner_oldest = 0;
	r->must_save = true;
	if (size == 0)
		return row_drop(store, TABLE_HISTORY_OWNER, CELLS(INT(r->owner)), NULL, err);
	return row_replace(store, TABLE_HISTORY_OWNER, CELLS(INT(r->owner), INT(size), INT(oldest)), err);
}

enum code counters_save(struct store *store, struct err *err)
{
	struct recorder *r = store->recorder;
	struct span blob;

	if (!r->must_save && r->state.last_record - r->saved.last_record < TAIL_MAX)
		return CODE_OK;
	TRY(counters_save_owner(store, err));
	r->must_save = false;
	r->saved = r->state;
	blob = message_pack_arena(&r->state, store->arena);
	return row_replace(store, TABLE_HISTORY_STATE, CELLS(INT(1), BLOB(blob)), err);
}

enum code counters_switch_owner(struct store *store, int64_t owner, struct err *err)
{
	if (owner != store->recorder->owner)
		TRY(counters_save_owner(store, err));
	store->recorder->owner = owner;
	return CODE_OK;
}

void counters_grow(struct recorder *r, int64_t size)
{
	r->owner_growth += size;
	r->state.size += (uint64_t)size;
}

void counters_note_gap(struct recorder *r, int64_t record, int64_t stamp_ms)
{
	if ((uint64_t)record >= r->state.complete_from_record)
		r->state.complete_from_record = (uint64_t)record + 1;
	if (stamp_ms >= r->state.complete_from_ms)
		r->state.complete_from_ms = stamp_ms + 1;
	r->must_save = true;
}
