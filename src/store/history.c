/* SPDX-License-Identifier: Apache-2.0 */
/* The history's tables are part of the replicated state and of its digest. So everything here depends only on the
 * command, the log entry's timestamp and the state.
 *
 *   history_record  one row for each write of an object, with its values before and after
 *   history_change  the author and the note of a group of records; it goes with its last record
 *   history_owner   how much of the history each author has, to prune the largest share first
 *   history_state   the limits and the counters
 *
 * Recording only appends. The counters are kept in memory, and written once for each log entry. */
#include "store/history.h"

#include "base/little_endian.h"

#include <stdlib.h>
#include <string.h>

#define THE_CLUSTER "the cluster"

enum {
	RECORD_UNIT = 1024,   /* bytes that count as one record */
	PRUNE_AT_ONCE = 5000, /* beyond what a log entry has added, so that a lower limit does not stall the apply */
	PRUNE_CHUNK = 256,    /* from one author, so that a full history does not look for the largest at each write */
};

struct recorder {
	Pb__HistoryState state;
	bool state_changed;
	uint64_t added; /* by this log entry */

	int64_t owner, owner_growth; /* not yet in history_owner */

	/* The current command. */
	const Pb__Author *author; /* NULL: it is not recorded */
	uint64_t change;          /* 0 until its first record */
};

enum code history_state_read(struct db *db, struct arena *arena, Pb__HistoryState **out, struct err *err)
{
	bool exists;

	*out = NULL;
	TRY(table_exists(db, TABLE_HISTORY_STATE, &exists, err));
	if (!exists)
		return CODE_OK;
	return query_message(db, SQL_HISTORY_STATE_GET, INT(1), &pb__history_state__descriptor, "the history", arena,
			     out, err);
}

static enum code load(struct store *store, struct err *err)
{
	Pb__HistoryState *stored;

	if (store->recorder != NULL)
		return CODE_OK;
	TRY(history_state_read(store->db, store->arena, &stored, err));
	store->recorder = xcalloc(1, sizeof *store->recorder);
	store->recorder->state = stored != NULL ? *stored : (Pb__HistoryState)PB__HISTORY_STATE__INIT;
	return CODE_OK;
}

void history_close(struct store *store)
{
	free(TAKE(store->recorder));
}

/* --- the shares of the authors --- */

static int64_t owner_of(struct store *store, const Pb__Author *author)
{
	uint8_t hash[32];

	hasher_begin(store->hasher);
	hasher_add(store->hasher, author->named ? "n" : "-", 1);
	hasher_add(store->hasher, author->by, strlen(author->by));
	hasher_end(store->hasher, hash);
	return (int64_t)le_get64(hash);
}

static enum code write_owner(struct store *store, struct err *err)
{
	struct recorder *r = store->recorder;
	OWN_QUERY q = { 0 };
	int64_t size;
	bool row;

	if (r->owner_growth == 0)
		return CODE_OK;
	TRY(query_first(store->db, SQL_HISTORY_OWNER_GET, CELLS(INT(r->owner)), &q, &row, err));
	size = (row ? column_int(&q, 1) : 0) + r->owner_growth;
	query_done(&q);
	r->owner_growth = 0;
	if (size == 0)
		return row_drop(store, TABLE_HISTORY_OWNER, CELLS(INT(r->owner)), NULL, err);
	return row_replace(store, TABLE_HISTORY_OWNER, CELLS(INT(r->owner), INT(size)), err);
}

static enum code switch_owner(struct store *store, int64_t owner, struct err *err)
{
	if (owner != store->recorder->owner)
		TRY(write_owner(store, err));
	store->recorder->owner = owner;
	return CODE_OK;
}

static void grow(struct recorder *r, int64_t size)
{
	r->owner_growth += size;
	r->state.size += (uint64_t)size;
	r->state_changed = true;
}

static int64_t record_size(const char *name, size_t before, size_t after)
{
	return (int64_t)((strlen(name) + before + after) / RECORD_UNIT + 1);
}

/* --- recording --- */

static const Pb__Author *author_of(const Pb__Command *command)
{
	static const Pb__Author cluster = { PROTOBUF_C_MESSAGE_INIT(&pb__author__descriptor), .by = THE_CLUSTER,
					    .note = "" };
	static const Pb__Author expiry = { PROTOBUF_C_MESSAGE_INIT(&pb__author__descriptor), .by = THE_CLUSTER,
					   .note = "expired" };

	if (command->author != NULL)
		return command->author;
	switch (command->kind_case) {
	case PB__COMMAND__KIND_ENTRY_PRUNE:
	case PB__COMMAND__KIND_AGENT_PRUNE:
		return &expiry;
	case PB__COMMAND__KIND_JOIN_REDEEM:
	case PB__COMMAND__KIND_MEMBER_REMOVE:
	case PB__COMMAND__KIND_MEMBER_ROLE:
	case PB__COMMAND__KIND_MEMBER_PLAN:
	case PB__COMMAND__KIND_RESTORE:
		return &cluster;
	default: /* the registrar's entries, and fetched bundles */
		return NULL;
	}
}

enum code history_begin_command(struct store *store, const Pb__Command *command, struct err *err)
{
	TRY(load(store, err));
	store->recorder->author = store->recorder->state.recording ? author_of(command) : NULL;
	store->recorder->change = 0;
	return CODE_OK;
}

void history_end_command(struct store *store)
{
	store->recorder->author = NULL;
}

bool history_is_recording(const struct store *store)
{
	return store->recorder != NULL && store->recorder->author != NULL;
}

uint64_t history_change_number(const struct store *store)
{
	return store->recorder->change;
}

/* Continues the change that the author names, or begins one. */
static enum code open_change(struct store *store, struct err *err)
{
	struct recorder *r = store->recorder;
	const Pb__Author *author = r->author;
	OWN_QUERY q = { 0 };
	bool found = false;

	TRY(switch_owner(store, owner_of(store, author), err));
	if (author->change != 0)
		TRY(query_first(store->db, SQL_HISTORY_CHANGE_BY_TOKEN, CELLS(INT(author->change), INT(r->owner)), &q,
				&found, err));
	r->change = found ? (uint64_t)column_int(&q, 0) : ++r->state.last_change;
	query_done(&q);
	if (found)
		return CODE_OK;
	return row_put(store, TABLE_HISTORY_CHANGE,
		       CELLS(INT(r->change), INT(r->owner), INT(author->change), INT(store->now_ms), INT(false),
			     TEXT(author->by), TEXT(author->note)),
		       err);
}

static enum code append(struct store *store, Pb__ObjectKind kind, Pb__HistoryAction action, const char *name,
			struct span before, struct span after, struct err *err)
{
	struct recorder *r = store->recorder;
	int64_t size = record_size(name, before.len, after.len);

	if (r->change == 0)
		TRY(open_change(store, err));
	grow(r, size);
	r->added += (uint64_t)size;
	r->state.last_record++;
	return row_put(store, TABLE_HISTORY_RECORD,
		       CELLS(INT(r->state.last_record), INT(r->change), INT(store->now_ms), INT(kind), INT(action),
			     TEXT(name), BLOB(before), BLOB(after)),
		       err);
}

static struct span encoded(const void *message, struct arena *arena)
{
	return message != NULL ? message_pack_arena(message, arena) : (struct span){ 0 };
}

enum code history_record(struct store *store, Pb__ObjectKind kind, const char *name, const void *before,
			 const void *after, struct err *err)
{
	Pb__HistoryAction action = before == NULL  ? PB__HISTORY_ACTION__CREATED
				   : after == NULL ? PB__HISTORY_ACTION__DELETED
						   : PB__HISTORY_ACTION__UPDATED;
	struct span old, new;

	if (!history_is_recording(store))
		return CODE_OK;
	old = encoded(before, store->arena);
	new = encoded(after, store->arena);
	if (old.len == new.len && (old.len == 0 || memcmp(old.data, new.data, old.len) == 0))
		return CODE_OK;
	return append(store, kind, action, name, old, new, err);
}

enum code history_event(struct store *store, Pb__ObjectKind kind, Pb__HistoryAction action, const char *name,
			struct err *err)
{
	if (!history_is_recording(store))
		return CODE_OK;
	return append(store, kind, action, name, (struct span){ 0 }, (struct span){ 0 }, err);
}

enum code history_last_revision(struct store *store, const char *entry_id, int64_t *out, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row = false;

	*out = -1;
	if (store->recorder->state.last_record > 0) /* otherwise the table may not exist */
		TRY(query_first(store->db, SQL_HISTORY_DELETIONS_OF, CELLS(TEXT(entry_id)), &q, &row, err));
	while (row) {
		struct entry_peek entry;

		if (column_int(&q, RECORD_KIND) == PB__OBJECT_KIND__ENTRY &&
		    entry_peek(column_blob(&q, RECORD_OLD), &entry) && entry.revision > *out)
			*out = entry.revision;
		TRY(query_step(&q, &row, err));
	}
	return CODE_OK;
}

/* --- pruning --- */

struct change_row {
	int64_t number; /* 0: there is none */
	int64_t owner, token, stamp_ms;
	bool incomplete;
};

static enum code find_change(struct store *store, enum sql sql, int64_t key, struct change_row *out, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	*out = (struct change_row){ 0 };
	TRY(query_first(store->db, sql, CELLS(INT(key)), &q, &row, err));
	if (row)
		*out = (struct change_row){ column_int(&q, CHANGE_NUMBER), column_int(&q, CHANGE_OWNER),
					    column_int(&q, CHANGE_TOKEN), column_int(&q, CHANGE_STAMP_MS),
					    column_int(&q, CHANGE_INCOMPLETE) != 0 };
	return CODE_OK;
}

static enum code mark_incomplete(struct store *store, const struct change_row *change, struct err *err)
{
	const char *by, *note;
	OWN_QUERY q = { 0 };
	bool row;

	TRY(query_first(store->db, SQL_HISTORY_CHANGE_GET, CELLS(INT(change->number)), &q, &row, err));
	by = arena_strdup(store->arena, column_text(&q, CHANGE_AUTHOR));
	note = arena_strdup(store->arena, column_text(&q, CHANGE_NOTE));
	query_done(&q);
	return row_replace(store, TABLE_HISTORY_CHANGE,
			   CELLS(INT(change->number), INT(change->owner), INT(change->token), INT(change->stamp_ms),
				 INT(true), TEXT(by), TEXT(note)),
			   err);
}

static void note_gap(Pb__HistoryState *state, int64_t record, int64_t stamp_ms)
{
	if ((uint64_t)record >= state->complete_from_record)
		state->complete_from_record = (uint64_t)record + 1;
	if (stamp_ms >= state->complete_from_ms)
		state->complete_from_ms = stamp_ms + 1;
}

/* Deletes the change's first records that are older than `before_ms`, while *budget is positive. */
static enum code prune_change(struct store *store, const struct change_row *change, int64_t before_ms, int64_t *budget,
			      struct err *err)
{
	struct recorder *r = store->recorder;

	TRY(switch_owner(store, change->owner, err));
	for (int64_t record = 0;;) {
		OWN_QUERY q = { 0 };
		int64_t size;
		bool row;

		TRY(query_first(store->db, SQL_HISTORY_RECORDS_OF_CHANGE, CELLS(INT(change->number), INT(record)), &q,
				&row, err));
		if (!row)
			return row_drop(store, TABLE_HISTORY_CHANGE, CELLS(INT(change->number)), NULL, err);
		if (*budget <= 0 || column_int(&q, RECORD_STAMP_MS) >= before_ms)
			return record == 0 || change->incomplete ? CODE_OK : mark_incomplete(store, change, err);
		record = column_int(&q, RECORD_NUMBER);
		size = record_size(column_text(&q, RECORD_NAME), column_blob(&q, RECORD_OLD).len,
				   column_blob(&q, RECORD_NEW).len);
		note_gap(&r->state, record, column_int(&q, RECORD_STAMP_MS));
		query_done(&q);
		TRY(row_drop(store, TABLE_HISTORY_RECORD, CELLS(INT(record)), NULL, err));
		grow(r, -size);
		*budget -= size;
	}
}

/* Deletes the oldest records of the author who has the most, `chunk` of them or all. */
static enum code prune_largest_share(struct store *store, int64_t chunk, struct err *err)
{
	struct change_row change;
	OWN_QUERY q = { 0 };
	int64_t owner;
	bool row;

	TRY(write_owner(store, err));
	TRY(query_first(store->db, SQL_HISTORY_LARGEST_OWNER, NULL, &q, &row, err));
	if (!row)
		return err_set(err, CODE_DATA_LOSS, "the history in '%s' is damaged", store->db->path);
	owner = column_int(&q, 0);
	query_done(&q);
	while (chunk > 0) {
		TRY(find_change(store, SQL_HISTORY_OLDEST_OF_OWNER, owner, &change, err));
		if (change.number == 0)
			break;
		TRY(prune_change(store, &change, INT64_MAX, &chunk, err));
	}
	return CODE_OK;
}

static enum code enforce_size(struct store *store, struct err *err)
{
	struct recorder *r = store->recorder;
	uint64_t chunk = r->state.max_records / 100 + 1, budget = r->added + PRUNE_AT_ONCE;

	if (chunk > PRUNE_CHUNK)
		chunk = PRUNE_CHUNK;
	for (uint64_t spent = 0; r->state.size > r->state.max_records && spent < budget; spent += chunk)
		TRY(prune_largest_share(store, (int64_t)chunk, err));
	return CODE_OK;
}

enum code history_end_step(struct store *store, struct err *err)
{
	struct recorder *r;
	struct span blob;

	TRY(load(store, err));
	r = store->recorder;
	TRY(enforce_size(store, err));
	r->added = 0;
	if (!r->state_changed)
		return CODE_OK;
	r->state_changed = false;
	TRY(write_owner(store, err));
	blob = message_pack_arena(&r->state, store->arena);
	return row_replace(store, TABLE_HISTORY_STATE, CELLS(INT(1), BLOB(blob)), err);
}

enum code apply_history_prune(struct apply *a, struct err *err)
{
	int64_t before_ms = a->command->history_prune->before_ms, budget = PRUNE_AT_ONCE;
	struct change_row change = { 0 };
	struct store *store = a->store;

	while (budget > 0 && store->recorder->state.size > 0) {
		TRY(find_change(store, SQL_HISTORY_OLDEST_CHANGE, change.number, &change, err));
		/* A change from the future was stamped by a wrong clock, and must not shield those after it. */
		if (change.number == 0 || (change.stamp_ms >= before_ms && change.stamp_ms <= store->now_ms))
			break;
		TRY(prune_change(store, &change, before_ms, &budget, err));
	}
	a->out->changed = budget < PRUNE_AT_ONCE;
	a->out->count = budget <= 0 ? (uint32_t)(PRUNE_AT_ONCE - budget) : 0;
	return CODE_OK;
}

/* --- starting and stopping --- */

enum code apply_history_set(struct apply *a, struct err *err)
{
	const Pb__HistorySet *in = a->command->history_set;
	struct recorder *r = a->store->recorder;
	Pb__HistoryState *state = &r->state;
	bool on = in->keep_s > 0;

	if (on && in->max_records == 0)
		return outcome_refuse(a, CODE_INVALID_ARGUMENT, "the history needs room for at least one record");
	if (on == state->recording && (!on || (in->keep_s == state->keep_s && in->max_records == state->max_records)))
		return CODE_OK;
	TRY(store_raise_format(a->store, FORMAT_HISTORY, err));
	if (on && !state->recording) /* earlier writes with this timestamp were not recorded */
		note_gap(state, (int64_t)state->last_record, a->store->now_ms);
	if (on) {
		state->keep_s = in->keep_s;
		state->max_records = in->max_records;
	}
	state->recording = on;
	r->state_changed = true;
	a->out->changed = true;
	return CODE_OK;
}
