/* SPDX-License-Identifier: Apache-2.0 */
/* A row of `history_block` lists the terms of a block of records, in the order of the records. A term is the hash of a
 * record's name, of the path of one of its SPIFFE IDs, or the mark of a deletion. Each takes four bytes
 * (little-endian): the hash in the upper 24 bits, and the record's position in the block in the lower 8. A row is
 * written when its block is complete. An ordinary index would cost each write another page.
 *
 * Invariant: if a block has a row, the row describes every record of the block. It may also describe pruned ones. */
#include "store/history_index.h"

#include "base/little_endian.h"
#include "base/sum.h"
#include "store/snapshot_token.h"

#include <string.h>

enum { TERM_BYTES = 4, POSITION_MASK = HISTORY_BLOCK - 1, TERM_DELETION = HISTORY_BLOCK };
enum { RECORD_BYTES_MAX = 4 * TERM_BYTES }; /* a name, two paths and a deletion */

/* The highest bit is set, so that the result is neither 0 nor TERM_DELETION. */
static uint32_t hash_text(struct span text)
{
	uint64_t sum = sum_add(0, text.data, text.len);

	return ((uint32_t)((sum ^ sum >> 32) * UINT64_C(0x9e3779b97f4a7c15) >> 32) & ~POSITION_MASK) | 1u << 31;
}

static uint32_t hash_string(const char *text)
{
	return hash_text((struct span){ (const uint8_t *)text, strlen(text) });
}

static const char *path_of(const char *spiffe_id)
{
	const char *scheme_end = strstr(spiffe_id, "://");

	return scheme_end != NULL ? strchrnul(scheme_end + strlen("://"), '/') : "";
}

/* --- writing --- */

/* 0: the value is damaged. */
static uint32_t hash_entry_path(const struct query *record, int column)
{
	struct entry_peek entry;

	return entry_peek(column_blob(record, column), &entry) ? hash_text(entry.spiffe_path) : 0;
}

static void put_term(struct buf *out, uint32_t term, int64_t record)
{
	uint8_t bytes[TERM_BYTES];

	le_put32(bytes, term | (uint32_t)(record & POSITION_MASK));
	if (term != 0)
		buf_append(out, bytes, sizeof bytes);
}

static bool changes_path(const struct query *record)
{
	struct entry_peek old, new;

	return !entry_peek(column_blob(record, RECORD_OLD), &old) ||
	       !entry_peek(column_blob(record, RECORD_NEW), &new) || old.spiffe_path.len != new.spiffe_path.len ||
	       memcmp(old.spiffe_path.data, new.spiffe_path.data, old.spiffe_path.len) != 0;
}

static void put_terms(struct buf *out, const struct query *record)
{
	int64_t number = column_int(record, RECORD_NUMBER), kind = column_int(record, RECORD_KIND);
	int64_t action = column_int(record, RECORD_ACTION);
	const char *name = column_text(record, RECORD_NAME);
	/* A role sees a deletion if an entry leaves its paths. */
	bool moves = kind == PB__OBJECT_KIND__ENTRY && action == PB__HISTORY_ACTION__UPDATED && changes_path(record);

	put_term(out, hash_string(name), number);
	if (kind == PB__OBJECT_KIND__AGENT || kind == PB__OBJECT_KIND__ADOPTION)
		put_term(out, hash_string(path_of(name)), number);
	if (kind == PB__OBJECT_KIND__ENTRY)
		put_term(out, hash_entry_path(record, action == PB__HISTORY_ACTION__CREATED ? RECORD_NEW : RECORD_OLD),
			 number);
	if (moves)
		put_term(out, hash_entry_path(record, RECORD_NEW), number);
	if (moves || action == PB__HISTORY_ACTION__DELETED)
		put_term(out, TERM_DELETION, number);
}

static enum code write_block(struct db *db, int64_t block, struct err *err)
{
	OWN_BUF terms = { 0 };
	OWN_QUERY q = { 0 };
	bool row;

	TRY(query_first(db, SQL_HISTORY_RECORDS_AFTER, CELLS(INT(block * HISTORY_BLOCK - 1)), &q, &row, err));
	while (row && column_int(&q, RECORD_NUMBER) / HISTORY_BLOCK == block) {
		put_terms(&terms, &q);
		TRY(query_step(&q, &row, err));
	}
	query_done(&q);
	return query_run(db, terms.len > 0 ? SQL_HISTORY_BLOCK_PUT : SQL_HISTORY_BLOCK_DROP,
			 CELLS(INT(block), BLOB(terms)), NULL, err);
}

enum code history_index_append(struct db *db, uint64_t record, struct err *err)
{
	return (record + 1) % HISTORY_BLOCK == 0 ? write_block(db, (int64_t)(record / HISTORY_BLOCK), err) : CODE_OK;
}

/* Pruning by share can leave single records in many blocks. So a row is rewritten once most of it is outdated. */
enum code history_index_shrink(struct db *db, int64_t block, struct err *err)
{
	bool is_outdated;

	TRY(query_run(db, SQL_HISTORY_BLOCK_EXCEEDS, CELLS(INT(block), INT(2 * RECORD_BYTES_MAX)), &is_outdated, err));
	return is_outdated ? write_block(db, block, err) : CODE_OK;
}

enum code history_index_fill(struct db *db, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__HistoryState *state;

	TRY(history_state_read(db, arena, &state, err));
	for (int64_t block = -1; state != NULL;) {
		OWN_QUERY q = { 0 };
		bool row;

		TRY(query_first(db, SQL_HISTORY_RECORDS_AFTER, CELLS(INT((block + 1) * HISTORY_BLOCK - 1)), &q, &row,
				err));
		block = row ? column_int(&q, RECORD_NUMBER) / HISTORY_BLOCK : INT64_MAX;
		query_done(&q);
		if ((uint64_t)block >= (state->last_record + 1) / HISTORY_BLOCK)
			break;
		TRY(write_block(db, block, err));
	}
	return CODE_OK;
}

/* --- searching --- */

/* The index has an unused join token itself, but a filter matches its digest. */
static bool is_indexed(const char *text)
{
	return text[0] != '\0' && !snapshot_hides_token((struct span){ (const uint8_t *)text, strlen(text) });
}

uint32_t history_index_term(const Pb__HistoryFilter *filter)
{
	if (is_indexed(filter->name))
		return hash_string(filter->name);
	if (is_indexed(filter->spiffe_id))
		return hash_string(path_of(filter->spiffe_id));
	if (is_indexed(filter->path) && filter->path[strlen(filter->path) - 1] != '/')
		return hash_string(filter->path);
	return filter->only_deletions ? TERM_DELETION : 0;
}

/* The first position from `from` on that has the term, or HISTORY_BLOCK. */
static uint32_t find_term(struct span terms, uint32_t term, uint32_t from)
{
	for (size_t at = 0; at + TERM_BYTES <= terms.len; at += TERM_BYTES) {
		uint32_t position = le_get32(terms.data + at) ^ term;

		if (position < HISTORY_BLOCK && position >= from)
			return position;
	}
	return HISTORY_BLOCK;
}

enum code history_index_skip(struct db *db, uint32_t term, int64_t max_blocks, uint64_t *after, int64_t *work,
			     struct err *err)
{
	uint64_t block = (*after + 1) / HISTORY_BLOCK;
	OWN_QUERY q = { 0 };
	bool row;

	TRY(query_first(db, SQL_HISTORY_BLOCKS_FROM, CELLS(INT(block)), &q, &row, err));
	for (; row && (uint64_t)column_int(&q, 0) == block && max_blocks > 0; block++, max_blocks--) {
		uint32_t position = find_term(column_blob(&q, 1), term, (*after + 1) % HISTORY_BLOCK);

		*after = block * HISTORY_BLOCK + position - 1;
		++*work;
		if (position < HISTORY_BLOCK)
			break;
		TRY(query_step(&q, &row, err));
	}
	return CODE_OK;
}
