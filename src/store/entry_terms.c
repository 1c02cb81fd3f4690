/* SPDX-License-Identifier: Apache-2.0 */
/* A row of `entry_block` has the terms of a complete block of sequence numbers, in the order of the entries. A term
 * takes four bytes (little-endian): a hash in the upper 24 bits, and the entry's position in the block in the lower 8.
 * A block without terms has no row. A search scans the rows, and computes the terms of the last, incomplete block.
 *
 * An ordinary index would cost each write another page, and make creates a quarter slower. */
#include "store/entry_terms.h"

#include "base/little_endian.h"
#include "base/span_text.h"
#include "base/sum.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

enum { BLOCK = 256, TERM_BYTES = 4, FILTER_BITS = 16 };

static uint32_t hash_text(enum entry_text kind, struct span text)
{
	uint64_t sum = kind;

	for (size_t i = 0; i < text.len; i++)
		sum = sum_add(sum, &(uint8_t){ kind == TEXT_DNS_NAME ? (uint8_t)tolower(text.data[i]) : text.data[i] },
			      1);
	return (uint32_t)((sum ^ sum >> 32) * UINT64_C(0x9e3779b97f4a7c15) >> 40) * BLOCK;
}

static struct span span_of(const char *text)
{
	return (struct span){ (const uint8_t *)text, strlen(text) };
}

static void put_term(struct buf *out, enum entry_text kind, struct span text, uint32_t seq)
{
	uint8_t bytes[TERM_BYTES];

	if (text.len == 0)
		return;
	le_put32(bytes, hash_text(kind, text) | seq % BLOCK);
	buf_append(out, bytes, sizeof bytes);
}

static void put_terms(struct buf *out, const Pb__Entry *entry, uint32_t seq)
{
	if (entry == NULL)
		return;
	put_term(out, TEXT_DNS_NAME, span_of(entry->n_dns_names > 0 ? entry->dns_names[0] : ""), seq);
	put_term(out, TEXT_HINT, span_of(entry->hint), seq);
}

/* The same for each stored entry of the block. The fields of a blob are in order. */
static enum code compute_block(struct db *db, uint64_t block, struct buf *out, struct err *err)
{
	enum { ENTRY_HINT = 14 };
	OWN_QUERY q = { 0 };
	bool row;

	TRY(query_first(db, SQL_ENTRY_ALL, CELLS(INT((int64_t)block * BLOCK - 1)), &q, &row, err));
	while (row && (uint64_t)column_int(&q, 0) / BLOCK == block) {
		struct span rest = column_blob(&q, 2), text;

		if (message_next(&rest, ENTRY_DNS_NAMES, &text))
			put_term(out, TEXT_DNS_NAME, text, (uint32_t)column_int(&q, 0));
		else
			rest = column_blob(&q, 2);
		if (message_next(&rest, ENTRY_HINT, &text))
			put_term(out, TEXT_HINT, text, (uint32_t)column_int(&q, 0));
		TRY(query_step(&q, &row, err));
	}
	return CODE_OK;
}

/* --- writing --- */

static enum code write_row(struct db *db, uint64_t block, const struct buf *terms, struct err *err)
{
	return query_run(db, terms->len > 0 ? SQL_ENTRY_BLOCK_PUT : SQL_ENTRY_BLOCK_DROP,
			 CELLS(INT(block), BLOB(*terms)), NULL, err);
}

static enum code write_block(struct db *db, uint64_t block, struct err *err)
{
	OWN_BUF terms = { 0 };

	TRY(compute_block(db, block, &terms, err));
	return terms.len > 0 ? write_row(db, block, &terms, err) : CODE_OK;
}

static enum code replace_terms(struct db *db, uint32_t seq, struct span new, struct err *err)
{
	struct span old = { 0 };
	OWN_BUF terms = { 0 };
	OWN_QUERY q = { 0 };
	size_t at = 0;
	bool row;

	TRY(query_first(db, SQL_ENTRY_BLOCKS_FROM, CELLS(INT(seq / BLOCK)), &q, &row, err));
	if (row && column_int(&q, 0) == seq / BLOCK)
		old = column_blob(&q, 1);
	for (; at + TERM_BYTES <= old.len && old.data[at] < seq % BLOCK; at += TERM_BYTES)
		buf_append(&terms, old.data + at, TERM_BYTES);
	buf_append(&terms, new.data, new.len);
	for (; at + TERM_BYTES <= old.len; at += TERM_BYTES)
		if (old.data[at] > seq % BLOCK)
			buf_append(&terms, old.data + at, TERM_BYTES);
	query_done(&q);
	return write_row(db, seq / BLOCK, &terms, err);
}

enum code entry_terms_update(struct store *store, uint32_t seq, const Pb__Entry *before, const Pb__Entry *after,
			     struct err *err)
{
	OWN_BUF old = { 0 };
	OWN_BUF new = { 0 };

	if (seq / BLOCK >= (store->numbers[SEQ_ENTRY] + 1) / BLOCK)
		return CODE_OK;
	if (before == NULL) /* a new entry has completed the block */
		return write_block(store->db, seq / BLOCK, err);
	put_terms(&old, before, seq);
	put_terms(&new, after, seq);
	return span_equal(buf_span(&old), buf_span(&new)) ? CODE_OK
							  : replace_terms(store->db, seq, buf_span(&new), err);
}

enum code entry_terms_fill(struct store *store, struct err *err)
{
	for (int64_t block = -1;;) {
		OWN_QUERY q = { 0 };
		bool row;

		TRY(query_first(store->db, SQL_ENTRY_ALL, CELLS(INT((block + 1) * BLOCK - 1)), &q, &row, err));
		block = row ? column_int(&q, 0) / BLOCK : INT64_MAX;
		query_done(&q);
		if ((uint64_t)block >= (store->numbers[SEQ_ENTRY] + 1) / BLOCK)
			return CODE_OK;
		TRY(write_block(store->db, (uint64_t)block, err));
	}
}

/* --- searching --- */

struct search {
	uint32_t *hashes; /* sorted */
	size_t n;
	uint8_t *filter; /* a bit for the upper bits of each hash */
	uint64_t last;   /* the last result */
	struct buf *out;
};

static int compare_hashes(const void *a, const void *b)
{
	return (*(const uint32_t *)a > *(const uint32_t *)b) - (*(const uint32_t *)a < *(const uint32_t *)b);
}

static void search_block(struct search *s, uint64_t block, struct span terms)
{
	for (size_t at = 0; at + TERM_BYTES <= terms.len; at += TERM_BYTES) {
		uint32_t term = le_get32(terms.data + at), hash = term - term % BLOCK, bit = term >> (32 - FILTER_BITS);
		uint64_t seq = block * BLOCK + term % BLOCK;

		if ((s->filter[bit / 8] >> bit % 8 & 1) == 0 || seq <= s->last ||
		    bsearch(&hash, s->hashes, s->n, sizeof hash, compare_hashes) == NULL)
			continue;
		s->last = seq;
		buf_append(s->out, &seq, sizeof seq);
	}
}

enum code entry_terms_find(struct db *db, enum entry_text kind, const char *const *texts, size_t n, uint64_t after,
			   size_t max, struct buf *out, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct search s = { arena_alloc(arena, n * sizeof *s.hashes), n, arena_zalloc(arena, 1 << (FILTER_BITS - 3)),
			    after, out };
	OWN_QUERY meta = { 0 }, q = { 0 };
	OWN_BUF last_terms = { 0 };
	uint64_t last_block;
	bool row;

	for (size_t i = 0; i < n; i++) {
		uint32_t bit = (s.hashes[i] = hash_text(kind, span_of(texts[i]))) >> (32 - FILTER_BITS);

		s.filter[bit / 8] |= (uint8_t)(1u << bit % 8);
	}
	qsort(s.hashes, n, sizeof *s.hashes, compare_hashes);
	TRY(query_first(db, SQL_ENTRY_BLOCKS_FROM, CELLS(INT(after / BLOCK)), &q, &row, err));
	while (row) {
		search_block(&s, (uint64_t)column_int(&q, 0), column_blob(&q, 1));
		if (out->len / sizeof(int64_t) > max)
			return CODE_OK;
		TRY(query_step(&q, &row, err));
	}
	TRY(query_first(db, SQL_META_GET, NULL, &meta, &row, err));
	last_block = ((uint64_t)column_int(&meta, 4 + SEQ_ENTRY) + 1) / BLOCK;
	TRY(compute_block(db, last_block, &last_terms, err));
	search_block(&s, last_block, buf_span(&last_terms));
	return CODE_OK;
}
