/* SPDX-License-Identifier: Apache-2.0 */
/* A change is noted before it is committed, and the ring is read after the view is opened. So the ring has every change
 * that the view shows. It may also have later ones, and those of another state file. They do no harm, because the ring
 * only names the entries to read from the view. */
#include "store/recent_changes.h"

#include "base/string_list.h"
#include "store/reader.h"
#include "store/state.h"

#include <pthread.h>
#include <stdlib.h>
#include <sys/param.h>

enum { RING = 4096 }; /* an agent syncs right after a change, so this need not reach far back */

static struct {
	pthread_mutex_t lock;
	uint64_t count, lost_index; /* all changes after `lost_index` are in the ring */
	struct change {
		uint64_t index;
		uint32_t parent;
		char *entry_id;
	} ring[RING];
} recent = { PTHREAD_MUTEX_INITIALIZER };

struct sync_point {
	uint64_t index, moment;
	struct period period;
	size_t n_parents;
	uint32_t parents[]; /* sorted */
};

void recent_changes_note(uint64_t index, uint32_t parent, const char *entry_id)
{
	struct change new = { index, parent, xstrdup(entry_id) }, old;

	pthread_mutex_lock(&recent.lock);
	old = recent.ring[recent.count % RING];
	recent.ring[recent.count++ % RING] = new;
	recent.lost_index = MAX(recent.lost_index, old.index);
	pthread_mutex_unlock(&recent.lock);
	free(old.entry_id);
}

/* Returns false if a change after `index` is lost. */
static bool list_changes(uint64_t index, const struct agent_parents *parents, struct arena *arena, struct strings *ids)
{
	bool is_complete;

	pthread_mutex_lock(&recent.lock);
	is_complete = recent.lost_index <= index;
	for (const struct change *change = recent.ring; is_complete && change < recent.ring + RING; change++)
		if (change->index > index && agent_parents_find(parents, change->parent) != NULL)
			ARENA_PUSH(arena, ids->items, ids->n, arena_strdup(arena, change->entry_id));
	pthread_mutex_unlock(&recent.lock);
	ids->n = strings_sort_unique(ids->items, ids->n);
	return is_complete;
}

enum code sync_point_new(struct view *view, const char *agent_id, uint64_t moment, struct sync_point **out,
			 struct err *err)
{
	const struct agent_parents *parents;

	TRY(view_agent_parents(view, agent_id, 0, &parents, err));
	*out = xmalloc(sizeof **out + parents->n * sizeof *(*out)->parents);
	**out = (struct sync_point){ view_revision(view), moment, view->period, parents->n };
	for (size_t i = 0; i < parents->n; i++)
		(*out)->parents[i] = parents->items[i].number;
	return CODE_OK;
}

static bool has_same_parents(const struct sync_point *point, const struct agent_parents *parents)
{
	bool is_same = point->n_parents == parents->n;

	for (size_t i = 0; is_same && i < parents->n; i++)
		is_same = point->parents[i] == parents->items[i].number;
	return is_same;
}

static enum code report_entry(struct view *view, const char *agent_id, const char *entry_id, struct arena *arena,
			      struct entry_changes *out, struct err *err)
{
	OWN_STRUCT(arena) scratch = arena_new();
	struct entry_at at;
	Pb__Entry *entry;

	TRY(entry_by_id(view->db, entry_id, scratch, &at, err));
	TRY(view_authorize(view, agent_id, entry_id, &at, 0, scratch, &entry, err));
	if (entry != NULL)
		return out->each(at.blob, (uint32_t)at.key, out->ctx, err);
	ARENA_PUSH(arena, out->removed.items, out->removed.n, entry_id);
	return CODE_OK;
}

enum code sync_point_advance(struct view *view, const char *agent_id, struct sync_point *point, struct arena *arena,
			     struct entry_changes *out, bool *is_known, struct err *err)
{
	const struct agent_parents *parents;
	struct strings ids = { 0 };

	TRY(view_agent_parents(view, agent_id, 0, &parents, err));
	*is_known = topic_untouched(TOPIC_ALL, point->moment) && period_is_current(point->period, view->reader) &&
		    has_same_parents(point, parents) && list_changes(point->index, parents, arena, &ids);
	if (!*is_known)
		return CODE_OK;
	for (size_t i = 0; i < ids.n; i++)
		TRY(report_entry(view, agent_id, ids.items[i], arena, out, err));
	point->index = view_revision(view);
	point->period = period_overlap(point->period, view->period);
	return CODE_OK;
}
