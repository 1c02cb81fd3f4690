/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_OUTCOME_H
#define STORE_OUTCOME_H

#include "store/view.h"

/* An outcome can contain a stored object that is much larger than its command, as after an update of one field. The
 * outcomes of a batch are held together, so only the first ones keep such objects. The others are abridged to the
 * object's name. This is local to one member: a request ID's stored outcome is never affected. */

/* A copy in `arena`. `held` is the memory that the batch already uses. The local bundle is never abridged. */
Pb__Outcome *outcome_copy(const Pb__Outcome *outcome, const Pb__Command *command, size_t held, struct arena *arena);
bool outcome_is_abridged(const Pb__Outcome *outcome);

/* Gives an abridged outcome the current value of its object, with only the fields in `set` (proto/mask.h). If the
 * object has been deleted since, the outcome keeps the name. */
enum code view_complete_outcome(struct view *view, Pb__Outcome *outcome, uint32_t set, struct arena *arena,
				struct err *err);

#endif
