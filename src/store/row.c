/* SPDX-License-Identifier: Apache-2.0 */
/* Rows and their digest. The digest of the state is the sum modulo 2^256 of SHA-256 over (table, cells) of every row:
 * each write adds the row that comes and takes away the one that goes, in any order the sum is the same. */
#include "store/state.h"

#include "base/fault.h"
#include "base/little_endian.h"
#include "store/changes.h"

#include <string.h>

static const struct {
	const char *name;
	int n_cells;
	enum sql put;      /* get and drop follow */
	enum number count; /* 0: not counted */
	enum sql update;   /* optional: replaces a row if none of its indexed cells changes */
} tables[TABLE_COUNT] = {
	[TABLE_PARENT] = { "parent", 3, SQL_PARENT_PUT },
	[TABLE_ENTRY] = { "entry", 9, SQL_ENTRY_PUT, N_ENTRIES },
	[TABLE_ALIAS] = { "alias", 2, SQL_ALIAS_PUT },
	[TABLE_FEDERATES] = { "federates", 2, SQL_FEDERATES_PUT },
	[TABLE_AGENT] = { "agent", 12, SQL_AGENT_PUT, N_AGENTS, SQL_AGENT_UPDATE },
	[TABLE_AGENT_SELECTORS] = { "agent_selectors", 2, SQL_AGENT_SELECTORS_PUT },
	[TABLE_TOKEN] = { "token", 2, SQL_TOKEN_PUT },
	[TABLE_BUNDLE] = { "bundle", 4, SQL_BUNDLE_PUT, N_BUNDLES },
	[TABLE_RELATIONSHIP] = { "relationship", 3, SQL_RELATIONSHIP_PUT },
	[TABLE_JOURNAL] = { "journal", 2, SQL_JOURNAL_PUT },
	[TABLE_REQUEST] = { "request", 6, SQL_REQUEST_PUT, N_REQUESTS },
	[TABLE_REQUEST_COUNT] = { "request_count", 2, SQL_REQUEST_COUNT_PUT },
	[TABLE_MEMBER] = { "member", 2, SQL_MEMBER_PUT },
	[TABLE_JOIN] = { "join_secret", 2, SQL_JOIN_PUT },
	[TABLE_ORIGIN] = { "origin", 2, SQL_ORIGIN_PUT },
	[TABLE_LOGIN] = { "login", 2, SQL_LOGIN_PUT },
	[TABLE_ROLE] = { "role", 2, SQL_ROLE_PUT },
	[TABLE_ROLE_MEMBER] = { "role_member", 2, SQL_ROLE_MEMBER_PUT },
	[TABLE_HISTORY_STATE] = { "history_state", 2, SQL_HISTORY_STATE_PUT },
	[TABLE_HISTORY_OWNER] = { "history_owner", 3, SQL_HISTORY_OWNER_PUT },
	[TABLE_HISTORY_CHANGE] = { "history_change", 8, SQL_HISTORY_CHANGE_PUT },
	[TABLE_HISTORY_RECORD] = { "history_record", 9, SQL_HISTORY_RECORD_PUT },
	[TABLE_SETTINGS] = { "settings", 2, SQL_SETTINGS_PUT },
};

void digest_move(uint64_t sum[4], const uint8_t hash[32], bool add)
{
	unsigned carry = 0;

	for (int i = 0; i < 4; i++) {
		uint64_t word = le_get64(hash + 8 * i), before = sum[i];

		if (add) {
			sum[i] = before + word + carry;
			carry = sum[i] < before || (carry && sum[i] == before);
		} else {
			sum[i] = before - word - carry;
			carry = before < word || (carry && before == word);
		}
	}
}

void digest_bytes(const uint64_t sum[4], uint8_t out[32])
{
	for (int i = 0; i < 4; i++)
		le_put64(out + 8 * i, sum[i]);
}

static void put_number(struct buf *out, char kind, uint64_t number)
{
	uint8_t bytes[9] = { (uint8_t)kind };

	le_put64(bytes + 1, number);
	buf_append(out, bytes, sizeof bytes);
}

static void put_bytes(struct buf *out, char kind, const void *data, size_t len)
{
	put_number(out, kind, len);
	buf_append(out, data, len);
}

static void row_begin(struct buf *out, const char *table)
{
	out->len = 0;
	put_bytes(out, 't', table, strlen(table));
}

static void row_end(struct store *store, uint64_t sum[4], bool add)
{
	uint8_t hash[32];

	hasher_begin(store->hasher);
	hasher_add(store->hasher, store->scratch.data, store->scratch.len);
	hasher_end(store->hasher, hash);
	digest_move(sum, hash, add);
}

static void digest_cells(struct store *store, enum table table, const struct cell *cells)
{
	struct buf *out = &store->scratch;

	row_begin(out, tables[table].name);
	for (int i = 0; i < tables[table].n_cells; i++) {
		if (cells[i].kind == CELL_INT)
			put_number(out, 'i', (uint64_t)cells[i].number);
		else if (cells[i].kind == CELL_TEXT)
			put_bytes(out, 's', cells[i].data, strlen(cells[i].data));
		else
			put_bytes(out, 'b', cells[i].data, cells[i].len);
	}
	row_end(store, store->digest, true);
}

static void digest_row(struct store *store, enum table table, const struct query *q, uint64_t sum[4], bool add)
{
	struct buf *out = &store->scratch;

	row_begin(out, tables[table].name);
	for (int i = 0; i < tables[table].n_cells; i++) {
		int type = sqlite3_column_type(q->statement, i);
		struct span bytes;

		if (type == SQLITE_INTEGER) {
			put_number(out, 'i', (uint64_t)column_int(q, i));
			continue;
		}
		bytes = column_blob(q, i);
		put_bytes(out, type == SQLITE_TEXT ? 's' : 'b', bytes.data, bytes.len);
	}
	row_end(store, sum, add);
}

void digest_numbers(struct store *store, uint64_t sum[4], const uint64_t numbers[NUMBERS], bool add)
{
	row_begin(&store->scratch, "numbers");
	for (int i = 0; i < NUMBERS; i++)
		put_number(&store->scratch, 'i', numbers[i]);
	row_end(store, sum, add);
}

void query_bind(struct query *q, const struct cell *cells)
{
	for (int i = 0, n = sqlite3_bind_parameter_count(q->statement); i < n; i++) {
		if (cells[i].kind == CELL_INT)
			query_int(q, i + 1, cells[i].number);
		else if (cells[i].kind == CELL_TEXT)
			query_text(q, i + 1, cells[i].data);
		else
			query_blob(q, i + 1, cells[i].data, cells[i].len);
	}
}

enum code query_first(struct db *db, enum sql sql, const struct cell *cells, struct query *q, bool *row,
		      struct err *err)
{
	TRY(query_open(db, sql, q, err));
	query_bind(q, cells);
	return query_step(q, row, err);
}

enum code query_run(struct db *db, enum sql sql, const struct cell *cells, bool *row, struct err *err)
{
	OWN_QUERY q = { 0 };

	return query_first(db, sql, cells, &q, row ?: &(bool){ false }, err);
}

enum code query_message(struct db *db, enum sql sql, struct cell key, const ProtobufCMessageDescriptor *type,
			const char *what, struct arena *arena, void *out, struct err *err)
{
	OWN_QUERY q = { 0 };
	void *message = NULL;
	bool row;

	TRY(query_first(db, sql, &key, &q, &row, err));
	if (row)
		message = message_unpack(type, column_blob(&q, sqlite3_column_count(q.statement) - 1), arena);
	if (row && message == NULL)
		return err_set(err, CODE_DATA_LOSS, "%s in '%s' is damaged",
			       key.kind == CELL_TEXT ? arena_printf(arena, "%s '%s'", what, (const char *)key.data)
						     : what,
			       db->path);
	memcpy(out, &message, sizeof message);
	return CODE_OK;
}

enum code table_exists(struct db *db, enum table table, bool *out, struct err *err)
{
	OWN_QUERY q = { 0 };

	return query_first(db, SQL_TABLE_EXISTS, CELLS(TEXT(tables[table].name)), &q, out, err);
}

/* Whom a row concerns that comes or goes. An agent's selectors never change without its record. */
static void note_topic(struct store *store, enum table table, const struct cell *key)
{
	if (table == TABLE_ENTRY)
		topics_add(&store->topics, (uint64_t)key->number >> 32);
	else if (table == TABLE_AGENT)
		topics_add(&store->topics, topic_of(key->data));
	else if (table == TABLE_BUNDLE)
		topics_add(&store->topics, TOPIC_ALL);
}

static void note_part(struct store *store, enum table table)
{
	if (table == TABLE_ENTRY)
		store->changed_parts |= 1u << PART_ENTRIES;
	else if (table == TABLE_AGENT)
		store->changed_parts |= 1u << PART_AGENTS;
	else if (table == TABLE_BUNDLE || table == TABLE_RELATIONSHIP || table == TABLE_JOURNAL ||
		 table == TABLE_MEMBER)
		store->changed_parts |= 1u << PART_TRUST;
}

static enum code write_rows(struct store *store, enum sql sql, const struct cell *cells, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	if (fault_at("store.row"))
		return err_set(err, CODE_INTERNAL, "cannot write '%s': fault injected", store->db->path);
	return query_first(store->db, sql, cells, &q, &row, err);
}

static void note_written(struct store *store, enum table table, const struct cell *cells)
{
	digest_cells(store, table, cells);
	note_topic(store, table, cells);
	note_part(store, table);
}

enum code row_put(struct store *store, enum table table, const struct cell *cells, struct err *err)
{
	TRY(write_rows(store, tables[table].put, cells, err));
	note_written(store, table, cells);
	if (tables[table].count != 0)
		store->numbers[tables[table].count]++;
	return CODE_OK;
}

/* The row leaves the digest; it is still in the file. */
static enum code row_forget(struct store *store, enum table table, const struct cell *key, bool *found, struct err *err)
{
	OWN_QUERY q = { 0 };

	TRY(query_first(store->db, tables[table].put + 1, key, &q, found, err));
	if (*found)
		digest_row(store, table, &q, store->digest, false);
	return CODE_OK;
}

static enum code row_delete(struct store *store, enum table table, const struct cell *key, struct err *err)
{
	TRY(write_rows(store, tables[table].put + 2, key, err));
	note_topic(store, table, key);
	note_part(store, table);
	if (tables[table].count != 0)
		store->numbers[tables[table].count]--;
	return CODE_OK;
}

enum code row_drop(struct store *store, enum table table, const struct cell *key, bool *found, struct err *err)
{
	bool there;

	TRY(row_forget(store, table, key, &there, err));
	if (found != NULL)
		*found = there;
	return there ? row_delete(store, table, key, err) : CODE_OK;
}

void row_leave_digest(struct store *store, enum table table, const struct query *q)
{
	digest_row(store, table, q, store->digest, false);
}

enum code rows_delete(struct store *store, enum sql sql, const struct cell *cells, int64_t n, struct err *err)
{
	TRY(write_rows(store, sql, cells, err));
	if (sqlite3_changes(store->db->handle) != n)
		return err_set(err, CODE_DATA_LOSS, "an index in '%s' is damaged", store->db->path);
	return CODE_OK;
}

enum code row_drop_current(struct store *store, enum table table, struct query *q, struct err *err)
{
	struct cell key = INT(column_int(q, 0));

	row_leave_digest(store, table, q);
	query_done(q);
	return row_delete(store, table, &key, err);
}

enum code row_replace(struct store *store, enum table table, const struct cell *cells, struct err *err)
{
	bool exists;

	TRY(row_forget(store, table, cells, &exists, err));
	if (exists && tables[table].update != 0) { /* this writes one page, instead of one more for each index */
		TRY(write_rows(store, tables[table].update, cells, err));
		if (sqlite3_changes(store->db->handle) == 1) {
			note_written(store, table, cells);
			return CODE_OK;
		}
	}
	if (exists)
		TRY(row_delete(store, table, cells, err));
	return row_put(store, table, cells, err);
}

enum code state_digest(struct store *store, uint64_t out[4], struct err *err)
{
	memset(out, 0, 4 * sizeof *out);
	for (int i = 0; i < TABLE_COUNT; i++) {
		OWN_QUERY q = { 0 };
		bool row;

		TRY(table_exists(store->db, (enum table)i, &row, err));
		if (!row && i >= TABLE_LOGIN)
			continue;
		TRY(query_open_table(store->db, tables[i].name, &q, err));
		for (;;) {
			TRY(query_step(&q, &row, err));
			if (!row)
				break;
			digest_row(store, (enum table)i, &q, out, true);
		}
	}
	digest_numbers(store, out, store->numbers, true);
	return CODE_OK;
}
