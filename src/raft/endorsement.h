/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_ENDORSEMENT_H
#define RAFT_ENDORSEMENT_H

#include "base/arena.h"
#include "raft/link/peer_key.h"

#include "peer.pb-c.h"

/* An endorsement is a member's signed statement: "at this index, this peer key belonged to a trusted member". A chain
 * of endorsements lets a node trust a member that it has never met (docs/design/peers.md "Returning after a long
 * absence"). These functions have no I/O. */

enum { ENDORSEMENTS_MAX = 24 }; /* in a chain, which must fit into a joining node's request */

/* A node's member table. Its cluster and epoch are part of each signature. */
struct endorsement_table {
	const char *cluster_id;
	uint64_t epoch;
	uint64_t index; /* the table has all changes up to this index */
	Pb__Member *const *rows;
	size_t n;
};

/* Appends the endorsement of `pin` by `key` at the table's index. A full chain loses its oldest endorsement. */
enum code endorsement_append(Pb__Endorsements *chain, const struct peer_key *key, const struct pin *pin,
			     const struct endorsement_table *table, struct arena *arena, struct err *err);

/* Whether the chain leads from a trusted member of the table to `pin`. Only endorsements that are newer than the table
 * count, so a member cannot undo a removal, a demotion or a change of its key that the table has. */
bool endorsement_proves(const Pb__Endorsements *chain, const struct pin *pin, const struct endorsement_table *table);

#endif
