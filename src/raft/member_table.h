/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_MEMBER_TABLE_H
#define RAFT_MEMBER_TABLE_H

#include "base/condition.h"
#include "raft/raft_loop.h"

/* Only member_table.c writes this struct. Other modules read `rows` and `n`, and call the lookups, on the Raft loop or
 * under the lock. A reload frees the rows, so a task must not keep a row across a wait. */
struct member_table {
	Pb__Member **rows; /* including removed members */
	size_t n;
	uint64_t index; /* Raft loop: the rows have all changes up to this index */

	struct arena *arena; /* holds the rows */
	struct raft_signal reload;
	struct condition changed; /* Raft loop */
};

void member_table_init(struct replica *replica);
void member_table_close(struct replica *replica);

const Pb__Member *member_table_get(const struct replica *replica, uint64_t id);       /* NULL: unknown */
const Pb__Member *member_table_find(const struct replica *replica, const char *name); /* NULL: unknown or removed */
const char *member_table_name(const struct replica *replica, uint64_t id);            /* "": unknown */

/* Reads the table from the state, and passes it to the core and the links. */
void member_table_reload(struct replica *replica);
void member_table_reload_soon(struct replica *replica); /* from any thread */
/* Replaces the rows, and takes over their arena. */
void member_table_set(struct replica *replica, struct arena *arena, Pb__Member **rows, size_t n);

/* In a task of the Raft loop: waits for the next change of the table, the Raft role, the configuration or a member's
 * health, which is assessed four times a second. Returns as task_wait does. */
enum code member_table_await_change(struct replica *replica, int64_t deadline_ms);
void member_table_notify(struct replica *replica);

/* In a task of any loop: proposes a membership command, and returns its refusal as an error. A deadline of 0 selects a
 * default. `id` may be NULL; otherwise it receives the ID of the row that was written. */
enum code member_table_propose(struct replica *replica, const Pb__Command *command, int64_t deadline_ms, uint64_t *id,
			       struct err *err);

#endif
