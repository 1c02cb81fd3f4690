/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REGISTRAR_PROVISIONAL_H
#define REGISTRAR_PROVISIONAL_H

#include "store/view.h"

/* The entries that the registrar would store if the cluster had a quorum. They exist only in this process's memory, and
 * only the agent that is an entry's parent receives it. A stored entry with the same ID takes precedence. */
struct provisional_entry;

/* On the registrar's loop. Replaces *slot, and notifies the agent if that is a change. `entry` may be NULL. */
void provisional_set(struct provisional_entry **slot, const Pb__Entry *entry);

/* On any thread: the counterparts of view_authorized_blobs and view_authorized_entry. */
enum code provisional_blobs(struct view *view, const char *agent_id, blob_fn *each, void *ctx, struct err *err);
Pb__Entry *provisional_find(struct view *view, const char *agent_id, const char *entry_id, struct arena *arena);

#endif
