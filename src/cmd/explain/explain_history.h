/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_EXPLAIN_HISTORY_H
#define CMD_EXPLAIN_HISTORY_H

#include "cmd/explain/explain_chain.h"
#include "cmd/explain/explain_lookup.h"

/* Gives the steps about a missing entry, or a missing or banned agent, the change that caused it, and the remedy to
 * undo that change. Does nothing if the server has no history, does not record, or denies the caller. */
void explain_add_causes(struct lookups *lookups, struct explanation *explanation);

#endif
