/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_AGENT_TERMS_H
#define STORE_AGENT_TERMS_H

#include "store/state.h"

/* Finds agents by their selectors or names. The index is derived data (derived.h). A term is the hash of such a text,
 * and leads to its owners: the sequence numbers of agents. Two texts can have one term, so a search must compare the
 * text. */

enum term_kind {
	TERM_AGENT_SELECTOR, /* as selector_text writes it */
	TERM_AGENT_NAME,     /* agent_name_in_selectors */
};

int64_t term_of(enum term_kind kind, const char *text);

/* For the writer, within a transaction. The spans are blobs of `agent_selectors`, or empty. */
enum code terms_update_agent(struct db *db, const char *id, int64_t seq, struct span before, struct span after,
			     struct err *err);

/* Finds the owners of any of several terms, in ascending order. */
struct term_search {
	struct term_cursor {
		int64_t term;
		int64_t owner; /* the last one that was read: 0 at first, INT64_MAX at the end */
	} *cursors;
	size_t n;
};

void term_search_add(struct term_search *search, int64_t term, struct arena *arena);
/* For a search whose results must have all the terms. */
enum code term_search_keep_rarest(struct db *db, struct term_search *search, struct err *err);
/* *out is the first owner above `after`, or 0. `after` must not decrease between calls. */
enum code term_search_next(struct db *db, struct term_search *search, int64_t after, int64_t *out, struct err *err);

#endif
