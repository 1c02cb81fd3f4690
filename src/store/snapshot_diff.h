/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_SNAPSHOT_DIFF_H
#define STORE_SNAPSHOT_DIFF_H

#include "store/expect.h"
#include "store/snapshot_partners.h"

/* Predicts what a restore into a running cluster does (apply_restore.c), from a snapshot of the cluster's current
 * state. The comparison needs less than 100 bytes of memory for each entry, and the result needs one byte. The changes
 * are read from the two files on demand, so both files must stay in place. */

enum snapshot_action { SNAPSHOT_CREATE, SNAPSHOT_CHANGE, SNAPSHOT_DELETE, SNAPSHOT_ACTIONS };

struct snapshot_change {
	enum snapshot_action action;
	enum snapshot_kind kind; /* BUNDLE, RELATIONSHIP or ENTRY */
	const char *name;        /* the trust domain, or the entry's ID */
	struct span bytes;       /* the message after the restore; for a deletion, the current message */
	/* A changed entry that was deleted and created again with the same ID and fields. */
	bool only_creation_time;
	/* An entry that only a full restore can create. The cluster, or an earlier record of the file, has another
	 * entry with the same SPIFFE ID, parent and selectors. */
	bool has_similar;
	size_t position; /* of the record in its file */
};

struct snapshot_diff_input {
	const char *current, *wanted; /* paths of verified files of the trust domain */
	const char *trust_domain;
	/* Returns an entry as the cluster stores it, or NULL if that is unknown. It is called for the entries in which
	 * `current` hides a join token (snapshot_token.h), because a restore knows those tokens. */
	const Pb__Entry *(*stored_entry)(void *ctx, const char *id, struct arena *arena);
	void *ctx;
};

struct snapshot_diff;

/* The result lives in the arena, and refers to the strings of `input`. Blocks. */
enum code snapshot_diff(const struct snapshot_diff_input *input, struct arena *arena, struct snapshot_diff **out,
			struct err *err);

/* Calls `visit` for each change, in the order of the wanted file and with deletions last. `change` is valid during the
 * call. Stops at the first error. */
typedef enum code snapshot_change_fn(void *ctx, const struct snapshot_change *change, struct err *err);
enum code snapshot_diff_each(const struct snapshot_diff *diff, snapshot_change_fn *visit, void *ctx, struct err *err);

const struct partners *snapshot_diff_partners(const struct snapshot_diff *diff);
/* RESTORED_KINDS expectations. While they hold, the prediction is right, except for the registrar's entries. */
Pb__Expectation **snapshot_diff_expectations(const struct snapshot_diff *diff);

/* Removes a change from the result. It may be called from `visit`. */
void snapshot_diff_remove(struct snapshot_diff *diff, const struct snapshot_change *change);
/* Removes all changes but the creations. */
void snapshot_diff_keep_creations(struct snapshot_diff *diff);

/* Whether the restore deletes a record, or changes more than the creation time of one. */
bool snapshot_diff_loses(const struct snapshot_diff *diff);

#endif
