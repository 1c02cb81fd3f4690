/* SPDX-License-Identifier: Apache-2.0 */
/* Readers, views, and reading entries. */
#include "base/string_list.h"
#include "proto/entry_age.h"
#include "store/entry_terms.h"
#include "store/reader.h"
#include "store/role.h"
#include "store/selector_index.h"
#include "store/served_bundle.h"
#include "store/snapshot_token.h"
#include "store/topics.h"

#include "base/gotext.h"
#include "base/owner.h"
#include "base/task.h"

#include <stdlib.h>
#include <string.h>

enum { GATHERED_MAX = 10000 }; /* a search for more entries is served by a scan, which stops at the end of a page */
enum { INDEX_FROM_ROWS = 4 }; /* a block of the selector index costs about as much as this many rows of one parent */

enum code reader_open(const char *path, struct reader **out, struct err *err)
{
	struct reader *reader = xcalloc(1, sizeof *reader);
	enum code rc = db_open(path, DB_READER, &reader->db, err);

	if (rc != CODE_OK) {
		reader_close(reader);
		return rc;
	}
	*out = reader;
	return CODE_OK;
}

void reader_close(struct reader *reader)
{
	if (reader == NULL)
		return;
	reader_unfollow(reader);
	reader_cache_free(reader->cache);
	revision_cache_free(reader->revisions);
	served_bundles_free(reader->verdicts);
	db_close(reader->db);
	free(reader);
}

static enum code begin_transaction(struct view *view, struct err *err)
{
	bool row;

	TRY(query_first(view->db, SQL_VIEW, NULL, &view->meta, &row, err));
	return row ? CODE_OK
		   : err_set(err, CODE_DATA_LOSS, "state database '%s' is damaged: the applied index is missing",
			     view->db->path);
}

enum code view_open(struct reader *reader, struct view **out, struct err *err)
{
	struct view *view = &reader->view;
	uint64_t moment = topics_now(); /* before the file is chosen, because a restore replaces it */
	enum code rc;

	if (reader->open)
		return err_set(err, CODE_INTERNAL, "a read transaction on '%s' is already open", reader->db->path);
	TRY(reader_begin(reader, err));
	*view = (struct view){ .reader = reader, .db = reader->db, .moment = moment };
	rc = begin_transaction(view, err);
	if (rc != CODE_OK) {
		query_done(&view->meta);
		reader_end(reader);
		return rc;
	}
	if (task_self() != NULL)
		task_pin();
	reader->open = true;
	*out = view;
	return CODE_OK;
}

bool reader_has_view(const struct reader *reader)
{
	return reader->open;
}

void view_close(struct view *view)
{
	if (view == NULL || !view->reader->open) /* view_yield has failed */
		return;
	query_done(&view->meta);
	db_report_steps(view->db, false);
	arena_free(view->arena);
	view->reader->open = false;
	reader_end(view->reader);
	if (task_self() != NULL)
		task_unpin();
}

enum code view_yield(struct view *view, struct err *err)
{
	if (!task_slice_is_over())
		return CODE_OK;
	view_close(view);
	task_yield_slice();
	return view_open(view->reader, &view, err); /* a reader's view always has the same address */
}

struct arena *view_arena(struct view *view)
{
	if (view->arena == NULL)
		view->arena = arena_new();
	return view->arena;
}

uint64_t view_revision(struct view *view)
{
	return (uint64_t)column_int(&view->meta, 0);
}

static const char *put_text(struct buf *texts, size_t at)
{
	return (const char *)texts->data + at;
}

static size_t add_text(struct buf *texts, const char *prefix, struct span one, struct span two)
{
	size_t at = texts->len;

	buf_puts(texts, prefix);
	buf_append(texts, one.data, one.len);
	buf_append(texts, two.data, two.len);
	buf_put(texts, 0);
	return at;
}

enum code entry_row_fill(struct view *view, uint64_t seq, struct span blob, struct buf *texts, struct entry_row *out,
			 struct err *err)
{
	struct entry_peek peek;
	size_t id, spiffe_id, parent_id;

	if (!entry_peek(blob, &peek))
		return err_set(err, CODE_DATA_LOSS, "an entry in '%s' is damaged", view->db->path);
	texts->len = 0;
	id = add_text(texts, "", peek.id, (struct span){ 0 });
	spiffe_id = add_text(texts, "spiffe://", peek.spiffe_td, peek.spiffe_path);
	parent_id = add_text(texts, "spiffe://", peek.parent_td, peek.parent_path);
	*out = (struct entry_row){
		.seq = seq,
		.blob = blob,
		.id = put_text(texts, id),
		.spiffe_id = put_text(texts, spiffe_id),
		.parent_id = put_text(texts, parent_id),
		.revision = peek.revision,
		.created_at = peek.created_at,
		.admin = peek.admin,
		.downstream = peek.downstream,
	};
	return CODE_OK;
}

enum code view_newest_age(struct view *view, uint64_t *out, struct err *err)
{
	OWN_QUERY meta = { 0 };
	bool row;

	TRY(query_first(view->db, SQL_META_GET, NULL, &meta, &row, err));
	*out = row ? entry_age(creation_s(column_int(&meta, 2)), (uint32_t)column_int(&meta, 5)) : 0;
	return CODE_OK;
}

enum code view_entry(struct view *view, const char *id, struct arena *arena, Pb__Entry **out, struct err *err)
{
	Pb__Entry *entry;

	TRY(query_message(view->db, SQL_ENTRY_BY_ID, TEXT(id), &pb__entry__descriptor, "entry", arena, &entry, err));
	if (entry == NULL)
		return err_set(err, CODE_NOT_FOUND, "entry not found");
	*out = entry;
	return CODE_OK;
}

enum code view_entry_ids(struct view *view, const char *prefix, void (*each)(void *ctx, const char *id), void *ctx, struct err *err)
{
	char *behind = arena_strdup(view_arena(view), prefix);
	OWN_QUERY q = { 0 };
	bool row;

	behind[strlen(behind) - 1]++; /* ids are ASCII */
	TRY(query_open(view->db, SQL_ENTRY_IDS_BETWEEN, &q, err));
	query_text(&q, 1, prefix);
	query_text(&q, 2, behind);
	for (;;) {
		TRY(query_step(&q, &row, err));
		if (!row)
			return CODE_OK;
		each(ctx, column_text(&q, 0));
	}
}

/* A number as Go prints a rune with %q. */
static enum code unhandled(const char *what, int behaviour, struct err *err)
{
	OWN_BUF rune = { 0 }, quoted = { 0 };

	if (behaviour == '"' || behaviour == '\'') /* the quotes that differ from those of a text */
		return err_set(err, CODE_INTERNAL, "datastore-sql: unhandled %smatch behavior '%s%c'", what,
			       behaviour == '"' ? "" : "\\", behaviour);
	go_put_rune(&rune, (uint32_t)behaviour);
	go_quote_bytes(&quoted, (const char *)rune.data, rune.len);
	return err_set(err, CODE_INTERNAL, "datastore-sql: unhandled %smatch behavior '%.*s'", what,
		       (int)quoted.len - 2, buf_text(&quoted) + 1);
}

static bool known_behaviour(int behaviour)
{
	return behaviour >= PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_EXACT &&
	       behaviour <= PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_ANY;
}

enum code match_prepare(const Pb__SelectorMatch *match, const char *what, struct arena *arena, struct selector_set *out,
			struct err *err)
{
	if (!known_behaviour((int)match->match))
		return unhandled(what, (int)match->match, err);
	out->n = selectors_set(match->selectors, match->n_selectors, arena, &out->items);
	return CODE_OK;
}

/* A filter made ready: what the chosen statement does not decide is decided on the blob. */
struct matcher {
	const struct entry_filter *filter;
	struct selector_set selectors;
	struct string_set federates_with;
};

enum code entry_filter_check(const struct entry_filter *filter, struct err *err)
{
	if (filter->selectors != NULL && !known_behaviour((int)filter->selectors->match))
		return unhandled("selectors ", (int)filter->selectors->match, err);
	if (filter->federates_with != NULL && !known_behaviour((int)filter->federates_with->match))
		return unhandled("federates with ", (int)filter->federates_with->match, err);
	return CODE_OK;
}

static enum code matcher_prepare(const struct entry_filter *filter, struct arena *arena, struct matcher *out,
				 struct err *err)
{
	const Pb__FederatesWithMatch *federates = filter->federates_with;

	TRY(entry_filter_check(filter, err));
	*out = (struct matcher){ .filter = filter };
	if (filter->selectors != NULL)
		TRY(match_prepare(filter->selectors, "selectors ", arena, &out->selectors, err));
	if (federates == NULL)
		return CODE_OK;
	out->federates_with.items =
		arena_memdup(arena, federates->trust_domains, federates->n_trust_domains * sizeof(const char *));
	out->federates_with.n = strings_sort_unique(out->federates_with.items, federates->n_trust_domains);
	return CODE_OK;
}

static bool is_set(const char *text)
{
	return text != NULL && text[0] != '\0';
}

static bool begins_with(struct span text, const char *prefix)
{
	return text.len >= strlen(prefix) && memcmp(text.data, prefix, strlen(prefix)) == 0;
}

static bool matches(const struct matcher *m, struct span blob)
{
	const struct entry_filter *filter = m->filter;
	struct entry_peek peek;

	if (filter->downstream || is_set(filter->hint) || is_set(filter->id_prefix)) {
		if (!entry_peek(blob, &peek))
			return true; /* damaged: whoever reads it says so */
		if (filter->downstream && !peek.downstream)
			return false;
		if (is_set(filter->hint) && (peek.hint.len != strnlen(filter->hint, peek.hint.len + 1) ||
					     memcmp(peek.hint.data, filter->hint, peek.hint.len) != 0))
			return false;
		if (is_set(filter->id_prefix) && !begins_with(peek.id, filter->id_prefix))
			return false;
	}
	if (filter->selectors != NULL &&
	    !selectors_match(blob, ENTRY_SELECTORS, &m->selectors, (int)filter->selectors->match))
		return false;
	return filter->federates_with == NULL ||
	       strings_match(blob, ENTRY_FEDERATES_WITH, &m->federates_with, (int)filter->federates_with->match);
}

/* Where the rows come from, in order of creation: a statement that has it by itself, or keys of an index, sorted here
 * (8 bytes each, while SQLite would sort whole rows). */
struct source {
	struct query rows;
	bool by_key;
	struct buf keys;
	size_t next;
	bool by_seq;                    /* only the keys' sequence numbers count, and entries may be gone */
	struct selector_search *search; /* NULL: the selector index is not in use */
	struct arena *search_arena;     /* NULL: the selector index has not been tried */
	uint64_t seq, rows_in_block; /* of the previous row; the rows that were read in its block */
};

static void source_done(struct source *source)
{
	query_done(&source->rows);
	buf_done(&source->keys);
	arena_free(source->search_arena);
}

static int compare_seqs(const void *left, const void *right)
{
	uint32_t a = (uint32_t) * (const int64_t *)left, b = (uint32_t) * (const int64_t *)right;

	return (a > b) - (a < b);
}

static enum code use_keys(struct view *view, struct source *out, struct err *err)
{
	int64_t *keys = (int64_t *)(void *)out->keys.data;
	size_t n = out->keys.len / sizeof *keys, unique = 0;

	if (n > 0)
		qsort(keys, n, sizeof *keys, compare_seqs);
	for (size_t i = 0; i < n; i++) /* the paths of roles may overlap */
		if (unique == 0 || keys[i] != keys[unique - 1])
			keys[unique++] = keys[i];
	out->keys.len = unique * sizeof *keys;
	out->by_key = true;
	return query_open(view->db, SQL_ENTRY_ROW, &out->rows, err);
}

static enum code gather(struct view *view, enum sql sql, const char *text, uint64_t after, int64_t parent,
			struct source *out, struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	TRY(query_open(view->db, sql, &q, err));
	if (text != NULL)
		query_text(&q, 1, text);
	for (;;) {
		int64_t key;

		TRY(query_step(&q, &row, err));
		if (!row)
			break;
		key = column_int(&q, 0);
		if ((uint32_t)key > after && (parent == 0 || key >> 32 == parent))
			buf_append(&out->keys, &key, sizeof key);
	}
	return use_keys(view, out, err);
}

/* Adds the keys that a statement selects, until there are more than GATHERED_MAX. */
static enum code gather_some(struct view *view, enum sql sql, const struct cell *cells, struct buf *keys,
			     struct err *err)
{
	OWN_QUERY q = { 0 };
	bool row;

	TRY(query_first(view->db, sql, cells, &q, &row, err));
	while (row && keys->len / sizeof(int64_t) <= GATHERED_MAX) {
		buf_append(keys, &(int64_t){ column_int(&q, 0) }, sizeof(int64_t));
		TRY(query_step(&q, &row, err));
	}
	return CODE_OK;
}

/* Uses the keys of gather_some, unless there were too many. */
static enum code use_if_complete(struct view *view, uint64_t after, struct source *out, struct err *err)
{
	int64_t *keys = (int64_t *)(void *)out->keys.data;
	size_t n = out->keys.len / sizeof *keys;

	out->keys.len = 0;
	if (n > GATHERED_MAX)
		return CODE_OK;
	for (size_t i = 0; i < n; i++)
		if ((uint32_t)keys[i] > after) {
			keys[out->keys.len / sizeof *keys] = keys[i];
			out->keys.len += sizeof *keys;
		}
	return use_keys(view, out, err);
}

/* The range of the statement is that of the texts that begin with `first`, or with `is_exact` that text alone. */
static enum code gather_range(struct view *view, enum sql sql, const char *first, bool is_exact, struct buf *keys,
			      struct err *err)
{
	const char *behind = arena_printf(view_arena(view), "%s%s", first, is_exact ? "\x01" : "\xff");

	return gather_some(view, sql, CELLS(TEXT(first), TEXT(behind)), keys, err);
}

static enum code gather_scope(struct view *view, const struct roles *roles, struct buf *keys, struct err *err)
{
	for (size_t i = 0; i < roles->n; i++) {
		const Pb__Role *role = roles->items[i];

		for (size_t k = 0; k < role->n_paths && (role_permissions(role) & PERMIT_ENTRIES_READ); k++) {
			const char *id = arena_printf(view_arena(view), "spiffe://%s%s", roles->td, role->paths[k]);

			TRY(gather_range(view, SQL_ENTRY_SPIFFE_IDS_BETWEEN, id, id[strlen(id) - 1] != '/', keys, err));
		}
	}
	return CODE_OK;
}

/* Tries each index that applies, and leaves `out` without rows if none of them selects few entries. */
static enum code gather_few(struct view *view, const struct matcher *m, uint64_t after, struct source *out,
			    struct err *err)
{
	const struct entry_filter *filter = m->filter;

	if (is_set(filter->id_prefix)) {
		TRY(gather_range(view, SQL_ENTRY_KEYS_BY_ID, filter->id_prefix, false, &out->keys, err));
		TRY(use_if_complete(view, after, out, err));
	}
	if (!out->by_key && is_set(filter->hint)) {
		TRY(entry_terms_find(view->db, TEXT_HINT, &filter->hint, 1, after, GATHERED_MAX, &out->keys, err));
		out->by_key = out->by_seq = out->keys.len / sizeof(int64_t) <= GATHERED_MAX;
		if (out->by_key)
			return query_open(view->db, SQL_ENTRY_ALL, &out->rows, err);
		out->keys.len = 0;
	}
	if (!out->by_key && m->federates_with.n > 0) { /* each behavior asks for at least one of them */
		for (size_t i = 0; i < m->federates_with.n; i++)
			TRY(gather_some(view, SQL_FEDERATES_KEYS, CELLS(TEXT(m->federates_with.items[i])), &out->keys,
					err));
		TRY(use_if_complete(view, after, out, err));
	}
	if (!out->by_key && !roles_see_all(filter->roles)) {
		TRY(gather_scope(view, filter->roles, &out->keys, err));
		TRY(use_if_complete(view, after, out, err));
	}
	return CODE_OK;
}

/* Reads the entries of the filter's parent, or all entries. */
static enum code source_scan(struct view *view, const struct entry_filter *filter, uint64_t after, struct source *out,
			     struct err *err)
{
	int64_t parent;

	if (filter->parent_id == NULL) {
		TRY(query_open(view->db, SQL_ENTRY_ALL, &out->rows, err));
		query_int(&out->rows, 1, (int64_t)after);
		return CODE_OK;
	}
	TRY(parent_number(view->db, filter->parent_id, &parent, err));
	if (parent == 0) {
		out->by_key = true; /* of no keys */
		return CODE_OK;
	}
	TRY(query_open(view->db, SQL_ENTRY_CHILDREN_AFTER, &out->rows, err));
	query_int(&out->rows, 1, parent);
	query_int(&out->rows, 2, (int64_t)(after < UINT32_MAX ? after : UINT32_MAX));
	return CODE_OK;
}

/* Picks what looks at the fewest rows. */
static enum code source_open(struct view *view, const struct matcher *m, uint64_t after, struct source *out,
			     struct err *err)
{
	const struct entry_filter *filter = m->filter;
	int64_t parent = 0;

	if (filter->parent_id != NULL && filter->spiffe_id != NULL)
		TRY(parent_number(view->db, filter->parent_id, &parent, err));
	if (filter->parent_id != NULL && parent == 0)
		return source_scan(view, filter, after, out, err);
	if (filter->spiffe_id != NULL)
		return gather(view, SQL_ENTRY_KEYS_BY_SPIFFE_ID, filter->spiffe_id, after, parent, out, err);
	if (m->federates_with.n == 1) /* every behaviour asks for that one */
		return gather(view, SQL_FEDERATES_KEYS, m->federates_with.items[0], after, 0, out, err);
	if (filter->downstream)
		return gather(view, SQL_ENTRY_DOWNSTREAM_KEYS, NULL, after, 0, out, err);
	TRY(gather_few(view, m, after, out, err));
	return out->by_key ? CODE_OK : source_scan(view, filter, after, out, err);
}

/* Continues after the current row, possibly in a new read transaction. */
static enum code source_yield(struct view *view, const struct entry_filter *filter, struct source *source,
			      struct err *err)
{
	uint64_t after = (uint64_t)column_int(&source->rows, 0);

	query_done(&source->rows);
	arena_free(TAKE(source->search_arena));
	source->search = NULL;
	source->by_seq = true;
	TRY(view_yield(view, err));
	if (source->by_key)
		return query_open(view->db, SQL_ENTRY_ALL, &source->rows, err);
	return source_scan(view, filter, after, source, err);
}

/* Moves the source from its current row past the entries that the selector index excludes. The entries of one parent
 * may be far apart, so a search among them uses only the blocks in which they are frequent. */
static enum code source_skip(struct view *view, const struct matcher *m, struct source *source, struct err *err)
{
	uint64_t seq = (uint64_t)column_int(&source->rows, 0), next = seq + 1, end = UINT64_MAX;

	if (m->filter->parent_id != NULL) {
		end = (seq / SELECTOR_BLOCK + 1) * SELECTOR_BLOCK;
		source->rows_in_block = source->seq >= end - SELECTOR_BLOCK ? source->rows_in_block + 1 : 1;
		source->seq = seq;
		if (source->rows_in_block < INDEX_FROM_ROWS)
			return CODE_OK;
	}
	if (source->search_arena == NULL) {
		source->search_arena = arena_new();
		for (size_t i = 0; m->filter->roles != NULL && i < m->selectors.n; i++)
			if (snapshot_may_hide_in(m->selectors.items[i]->value))
				return CODE_OK; /* the index has the join token, but a role matches on its hash */
		TRY(selector_search_new(view->db, &m->selectors, (int)m->filter->selectors->match, source->search_arena,
					&source->search, err));
	}
	if (source->search != NULL)
		TRY(selector_search_skip(source->search, &next, end, err));
	if (next > seq + 1) {
		query_reset(&source->rows);
		query_int(&source->rows, m->filter->parent_id != NULL ? 2 : 1, (int64_t)next - 1);
	}
	return CODE_OK;
}

/* After a yield, the entry of a key may be gone, or have another parent. Only its sequence number never changes. */
static enum code source_next(struct source *source, bool *row, struct err *err)
{
	if (!source->by_key)
		return query_step(&source->rows, row, err);
	while (source->next < source->keys.len) {
		int64_t key;

		memcpy(&key, source->keys.data + source->next, sizeof key);
		source->next += sizeof key;
		query_reset(&source->rows);
		query_int(&source->rows, 1, source->by_seq ? (uint32_t)key - INT64_C(1) : key);
		TRY(query_step(&source->rows, row, err));
		if (*row && column_int(&source->rows, 0) == (uint32_t)key)
			return CODE_OK;
		if (!source->by_seq)
			return err_set(err, CODE_DATA_LOSS, "a database index refers to an entry that does not exist");
	}
	*row = false;
	return CODE_OK;
}

/* The part of a filter that `matches` leaves to the indexes. */
static bool has_filtered_ids(const struct entry_filter *filter, const struct entry_row *row)
{
	return (filter->parent_id == NULL || strcmp(filter->parent_id, row->parent_id) == 0) &&
	       (filter->spiffe_id == NULL || strcmp(filter->spiffe_id, row->spiffe_id) == 0);
}

/* Replaces *blob by what the filter's roles may see of it, which is empty if the entry is out of scope. *arena holds
 * the result until the next call. */
static enum code restrict_to_roles(struct view *view, const struct entry_filter *filter, struct span *blob,
				   struct buf *texts, struct arena **arena, struct err *err)
{
	struct entry_row row;
	struct span shown;

	TRY(entry_row_fill(view, 0, *blob, texts, &row, err));
	if (!roles_see(filter->roles, PERMIT_ENTRIES_READ, row.spiffe_id)) {
		blob->len = 0;
		return CODE_OK;
	}
	if (*arena == NULL || arena_used(*arena) > 0) {
		arena_free(*arena);
		*arena = arena_new();
	}
	TRY(snapshot_hide_token(view->db, *blob, *arena, &shown, err));
	if (shown.data == blob->data)
		return CODE_OK;
	TRY(entry_row_fill(view, 0, shown, texts, &row, err));
	*blob = shown;
	/* An index has found the entry. If it did so by the token, a match would confirm a guess. */
	if (!has_filtered_ids(filter, &row))
		blob->len = 0;
	return CODE_OK;
}

enum code view_entries(struct view *view, const struct entry_filter *filter, uint64_t after, size_t limit,
		       entry_fn *each, void *ctx, struct err *err)
{
	static const struct entry_filter all;
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(arena) row_arena = NULL;
	__attribute__((cleanup(source_done))) struct source source = { 0 };
	OWN_BUF texts = { 0 };
	struct matcher m;
	bool row = false;
	size_t n = 0;

	TRY(matcher_prepare(filter != NULL ? filter : &all, arena, &m, err));
	TRY(source_open(view, &m, after < INT64_MAX ? after : INT64_MAX, &source, err));
	for (size_t n_read = 0; limit == 0 || n < limit; n_read++) {
		struct entry_row out;
		struct span blob;

		if (row && m.filter->may_yield && n_read % ROWS_BEFORE_YIELD == 0)
			TRY(source_yield(view, m.filter, &source, err));
		else if (row && !source.by_key && m.filter->selectors != NULL)
			TRY(source_skip(view, &m, &source, err));
		TRY(source_next(&source, &row, err));
		if (!row)
			break;
		blob = column_blob(&source.rows, 2);
		if (m.filter->roles != NULL) {
			TRY(restrict_to_roles(view, m.filter, &blob, &texts, &row_arena, err));
			if (blob.len == 0)
				continue;
		}
		if (!matches(&m, blob))
			continue;
		TRY(entry_row_fill(view, (uint64_t)column_int(&source.rows, 0), blob, &texts, &out, err));
		if (source.by_seq && !has_filtered_ids(m.filter, &out))
			continue;
		TRY(each(&out, ctx, err));
		n++;
	}
	return CODE_OK;
}

enum code view_entries_below(struct view *view, const char *prefix, size_t max, entry_fn *each, void *ctx,
			     struct err *err)
{
	const char *behind = arena_printf(view_arena(view), "%s\xff", prefix);
	OWN_BUF texts = { 0 };
	OWN_QUERY q = { 0 };
	struct entry_row out;
	bool row;

	TRY(query_first(view->db, SQL_ENTRY_BY_SPIFFE_ID_PREFIX, CELLS(TEXT(prefix), TEXT(behind)), &q, &row, err));
	for (size_t n = 0; row && n < max; n++) {
		TRY(entry_row_fill(view, (uint64_t)column_int(&q, 0), column_blob(&q, 2), &texts, &out, err));
		TRY(each(&out, ctx, err));
		TRY(query_step(&q, &row, err));
	}
	return CODE_OK;
}

enum code view_entries_by_text(struct view *view, enum entry_text kind, const char *const *texts, size_t n, size_t max,
			       entry_fn *each, void *ctx, struct err *err)
{
	__attribute__((cleanup(source_done))) struct source source = { .by_key = true, .by_seq = true };
	OWN_BUF row_texts = { 0 };
	struct entry_row out;
	bool row = true;

	TRY(entry_terms_find(view->db, kind, texts, n, 0, max, &source.keys, err));
	if (source.keys.len / sizeof(int64_t) > max)
		return CODE_OUT_OF_RANGE;
	while (row) {
		query_done(&source.rows);
		TRY(view_yield(view, err));
		TRY(query_open(view->db, SQL_ENTRY_ALL, &source.rows, err));
		TRY(source_next(&source, &row, err));
		if (row)
			TRY(entry_row_fill(view, (uint64_t)column_int(&source.rows, 0), column_blob(&source.rows, 2),
					   &row_texts, &out, err)
				    ?: each(&out, ctx, err));
	}
	return CODE_OK;
}

static enum code count_one(const struct entry_row *row __attribute__((unused)), void *ctx,
			   struct err *err __attribute__((unused)))
{
	++*(uint64_t *)ctx;
	return CODE_OK;
}

static bool filters_nothing(const struct entry_filter *f)
{
	return f == NULL ||
	       (f->spiffe_id == NULL && f->parent_id == NULL && f->selectors == NULL && f->federates_with == NULL &&
		!is_set(f->hint) && !is_set(f->id_prefix) && !f->downstream && roles_see_all(f->roles));
}

enum code view_entry_count(struct view *view, const struct entry_filter *filter, uint64_t *out, struct err *err)
{
	uint64_t n = 0;

	if (filters_nothing(filter))
		n = (uint64_t)column_int(&view->meta, 1);
	else
		TRY(view_entries(view, filter, 0, 0, count_one, &n, err));
	*out = n;
	return CODE_OK;
}
