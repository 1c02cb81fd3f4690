/* SPDX-License-Identifier: Apache-2.0 */
/* Entries and bundles become those of the server. Each page is compared where it lies and then dropped; what a whole answer has not named is gone. */
#include "agent/sync/inside.h"

#include "base/clock.h"
#include "base/task.h"
#include "bundle.pb-c.h"
#include "ca/der.h"
#include "entry.pb-c.h"
#include "news.pb-c.h"
#include "proto/entry_fields.h"
#include "proto/pb.h"

#define CACHE_MANAGER KV("subsystem_name", "cache_manager")
enum {
	PAGE = 500,
	NEWS_TIMEOUT_MS = 45 * 1000,
	NEWS_PAUSE_MS = 100,
	NEWS_AGAIN_MS = 2000,
	NEWS_UNKNOWN_MS = 5 * 60 * 1000
};

struct syncing {
	struct agent *agent;
	struct buf wanted; /* texts.h: ids */
	uint64_t added, updated, removed;
};

/* --- entries --- */

static bool is_current(struct syncing *s, const char *id, int64_t revision, int64_t created_at)
{
	struct record *record = cache_find(s->agent->cache, id);

	if (record == NULL || record->revision != revision || record->created_at != created_at)
		return false;
	record->seen = s->agent->syncs_begun;
	return true;
}

static void take_entry(struct syncing *s, const Pb__Entry *entry)
{
	bool is_new = cache_find(s->agent->cache, entry->id) == NULL;
	struct record *record = cache_put(s->agent->cache, entry);

	if (record == NULL) {
		log_warn("Received malformed entry from SPIRE server; are the server and agent versions compatible?", MANAGER, KV("entry_id", entry->id));
		return;
	}
	record->seen = s->agent->syncs_begun;
	s->added += is_new;
	s->updated += !is_new;
	log_debug(is_new ? "Entry created" : "Entry updated", CACHE_MANAGER, KV("entry", record->id), KV("spiffe_id", record->spiffe_id));
}

/* An entry that is deleted and made again within a second has the revision and the time of before. */
static void take_entries(struct syncing *s, Pb__Entry *const *entries, size_t n)
{
	for (size_t i = 0; i < n; i++)
		if (!is_current(s, entries[i]->id, entries[i]->revision_number, entries[i]->created_at) ||
		    !record_is_of(cache_find(s->agent->cache, entries[i]->id), entries[i]))
			take_entry(s, entries[i]);
}

static enum code take_pages(struct syncing *s, struct uplink_stream *stream, struct err *err)
{
	for (bool more = true; more;) {
		OWN_STRUCT(arena) arena = arena_new();
		Pb__SyncAuthorizedEntriesResponse *page;

		TRY(uplink_recv(stream, &pb__sync_authorized_entries_response__descriptor, arena, &page, err));
		take_entries(s, page->entries, page->n_entries);
		for (size_t i = 0; i < page->n_entry_revisions; i++) {
			const Pb__EntryRevision *at = page->entry_revisions[i];

			if (!is_current(s, at->id, at->revision_number, at->created_at))
				texts_add(&s->wanted, "%s", at->id);
		}
		more = page->more;
	}
	return CODE_OK;
}

static enum code fetch_changed(struct syncing *s, Pb__EntryMask *mask, struct err *err)
{
	static const struct method sync = { API "entry.v1.Entry/SyncAuthorizedEntries", NULL, CALL_TIMEOUT_MS,
					    CALL_REPEATABLE };
	Pb__SyncAuthorizedEntriesRequest request = PB__SYNC_AUTHORIZED_ENTRIES_REQUEST__INIT;
	OWN_STRUCT(uplink_stream) stream = NULL;
	OWN_BUF wanted = { 0 };
	const char *ids[PAGE];

	TRY(uplink_open(s->agent->uplink, &sync, &stream, err));
	request.output_mask = mask;
	uplink_send(stream, &request);
	TRY(take_pages(s, stream, err));
	wanted = s->wanted;
	s->wanted = (struct buf){ 0 };
	request.output_mask = NULL;
	request.ids = ids;
	TEXTS_FOR (id, buf_text(&wanted)) {
		ids[request.n_ids++] = id;
		if (request.n_ids < PAGE && id[strlen(id) + 1] != '\0')
			continue;
		uplink_send(stream, &request);
		TRY(take_pages(s, stream, err));
		request.n_ids = 0;
	}
	uplink_finish(stream);
	return CODE_OK;
}

static enum code fetch_entries(struct syncing *s, struct err *err)
{
	static const struct method get = { API "entry.v1.Entry/GetAuthorizedEntries",
					   &pb__get_authorized_entries_response__descriptor, CALL_TIMEOUT_MS,
					   CALL_REPEATABLE };
	Pb__GetAuthorizedEntriesRequest request = PB__GET_AUTHORIZED_ENTRIES_REQUEST__INIT;
	OWN_STRUCT(arena) arena = arena_new();
	Pb__EntryMask mask = PB__ENTRY_MASK__INIT;
	Pb__GetAuthorizedEntriesResponse *all;

	for (unsigned i = 0; i < pb__entry_mask__descriptor.n_fields; i++) {
		const ProtobufCFieldDescriptor *flag = &pb__entry_mask__descriptor.fields[i];

		*(protobuf_c_boolean *)field_value(&mask, flag) = (entry_fields[flag->id].flags & ENTRY_SYNCED) != 0;
	}
	if (!s->agent->config->agent->syncs_whole)
		return fetch_changed(s, &mask, err);
	request.output_mask = &mask;
	TRY(uplink_call(s->agent->uplink, &get, &request, arena, &all, err));
	take_entries(s, all->entries, all->n_entries);
	return CODE_OK;
}

/* `domains`: texts.h, those that the remaining entries federate with. */
static void drop_unseen(struct syncing *s, struct buf *domains)
{
	struct cache *cache = s->agent->cache;
	size_t bucket;

	for (struct record *record = cache_next(cache, &bucket, NULL), *next; record != NULL; record = next) {
		next = cache_next(cache, &bucket, record);
		if (record->seen != s->agent->syncs_begun) {
			log_debug("Entry removed", CACHE_MANAGER, KV("entry", record->id), KV("spiffe_id", record->spiffe_id));
			cache_remove(cache, record);
			s->removed++;
			continue;
		}
		TEXTS_FOR (name, record->federates_with)
			if (!texts_have(buf_text(domains), name) && strcmp(name, s->agent->config->trust_domain) != 0)
				texts_add(domains, "%s", name);
	}
}

/* --- bundles --- */

enum code fetch_own_bundle(struct uplink *uplink, struct arena *arena, Pb__Bundle **out, struct err *err)
{
	static const struct method get = { API "bundle.v1.Bundle/GetBundle", &pb__bundle__descriptor, CALL_TIMEOUT_MS,
					   CALL_REPEATABLE };
	Pb__GetBundleRequest request = PB__GET_BUNDLE_REQUEST__INIT;

	if (uplink_call(uplink, &get, &request, arena, out, err) != CODE_OK)
		return err_wrap(err, err->code, "failed to fetch bundle");
	return (*out)->n_x509_authorities > 0 ? CODE_OK : err_set(err, CODE_INTERNAL, "the server's bundle has no X.509 authority");
}

static bool same_roots(const Pb__Bundle *a, const Pb__Bundle *b)
{
	bool same = a != NULL && a->n_x509_authorities == b->n_x509_authorities;

	for (size_t i = 0; same && i < b->n_x509_authorities; i++)
		same = span_is(pb_span(a->x509_authorities[i]->asn1), b->x509_authorities[i]->asn1.data, b->x509_authorities[i]->asn1.len);
	return same;
}

static enum code sync_own_bundle(struct agent *agent, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Bundle *bundle;

	TRY(fetch_own_bundle(agent->uplink, arena, &bundle, err));
	bundle->trust_domain = agent->config->trust_domain;
	if (!same_roots(agent->trusted, bundle) || !agent->has_cached_bundle) {
		trust_bundle(agent, bundle);
		agent->has_cached_bundle = true;
		data_dir_store_later(agent, "Could not store bundle");
	}
	if (cache_put_bundle(agent->cache, bundle)) {
		log_debug("Bundle updated", CACHE_MANAGER, KV("trust_domain_id", cache_bundle(agent->cache, bundle->trust_domain)->id));
		leave_tainted(agent);
	}
	return CODE_OK;
}

static enum code sync_federated(struct agent *agent, const char *name, struct err *err)
{
	static const struct method get = { API "bundle.v1.Bundle/GetFederatedBundle", &pb__bundle__descriptor,
					   CALL_TIMEOUT_MS, CALL_REPEATABLE };
	Pb__GetFederatedBundleRequest request = PB__GET_FEDERATED_BUNDLE_REQUEST__INIT;
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Bundle *bundle;
	enum code rc;

	request.trust_domain = name;
	rc = uplink_call(agent->uplink, &get, &request, arena, &bundle, err);
	if (rc == CODE_NOT_FOUND) {
		log_warn("Federated bundle not found", MANAGER, KV("federated_bundle", name));
		cache_remove_bundle(agent->cache, name);
		return CODE_OK;
	}
	if (rc != CODE_OK)
		return err_wrap(err, rc, "failed to fetch federated bundle");
	bundle->trust_domain = name;
	cache_put_bundle(agent->cache, bundle);
	return CODE_OK;
}

static enum code sync_bundles(struct agent *agent, const char *domains, struct err *err)
{
	for (const struct bundle *bundle = agent->cache->bundles, *next; bundle != NULL; bundle = next) {
		const char *name = bundle->message->trust_domain;

		next = bundle->next;
		if (!texts_have(domains, name) && strcmp(name, agent->config->trust_domain) != 0)
			cache_remove_bundle(agent->cache, name);
	}
	TRY(sync_own_bundle(agent, err));
	TEXTS_FOR (name, domains)
		TRY(sync_federated(agent, name, err));
	return CODE_OK;
}

/* --- both --- */

static void count(const struct syncing *s)
{
	metric_add(metric_get(METRIC_COUNTER, "lru_cache_entry_add", NULL), s->added);
	metric_add(metric_get(METRIC_COUNTER, "lru_cache_entry_update", NULL), s->updated);
	metric_add(metric_get(METRIC_COUNTER, "lru_cache_entry_remove", NULL), s->removed);
	metric_set(metric_get(METRIC_GAUGE, "sync_entries_missing", NULL), (double)s->added);
	metric_set(metric_get(METRIC_GAUGE, "sync_entries_stale", NULL), (double)s->updated);
	metric_set(metric_get(METRIC_GAUGE, "sync_entries_dropped", NULL), (double)s->removed);
}

enum code sync_once(struct agent *agent, struct err *err)
{
	struct syncing s = { .agent = agent };
	enum code rc = fetch_entries(&s, err);
	OWN_BUF domains = { 0 };

	buf_done(&s.wanted);
	if (rc != CODE_OK) {
		if (!task_cancelled())
			log_error("Failed to fetch authorized entries", MANAGER, KV("error", err->text));
		return err_wrap(err, rc, "failed to fetch authorized entries");
	}
	drop_unseen(&s, &domains);
	count(&s);
	TRY(sync_bundles(agent, buf_text(&domains), err));
	agent->cache->is_known = true;
	agent->synced_at_s = clock_wall_s();
	return CODE_OK;
}

/* --- a server of ours says when --- */

static enum code hear_news(struct agent *agent, struct buf *mark)
{
	static const struct method await = { "/" NAME ".agent.v1.News/Await", &pb__news__descriptor, NEWS_TIMEOUT_MS,
					     CALL_LONG_POLL };
	OWN_STRUCT(arena) arena = arena_new();
	Pb__News request = PB__NEWS__INIT, *news;
	struct err err;

	request.mark = pb_bytes(buf_span(mark));
	TRY(uplink_call(agent->uplink, &await, &request, arena, &news, &err));
	uplink_set_ping_interval(agent->uplink, news->ping_interval_ms);
	if (mark->len == 0 || !span_is(pb_span(news->mark), mark->data, mark->len))
		sync_soon(agent);
	else if (!agent->is_failing)
		agent->synced_at_s = clock_wall_s();
	mark->len = 0;
	buf_append(mark, news->mark.data, news->mark.len);
	return CODE_OK;
}

void await_news(void *arg)
{
	struct agent *agent = arg;
	OWN_BUF mark = { 0 };

	for (int64_t pause_ms = 0; task_sleep(pause_ms) == CODE_OK;) {
		enum code rc;

		while (agent->is_failing || !agent->cache->is_known) /* the syncs find out when a server is back */
			if (condition_wait(&agent->progress, INT64_MAX) != CODE_OK)
				return;
		rc = hear_news(agent, &mark);
		if (rc != CODE_OK && agent->is_told)
			sync_soon(agent);
		if (rc != CODE_OK) {
			mark.len = 0; /* so the next one is answered at once */
			uplink_set_ping_interval(agent->uplink, 0);
		}
		if (rc == CODE_OK || agent->is_told)
			pause_ms = NEWS_PAUSE_MS;
		else
			pause_ms = rc == CODE_UNIMPLEMENTED || rc == CODE_RESOURCE_EXHAUSTED ? NEWS_UNKNOWN_MS : NEWS_AGAIN_MS;
		agent->is_told = rc == CODE_OK;
	}
}
