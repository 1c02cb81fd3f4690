/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_RECENT_CHANGES_H
#define STORE_RECENT_CHANGES_H

#include "config/config.h"
#include "store/view.h"

/* The latest changes of entries, in this process's memory. With them, a sync reads the entries that have changed
 * instead of all entries of the agent. Thread-safe. */

/* For the writer, before it commits log entry `index`: the entry has been added to this parent, or removed from it. */
void recent_changes_note(uint64_t index, uint32_t parent, const char *entry_id);

/* Identifies what an agent has received: its entries in one view, and the bundles. Free it with `free`. */
struct sync_point;

/* Call it after view_authorized_blobs, with the same view and a `now_s` of 0. `moment` is topics_now from before the
 * first bundle was read. */
enum code sync_point_new(struct view *view, const char *agent_id, uint64_t moment, struct sync_point **out,
			 struct err *err);

struct entry_changes {
	blob_fn *each; /* receives the entries that are new or have changed, and possibly unchanged ones */
	void *ctx;
	struct strings removed; /* the IDs of those that the agent must not have; it may never have had some of them */
};

/* Reports how the agent's entries in this view differ from those at the point, and moves the point to the view.
 * *is_known is false if the changes are not recent, or if a bundle, the agent's parents or an expiry has changed the
 * result. Then nothing is reported. After an error the point must not be used again. */
enum code sync_point_advance(struct view *view, const char *agent_id, struct sync_point *point, struct arena *arena,
			     struct entry_changes *out, bool *is_known, struct err *err);

#endif
