/* SPDX-License-Identifier: Apache-2.0 */
/* Each cached value has the moment of the view that read it. The applier announces a topic before it commits, so a
 * value becomes invalid before any view can show the change.
 *
 *   Value                          Kept by       Depends on TOPIC_ALL and on
 *   an agent's record              a connection  the agent's ID
 *   the parents an agent may use   a connection  its record, its aliases, and the edges from those parents
 *   an entry and its parent        a reader      that parent
 *   the trust domain's bundle      a reader      nothing else
 *
 * The parents and the bundle also have a period (store/expiry.h). An entry's own expiry is checked at each use.
 *
 * Entries are shared by all connections of a reader, because many agents use the entries of one node alias. */
#include "store/read_cache.h"

#include "proto/entry_fields.h"
#include "proto/pb_wire.h"
#include "store/reader.h"
#include "store/served_bundle.h"
#include "store/state.h"
#include "store/topics.h"

#include <stdlib.h>
#include <string.h>

enum {
	ENTRY_SLOTS = 4096,     /* of a reader; an entry replaces the one that has its slot */
	ENTRY_BYTES_MAX = 1024, /* a larger entry is not cached */
};

struct cached_record {
	uint64_t moment, topic;
	struct agent_record record; /* its strings are in `texts`, except for the ID */
	size_t texts_len;
	char texts[];
};

struct cached_parents {
	uint64_t moment;
	struct period period;
	struct agent_parents all;
};

struct agent_cache {
	struct cached_record *record;
	struct cached_parents parents;
};

struct cached_entry {
	uint64_t moment;
	int64_t key;
	size_t blob_len;
	uint8_t bytes[]; /* the blob, and then the ID */
};

struct reader_cache {
	uint64_t bundle_moment;
	struct period bundle_period;
	struct buf bundle; /* empty: not cached */
	struct cached_entry *entries[ENTRY_SLOTS];
};

static void forget_parents(struct cached_parents *parents)
{
	free(parents->all.items);
	free(parents->all.order);
	free(parents->all.topics);
}

void agent_cache_free(struct agent_cache *cache)
{
	if (cache == NULL)
		return;
	free(cache->record);
	forget_parents(&cache->parents);
	free(cache);
}

void reader_cache_free(struct reader_cache *cache)
{
	if (cache == NULL)
		return;
	for (size_t i = 0; i < ENTRY_SLOTS; i++)
		free(cache->entries[i]);
	buf_done(&cache->bundle);
	free(cache);
}

static struct agent_cache *agent_cache_of(struct agent_cache **cache)
{
	if (*cache == NULL)
		*cache = xcalloc(1, sizeof **cache);
	return *cache;
}

static struct reader_cache *reader_cache_of(struct reader *reader)
{
	if (reader->cache == NULL)
		reader->cache = xcalloc(1, sizeof *reader->cache);
	return reader->cache;
}

static enum code ensure_view(struct reader *reader, struct view **view, struct err *err)
{
	return *view != NULL ? CODE_OK : view_open(reader, view, err);
}

static bool is_current(uint64_t topic, uint64_t moment)
{
	return topic_untouched(TOPIC_ALL, moment) && topic_untouched(topic, moment);
}

/* --- an agent's record --- */

/* Points the strings of the record, except for the ID, to consecutive strings in `texts`. */
static void link_texts(struct agent_record *record, const char *texts)
{
	record->serial = texts;
	record->new_serial = strchr(record->serial, '\0') + 1;
	record->attestation_type = strchr(record->new_serial, '\0') + 1;
	record->agent_version = strchr(record->attestation_type, '\0') + 1;
}

static void keep_record(struct agent_cache *cache, const struct agent_record *record, uint64_t moment)
{
	const char *texts[] = { record->serial, record->new_serial, record->attestation_type, record->agent_version };
	size_t len = 0;
	char *at;

	for (size_t i = 0; i < sizeof texts / sizeof *texts; i++)
		len += strlen(texts[i]) + 1;
	cache->record = xrealloc(cache->record, sizeof *cache->record + len);
	*cache->record = (struct cached_record){ moment, topic_of(record->id), *record, len };
	at = cache->record->texts;
	for (size_t i = 0; i < sizeof texts / sizeof *texts; i++)
		at = stpcpy(at, texts[i]) + 1;
}

enum code cached_agent(struct reader *reader, struct view **view, struct agent_cache **cache, const char *id,
		       struct arena *arena, struct agent_record *out, struct err *err)
{
	const struct cached_record *kept = cache != NULL && *cache != NULL ? (*cache)->record : NULL;

	if (kept != NULL && is_current(kept->topic, kept->moment)) {
		*out = kept->record;
		out->id = id;
		link_texts(out, arena_memdup(arena, kept->texts, kept->texts_len));
		return CODE_OK;
	}
	TRY(ensure_view(reader, view, err));
	TRY(view_agent(*view, id, arena, out, err));
	if (cache != NULL)
		keep_record(agent_cache_of(cache), out, (*view)->moment);
	return CODE_OK;
}

/* --- the parents whose entries an agent may have --- */

static bool has_same_starts(const struct reader *reader, const struct cached_parents *kept)
{
	for (size_t i = 0; i < kept->all.n_topics; i++)
		if (!topic_untouched(kept->all.topics[i], kept->moment))
			return false;
	return kept->all.n_topics > 0 && topic_untouched(TOPIC_ALL, kept->moment) &&
	       period_is_current(kept->period, reader);
}

/* Call this after the entry was read. The parent was then authorized at the time of that read, too. */
static bool has_parent(const struct reader *reader, const struct agent_cache *cache, const struct entry_at *at)
{
	const struct cached_parents *kept = &cache->parents;
	const struct agent_parent *parent = agent_parents_find(&kept->all, (uint32_t)(at->key >> 32));

	while (parent != NULL && parent->above != 0 && topic_untouched(topic_of_edges(parent->above), kept->moment))
		parent = agent_parents_find(&kept->all, parent->above);
	return parent != NULL && parent->above == 0 && has_same_starts(reader, kept);
}

/* The cache may still have a parent whose last entry is gone. That does no harm, because no number is used again. */
static bool has_all_parents(const struct reader *reader, const struct cached_parents *kept)
{
	for (size_t i = 0; i < kept->all.n; i++)
		if (!topic_untouched(topic_of_edges(kept->all.items[i].number), kept->moment))
			return false;
	return has_same_starts(reader, kept);
}

enum code cache_agent_parents(struct view *view, struct agent_cache **cache, const char *agent_id, struct err *err)
{
	struct cached_parents *kept = &agent_cache_of(cache)->parents;
	const struct agent_parents *all;

	if (view->cached_agent != NULL)
		return CODE_OK;
	if (!has_all_parents(view->reader, kept)) {
		TRY(view_agent_parents(view, agent_id, 0, &all, err));
		forget_parents(kept);
		*kept = (struct cached_parents){ view->moment, view->period, *all };
		kept->all.items = xmemdup(all->items, all->n * sizeof *all->items);
		kept->all.order = xmemdup(all->order, all->n * sizeof *all->order);
		kept->all.topics = xmemdup(all->topics, all->n_topics * sizeof *all->topics);
	}
	view->period = period_overlap(view->period, kept->period);
	view->cached_agent = agent_id;
	view->cached_parents = &kept->all;
	return CODE_OK;
}

/* --- entries --- */

static bool find_entry(const struct cached_entry *kept, const char *id, struct entry_at *out)
{
	if (kept == NULL || strcmp((const char *)kept->bytes + kept->blob_len, id) != 0 ||
	    !is_current((uint64_t)kept->key >> 32, kept->moment))
		return false;
	*out = (struct entry_at){ .found = true, .key = kept->key, .blob = { kept->bytes, kept->blob_len } };
	return true;
}

static void keep_entry(struct cached_entry **slot, const char *id, const struct entry_at *at, uint64_t moment)
{
	size_t id_size = strlen(id) + 1;

	if (at->blob.len + id_size > ENTRY_BYTES_MAX)
		return;
	*slot = xrealloc(*slot, sizeof **slot + at->blob.len + id_size);
	**slot = (struct cached_entry){ moment, at->key, at->blob.len };
	memcpy(mempcpy((*slot)->bytes, at->blob.data, at->blob.len), id, id_size);
}

static struct cached_entry **slot_of(struct reader *reader, const char *entry_id)
{
	return &reader_cache_of(reader)->entries[topic_of(entry_id) % ENTRY_SLOTS];
}

void cache_listed_entries(struct view *view, size_t n)
{
	view->entries_to_cache = n;
}

void reader_cache_entry(struct view *view, int64_t key, struct span blob)
{
	const struct entry_at at = { .found = true, .key = key, .blob = blob };
	struct pb_wire_field field;
	const char *id;

	view->entries_to_cache--;
	if (blob.len == 0 || !pb_wire_next(&blob, &field) || field.number != ENTRY_ID)
		return;
	id = arena_strndup(view_arena(view), (const char *)field.bytes.data, field.bytes.len);
	keep_entry(slot_of(view->reader, id), id, &at, view->moment);
}

/* Returns NULL if the caches cannot authorize the entry, or if it is damaged. */
static Pb__Entry *decode_if_authorized(const struct reader *reader, const struct agent_cache *cache,
				       const struct entry_at *at, struct arena *arena)
{
	Pb__Entry *entry;

	if (!at->found || !has_parent(reader, cache, at))
		return NULL;
	entry = message_unpack(&pb__entry__descriptor, at->blob, arena);
	return entry != NULL && period_is_current((struct period){ .until_s = entry->expires_at }, reader) ? entry
													   : NULL;
}

static enum code read_entry(struct view *view, struct agent_cache *cache, struct cached_entry **slot,
			    const char *agent_id, const char *entry_id, struct arena *arena, Pb__Entry **out,
			    struct err *err)
{
	struct entry_at at;
	Pb__Entry *entry;

	TRY(entry_by_id(view->db, entry_id, arena, &at, err));
	entry = decode_if_authorized(view->reader, cache, &at, arena);
	if (entry == NULL) {
		TRY(cache_agent_parents(view, &cache, agent_id, err));
		TRY(view_authorize(view, agent_id, entry_id, &at, 0, arena, &entry, err));
		if (entry == NULL)
			return entry_not_authorized(err);
	}
	keep_entry(slot, entry_id, &at, view->moment);
	*out = entry;
	return CODE_OK;
}

enum code cached_authorized_entry(struct reader *reader, struct view **view, struct agent_cache **cache,
				  const char *agent_id, const char *entry_id, int64_t now_s, struct arena *arena,
				  Pb__Entry **out, struct err *err)
{
	struct cached_entry **slot = slot_of(reader, entry_id);
	bool may_cache = cache != NULL && now_s == 0;
	Pb__Entry *entry = NULL;
	struct entry_at at;

	if (may_cache && find_entry(*slot, entry_id, &at))
		entry = decode_if_authorized(reader, agent_cache_of(cache), &at, arena);
	if (entry != NULL) {
		*out = entry;
		return CODE_OK;
	}
	TRY(ensure_view(reader, view, err));
	if (!may_cache)
		return view_authorized_entry(*view, agent_id, entry_id, now_s, arena, out, err);
	return read_entry(*view, agent_cache_of(cache), slot, agent_id, entry_id, arena, out, err);
}

/* --- the bundle --- */

enum code cached_bundle_blob(struct reader *reader, struct view **view, const char *td, struct arena *arena,
			     struct span *out, struct err *err)
{
	struct reader_cache *cache = reader_cache_of(reader);

	if (cache->bundle.len > 0 && topic_untouched(TOPIC_ALL, cache->bundle_moment) &&
	    period_is_current(cache->bundle_period, reader)) {
		*out = buf_span(&cache->bundle);
		return CODE_OK;
	}
	TRY(ensure_view(reader, view, err));
	TRY(view_served_blob(*view, td, arena, out, err));
	buf_done(&cache->bundle);
	buf_append(&cache->bundle, out->data, out->len);
	cache->bundle_moment = (*view)->moment;
	cache->bundle_period = (*view)->period;
	return CODE_OK;
}
