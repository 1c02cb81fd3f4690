/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_RESTORE_H
#define STORE_RESTORE_H

#include "store/snapshot.h"
#include "store/store.h"

/* Making a state that begins a new epoch (availability.md V20). Offline: nobody else has the file open. Each is one
 * transaction, on the disk when it returns; on failure the file is worth nothing.
 *
 * In either case the agents' records are marked: each may adopt one later SVID of its agent, once, since what an agent
 * has renewed after the last that is known here is lost. Join tokens, join secrets and login tokens are withdrawn: they
 * may have been redeemed.
 * Every former member but `member` is marked as removed: ids are never used again (R12). */

struct restore_place { /* where the new state stands */
	const char *cluster_id;
	uint64_t epoch;
	uint64_t index, term; /* above what the state, or the snapshot, stands at */
	struct span conf;     /* a cluster of one: */
	uint64_t member;      /* this one */
	int64_t now_s;
	/* The sequence number of the local trust bundle grows by the step, and to at least the minimum. */
	uint64_t sequence_step, sequence_min;
};

struct restore_report {
	uint64_t entries, agents, bundles, relationships;
	uint64_t marked;  /* agents */
	uint64_t tokens;  /* withdrawn, of agents; of a snapshot 0: it holds none */
	uint64_t members; /* marked as removed */
};

/* The survivor's state, with all that its log holds applied. */
enum code store_recover(struct store *store, const struct restore_place *place, struct restore_report *out,
			struct err *err);

/* Records of a snapshot on their way, the head first. The arena is that of the one record. */
struct record_sink {
	enum code (*put)(void *ctx, enum snapshot_kind kind, void *message, struct arena *arena, struct err *err);
	void *ctx;
};
struct record_source {
	const char *name;
	enum code (*read)(const struct record_source *source, const struct record_sink *to, struct err *err);
	void *ctx;
};
struct record_source snapshot_records(const char *path); /* snapshot_verify first */

/* An empty state that takes what the source holds. `member` is a new one: its row says `node_id` and `name` until it
 * speaks for itself. */
enum code store_restore(struct store *store, const struct record_source *source, const struct restore_place *place,
			const char *node_id, const char *name, struct restore_report *out, struct err *err);

#endif
