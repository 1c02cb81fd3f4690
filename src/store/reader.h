/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_READER_H
#define STORE_READER_H

#include "base/list.h"
#include "store/codec.h"
#include "store/db.h"
#include "store/expiry.h"
#include "store/view.h"

#include <pthread.h>

/* Inside of views. The read transaction is the step of a statement that has not been reset: it reads the meta row at
 * view_open and is reset by view_close. That costs half of BEGIN and COMMIT and tells the revision and the counts
 * besides. */

enum { ROWS_BEFORE_YIELD = 1024 }; /* so that a page of the usual size shows one revision */

struct view {
	struct reader *reader;
	struct db *db;
	struct query meta;
	uint64_t moment;     /* topics_now, from before the transaction began */
	struct arena *arena; /* for what a view keeps; made at the first use */
	struct walk *walk;   /* view_authorized.c */
	const char *cached_agent; /* see cache_agent_parents; NULL: none */
	const struct agent_parents *cached_parents;
	size_t entries_to_cache; /* see cache_listed_entries */
	int64_t now_s;           /* view_now_s; 0 until its first use */
	struct period period;
};

struct reader {
	struct db *db;
	struct view view;
	bool open;
	struct reader_cache *cache; /* read_cache.c; NULL until its first use */
	struct revision_cache *revisions; /* revision_cache.c; likewise */
	void *verdicts;                   /* served_bundle.c */
	int64_t (*now_ms)(void *ctx);     /* see reader_set_clock */
	void *clock_ctx;

	/* One that follows the seat of the state (current_file.c); else seat is NULL. */
	struct seat *seat;
	struct seat_file *file; /* that db is of; NULL: neither is open */
	unsigned number;        /* of that file */
	struct link link;       /* in seat->followers */
	pthread_mutex_t lock;   /* held while a view is open */
};

/* Around each view: the present file, and that it stays. After an error reader_end is not called. */
enum code reader_begin(struct reader *reader, struct err *err);
void reader_end(struct reader *reader);
void reader_unfollow(struct reader *reader); /* no view is open, none will be */

struct arena *view_arena(struct view *view);

void reader_cache_free(struct reader_cache *cache); /* NULL is fine */
void revision_cache_free(struct revision_cache *cache); /* NULL is fine */
void reader_cache_entry(struct view *view, int64_t key, struct span blob);

/* The parents whose entries an agent receives. A parent stays among them, within the view's period, until a topic is
 * published that is in `topics`, or the topic_of_edges of a parent above it. */
struct agent_parents {
	struct agent_parent {
		uint32_t number, above; /* the parent through which the walk has reached it; 0: none */
	} *items;                       /* sorted */
	uint32_t *order;                /* the same numbers, as the walk has reached them */
	uint64_t *topics;
	size_t n, n_topics;
};
enum code view_agent_parents(struct view *view, const char *agent_id, int64_t now_s, const struct agent_parents **out,
			     struct err *err); /* *out lives as long as the view */
const struct agent_parent *agent_parents_find(const struct agent_parents *parents, uint32_t number); /* NULL: none */

/* The unexpired entries of a parent, but no aliases. */
enum code view_children(struct view *view, uint32_t parent, blob_fn *each, void *ctx, struct err *err);

/* The steps of view_authorized_entry after entry_by_id. *out is NULL where that returns entry_not_authorized. */
struct entry_at;
enum code view_authorize(struct view *view, const char *agent_id, const char *entry_id, const struct entry_at *at,
			 int64_t now_s, struct arena *arena, Pb__Entry **out, struct err *err);
enum code entry_not_authorized(struct err *err);

/* Fills the row that a callback gets; its texts live in `texts`. */
enum code entry_row_fill(struct view *view, uint64_t seq, struct span blob, struct buf *texts, struct entry_row *out,
			 struct err *err);

/* The set of a filter, sorted and without duplicates; INTERNAL in SPIRE's words ("unhandled <what>match behavior") for
 * an unknown behaviour. */
enum code match_prepare(const Pb__SelectorMatch *match, const char *what, struct arena *arena, struct selector_set *out,
			struct err *err);

#endif
