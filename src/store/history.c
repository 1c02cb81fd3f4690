/* SPDX-License-Identifier: Apache-2.0 */
/* The history's tables are part of the replicated state and of its digest. So everything here depends only on the
 * command, the log entry's timestamp and the state.
 *
 *   history_record  one row for each write of an object, with its values before and after
 *   history_change  the author and the note of a group of records
 *   history_owner   how much of the history each author has, to prune the largest share first
 *   history_state   the limits and the counters
 *
 * The most frequent change has a single record. It appends one row to each of the first two tables, and to no index. */
#include "store/history_counters.h"

#include "base/little_endian.h"
#include "store/history_index.h"

#include <string.h>

#define THE_CLUSTER "the cluster"

static int64_t owner_of(struct store *store, const Pb__Author *author)
{
	const Pb__Author *previous = store->recorder->previous_author;
	uint8_t hash[32];

	if (previous != NULL && previous->named == author->named && strcmp(previous->by, author->by) == 0)
		return store->recorder->previous_owner;
	hasher_begin(store->hasher);
	hasher_add(store->hasher, author->named ? "n" : "-", 1);
	hasher_add(store->hasher, author->by, strlen(author->by));
	hasher_end(store->hasher, hash);
	store->recorder->previous_author = author;
	store->recorder->previous_owner = (int64_t)le_get64(hash);
	return store->recorder->previous_owner;
}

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
	TRY(counters_load(store, err));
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

/* Sets r->change if the current owner has a change with this token. */
static enum code find_change(struct store *store, uint64_t token, struct err *err)
{
	struct recorder *r = store->recorder;
	OWN_QUERY q = { 0 };
	bool found;

	if (r->continued.change == 0 || r->continued.token != token || r->continued.owner != r->owner) {
		TRY(query_first(store->db, SQL_HISTORY_CHANGE_BY_TOKEN, CELLS(INT(token), INT(r->owner)), &q, &found,
				err));
		r->continued.owner = r->owner;
		r->continued.token = token;
		r->continued.change = found ? (uint64_t)column_int(&q, 0) : 0;
	}
	r->change = r->continued.change;
	return CODE_OK;
}

/* Continues the change that the author names, or begins one. */
static enum code open_change(struct store *store, bool *is_new, struct err *err)
{
	struct recorder *r = store->recorder;
	const Pb__Author *author = r->author;

	TRY(counters_switch_owner(store, owner_of(store, author), err));
	if (author->change != 0)
		TRY(find_change(store, author->change, err));
	*is_new = r->change == 0;
	if (!*is_new)
		return CODE_OK;
	r->change = ++r->state.last_change;
	return row_put(store, TABLE_HISTORY_CHANGE,
		       CELLS(INT(r->change), INT(r->owner), INT(author->change), INT(store->now_ms), INT(false),
			     TEXT(author->by), TEXT(author->note), INT(r->state.last_record + 1)),
		       err);
}

static enum code append(struct store *store, Pb__ObjectKind kind, Pb__HistoryAction action, const char *name,
			struct span before, struct span after, struct err *err)
{
	struct recorder *r = store->recorder;
	int64_t size = record_size(name, before.len, after.len);
	bool is_first = false;

	if (r->change == 0)
		TRY(open_change(store, &is_first, err));
	counters_grow(r, size);
	r->added += (uint64_t)size;
	r->state.last_record++;
	TRY(row_put(store, TABLE_HISTORY_RECORD,
		    CELLS(INT(r->state.last_record), INT(r->change), INT(store->now_ms), INT(kind), INT(action),
			  TEXT(name), BLOB(before), BLOB(after), INT(!is_first)),
		    err));
	return history_index_append(store->db, r->state.last_record, err);
}

static struct span encoded(const void *message, struct arena *arena)
{
	return message != NULL ? message_pack_arena(message, arena) : (struct span){ 0 };
}

enum code history_record_encoded(struct store *store, Pb__ObjectKind kind, const char *name, struct span before,
				 struct span after, struct err *err)
{
	Pb__HistoryAction action = before.data == NULL  ? PB__HISTORY_ACTION__CREATED
				   : after.data == NULL ? PB__HISTORY_ACTION__DELETED
							: PB__HISTORY_ACTION__UPDATED;

	if (!history_is_recording(store))
		return CODE_OK;
	if (before.len == after.len &&
	    (action != PB__HISTORY_ACTION__UPDATED || memcmp(before.data, after.data, before.len) == 0))
		return CODE_OK;
	return append(store, kind, action, name, before, after, err);
}

enum code history_record(struct store *store, Pb__ObjectKind kind, const char *name, const void *before,
			 const void *after, struct err *err)
{
	if (!history_is_recording(store))
		return CODE_OK;
	return history_record_encoded(store, kind, name, encoded(before, store->arena), encoded(after, store->arena),
				      err);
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

enum code history_end_step(struct store *store, struct err *err)
{
	TRY(counters_load(store, err));
	TRY(history_enforce_size(store, err));
	store->recorder->added = 0;
	store->recorder->previous_author = NULL;
	return counters_save(store, err);
}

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
		counters_note_gap(r, (int64_t)state->last_record, a->store->now_ms);
	if (on) {
		state->keep_s = in->keep_s;
		state->max_records = in->max_records;
	}
	state->recording = on;
	r->must_save = true;
	a->out->changed = true;
	return CODE_OK;
}
