/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_OFFLINE_H
#define RAFT_OFFLINE_H

#include "base/arena.h"
#include "base/err.h"
#include "store/restore.h"

#include <stdbool.h>
#include <stdint.h>

/* What is done to a data directory while no server has it: its lock is taken for as long (FAILED_PRECONDITION, by name
 * and pid, if a server does). See availability.md V20. Everything blocks; texts live in the arena. */

struct offline_about {
	const char *data_dir, *trust_domain;
	const char *cluster_id, *name; /* of this node; "" where it is no member of a cluster */
	const char *voters;            /* "n1, n2, n3", as the newest configuration here says */
	unsigned n_voters;
	uint64_t member, epoch, applied;
	uint64_t last, last_term; /* the last that it holds, in the log or in the state */
	bool alone;               /* it is a cluster of one already */
	bool votes;               /* its join, if it joined, has come to its end: it is a voter */
};
/* FAILED_PRECONDITION: no data of a member there. */
enum code offline_look(const char *data_dir, struct arena *arena, struct offline_about *out, struct err *err);

/* The directory becomes a cluster of one, with a raised epoch and all that its log holds. One step counts, the move of
 * the pointer to the state: a process that is killed before has changed nothing that matters, one that is killed after
 * has done it. FAILED_PRECONDITION: it is one already, or waits for its join. */
enum code offline_recover(const char *data_dir, struct arena *arena, struct restore_report *report, uint64_t *epoch,
			  uint64_t *revision, struct err *err);

/* All that is in the directory goes into one of its own there, `former-ID`, which takes the place of earlier ones: what is left is an
 * empty data directory, and the next start makes a new node. For what the other members refuse for good, or what has never become a
 * member. It can be killed at any moment and done again. *path: where it is now. */
enum code offline_set_aside(const char *data_dir, struct arena *arena, const char **path, struct err *err);

/* For `reset`: moves the data into a subdirectory that only this user can open, and deletes nothing. No server starts
 * until offline_reset_end, and after a crash both functions can run again. */
struct offline_reset {
	const char *data_dir;
	const char *keep; /* the name of a file or subdirectory that stays; may be NULL */
	const char *path; /* of the subdirectory; both functions set it */
};
enum code offline_reset_begin(struct offline_reset *reset, struct arena *arena, struct err *err);
enum code offline_reset_end(struct offline_reset *reset, struct arena *arena, struct err *err);

/* Creates a cluster of one node from a snapshot. The directory must have no server's data, except for the remains of an
 * interrupted restore. */
struct offline_request {
	const char *data_dir, *snapshot;
	const struct snapshot_about *verified; /* NULL: the snapshot has yet to be verified */
	/* The name of the member whose place the new node takes, and whose authorities it continues to use. NULL: the
	 * node that took the snapshot. INVALID_ARGUMENT: there is no such member. */
	const char *as;
	const char *name; /* of the new node; NULL: the name of that member */
	/* Optional. Runs before the state is written, while the directory is locked and no server can start on it. */
	enum code (*before_state)(void *ctx, struct err *err);
	void *ctx;
};
struct offline_restored {
	struct snapshot_about snapshot;
	struct restore_report report;
	const char *cluster_id, *name;
	uint64_t epoch, revision;
};
enum code offline_restore(const struct offline_request *request, struct arena *arena, struct offline_restored *out,
			  struct err *err);
/* The same from records without members, for a node that node_make has begun; it ends with node_made. */
struct node;
enum code offline_fill(const char *data_dir, struct node *node, const Pb__SnapshotHead *head, const struct record_source *source,
		       struct err *err);

/* Shows a copy of the state with all that the log holds; the directory stays what it is. */
struct view;
typedef enum code offline_read_fn(void *ctx, struct view *view, const char *node_id, struct err *err);
enum code offline_read(const char *data_dir, offline_read_fn *look, void *ctx, struct err *err);

#endif
