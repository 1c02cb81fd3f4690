/* SPDX-License-Identifier: Apache-2.0 */
/* Terms are stored. A version that computes other terms must also rebuild the tables that this version has written. */
#include "store/agent_terms.h"

#include "base/sum.h"
#include "store/agent_name.h"

#include <stdlib.h>
#include <sys/param.h>

int64_t term_of(enum term_kind kind, const char *text)
{
	return (int64_t)sum_add(kind, text, strlen(text));
}

/* --- writing --- */

struct terms {
	int64_t *items; /* sorted */
	size_t n;
};

static int compare_terms(const void *left, const void *right)
{
	int64_t a = *(const int64_t *)left, b = *(const int64_t *)right;

	return (a > b) - (a < b);
}

/* Damaged selectors have no terms. The reads that need them report the damage. */
static struct terms terms_of_agent(const char *id, struct span blob, struct arena *arena)
{
	const Pb__SelectorMatch *list = message_unpack(&pb__selector_match__descriptor, blob, arena);
	struct terms terms = { 0 };
	const char *name;

	if (list == NULL || list->n_selectors == 0)
		return terms;
	for (size_t i = 0; i < list->n_selectors; i++)
		ARENA_PUSH(arena, terms.items, terms.n,
			   term_of(TERM_AGENT_SELECTOR, selector_text(list->selectors[i], arena)));
	name = agent_name_of(id, list->selectors, list->n_selectors);
	if (name[0] != '\0')
		ARENA_PUSH(arena, terms.items, terms.n, term_of(TERM_AGENT_NAME, name));
	qsort(terms.items, terms.n, sizeof *terms.items, compare_terms);
	return terms;
}

static enum code write_difference(struct db *db, struct terms terms, struct terms except, int64_t owner, bool is_added,
				  struct err *err)
{
	for (const int64_t *term = terms.items; terms.n > 0; term++, terms.n--)
		if (except.n == 0 || bsearch(term, except.items, except.n, sizeof *term, compare_terms) == NULL)
			TRY(query_run(db, is_added ? SQL_TERM_PUT : SQL_TERM_DROP, CELLS(INT(*term), INT(owner)), NULL,
				      err));
	return CODE_OK;
}

/* Many agents renew by attesting, with the same selectors. Each row that is written costs a page. */
enum code terms_update_agent(struct db *db, const char *id, int64_t seq, struct span before, struct span after,
			     struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct terms old = terms_of_agent(id, before, arena), new = terms_of_agent(id, after, arena);

	TRY(write_difference(db, old, new, seq, false, err));
	return write_difference(db, new, old, seq, true, err);
}

/* --- searching --- */

void term_search_add(struct term_search *search, int64_t term, struct arena *arena)
{
	ARENA_PUSH(arena, search->cursors, search->n, (struct term_cursor){ term });
}

enum code term_search_keep_rarest(struct db *db, struct term_search *search, struct err *err)
{
	int64_t fewest = INT64_MAX;

	for (size_t i = 0; i < search->n && search->n > 1 && fewest > 1; i++) {
		OWN_QUERY q = { 0 };
		bool row;

		TRY(query_first(db, SQL_TERM_COUNT, CELLS(INT(search->cursors[i].term)), &q, &row, err));
		if (column_int(&q, 0) < fewest) {
			fewest = column_int(&q, 0);
			search->cursors[0] = search->cursors[i];
		}
	}
	search->n = MIN(search->n, 1);
	return CODE_OK;
}

enum code term_search_next(struct db *db, struct term_search *search, int64_t after, int64_t *out, struct err *err)
{
	int64_t first = INT64_MAX;

	for (size_t i = 0; i < search->n; i++) {
		struct term_cursor *cursor = &search->cursors[i];
		OWN_QUERY q = { 0 };
		bool row;

		if (cursor->owner <= after) {
			TRY(query_first(db, SQL_TERM_OWNERS, CELLS(INT(cursor->term), INT(after)), &q, &row, err));
			cursor->owner = row ? column_int(&q, 0) : INT64_MAX;
		}
		first = MIN(first, cursor->owner);
	}
	*out = first == INT64_MAX ? 0 : first;
	return CODE_OK;
}
