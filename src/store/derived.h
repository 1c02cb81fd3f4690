/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_DERIVED_H
#define STORE_DERIVED_H

#include "store/state.h"

/* The derived tables `edge` (schema.c), `term` (agent_terms.h), `entry_block` (entry_terms.h) and `history_block`
 * (history_index.h). Their rows follow from the replicated rows, and change in the same transaction. They are in no
 * digest, and need no state format. Readers rely on them being complete.
 *
 * Version 0.6.0 can get a file with these tables, by a rollback or a Raft snapshot, and does not maintain them. So the
 * file records the digest of the state that they describe. */

/* Outside of a transaction. The first rebuilds the tables only if they are missing or describe another state. */
enum code derived_open(struct store *store, struct err *err);
enum code derived_rebuild(struct store *store, struct err *err);

enum code derived_confirm(struct store *store, struct err *err); /* in each transaction, after the digest is written */

#endif
