/* SPDX-License-Identifier: Apache-2.0 */
/* Scans of the history. Unused join tokens are hidden before a filter sees a record, so a filter cannot reveal one. */
#include "store/view_history.h"

#include "base/fault.h"
#include "base/id.h"
#include "proto/pb.h"
#include "store/history_index.h"
#include "store/object.h"
#include "store/reader.h"
#include "store/snapshot_token.h"

#include <string.h>

/* Reading a row costs one unit of work, and one more for each KiB of its values. */
enum { STEP_WORK = 500, PAGE_WORK = 50000, PAGE_CHANGES = 1000, PAGE_RECORDS = 2000, PAGE_BYTES = 1 << 20 };
enum { MATCHES_MAX = 1000 }; /* a scan for more records than this usually fills its page early */

struct match {
	uint64_t record, change;
};

struct history_scan {
	enum code (*step)(struct history_scan *scan, struct err *err);
	const Pb__HistoryFilter *filter;
	struct history_visibility visibility;
	struct arena *arena;
	uint32_t limit;
	uint64_t after;          /* only records with a higher number count */
	Pb__HistoryState *state; /* last_record stays as it was in the first step */
	uint64_t position;       /* the last record that was read */
	int64_t work;
	size_t bytes; /* of the reply */
	bool done;

	/* The scan first collects the matching records with the index. If there are few, it then reads only those. */
	uint32_t term; /* 0: it is not collecting */
	bool has_matches;
	struct match *matches; /* by ascending record */
	size_t n_matches;

	/* of the current step */
	struct db *db;
	struct arena *scratch;
	int64_t step_end;

	Pb__HistoryRecords *records;

	Pb__HistoryChanges *changes;
	uint64_t before;            /* all changes from this number on are finished */
	Pb__HistoryChange *current; /* its records are being counted */
	bool current_in_range;      /* it has a record above `after`, which may not match */
	/* An old change can get new records, so only the records above `after` tell which changes can still match. */
	enum { FLOOR_UNKNOWN, FLOOR_SEARCHING, FLOOR_KNOWN } floor_state;
	uint64_t floor; /* the lowest of those changes */
};

enum code view_history_state(struct view *view, struct arena *arena, Pb__HistoryState **out, struct err *err)
{
	return history_state_read(view->db, arena, out, err);
}

enum code view_history_has_eviction(struct view *view, const char *agent_id, bool *out, struct err *err)
{
	OWN_QUERY q = { 0 };

	TRY(table_exists(view->db, TABLE_HISTORY_RECORD, out, err));
	if (*out)
		TRY(query_first(view->db, SQL_HISTORY_DELETIONS_OF, CELLS(TEXT(agent_id)), &q, out, err));
	while (*out && column_int(&q, RECORD_KIND) != PB__OBJECT_KIND__AGENT)
		TRY(query_step(&q, out, err));
	return CODE_OK;
}

enum code view_history_oldest(struct view *view, int64_t *stamp_ms, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	TRY(table_exists(view->db, TABLE_HISTORY_RECORD, &row, err));
	if (row)
		TRY(query_first(view->db, SQL_HISTORY_RECORDS_AFTER, CELLS(INT(0)), &q, &row, err));
	*stamp_ms = row ? column_int(&q, RECORD_STAMP_MS) : INT64_MAX;
	return CODE_OK;
}

/* --- one record --- */

const char *record_spiffe_id(const Pb__HistoryRecord *record, struct arena *arena)
{
	const Pb__ObjectValue *value = record->after != NULL ? record->after : record->before;

	if (value == NULL || value->entry == NULL || value->entry->spiffe_id == NULL)
		return NULL;
	return spiffe_id_text(value->entry->spiffe_id, arena);
}

static bool may_continue(const struct history_scan *s)
{
	return !s->done && s->work < s->step_end;
}

static bool page_is_full(const struct history_scan *s, size_t n)
{
	return n >= s->limit || s->bytes >= PAGE_BYTES || s->work >= fault_number("history.page_work", PAGE_WORK);
}

/* Accounts for the row, and returns whether the scan covers it. */
static bool take_row(struct history_scan *s, const struct query *q, bool row)
{
	if (!row || (uint64_t)column_int(q, RECORD_NUMBER) > s->state->last_record)
		return false;
	s->position = (uint64_t)column_int(q, RECORD_NUMBER);
	s->work += 1 + (int64_t)(column_blob(q, RECORD_OLD).len + column_blob(q, RECORD_NEW).len) / 1024;
	return true;
}

static enum code read_value(struct history_scan *s, Pb__ObjectKind kind, struct span bytes, struct arena *arena,
			    Pb__ObjectValue **out, struct err *err)
{
	if (kind == PB__OBJECT_KIND__ENTRY && bytes.len > 0)
		TRY(snapshot_hide_token(s->db, bytes, s->scratch, &bytes, err));
	return object_unpack(kind, bytes, arena, out, err);
}

static enum code read_values(struct history_scan *s, const struct query *q, struct arena *arena,
			     Pb__HistoryRecord *record, struct err *err)
{
	TRY(read_value(s, record->kind, column_blob(q, RECORD_OLD), arena, &record->before, err));
	return read_value(s, record->kind, column_blob(q, RECORD_NEW), arena, &record->after, err);
}

static bool path_matches(const char *pattern, const char *path)
{
	size_t len = strlen(pattern);

	return len == 0 || (pattern[len - 1] == '/' ? strncmp(pattern, path, len) : strcmp(pattern, path)) == 0;
}

static bool id_matches(const Pb__HistoryFilter *filter, const char *id, const char *path)
{
	return (filter->spiffe_id[0] == '\0' || strcmp(filter->spiffe_id, id) == 0) && path_matches(filter->path, path);
}

static bool entry_matches(struct history_scan *s, const Pb__ObjectValue *value)
{
	const Pb__SPIFFEID *id = value != NULL && value->entry != NULL ? value->entry->spiffe_id : NULL;

	return id != NULL && id_matches(s->filter, spiffe_id_text(id, s->scratch), id->path);
}

static bool subject_matches(struct history_scan *s, const Pb__HistoryRecord *record)
{
	struct spiffe_id agent;

	if (record->kind != PB__OBJECT_KIND__AGENT && record->kind != PB__OBJECT_KIND__ADOPTION)
		return entry_matches(s, record->before) || entry_matches(s, record->after);
	return id_parse(record->name, s->scratch, &agent, NULL) == CODE_OK &&
	       id_matches(s->filter, agent.text, agent.path);
}

static bool action_matches(const Pb__HistoryFilter *filter, const Pb__HistoryRecord *record)
{
	return !filter->only_deletions || record->action == PB__HISTORY_ACTION__DELETED;
}

/* Fills `record`, whose pointers are valid until the query steps. Decodes the values only if the decision needs them,
 * or for the first record of a listed change. The caller checks the filter's change and caller. */
static enum code match_record(struct history_scan *s, const struct query *q, Pb__HistoryRecord *record, bool *matches,
			      struct err *err)
{
	const Pb__HistoryFilter *filter = s->filter;
	bool by_subject = filter->spiffe_id[0] != '\0' || filter->path[0] != '\0';

	*matches = false;
	pb__history_record__init(record);
	record->number = (uint64_t)column_int(q, RECORD_NUMBER);
	record->change = (uint64_t)column_int(q, RECORD_CHANGE);
	record->time_ms = column_int(q, RECORD_STAMP_MS);
	record->kind = (Pb__ObjectKind)column_int(q, RECORD_KIND);
	record->action = (Pb__HistoryAction)column_int(q, RECORD_ACTION);
	if (record->time_ms < filter->since_ms || (filter->until_ms != 0 && record->time_ms >= filter->until_ms) ||
	    (s->visibility.allows == NULL && !action_matches(filter, record)))
		return CODE_OK;
	TRY(snapshot_hide_token_in(s->db, column_text(q, RECORD_NAME), s->scratch, &record->name, err));
	if (filter->name[0] != '\0' && strcmp(filter->name, record->name) != 0)
		return CODE_OK;
	if (by_subject || s->visibility.allows != NULL || (s->current != NULL && s->current->first_record == 0))
		TRY(read_values(s, q, s->scratch, record, err));
	*matches = (s->visibility.allows == NULL || s->visibility.allows(s->visibility.ctx, record, s->scratch)) &&
		   action_matches(filter, record) && (!by_subject || subject_matches(s, record));
	return CODE_OK;
}

/* --- the index --- */

/* The size of a page must not tell a role about hidden records. So the list has only visible ones, and its cost does
 * not count against the page. */
static void end_collection(struct history_scan *s, bool is_complete)
{
	s->term = 0;
	s->has_matches = is_complete;
	s->position = s->after;
	s->work = s->step_end = 0;
	if (is_complete)
		s->floor_state = FLOOR_KNOWN;
}

static enum code collect_matches(struct history_scan *s, struct err *err)
{
	while (may_continue(s)) {
		Pb__HistoryRecord record;
		OWN_QUERY q = { 0 };
		bool row, matches;

		TRY(history_index_skip(s->db, s->term, s->step_end - s->work, &s->position, &s->work, err));
		TRY(query_first(s->db, SQL_HISTORY_RECORDS_AFTER, CELLS(INT(s->position)), &q, &row, err));
		if (s->n_matches > MATCHES_MAX || !take_row(s, &q, row)) {
			end_collection(s, s->n_matches <= MATCHES_MAX);
			break;
		}
		TRY(match_record(s, &q, &record, &matches, err));
		if (matches)
			ARENA_PUSH(s->arena, s->matches, s->n_matches,
				   ((struct match){ record.number, record.change }));
	}
	return CODE_OK;
}

/* Moves `q` to the next record after s->position that may match. `change` is that record's, or 0 for any. */
static enum code next_record(struct history_scan *s, uint64_t change, struct query *q, bool *row, struct err *err)
{
	if (!s->has_matches && q->statement != NULL)
		return query_step(q, row, err);
	if (!s->has_matches && change != 0)
		return query_first(s->db, SQL_HISTORY_RECORDS_OF_CHANGE, CELLS(INT(change), INT(s->position)), q, row,
				   err);
	if (!s->has_matches)
		return query_first(s->db, SQL_HISTORY_RECORDS_AFTER, CELLS(INT(s->position)), q, row, err);
	*row = false;
	for (size_t i = 0; i < s->n_matches && !*row; i++) { /* a match may have been pruned since */
		if (s->matches[i].record <= s->position || (change != 0 && s->matches[i].change != change))
			continue;
		query_done(q);
		TRY(query_first(s->db, SQL_HISTORY_RECORD_GET, CELLS(INT(s->matches[i].record)), q, row, err));
	}
	return CODE_OK;
}

/* No change from the result on, up to s->before, has a matching record. */
static uint64_t skip_changes(const struct history_scan *s)
{
	uint64_t before = s->has_matches ? 0 : s->before;

	for (size_t i = 0; s->has_matches && i < s->n_matches; i++)
		if (s->matches[i].change < s->before && s->matches[i].change >= before)
			before = s->matches[i].change + 1;
	return before;
}

/* --- one change --- */

/* *out is NULL if the filter excludes the row's change. */
static enum code match_change(struct history_scan *s, const struct query *q, struct arena *arena,
			      Pb__HistoryChange **out, struct err *err)
{
	const char *by;

	*out = NULL;
	s->work++;
	TRY(snapshot_hide_token_in(s->db, column_text(q, CHANGE_AUTHOR), s->scratch, &by, err));
	if (!path_matches(s->filter->caller, by))
		return CODE_OK;
	*out = pb_new(&pb__history_change__descriptor, arena);
	(*out)->number = (uint64_t)column_int(q, CHANGE_NUMBER);
	(*out)->time_ms = column_int(q, CHANGE_STAMP_MS);
	(*out)->incomplete = column_int(q, CHANGE_INCOMPLETE) != 0;
	(*out)->by = arena_strdup(arena, by);
	(*out)->note = arena_strdup(arena, column_text(q, CHANGE_NOTE));
	return CODE_OK;
}

/* *out is also NULL if the change was pruned. */
static enum code find_change(struct history_scan *s, uint64_t number, struct arena *arena, Pb__HistoryChange **out,
			     struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	*out = NULL;
	TRY(query_first(s->db, SQL_HISTORY_CHANGE_GET, CELLS(INT(number)), &q, &row, err));
	return row ? match_change(s, &q, arena, out, err) : CODE_OK;
}

static Pb__HistoryChange *keep_change(struct history_scan *s, const Pb__HistoryChange *change)
{
	Pb__HistoryChange *copy = arena_memdup(s->arena, change, sizeof *change);

	copy->by = arena_strdup(s->arena, change->by);
	copy->note = arena_strdup(s->arena, change->note);
	copy->name = arena_strdup(s->arena, change->name);
	copy->spiffe_id = arena_strdup(s->arena, change->spiffe_id);
	copy->counts = NULL;
	for (size_t i = 0; i < change->n_counts; i++) {
		copy->counts = arena_grow(s->arena, copy->counts, i, sizeof *copy->counts);
		copy->counts[i] = arena_memdup(s->arena, change->counts[i], sizeof *change->counts[i]);
	}
	return copy;
}

/* Pruning can reach a change between two steps. */
static enum code recheck_incomplete(struct history_scan *s, Pb__HistoryChange *change, struct err *err)
{
	Pb__HistoryChange *now;

	TRY(find_change(s, change->number, s->scratch, &now, err));
	change->incomplete = now == NULL || now->incomplete;
	return CODE_OK;
}

/* --- a page of records --- */

/* Adds the record's change to the reply. *matches is false if the filter excludes that change. */
static enum code list_change_of(struct history_scan *s, const Pb__HistoryRecord *record, bool *matches, struct err *err)
{
	Pb__HistoryRecords *out = s->records;
	Pb__HistoryChange *change;

	*matches = true;
	for (size_t i = out->n_changes; i > 0; i--)
		if (out->changes[i - 1]->number == record->change)
			return CODE_OK;
	TRY(find_change(s, record->change, s->arena, &change, err));
	*matches = change != NULL;
	if (change == NULL)
		return CODE_OK;
	ARENA_PUSH(s->arena, out->changes, out->n_changes, change);
	s->bytes += protobuf_c_message_get_packed_size(&change->base);
	return CODE_OK;
}

static enum code add_record(struct history_scan *s, const struct query *q, const Pb__HistoryRecord *found,
			    struct err *err)
{
	Pb__HistoryRecord *record = arena_memdup(s->arena, found, sizeof *found);
	Pb__HistoryRecords *out = s->records;
	Pb__ObjectValue *real = NULL;

	record->name = arena_strdup(s->arena, found->name);
	/* A hidden value does not count toward the size of the page, so it must not be kept. */
	if (s->visibility.allows == NULL || found->before != NULL)
		TRY(read_value(s, record->kind, column_blob(q, RECORD_OLD), s->arena, &record->before, err));
	if (s->visibility.allows == NULL || found->after != NULL) {
		TRY(read_value(s, record->kind, column_blob(q, RECORD_NEW), s->arena, &record->after, err));
		TRY(object_unpack(record->kind, column_blob(q, RECORD_NEW), s->scratch, &real, err));
	}
	record->after_digest = object_digest(real, s->scratch);
	record->after_digest.data =
		arena_memdup(s->arena, record->after_digest.data ?: (const uint8_t *)"", record->after_digest.len);
	ARENA_PUSH(s->arena, out->records, out->n_records, record);
	s->bytes += protobuf_c_message_get_packed_size(&record->base);
	return CODE_OK;
}

static enum code step_records(struct history_scan *s, struct err *err)
{
	Pb__HistoryRecords *out = s->records;
	OWN_QUERY q = { 0 };
	bool row;

	TRY(next_record(s, s->filter->change, &q, &row, err));
	while (may_continue(s)) {
		bool is_full = page_is_full(s, out->n_records), matches;
		uint64_t previous = s->position;
		Pb__HistoryRecord record;

		if (!take_row(s, &q, row)) {
			s->done = true;
		} else if (is_full) {
			out->next = previous;
			s->done = true;
		} else {
			TRY(match_record(s, &q, &record, &matches, err));
			if (matches)
				TRY(list_change_of(s, &record, &matches, err));
			if (matches)
				TRY(add_record(s, &q, &record, err));
			TRY(next_record(s, s->filter->change, &q, &row, err));
		}
	}
	for (size_t i = 0; s->done && i < out->n_changes; i++)
		TRY(recheck_incomplete(s, out->changes[i], err));
	return CODE_OK;
}

/* --- a page of changes --- */

static void count_record(Pb__HistoryChange *change, const Pb__HistoryRecord *record, struct arena *arena)
{
	size_t i = 0;

	change->spiffe_id = change->first_record == 0 ? record_spiffe_id(record, arena) ?: "" : "";
	if (change->first_record == 0) {
		change->first_record = record->number;
		change->name = arena_strdup(arena, record->name);
	} else if (change->counts[0]->kind != record->kind || strcmp(change->name, record->name) != 0) {
		change->name = "";
	}
	change->last_record = record->number;
	while (i < change->n_counts &&
	       (change->counts[i]->kind != record->kind || change->counts[i]->action != record->action))
		i++;
	if (i == change->n_counts) {
		change->counts = arena_grow(arena, change->counts, change->n_counts++, sizeof *change->counts);
		change->counts[i] = pb_new(&pb__history_count__descriptor, arena);
		change->counts[i]->kind = record->kind;
		change->counts[i]->action = record->action;
	}
	change->counts[i]->count++;
}

/* The search reads all records above `after`, so it waits until the scan meets a change that is of no use. */
static void begin_floor_search(struct history_scan *s)
{
	if (s->floor_state != FLOOR_UNKNOWN || s->after == 0)
		return;
	s->floor_state = FLOOR_SEARCHING;
	s->floor = UINT64_MAX;
	s->position = s->after;
}

static void finish_change(struct history_scan *s)
{
	Pb__HistoryChanges *out = s->changes;

	if (s->current->first_record != 0) {
		ARENA_PUSH(s->arena, out->changes, out->n_changes, keep_change(s, s->current));
		s->bytes += protobuf_c_message_get_packed_size(&s->current->base);
	}
	if (!s->current_in_range)
		begin_floor_search(s);
	s->current = NULL;
}

static enum code count_records(struct history_scan *s, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	TRY(next_record(s, s->current->number, &q, &row, err));
	while (may_continue(s)) {
		Pb__HistoryRecord record;
		bool matches;

		if (!take_row(s, &q, row)) {
			finish_change(s);
			break;
		}
		s->current_in_range = true;
		TRY(match_record(s, &q, &record, &matches, err));
		if (matches)
			count_record(s->current, &record, s->scratch);
		TRY(next_record(s, s->current->number, &q, &row, err));
	}
	return CODE_OK;
}

static enum code search_floor(struct history_scan *s, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	TRY(query_first(s->db, SQL_HISTORY_RECORDS_AFTER, CELLS(INT(s->position)), &q, &row, err));
	while (may_continue(s)) {
		if (!take_row(s, &q, row)) {
			s->floor_state = FLOOR_KNOWN;
			break;
		}
		if ((uint64_t)column_int(&q, RECORD_CHANGE) < s->floor)
			s->floor = (uint64_t)column_int(&q, RECORD_CHANGE);
		TRY(query_step(&q, &row, err));
	}
	return CODE_OK;
}

/* A page ends only between changes, so that the counts of a change are never split. */
static enum code begin_change(struct history_scan *s, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	TRY(query_first(s->db, SQL_HISTORY_CHANGES_BEFORE, CELLS(INT(skip_changes(s))), &q, &row, err));
	if (!row || (uint64_t)column_int(&q, CHANGE_NUMBER) < s->floor) {
		s->done = true;
	} else if (page_is_full(s, s->changes->n_changes)) {
		s->changes->next = s->before;
		s->done = true;
	} else {
		s->before = (uint64_t)column_int(&q, CHANGE_NUMBER);
		s->position = s->after;
		s->current_in_range = false;
		TRY(match_change(s, &q, s->scratch, &s->current, err));
		if (s->current == NULL)
			begin_floor_search(s);
	}
	return CODE_OK;
}

static enum code step_changes(struct history_scan *s, struct err *err)
{
	if (s->current != NULL)
		TRY(recheck_incomplete(s, s->current, err));
	while (may_continue(s)) {
		if (s->current != NULL)
			TRY(count_records(s, err));
		else if (s->floor_state == FLOOR_SEARCHING)
			TRY(search_floor(s, err));
		else
			TRY(begin_change(s, err));
	}
	if (s->current != NULL)
		s->current = keep_change(s, s->current); /* the scratch arena is freed after the step */
	return CODE_OK;
}

/* --- the scan --- */

static struct history_scan *scan_new(const Pb__HistoryFilter *filter, struct history_visibility visibility,
				     uint64_t after, uint32_t limit, uint32_t max_limit, struct arena *arena)
{
	struct history_scan *s = arena_zalloc(arena, sizeof *s);

	s->filter = filter ?: pb_new(&pb__history_filter__descriptor, arena);
	s->visibility = visibility;
	s->term = s->filter->change == 0 ? history_index_term(s->filter) : 0;
	s->after = after < INT64_MAX ? after : INT64_MAX; /* SQLite's integers are signed */
	s->limit = limit > 0 && limit < max_limit ? limit : max_limit;
	s->arena = arena;
	return s;
}

struct history_scan *history_scan_changes(const Pb__HistoryChangesRequest *request,
					  struct history_visibility visibility, struct arena *arena,
					  Pb__HistoryChanges *out)
{
	struct history_scan *s =
		scan_new(request->filter, visibility, request->after_record, request->limit, PAGE_CHANGES, arena);

	s->step = step_changes;
	s->changes = out;
	s->before = request->before > 0 && request->before < INT64_MAX ? request->before : INT64_MAX;
	if (s->filter->change != 0) {
		s->floor_state = FLOOR_KNOWN;
		s->floor = s->filter->change;
		s->before = s->floor < s->before ? s->floor + 1 : s->before;
	}
	return s;
}

struct history_scan *history_scan_records(const Pb__HistoryRecordsRequest *request,
					  struct history_visibility visibility, struct arena *arena,
					  Pb__HistoryRecords *out)
{
	struct history_scan *s =
		scan_new(request->filter, visibility, request->after, request->limit, PAGE_RECORDS, arena);

	s->step = step_records;
	s->records = out;
	return s;
}

/* Raises `after` past the records before since_ms, by binary search. Timestamps go back only if the cluster's time is
 * set back (V13). The search may then skip records whose timestamps were too late. */
static enum code skip_old_records(struct history_scan *s, struct err *err)
{
	uint64_t high = s->state->last_record;

	while (s->filter->since_ms > 0 && s->after < high) {
		uint64_t middle = s->after + (high - s->after) / 2;
		OWN_QUERY q = { 0 };
		bool row;

		TRY(query_first(s->db, SQL_HISTORY_RECORDS_AFTER, CELLS(INT(middle)), &q, &row, err));
		if (row && column_int(&q, RECORD_STAMP_MS) < s->filter->since_ms)
			s->after = (uint64_t)column_int(&q, RECORD_NUMBER);
		else
			high = middle;
	}
	s->position = s->after;
	return CODE_OK;
}

enum code view_history_step(struct view *view, struct history_scan *s, bool *done, struct err *err)
{
	OWN_STRUCT(arena) scratch = arena_new();
	const Pb__HistoryState *first = s->state;

	s->db = view->db;
	s->scratch = scratch;
	s->step_end = s->work + fault_number("history.step_work", STEP_WORK);
	TRY(history_state_read(s->db, s->arena, &s->state, err));
	if (s->state != NULL) {
		if (first != NULL)
			s->state->last_record = first->last_record;
		else
			TRY(skip_old_records(s, err));
		TRY(s->term != 0 ? collect_matches(s, err) : s->step(s, err));
	}
	*done = s->done || s->state == NULL;
	return CODE_OK;
}

const Pb__HistoryState *history_scan_state(const struct history_scan *scan)
{
	return scan->state;
}
