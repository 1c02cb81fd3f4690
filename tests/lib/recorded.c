/* SPDX-License-Identifier: Apache-2.0 */
#include "lib/recorded.h"

#include "proto/pb.h"
#include "store/reader.h"

void recorded_start(struct state *state, uint64_t max_records)
{
	Pb__HistorySet set = PB__HISTORY_SET__INIT;

	set.keep_s = 3600;
	set.max_records = max_records;
	CHECK_NUM(state_do(state, PB__COMMAND__KIND_HISTORY_SET, &set)->code, CODE_OK);
}

void recorded_as(struct state *state, const char *by, uint64_t change)
{
	state->author = NULL;
	if (by == NULL)
		return;
	state->author = pb_new(&pb__author__descriptor, state->arena);
	state->author->by = by;
	state->author->change = change;
}

Pb__HistoryState *recorded_state(struct state *state)
{
	struct err err = { 0 };
	Pb__HistoryState *out;

	CHECK_CODE(history_state_read(state_view(state)->db, state->arena, &out, &err), CODE_OK);
	return out;
}

static size_t records_between(struct state *state, uint64_t after, uint64_t last, Pb__HistoryRecord ***out)
{
	struct err err = { 0 };
	OWN_QUERY q = { 0 };
	size_t n = 0;
	bool row;

	*out = NULL;
	CHECK_CODE(query_first(state_view(state)->db, SQL_HISTORY_RECORDS_AFTER, CELLS(INT(after)), &q, &row, &err),
		   CODE_OK);
	while (row && (uint64_t)column_int(&q, RECORD_NUMBER) <= last) {
		Pb__HistoryRecord *r = pb_new(&pb__history_record__descriptor, state->arena);

		r->number = (uint64_t)column_int(&q, RECORD_NUMBER);
		r->change = (uint64_t)column_int(&q, RECORD_CHANGE);
		r->time_ms = column_int(&q, RECORD_STAMP_MS);
		r->kind = (Pb__ObjectKind)column_int(&q, RECORD_KIND);
		r->action = (Pb__HistoryAction)column_int(&q, RECORD_ACTION);
		r->name = arena_strdup(state->arena, column_text(&q, RECORD_NAME));
		CHECK_CODE(object_unpack(r->kind, column_blob(&q, RECORD_OLD), state->arena, &r->before, &err),
			   CODE_OK);
		CHECK_CODE(object_unpack(r->kind, column_blob(&q, RECORD_NEW), state->arena, &r->after, &err), CODE_OK);
		*out = arena_grow(state->arena, *out, n, sizeof **out);
		(*out)[n++] = r;
		CHECK_CODE(query_step(&q, &row, &err), CODE_OK);
	}
	return n;
}

size_t recorded_after(struct state *state, uint64_t record, Pb__HistoryRecord ***out)
{
	return records_between(state, record, UINT64_MAX, out);
}

int64_t recorded_number(struct state *state, const char *sql)
{
	sqlite3_stmt *statement;
	int64_t number;

	CHECK_NUM(sqlite3_prepare_v2(state_view(state)->db->handle, sql, -1, &statement, NULL), SQLITE_OK);
	CHECK_NUM(sqlite3_step(statement), SQLITE_ROW);
	number = sqlite3_column_int64(statement, 0);
	sqlite3_finalize(statement);
	return number;
}

Pb__ObjectWrite *write_of(struct state *state, Pb__ObjectKind kind, const char *name, const void *before,
			  const void *after)
{
	Pb__ObjectWrite *write = pb_new(&pb__object_write__descriptor, state->arena);

	write->kind = kind;
	write->name = name;
	write->expected = object_digest(object_value(kind, before, state->arena), state->arena);
	write->value = object_value(kind, after, state->arena);
	return write;
}

Pb__CompareAndSetResult *state_compare(struct state *state, Pb__CompareAndSet *command)
{
	Pb__CompareAndSetResult predicted = PB__COMPARE_AND_SET_RESULT__INIT, *result;
	struct err err = { 0 };

	CHECK_CODE(view_compare(state_view(state), command, state->arena, &predicted, &err), CODE_OK);
	result = state_do(state, PB__COMMAND__KIND_COMPARE_AND_SET, command)->compared;
	assert_non_null(result);
	CHECK(result->n_problems <= predicted.n_problems && (result->n_problems > 0) == (predicted.n_problems > 0));
	CHECK(result->set_changed || result->written == predicted.written);
	return result;
}

Pb__CompareAndSetResult *recorded_undo(struct state *state, uint64_t after, uint64_t last)
{
	Pb__CompareAndSet command = PB__COMPARE_AND_SET__INIT;
	Pb__HistoryRecord **records;
	size_t n = records_between(state, after, last, &records);

	command.writes = arena_alloc(state->arena, (n + 1) * sizeof *command.writes);
	for (size_t i = 0; i < n; i++) {
		const Pb__HistoryRecord *r = records[i];
		size_t k = 0;

		if (r->kind > PB__OBJECT_KIND__BUNDLE)
			continue;
		while (k < command.n_writes &&
		       (command.writes[k]->kind != r->kind || strcmp(command.writes[k]->name, r->name) != 0))
			k++;
		if (k == command.n_writes) {
			command.writes[command.n_writes++] =
				write_of(state, r->kind, r->name, NULL, object_message(r->kind, r->before));
			command.writes[k]->record = r->number;
		}
		command.writes[k]->expected = object_digest(r->after, state->arena);
	}
	return state_compare(state, &command);
}
