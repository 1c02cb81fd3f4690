/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_ASCENT_H
#define STORE_ASCENT_H

#include "config/config.h"
#include "store/view.h"

#include <stdbool.h>

/* The reverse of the walk in view_authorized.c: from a parent ID up through the entries with that ID, to the agents.
 * It is breadth first, and visits each ID once. It returns the ends of its paths one at a time, so a caller can stop at
 * the first agent, and can use another view for each step. */

/* Writes that a walk treats as done. */
struct entry_plan {
	Pb__Entry **entries; /* sorted by entry_plan_sort */
	size_t n;
	struct strings replaced; /* the IDs of the stored entries that no longer count */
};
void entry_plan_sort(struct entry_plan *plan);

struct ancestor {
	const char *id;               /* a SPIFFE ID */
	const struct ancestor *child; /* NULL at the start */
	const char *entry_id;         /* of the entry that has the child's SPIFFE ID, and `id` as its parent */
	bool is_token_alias;          /* that entry */
	size_t depth;                 /* 0 at the start */
	size_t n_entries;             /* with this SPIFFE ID, as far as the walk has read them */
	bool has_more, is_agent;
};

struct ascent_end {
	enum {
		ASCENT_DONE,
		ASCENT_PAUSE,   /* no end yet; a task may yield here */
		ASCENT_AGENT,   /* `agent` has the ID. It may be banned or expired. */
		ASCENT_NODES,   /* `entry` has the ID, and is a node entry */
		ASCENT_EXPIRED, /* `entry` has the ID, and has expired */
		ASCENT_NOTHING, /* no agent or entry has the ID, or the roles hide it */
	} kind;
	const struct ancestor *at; /* valid until ascent_free */
	const Pb__Entry *entry;    /* this and `agent` are valid until the next step */
	struct agent_record agent;
};

/* The walk sees only what `roles` may read. `plan` and `roles` may be NULL, and must outlive the walk. */
struct ascent *ascent_new(const char *parent_id, const struct entry_plan *plan, const struct roles *roles);
void ascent_free(struct ascent *ascent);
OWNABLE_STRUCT(ascent, ascent_free)

enum code ascent_step(struct ascent *ascent, struct view *view, struct ascent_end *out, struct err *err);

/* The agents that have the selectors of a node entry. `match` is borrowed by the filter. */
struct agent_filter agents_of_node_entry(const Pb__Entry *entry, Pb__SelectorMatch *match);

#endif
