/* SPDX-License-Identifier: Apache-2.0 */
/* A parent's revisions are valid until its topic or TOPIC_ALL is published, and within their period. The check follows
 * the opening of the view, as in read_cache.c. */
#include "store/revision_cache.h"

#include "proto/mask.h"
#include "proto/pb_wire.h"
#include "store/reader.h"
#include "store/topics.h"

#include <stdlib.h>
#include <string.h>

enum {
	SLOTS = 4096,        /* a parent replaces the one that has its slot */
	BYTES_MAX = 8 << 20, /* about 150,000 revisions; beyond that, the cache starts again */
};

struct revisions {
	uint32_t parent;
	uint64_t moment;
	struct period period;
	size_t n, len;
	uint8_t fields[];
};

struct revision_cache {
	size_t bytes;
	struct revisions *slots[SLOTS];
};

static size_t number_len(uint64_t value)
{
	return value == 0 ? 0 : 1 + pb_wire_varint_size(value);
}

/* EntryRevision { id, revision_number, created_at } */
bool revision_put(struct buf *out, struct span entry)
{
	struct entry_version version;

	if (!mask_entry_version(entry, &version))
		return false;
	pb_wire_put_varint(out, 1 << 3 | 2);
	pb_wire_put_varint(out, 1 + pb_wire_varint_size(version.id.len) + version.id.len +
					number_len(version.revision) + number_len(version.created_at));
	pb_wire_put_bytes(out, 1, version.id.data, version.id.len);
	pb_wire_put_number(out, 2, version.revision);
	pb_wire_put_number(out, 3, version.created_at);
	return true;
}

static void empty(struct revision_cache *cache)
{
	for (size_t i = 0; i < SLOTS; i++)
		free(TAKE(cache->slots[i]));
	cache->bytes = 0;
}

void revision_cache_free(struct revision_cache *cache)
{
	if (cache != NULL)
		empty(cache);
	free(cache);
}

/* NULL: the parent's current revisions are not cached. */
static const struct revisions *find(const struct reader *reader, uint32_t parent)
{
	const struct revisions *kept = reader->revisions != NULL ? reader->revisions->slots[parent % SLOTS] : NULL;

	if (kept == NULL || kept->parent != parent || !topic_untouched(parent, kept->moment) ||
	    !topic_untouched(TOPIC_ALL, kept->moment) || !period_is_current(kept->period, reader))
		return NULL;
	return kept;
}

struct collection {
	struct buf fields;
	size_t n;
};

static enum code collect(struct span blob, uint32_t, void *ctx, struct err *err)
{
	struct collection *all = ctx;

	all->n++;
	return revision_put(&all->fields, blob) ? CODE_OK : err_set(err, CODE_DATA_LOSS, "an entry is damaged");
}

static const struct revisions *keep(struct view *view, uint32_t parent, const struct collection *all)
{
	struct revision_cache *cache = view->reader->revisions = view->reader->revisions ?: xcalloc(1, sizeof *cache);
	struct revisions **slot = &cache->slots[parent % SLOTS];

	cache->bytes -= *slot != NULL ? (*slot)->len : 0;
	if (cache->bytes + all->fields.len > BYTES_MAX)
		empty(cache);
	cache->bytes += all->fields.len;
	*slot = xrealloc(*slot, sizeof **slot + all->fields.len);
	**slot = (struct revisions){ parent, view->moment, view->period, all->n, all->fields.len };
	if (all->fields.len > 0)
		memcpy((*slot)->fields, all->fields.data, all->fields.len);
	return *slot;
}

/* The cache gets the period of this parent alone, and the view that of all its reads. */
static enum code read_revisions(struct view *view, uint32_t parent, const struct revisions **out, struct err *err)
{
	const struct period before = view->period;
	struct collection all = { 0 };
	enum code rc;

	view->period = (struct period){ 0 };
	rc = view_children(view, parent, collect, &all, err);
	if (rc == CODE_OK)
		*out = keep(view, parent, &all);
	view->period = before;
	buf_done(&all.fields);
	return rc;
}

enum code view_authorized_revisions(struct view *view, const char *agent_id, int64_t now_s, revision_fn *each,
				    void *ctx, struct err *err)
{
	const struct agent_parents *parents;

	TRY(view_agent_parents(view, agent_id, now_s, &parents, err));
	for (size_t i = 0; i < parents->n; i++) {
		const struct revisions *kept = find(view->reader, parents->order[i]);
		struct pb_wire_field field;

		if (kept == NULL)
			TRY(read_revisions(view, parents->order[i], &kept, err));
		view->period = period_overlap(view->period, kept->period);
		for (struct span rest = { kept->fields, kept->len }, at = rest;
		     rest.len > 0 && pb_wire_next(&rest, &field); at = rest)
			each((struct span){ at.data, at.len - rest.len }, ctx);
	}
	return CODE_OK;
}

enum code view_count_cached_revisions(struct view *view, const char *agent_id, int64_t now_s, size_t *out,
				      struct err *err)
{
	const struct agent_parents *parents;

	TRY(view_agent_parents(view, agent_id, now_s, &parents, err));
	*out = 0;
	for (size_t i = 0; i < parents->n; i++) {
		const struct revisions *kept = find(view->reader, parents->order[i]);

		*out += kept != NULL ? kept->n : 0;
	}
	return CODE_OK;
}
