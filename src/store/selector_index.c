/* SPDX-License-Identifier: Apache-2.0 */
/* A row of `selector_block` has one record for each sequence number of a block: a byte with the number of the entry's
 * selectors, and a 16-bit hash of each (little-endian). A search scans these few bytes instead of the entries. A row is
 * written when its block is complete, so most creates write nothing here. A different hash needs a different table.
 *
 * Invariant: if a block has a row, the row describes every entry of the block. It may also describe deleted entries.
 *
 * Versions up to 0.3.0 get this table through a rollback or a Raft snapshot, and do not maintain it. They never reuse a
 * sequence number, and they update an entry by deleting its row first. So a trigger (schema.c) drops the index from
 * that block on, and this version rebuilds it from there. This version disables triggers on its own connection. */
#include "store/selector_index.h"

#include "base/sum.h"

#include <string.h>
#include <sys/param.h>

enum { MANY_SELECTORS = UINT8_MAX }; /* a record with this count has no hashes, and may match any filter */

static uint16_t hash_selector(struct span type, struct span value)
{
	uint64_t sum = sum_add(sum_add(0, type.data, type.len), value.data, value.len);

	return (uint16_t)((sum ^ sum >> 32) * UINT64_C(0x9e3779b97f4a7c15) >> 48);
}

static void append_record(struct buf *out, struct span entry)
{
	uint8_t record[1 + 2 * MANY_SELECTORS];
	struct span selector, type, value;
	size_t n = 0;

	for (; n < MANY_SELECTORS && message_next(&entry, ENTRY_SELECTORS, &selector); n++) {
		uint16_t hash = pair_peek(selector, &type, &value) ? hash_selector(type, value) : 0;

		record[1 + 2 * n] = (uint8_t)hash;
		record[2 + 2 * n] = (uint8_t)(hash >> 8);
	}
	record[0] = (uint8_t)n;
	buf_append(out, record, n == MANY_SELECTORS ? 1 : 1 + 2 * n);
}

/* Takes the first record from *row. A missing or truncated record may match any filter. */
static inline struct span take_record(struct span *row)
{
	static const uint8_t unknown = MANY_SELECTORS;
	struct span record = { row->data, 1 };

	if (row->len > 0 && row->data[0] != MANY_SELECTORS)
		record.len += 2 * (size_t)row->data[0];
	if (record.len > row->len)
		return (struct span){ &unknown, 1 };
	row->data += record.len;
	row->len -= record.len;
	return record;
}

/* --- writing --- */

enum code selector_index_open(struct store *store, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	sqlite3_db_config(store->db->handle, SQLITE_DBCONFIG_ENABLE_TRIGGER, 0, (int *)NULL);
	TRY(query_run(store->db, SQL_TABLE_EXISTS, CELLS(TEXT("selector_block")), &row, err));
	if (row)
		TRY(query_first(store->db, SQL_SELECTOR_BLOCK_LAST, NULL, &q, &row, err));
	store->indexed_blocks = row ? (uint64_t)column_int(&q, 0) + 1 : 0;
	return CODE_OK;
}

static uint64_t complete_blocks(const struct store *store)
{
	return (store->numbers[SEQ_ENTRY] + 1) / SELECTOR_BLOCK;
}

bool store_needs_indexing(const struct store *store)
{
	return store->indexed_blocks < complete_blocks(store);
}

/* Skips empty blocks. */
static enum code index_next_block(struct store *store, struct err *err)
{
	int64_t first = (int64_t)store->indexed_blocks * SELECTOR_BLOCK;
	OWN_BUF records = { 0 };
	OWN_QUERY q = { 0 };
	bool row;

	if (first == 0)
		TRY(db_exec(store->db, schema_selector_index, err));
	TRY(query_first(store->db, SQL_ENTRY_ALL, CELLS(INT(first - 1)), &q, &row, err));
	store->indexed_blocks = row ? (uint64_t)column_int(&q, 0) / SELECTOR_BLOCK : complete_blocks(store);
	if (!store_needs_indexing(store))
		return CODE_OK;
	first = (int64_t)store->indexed_blocks++ * SELECTOR_BLOCK;
	for (int64_t seq = first; seq < first + SELECTOR_BLOCK; seq++) {
		bool exists = row && column_int(&q, 0) == seq;

		append_record(&records, exists ? column_blob(&q, 2) : (struct span){ 0 });
		if (exists)
			TRY(query_step(&q, &row, err));
	}
	query_done(&q);
	return query_run(store->db, SQL_SELECTOR_BLOCK_PUT, CELLS(INT(first / SELECTOR_BLOCK), BLOB(records)), NULL,
			 err);
}

enum code selector_index_extend(struct store *store, uint64_t max_blocks, struct err *err)
{
	for (uint64_t i = 0; i < max_blocks && store_needs_indexing(store); i++)
		TRY(index_next_block(store, err));
	return CODE_OK;
}

enum code selector_index_update(struct store *store, uint32_t seq, struct span entry, struct err *err)
{
	uint32_t block = seq / SELECTOR_BLOCK;
	OWN_BUF records = { 0 };
	OWN_QUERY q = { 0 };
	struct span old;
	bool row = false;

	if (block < store->indexed_blocks)
		TRY(query_first(store->db, SQL_SELECTOR_BLOCK_GET, CELLS(INT(block)), &q, &row, err));
	if (!row)
		return CODE_OK;
	old = column_blob(&q, 0);
	for (uint32_t i = 0; i < SELECTOR_BLOCK; i++) {
		struct span record = take_record(&old);

		if (i == seq % SELECTOR_BLOCK)
			append_record(&records, entry);
		else
			buf_append(&records, record.data, record.len);
	}
	query_done(&q);
	return query_run(store->db, SQL_SELECTOR_BLOCK_PUT, CELLS(INT(block), BLOB(records)), &row, err);
}

enum code selector_index_delete(struct store *store, uint32_t seq, struct err *err)
{
	uint32_t block = seq / SELECTOR_BLOCK;
	bool row;

	if (block >= store->indexed_blocks)
		return CODE_OK;
	return query_run(store->db, SQL_SELECTOR_BLOCK_DROP_EMPTY, CELLS(INT(block)), &row, err);
}

/* --- searching --- */

struct selector_search {
	struct db *db;
	uint8_t wanted[(UINT16_MAX + 1) / 8]; /* a bit for the hash of each selector of the filter */
	size_t min_hits;
	bool allows_others; /* a matching entry may have selectors that the filter lacks */
	uint64_t block;     /* that `candidates` describes */
	bool candidates[SELECTOR_BLOCK];
};

enum code selector_search_new(struct db *db, const struct selector_set *filter, int behavior, struct arena *arena,
			      struct selector_search **out, struct err *err)
{
	bool is_superset = behavior == PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_SUPERSET, exists;
	struct selector_search *search;

	*out = NULL;
	TRY(query_run(db, SQL_TABLE_EXISTS, CELLS(TEXT("selector_block")), &exists, err));
	if (!exists)
		return CODE_OK;
	search = *out = arena_zalloc(arena, sizeof *search);
	search->db = db;
	search->block = UINT64_MAX;
	search->min_hits = is_superset || behavior == PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_EXACT ? filter->n : 1;
	search->allows_others = is_superset || behavior == PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_ANY;
	for (size_t i = 0; i < filter->n; i++) {
		const char *type = filter->items[i]->type, *value = filter->items[i]->value;
		uint16_t hash = hash_selector((struct span){ (const uint8_t *)type, strlen(type) },
					      (struct span){ (const uint8_t *)value, strlen(value) });

		search->wanted[hash / 8] |= (uint8_t)(1u << hash % 8);
	}
	return CODE_OK;
}

/* A hash collision can only add hits, and more hits never exclude an entry. */
static bool may_match(const struct selector_search *search, struct span record)
{
	size_t n = record.data[0], hits = 0;

	for (size_t at = 1; at < record.len; at += 2) {
		unsigned hash = record.data[at] | (unsigned)record.data[at + 1] << 8;

		hits += search->wanted[hash / 8] >> hash % 8 & 1;
	}
	return n == MANY_SELECTORS || (hits >= search->min_hits && (search->allows_others || hits == n));
}

static enum code load_block(struct selector_search *search, uint64_t block, struct err *err)
{
	OWN_QUERY q = { 0 };
	struct span records;
	bool row;

	TRY(query_first(search->db, SQL_SELECTOR_BLOCK_GET, CELLS(INT(block)), &q, &row, err));
	records = row ? column_blob(&q, 0) : (struct span){ 0 };
	for (size_t i = 0; i < SELECTOR_BLOCK; i++)
		search->candidates[i] = may_match(search, take_record(&records));
	search->block = block;
	return CODE_OK;
}

enum code selector_search_skip(struct selector_search *search, uint64_t *seq, uint64_t end, struct err *err)
{
	for (const bool *found = NULL; found == NULL && *seq < end;) {
		size_t at = *seq % SELECTOR_BLOCK, n = MIN(SELECTOR_BLOCK - at, end - *seq);

		if (search->block != *seq / SELECTOR_BLOCK)
			TRY(load_block(search, *seq / SELECTOR_BLOCK, err));
		found = memchr(search->candidates + at, true, n);
		*seq += found != NULL ? (size_t)(found - search->candidates) - at : n;
	}
	return CODE_OK;
}
