/* SPDX-License-Identifier: Apache-2.0 */
/* A record is one piece of memory. It is filed under that one of its selectors under which fewest are, so a caller's selectors lead to few
 * that do not apply to it. */
#include "agent/cache/cache.h"

#include "agent/cache/kept.h"
#include "base/clock.h"
#include "base/id.h"
#include "base/span_text.h"
#include "base/sum.h"
#include "ca/der.h"
#include "proto/entry_fields.h"
#include "proto/pb.h"

#include <assert.h>
#include <stdlib.h>

static size_t bucket_of(const char *text)
{
	uint64_t sum = sum_add(0, text, strlen(text));

	return (sum ^ sum >> 32) % CACHE_BUCKETS;
}

struct cache *cache_new(size_t jwts_max)
{
	struct cache *cache = xcalloc(1, sizeof *cache);

	list_init(&cache->jwts);
	list_init(&cache->active);
	list_init(&cache->to_prefetch);
	cache->jwts_max = jwts_max;
	cache->round = 1;
	return cache;
}

void cache_clear(struct cache *cache)
{
	for (size_t i = 0; i < CACHE_BUCKETS; i++)
		while (cache->by_id[i] != NULL)
			cache_remove(cache, cache->by_id[i]);
	while (cache->departed != NULL)
		cache_forget_departed(cache, &cache->departed);
	while (cache->bundles != NULL)
		cache_remove_bundle(cache, cache->bundles->message->trust_domain);
	while (!list_empty(&cache->jwts))
		cache_remove_jwt(cache, LIST_ITEM(cache->jwts.next, struct jwt, link));
	cache->is_known = false;
}

void cache_free(struct cache *cache)
{
	kept_close(cache);
	cache_clear(cache);
	free(cache);
}

struct record *cache_find(const struct cache *cache, const char *id)
{
	struct record *record = cache->by_id[bucket_of(id)];

	while (record != NULL && strcmp(record->id, id) != 0)
		record = record->next_by_id;
	return record;
}

struct record *cache_next(const struct cache *cache, size_t *bucket, const struct record *after)
{
	if (after != NULL && after->next_by_id != NULL)
		return after->next_by_id;
	for (*bucket = after == NULL ? 0 : *bucket + 1; *bucket < CACHE_BUCKETS; ++*bucket)
		if (cache->by_id[*bucket] != NULL)
			return cache->by_id[*bucket];
	return NULL;
}

struct record *cache_next_in(const struct link *list, const struct link *after)
{
	return after->next != list ? LIST_ITEM(after->next, struct record, link) : NULL;
}

void cache_activate(struct cache *cache, struct record *record)
{
	list_remove(&record->link);
	list_push(&cache->active, &record->link);
}

void cache_note_fetch(struct cache *cache, struct record *record, int64_t at_s)
{
	if (record->fetched_s == 0)
		cache_activate(cache, record);
	if (at_s > record->fetched_s)
		record->fetched_s = (uint32_t)at_s;
}

/* --- whom a change concerns: a caller that matches a record has the selector under which it is filed --- */

void cache_touch(struct cache *cache, const struct record *record)
{
	cache->is_touched[bucket_of(record->filed)] = true;
	cache->record_changes++;
	cache->changes++;
}

bool cache_is_touched(const struct cache *cache, const char *selectors)
{
	TEXTS_FOR (at, selectors)
		if (cache->is_touched[bucket_of(at)])
			return true;
	return false;
}

void cache_forget_touches(struct cache *cache)
{
	memset(cache->is_touched, 0, sizeof cache->is_touched);
}

/* --- from an entry, and back --- */

/* With a colon in a type, "a:b:c" would be two selectors. */
bool selector_is_well_formed(const Pb__Selector *selector)
{
	return selector->type[0] != '\0' && strchr(selector->type, ':') == NULL && selector->value[0] != '\0';
}

static bool is_well_formed(const Pb__Entry *entry)
{
	for (size_t i = 0; i < entry->n_selectors; i++)
		if (!selector_is_well_formed(entry->selectors[i]))
			return false;
	return entry->id[0] != '\0' && entry->spiffe_id != NULL && entry->n_selectors > 0;
}

/* The fields for which struct record has members. Any other synced field is stored encoded, between the hint and the
 * selectors, and takes no memory in an entry that does not set it. */
enum { MEMBERS = 1 << 2 | 1 << 4 | 1 << 6 | 1 << 7 | 1 << 8 | 1 << 11 | 1 << 12 | 1 << 14 | 1 << 15 | 1 << 16 };

static void encode_other_fields(const Pb__Entry *entry, struct buf *out)
{
	Pb__Entry rest = *entry;

	mask_message(&rest, entry_fields_with(ENTRY_SYNCED) & ~MEMBERS);
	pb_encode(&rest, out);
}

static struct span other_fields(const struct record *record)
{
	const char *rest = strchr(record->hint, '\0') + 1;

	return (struct span){ (const uint8_t *)rest, (size_t)(record->selectors - rest) };
}

static struct record *record_new(const Pb__Entry *entry, const char *spiffe_id)
{
	const Pb__Entry__AdditionalAttributes *more = entry->additional_attributes;
	OWN_BUF texts = { 0 };
	struct record *record;
	size_t selectors_at, federates_at;

	buf_printf(&texts, "%s%c%s%c%s%c", entry->id, 0, spiffe_id, 0, entry->hint, 0);
	encode_other_fields(entry, &texts);
	selectors_at = texts.len;
	for (size_t i = 0; i < entry->n_selectors; i++)
		texts_add(&texts, "%s:%s", entry->selectors[i]->type, entry->selectors[i]->value);
	buf_put(&texts, '\0');
	federates_at = texts.len;
	for (size_t i = 0; i < entry->n_federates_with; i++)
		texts_add(&texts, "%s", entry->federates_with[i]);
	record = xcalloc(1, sizeof *record + texts.len + 1);
	memcpy(record->id, texts.data, texts.len);
	list_init(&record->link);
	record->spiffe_id = strchr(record->id, '\0') + 1;
	record->hint = strchr(record->spiffe_id, '\0') + 1;
	record->selectors = record->id + selectors_at;
	record->federates_with = record->id + federates_at;
	record->revision = entry->revision_number;
	record->created_at = entry->created_at;
	record->expires_at_s = entry->expires_at;
	record->is_privileged = entry->admin || entry->downstream;
	record->is_stored = entry->store_svid;
	record->on_demand = more != NULL && more->disable_x509_svid_prefetch;
	record->has_jti = more != NULL && more->jwt_svid_include_jti;
	return record;
}

static size_t count(const char *texts)
{
	size_t n = 0;

	TEXTS_FOR (at, texts)
		n++;
	return n;
}

Pb__Entry *record_entry(const struct record *record, struct arena *arena)
{
	const char *name = record->spiffe_id + strlen("spiffe://");
	Pb__Entry *entry;
	enum code rc = pb_parse(&pb__entry__descriptor, other_fields(record), arena, (void **)&entry, NULL);

	assert(rc == CODE_OK);
	entry->id = arena_strdup(arena, record->id);
	entry->spiffe_id = pb_new(&pb__spiffeid__descriptor, arena);
	entry->spiffe_id->trust_domain = arena_strndup(arena, name, strcspn(name, "/"));
	entry->spiffe_id->path = arena_strdup(arena, strchrnul(name, '/'));
	entry->hint = arena_strdup(arena, record->hint);
	entry->selectors = arena_alloc(arena, count(record->selectors) * sizeof *entry->selectors);
	TEXTS_FOR (at, record->selectors) {
		Pb__Selector *selector = entry->selectors[entry->n_selectors++] = pb_new(&pb__selector__descriptor, arena);

		selector->type = arena_strndup(arena, at, strcspn(at, ":"));
		selector->value = arena_strdup(arena, strchr(at, ':') + 1);
	}
	entry->federates_with = arena_alloc(arena, count(record->federates_with) * sizeof *entry->federates_with);
	TEXTS_FOR (at, record->federates_with)
		entry->federates_with[entry->n_federates_with++] = arena_strdup(arena, at);
	entry->revision_number = record->revision;
	entry->created_at = record->created_at;
	entry->admin = record->is_privileged;
	entry->store_svid = record->is_stored;
	entry->additional_attributes = pb_new(&pb__entry__additional_attributes__descriptor, arena);
	entry->additional_attributes->disable_x509_svid_prefetch = record->on_demand;
	entry->additional_attributes->jwt_svid_include_jti = record->has_jti;
	return entry;
}

bool record_has_id(const struct record *record, const Pb__SPIFFEID *id)
{
	const char *path = id == NULL ? NULL : text_after(text_after(record->spiffe_id, "spiffe://"), id->trust_domain);

	return path != NULL && strcmp(path, id->path) == 0;
}

static bool is_selector(const char *text, const Pb__Selector *selector)
{
	const char *value = text_after(text_after(text, selector->type), ":");

	return value != NULL && strcmp(value, selector->value) == 0;
}

/* Servers normally keep the order of the selectors, so the search begins at the same position. */
bool record_is_of(const struct record *record, const Pb__Entry *entry)
{
	size_t n = entry->n_selectors, position = 0;

	if (count(record->selectors) != n || !record_has_id(record, entry->spiffe_id))
		return false;
	TEXTS_FOR (at, record->selectors) {
		size_t i = 0;

		while (i < n && !is_selector(at, entry->selectors[(position + i) % n]))
			i++;
		if (i == n)
			return false;
		position++;
	}
	return true;
}

/* SPIRE returns the trust domains in any order. */
static bool has_same_federation(const struct record *record, const Pb__Entry *entry)
{
	for (size_t i = 0; i < entry->n_federates_with; i++)
		if (!texts_have(record->federates_with, entry->federates_with[i]))
			return false;
	return count(record->federates_with) == entry->n_federates_with;
}

bool record_equals(const struct record *record, const Pb__Entry *entry)
{
	const Pb__Entry__AdditionalAttributes *more = entry->additional_attributes;
	OWN_BUF rest = { 0 };

	encode_other_fields(entry, &rest);
	return record->revision == entry->revision_number && record->created_at == entry->created_at &&
	       record->is_privileged == (entry->admin || entry->downstream) &&
	       record->is_stored == (bool)entry->store_svid &&
	       record->on_demand == (more != NULL && more->disable_x509_svid_prefetch) &&
	       record->has_jti == (more != NULL && more->jwt_svid_include_jti) &&
	       strcmp(record->hint, entry->hint) == 0 && span_is(other_fields(record), buf_text(&rest), rest.len) &&
	       has_same_federation(record, entry) && record_is_of(record, entry);
}

/* --- in and out --- */

static bool goes_by_name(const struct record *record)
{
	TEXTS_FOR (at, record->selectors)
		if (strncmp(at, "unix:", 5) == 0 && (strstr(at, "user:") != NULL || strstr(at, "group:") != NULL))
			return true;
	return false;
}

static void file(struct cache *cache, struct record *record)
{
	size_t fewest = 64; /* more are not counted */
	struct record **first;

	record->filed = record->selectors;
	TEXTS_FOR (at, record->selectors) {
		size_t n = 0;

		for (const struct record *other = cache->by_selector[bucket_of(at)]; other != NULL && n < fewest; other = other->next_by_selector)
			n++;
		if (n < fewest) {
			fewest = n;
			record->filed = at;
		}
	}
	first = &cache->by_selector[bucket_of(record->filed)];
	record->next_by_selector = *first;
	record->at_by_selector = first;
	if (*first != NULL)
		(*first)->at_by_selector = &record->next_by_selector;
	*first = record;
	first = &cache->by_id[bucket_of(record->id)];
	record->next_by_id = *first;
	*first = record;
	cache->n_records++;
	cache->n_by_name += goes_by_name(record);
	if (record->svid != NULL || record->is_stored || record->used != 0 || record->fetched_s != 0 ||
	    record->workloads != 0)
		cache_activate(cache, record);
	else if (!record->on_demand)
		list_push(&cache->to_prefetch, &record->link);
	if (record->expires_at_s > cache->expiry_checked_s && record->expires_at_s < cache->next_expiry_s)
		cache->next_expiry_s = record->expires_at_s;
	cache_touch(cache, record);
}

static void drop_svid(struct cache *cache, struct record *record)
{
	if (record->svid == NULL)
		return;
	cache->n_svids--;
	cache->n_stored -= record->is_stored;
	explicit_bzero((void *)record->svid->key.data, record->svid->key.len);
	free(TAKE(record->svid));
}

static void drop(struct cache *cache, struct record *record)
{
	struct record **at = &cache->by_id[bucket_of(record->id)];

	if (cache_remove_jwts_of(cache, record->id) || record->has_had_svid)
		kept_purge(cache->kept);
	while (*at != record)
		at = &(*at)->next_by_id;
	*at = record->next_by_id;
	*record->at_by_selector = record->next_by_selector;
	if (record->next_by_selector != NULL)
		record->next_by_selector->at_by_selector = record->at_by_selector;
	list_remove(&record->link);
	drop_svid(cache, record);
	cache_remove_domains(cache, record);
	cache->n_records--;
	cache->n_by_name -= goes_by_name(record);
	cache_touch(cache, record);
	if (!record->is_stored) {
		free(record);
		return;
	}
	record->next_by_id = cache->departed;
	cache->departed = record;
}

void cache_forget_departed(struct cache *cache, struct record **at)
{
	struct record *record = *at;

	*at = record->next_by_id;
	free(record);
	kept_purge(cache->kept);
}

struct record *cache_put(struct cache *cache, const Pb__Entry *entry, uint32_t number)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct record *old = cache_find(cache, entry->id), *record;
	struct spiffe_id id;

	if (!is_well_formed(entry) || id_from_parts(entry->spiffe_id->trust_domain, entry->spiffe_id->path, arena, &id, NULL) != CODE_OK)
		return NULL;
	record = record_new(entry, id.text);
	record->number = number == 0 && old != NULL ? old->number : number;
	cache_add_domains(cache, record); /* before the old record goes, so that a common trust domain stays */
	if (old != NULL) {
		record->used = old->used;
		record->fetched_s = old->fetched_s;
		record->workloads = old->workloads;
		if (old->svid != NULL && strcmp(old->spiffe_id, record->spiffe_id) == 0 && old->is_stored == record->is_stored) {
			record->svid = TAKE(old->svid);
			record->svid->renew_at_s = 0;
			record->has_had_svid = true;
			old->has_had_svid = false;
		}
		drop(cache, old);
	}
	file(cache, record);
	kept_entry(cache->kept, record);
	return record;
}

void cache_remove(struct cache *cache, struct record *record)
{
	kept_gone(cache->kept, record->id, "");
	drop(cache, record);
}

void cache_set_svid(struct cache *cache, struct record *record, const struct svid *svid)
{
	drop_svid(cache, record);
	cache_touch(cache, record);
	if (svid != NULL) {
		uint8_t *bytes;

		record->svid = xmalloc(sizeof *svid + svid->chain.len + svid->key.len);
		*record->svid = *svid;
		bytes = (uint8_t *)(record->svid + 1);
		record->svid->chain.data = memcpy(bytes, svid->chain.data, svid->chain.len);
		record->svid->key.data = memcpy(bytes + svid->chain.len, svid->key.data, svid->key.len);
		record->svid->number = cache->changes;
		if (!record->has_had_svid) /* a renewal is no use */
			cache_activate(cache, record);
		record->has_had_svid = true;
		cache->n_svids++;
		cache->n_stored += record->is_stored;
	}
	kept_svid(cache->kept, record);
}

const struct svid *record_svid(const struct record *record)
{
	const struct svid *svid = record->svid;
	int64_t now_s = clock_wall_s();

	return svid != NULL && now_s >= svid->valid_from_s && now_s < svid->not_after_s ? svid : NULL;
}

/* --- whose they are --- */

static bool applies(const struct record *record, const char *selectors)
{
	TEXTS_FOR (at, record->selectors)
		if (!texts_have(selectors, at))
			return false;
	return !record->is_stored;
}

static int by_place(const void *a, const void *b, void *cutoff)
{
	return entry_place_compare(record_place(*(struct record *const *)a), record_place(*(struct record *const *)b),
				   *(const uint64_t *)cutoff);
}

size_t cache_match(const struct cache *cache, const char *selectors, struct arena *arena, struct record ***out)
{
	OWN_BUF found = { 0 };
	size_t n = 0;

	TEXTS_FOR (at, selectors)
		for (struct record *record = cache->by_selector[bucket_of(at)]; record != NULL; record = record->next_by_selector)
			if (strcmp(record->filed, at) == 0 && applies(record, selectors))
				buf_append(&found, &record, sizeof record);
	*out = arena_memdup(arena, found.data, found.len);
	qsort_r(*out, found.len / sizeof **out, sizeof **out, by_place, &(uint64_t){ cache->order_cutoff });
	for (size_t i = 0; i < found.len / sizeof **out; i++) /* a caller may have a selector twice */
		if (n == 0 || (*out)[i] != (*out)[n - 1])
			(*out)[n++] = (*out)[i];
	return n;
}
