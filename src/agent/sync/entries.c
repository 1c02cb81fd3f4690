/* SPDX-License-Identifier: Apache-2.0 */
/* Makes the cached entries equal to the server's, with SPIRE's calls. An entry that arrives in full is compared field
 * by field, and an entry that the server does not list is removed.
 *
 * Above PAGE entries the server lists only versions (ID, revision, creation second), and the agent requests the entries
 * that it needs. With SPIRE, an entry can change and keep its version. So the agent also requests:
 *
 * - All entries, in its first sync on a connection and after a failed sync. The server may have been restored from a
 *   backup, and the cache may come from an agent version that stored fewer fields. Servers replace a connection every
 *   3 minutes, which also bounds the life of any error that the next two rules miss. If a Trefoil cluster shows that
 *   its history continues, the agent skips this for up to an hour (hand_over in news.c).
 * - A new entry, until it has settled. It can be deleted and created again within its creation second.
 * - One witness for each federated trust domain. Dissociation removes a trust domain from all entries at once, so one
 *   unchanged entry shows that none has lost it. */
#include "agent/sync/inside.h"

#include "base/clock.h"
#include "base/reason.h"
#include "base/task.h"
#include "entry.pb-c.h"
#include "proto/entry_fields.h"

enum { PAGE = 500 };
enum {
	SETTLE_S = 2,            /* the creation second, and the lag of a follower */
	SETTLE_POLLING_S = 10,   /* SPIRE answers from a cache that it reloads every 5 s */
	CLOCK_SKEW_MAX_S = 3600, /* an entry that is older by this machine's clock has settled */
};
#define SETTLED UINT32_MAX

struct syncing {
	struct agent *agent;
	struct uplink_stream *stream;
	uint32_t began_s; /* monotonic, never 0 */
	bool wants_all;
	struct buf wanted, witnesses; /* texts.h: entry IDs */
	struct buf witnessed;         /* texts.h: the trust domains of the witnesses */
	size_t n_witnesses, n_unchanged;
	struct entry_counts counts;
};

/* --- full entries --- */

/* The record equals what the server has sent in this sync. */
static void confirm(struct syncing *s, struct record *record)
{
	uint32_t settle_s = s->agent->is_told ? SETTLE_S : SETTLE_POLLING_S;

	record->seen = s->agent->syncs_begun;
	if (record->unsettled_since_s == 0)
		record->unsettled_since_s = (uint32_t)(clock_mono_ms() / 1000) + 1;
	if (record->created_at < clock_wall_s() - CLOCK_SKEW_MAX_S ||
	    s->began_s > (uint64_t)record->unsettled_since_s + settle_s)
		record->unsettled_since_s = SETTLED;
}

struct record *store_entry(struct agent *agent, const Pb__Entry *entry, uint32_t number, struct entry_counts *counts)
{
	struct record *record = cache_find(agent->cache, entry->id);
	bool is_new = record == NULL;

	if (!is_new && record_equals(record, entry)) {
		record->number = number ?: record->number;
		return record;
	}
	record = cache_put(agent->cache, entry, number);
	if (record == NULL) {
		log_warn("Received malformed entry from SPIRE server; are the server and agent versions compatible?",
			 MANAGER, KV("entry_id", entry->id));
		return NULL;
	}
	counts->added += is_new;
	counts->updated += !is_new;
	log_debug(is_new ? "Entry created" : "Entry updated", CACHE_MANAGER, KV("entry", record->id),
		  KV("spiffe_id", record->spiffe_id));
	return record;
}

static void take_entry(struct syncing *s, const Pb__Entry *entry)
{
	uint64_t before = s->counts.added + s->counts.updated;
	struct record *record = store_entry(s->agent, entry, 0, &s->counts);

	if (record == NULL)
		return;
	confirm(s, record);
	s->n_unchanged += s->counts.added + s->counts.updated == before;
}

/* --- versions --- */

/* Returns whether the record federates with a trust domain that had no witness. */
static bool add_witness(struct syncing *s, const struct record *record)
{
	size_t before = s->witnessed.len;

	TEXTS_FOR (name, record->federates_with)
		if (!texts_have(buf_text(&s->witnessed), name))
			texts_add(&s->witnessed, "%s", name);
	if (s->witnessed.len == before)
		return false;
	texts_add(&s->witnesses, "%s", record->id);
	s->n_witnesses++;
	return true;
}

static void take_version(struct syncing *s, const Pb__EntryRevision *version)
{
	struct record *record = cache_find(s->agent->cache, version->id);

	if (s->wants_all || record == NULL || record->revision != version->revision_number ||
	    record->created_at != version->created_at || record->unsettled_since_s != SETTLED)
		texts_add(&s->wanted, "%s", version->id);
	else if (!add_witness(s, record))
		record->seen = s->agent->syncs_begun;
}

/* --- SyncAuthorizedEntries --- */

/* Each page is freed before the next one is read. */
static enum code take_pages(struct syncing *s, bool lists_versions, struct err *err)
{
	for (bool more = true; more;) {
		OWN_STRUCT(arena) arena = arena_new();
		Pb__SyncAuthorizedEntriesResponse *page;

		TRY(uplink_recv(s->stream, &pb__sync_authorized_entries_response__descriptor, arena, &page, err));
		for (size_t i = 0; i < page->n_entries; i++)
			take_entry(s, page->entries[i]);
		for (size_t i = 0; lists_versions && i < page->n_entry_revisions; i++)
			take_version(s, page->entry_revisions[i]);
		more = page->more;
	}
	return CODE_OK;
}

static enum code request_entries(struct syncing *s, struct buf *list, struct err *err)
{
	Pb__SyncAuthorizedEntriesRequest request = PB__SYNC_AUTHORIZED_ENTRIES_REQUEST__INIT;
	const char *ids[PAGE];

	request.ids = ids;
	TEXTS_FOR (id, buf_text(list)) {
		ids[request.n_ids++] = id;
		if (request.n_ids < PAGE && id[strlen(id) + 1] != '\0')
			continue;
		uplink_send(s->stream, &request);
		TRY(take_pages(s, false, err));
		s->agent->n_requested += request.n_ids;
		request.n_ids = 0;
	}
	return CODE_OK;
}

/* Runs last, so that the witnesses also reveal a dissociation that happened during this sync. */
static enum code check_witnesses(struct syncing *s, struct err *err)
{
	OWN_BUF federated = { 0 };
	size_t bucket;

	s->n_unchanged = 0;
	TRY(request_entries(s, &s->witnesses, err));
	if (s->n_unchanged == s->n_witnesses)
		return CODE_OK;
	CACHE_FOR (record, bucket, s->agent->cache)
		if (record->seen == s->agent->syncs_begun && record->federates_with[0] != '\0')
			texts_add(&federated, "%s", record->id);
	return request_entries(s, &federated, err);
}

static enum code fetch_changed(struct syncing *s, Pb__EntryMask *mask, struct err *err)
{
	static const struct method sync = { API "entry.v1.Entry/SyncAuthorizedEntries", NULL, CALL_TIMEOUT_MS,
					    CALL_REPEATABLE };
	Pb__SyncAuthorizedEntriesRequest request = PB__SYNC_AUTHORIZED_ENTRIES_REQUEST__INIT;
	OWN_STRUCT(uplink_stream) stream = NULL;
	uint64_t connection;

	TRY(uplink_open(s->agent->uplink, &sync, &stream, err));
	connection = uplink_connection(s->agent->uplink);
	s->stream = stream;
	s->wants_all = s->agent->synced_connection != connection;
	s->agent->synced_connection = 0;
	request.output_mask = mask;
	uplink_send(stream, &request);
	TRY(take_pages(s, true, err));
	TRY(request_entries(s, &s->wanted, err));
	TRY(check_witnesses(s, err));
	s->agent->synced_connection = connection;
	uplink_finish(stream);
	return CODE_OK;
}

/* --- GetAuthorizedEntries --- */

static enum code fetch_all(struct syncing *s, Pb__EntryMask *mask, struct err *err)
{
	static const struct method get = { API "entry.v1.Entry/GetAuthorizedEntries",
					   &pb__get_authorized_entries_response__descriptor, CALL_TIMEOUT_MS,
					   CALL_REPEATABLE };
	Pb__GetAuthorizedEntriesRequest request = PB__GET_AUTHORIZED_ENTRIES_REQUEST__INIT;
	OWN_STRUCT(arena) arena = arena_new();
	Pb__GetAuthorizedEntriesResponse *all;

	request.output_mask = mask;
	TRY(uplink_call(s->agent->uplink, &get, &request, arena, &all, err));
	for (size_t i = 0; i < all->n_entries; i++)
		take_entry(s, all->entries[i]);
	return CODE_OK;
}

/* --- one sync --- */

void count_entries(const struct entry_counts *counts)
{
	metric_add(metric_get(METRIC_COUNTER, "lru_cache_entry_add", NULL), counts->added);
	metric_add(metric_get(METRIC_COUNTER, "lru_cache_entry_update", NULL), counts->updated);
	metric_add(metric_get(METRIC_COUNTER, "lru_cache_entry_remove", NULL), counts->removed);
	metric_set(metric_get(METRIC_GAUGE, "sync_entries_missing", NULL), (double)counts->added);
	metric_set(metric_get(METRIC_GAUGE, "sync_entries_stale", NULL), (double)counts->updated);
	metric_set(metric_get(METRIC_GAUGE, "sync_entries_dropped", NULL), (double)counts->removed);
}

void remove_entry(struct agent *agent, struct record *record, struct entry_counts *counts)
{
	log_debug("Entry removed", CACHE_MANAGER, KV("entry", record->id), KV("spiffe_id", record->spiffe_id));
	cache_remove(agent->cache, record);
	if (++counts->removed % RECORDS_PER_TURN == 0)
		task_sleep(1);
}

void remove_unseen_entries(struct agent *agent, struct entry_counts *counts)
{
	size_t bucket;

	for (struct record *record = cache_next(agent->cache, &bucket, NULL), *next; record != NULL; record = next) {
		next = cache_next(agent->cache, &bucket, record);
		if (record->seen != agent->syncs_begun)
			remove_entry(agent, record, counts);
	}
}

static enum code sync_fields(struct agent *agent, bool omit_svid_fields, struct err *err)
{
	struct syncing s = { .agent = agent, .began_s = (uint32_t)(clock_mono_ms() / 1000) + 1 };
	Pb__EntryMask mask = PB__ENTRY_MASK__INIT;
	enum code rc;

	for (unsigned i = 0; i < pb__entry_mask__descriptor.n_fields; i++) {
		const ProtobufCFieldDescriptor *flag = &pb__entry_mask__descriptor.fields[i];

		*(protobuf_c_boolean *)field_value(&mask, flag) = (entry_fields[flag->id].flags & ENTRY_SYNCED) != 0;
	}
	if (omit_svid_fields)
		mask.dns_names = mask.x509_svid_ttl = mask.jwt_svid_ttl = false;
	rc = agent->config->agent->syncs_whole ? fetch_all(&s, &mask, err) : fetch_changed(&s, &mask, err);
	buf_done(&s.wanted);
	buf_done(&s.witnesses);
	buf_done(&s.witnessed);
	TRY(rc);
	remove_unseen_entries(agent, &s.counts);
	count_entries(&s.counts);
	return CODE_OK;
}

/* The DNS names and TTLs only show that an SVID is outdated. They must not make a response too large to receive. */
enum code sync_entries(struct agent *agent, struct err *err)
{
	enum code rc = sync_fields(agent, agent->omits_svid_fields, err);

	if (rc != CODE_RESOURCE_EXHAUSTED || err->reason != REASON_TOO_LARGE || agent->omits_svid_fields)
		return rc;
	agent->omits_svid_fields = true;
	agent->syncs_begun++; /* entries that only the first attempt has seen do not count */
	return sync_fields(agent, true, err);
}
