/* SPDX-License-Identifier: Apache-2.0 */
/* A sync by News.Sync, which only Trefoil's servers have. The agent names its entries and bundles by the hashes that
 * servers gave them, and receives the difference.
 *
 * A record or bundle has a hash only while its content is what a server sent with that hash. One without a hash is
 * sent again if it still exists, and is otherwise removed when the sync is complete. Hashes are not persisted, so a
 * new version of the agent receives the fields that an older one did not store.
 *
 * On the connection of its last sync, the agent sends only that sync's digest, and receives a delta: the entries that
 * have changed or gone since. A delta has no bundles. If it may not suffice, a call with hashes follows at once.
 *
 * An agent that has lost its connection returns in one round trip: the first call also renews its own SVID and some
 * X509-SVIDs. It needs more calls if it attests instead of renewing, if the workloads' keys are not ec-p256, if an
 * entry is new, or if one of more than DIGEST_ABOVE entries has changed. */
#include "agent/sync/inside.h"

#include "agent/sync/holdings.h"
#include "agent/sync/report.h"
#include "base/clock.h"
#include "base/job.h"
#include "base/limits.h"
#include "base/task.h"
#include "proto/pb.h"

enum { DIGEST_ABOVE = 256 }; /* entries; for fewer, their hashes cost less than a second round trip might */
enum { COMPARE_MS = DELTA_SYNC_MS * 5 / 6 }; /* so the periodic sync is never a delta, even if it comes early */

static const uint8_t no_hash[SYNC_HASH_LEN];

/* --- which protocol --- */

bool server_may_have_delta(const struct agent *agent)
{
	return !agent->config->agent->syncs_whole && agent->fallback_connection != uplink_connection(agent->uplink);
}

bool is_delta_current(const struct agent *agent)
{
	return agent->delta_connection == uplink_connection(agent->uplink);
}

/* The other nodes of a cluster may be newer, so the agent tries again on its next connection. */
static enum code fall_back(struct agent *agent)
{
	agent->fallback_connection = uplink_connection(agent->uplink);
	return CODE_UNIMPLEMENTED;
}

enum code call_delta(struct agent *agent, const Pb__AgentSyncRequest *request, struct arena *arena,
		     Pb__AgentSyncResponse **out, struct err *err)
{
#define METHOD(...) { "/" NAME ".agent.v1.News/Sync", &pb__agent_sync_response__descriptor, __VA_ARGS__ }
	static const struct method syncs = METHOD(CALL_TIMEOUT_MS, CALL_REPEATABLE),
				   signs = METHOD(SIGN_TIMEOUT_MS, CALL_REPEATABLE),
				   renews = METHOD(SIGN_TIMEOUT_MS, CALL_RENEWAL);
	const struct method *method = request->renewal != NULL ? &renews : request->n_keys > 0 ? &signs : &syncs;
	enum code rc = uplink_call(agent->uplink, method, request, arena, out, err);

	/* SPIRE's calls can omit fields and need less memory, so they may succeed where a limit stops this call. */
	if (rc == CODE_UNIMPLEMENTED || (rc == CODE_RESOURCE_EXHAUSTED && !request->sign_only))
		return fall_back(agent);
	return rc;
}

/* --- the request --- */

static bool has_hash(const uint8_t *hash)
{
	return memcmp(hash, no_hash, SYNC_HASH_LEN) != 0;
}

/* Where the cache stores each hash of a request. */
struct held {
	uint8_t **hashes;
	size_t n;
};

static void list_held(struct cache *cache, struct arena *arena, struct held *out)
{
	size_t max = cache->n_records, bucket;

	for (const struct bundle *bundle = cache->bundles; bundle != NULL; bundle = bundle->next)
		max++;
	*out = (struct held){ arena_alloc(arena, max * sizeof *out->hashes) };
	for (struct bundle *bundle = cache->bundles; bundle != NULL; bundle = bundle->next)
		if (has_hash(bundle->hash))
			out->hashes[out->n++] = bundle->hash;
	CACHE_FOR (record, bucket, cache)
		if (has_hash(record->hash))
			out->hashes[out->n++] = record->hash;
}

static ProtobufCBinaryData join_hashes(const struct held *held, struct arena *arena)
{
	ProtobufCBinaryData all = { held->n * SYNC_HASH_LEN, arena_alloc(arena, held->n * SYNC_HASH_LEN) };

	for (size_t i = 0; i < held->n; i++)
		memcpy(all.data + i * SYNC_HASH_LEN, held->hashes[i], SYNC_HASH_LEN);
	return all;
}

/* --- the response --- */

struct progress {
	struct entry_counts counts;
	size_t n_stored;     /* items of the last response */
	uint64_t connection; /* of that response; another one may replace it while the items are stored */
};

static enum code take_item(struct agent *agent, const Pb__AgentSyncResponse__Item *item, struct progress *progress,
			   struct err *err)
{
	struct record *record = NULL;
	struct bundle *bundle = NULL;

	if (item->hash.len != SYNC_HASH_LEN)
		return err_set(err, CODE_INTERNAL, "the server sent a hash of %zu bytes", item->hash.len);
	if (item->entry != NULL) {
		record = store_entry(agent, item->entry, item->number, &progress->counts);
	} else if (item->bundle != NULL) {
		if (strcmp(item->bundle->trust_domain, agent->config->trust_domain) == 0)
			TRY(store_own_bundle(agent, item->bundle, err));
		else
			cache_put_bundle(agent->cache, item->bundle);
		bundle = cache_bundle(agent->cache, item->bundle->trust_domain);
	}
	if (record == NULL && bundle == NULL)
		return CODE_OK;
	memcpy(record != NULL ? record->hash : bundle->hash, item->hash.data, SYNC_HASH_LEN);
	progress->n_stored++;
	return CODE_OK;
}

static enum code take_changes(struct agent *agent, const Pb__AgentSyncResponse *response, const struct held *held,
			      struct progress *progress, struct err *err)
{
	progress->n_stored = 0;
	for (size_t i = 0; i < response->n_outdated; i++) { /* first, because an item frees what it replaces */
		if (response->outdated[i] >= held->n)
			return err_set(err, CODE_INTERNAL, "the server named a hash that the agent has not sent");
		memset(held->hashes[response->outdated[i]], 0, SYNC_HASH_LEN);
	}
	for (size_t i = 0; i < response->n_items; i++) {
		TRY(take_item(agent, response->items[i], progress, err));
		if ((i + 1) % (RECORDS_PER_TURN / 4) == 0) /* storing an entry costs more than saving or removing it */
			task_sleep(1);
	}
	agent->n_requested += response->n_items;
	return CODE_OK;
}

/* After a complete comparison. */
static enum code remove_outdated(struct agent *agent, struct entry_counts *counts, struct err *err)
{
	const struct bundle *own = cache_bundle(agent->cache, agent->config->trust_domain);
	size_t bucket;

	if (own == NULL || !has_hash(own->hash))
		return err_set(err, CODE_INTERNAL, "the server has not sent the bundle of trust domain \"%s\"",
			       agent->config->trust_domain);
	CACHE_FOR (record, bucket, agent->cache)
		record->seen = has_hash(record->hash) ? agent->syncs_begun : 0;
	remove_unseen_entries(agent, counts);
	for (const struct bundle *bundle = agent->cache->bundles, *next; bundle != NULL; bundle = next) {
		next = bundle->next;
		if (!has_hash(bundle->hash))
			cache_remove_bundle(agent->cache, bundle->message->trust_domain);
	}
	log_missing_bundles(agent);
	agent->compared_ms = clock_mono_ms();
	agent->is_digest_local = false;
	return CODE_OK;
}

static void remove_listed(struct agent *agent, const Pb__AgentSyncResponse *delta, struct entry_counts *counts)
{
	for (size_t i = 0; i < delta->n_removed; i++) {
		struct record *record = cache_find(agent->cache, delta->removed[i]);

		if (record != NULL)
			remove_entry(agent, record, counts);
	}
	agent->is_digest_local |= delta->n_items + delta->n_removed > 0;
}

static void complete(struct agent *agent, const Pb__AgentSyncResponse *response, const struct progress *progress)
{
	count_entries(&progress->counts);
	buf_append(&agent->digest, response->digest.data, response->digest.len);
	agent->offers_delta = response->offers_delta;
	agent->delta_connection = progress->connection;
	agent->synced_connection = 0;
	agent->has_news = false;
	take_mark(agent, response->news);
}

/* Sets *more if the sync needs another call, which then has hashes. */
static enum code take_state(struct agent *agent, const Pb__AgentSyncResponse *response, const struct held *held,
			    struct progress *progress, bool *more, struct err *err)
{
	uint64_t domain_changes = agent->cache->domain_changes;

	*more = response->more;
	agent->digest.len = 0;
	TRY(take_changes(agent, response, held, progress, err));
	if (response->is_delta) {
		remove_listed(agent, response, &progress->counts);
		/* Only a comparison removes the predecessor of a malformed entry, and adds or removes a bundle. */
		*more |= progress->n_stored < response->n_items || agent->cache->domain_changes != domain_changes;
	} else if (!*more) {
		TRY(remove_outdated(agent, &progress->counts, err));
	}
	if (!*more)
		complete(agent, response, progress);
	return CODE_OK;
}

/* --- one sync --- */

static bool prefers_digest(const struct agent *agent)
{
	if (agent->digest.len == 0 || !agent->cache->is_known)
		return false;
	if (agent->offers_delta && is_delta_current(agent))
		return clock_mono_ms() < agent->compared_ms + COMPARE_MS && !holds_empty_bundle(agent);
	/* A large set is usually unchanged, unless the long poll has reported a change. */
	return !agent->is_digest_local && agent->cache->n_records > DIGEST_ABOVE && !agent->has_news;
}

/* A server sends again what the agent cannot store. If a response has nothing else, the sync would never end. */
static bool is_stuck(const Pb__AgentSyncRequest *request, const Pb__AgentSyncResponse *response,
		     const struct progress *progress)
{
	return response->more && request->digest.len == 0 && progress->n_stored == 0;
}

/* A report of the holdings makes both sides read all the agent's entries, so the pause after it grows with them.
 * Returns the sum of the holdings that the server has after this call. */
static uint64_t add_holdings(struct agent *agent, Pb__AgentSyncRequest *request, struct arena *arena)
{
	enum { RECORDS_PER_MS = 2 };
	int64_t pause_ms = agent->holdings_due_ms - clock_mono_ms();
	uint64_t sum = holdings_sum(agent);

	if (sum == agent->holdings_sum && is_delta_current(agent))
		return sum;
	if (pause_ms > 0 && agent->holdings_sum != 0 && agent->is_told && is_delta_current(agent)) {
		sync_within(agent, pause_ms);
		return agent->holdings_sum;
	}
	request->holdings = pb_bytes(holdings_encode(agent, arena));
	agent->holdings_due_ms = clock_mono_ms() + (int64_t)agent->cache->n_records / RECORDS_PER_MS;
	return sum;
}

static enum code call_with_report(struct agent *agent, Pb__AgentSyncRequest *request, struct arena *arena,
				  Pb__AgentSyncResponse **out, struct err *err)
{
	enum { PROMPT_MS = 10 * 1000 }; /* the time in a later response may be old */
	int64_t began_ms = clock_boot_ms();
	uint64_t sum = add_holdings(agent, request, arena), connection = agent->delta_connection;

	report_add(agent, request, arena);
	agent->holdings_sum = 0;
	TRY(call_delta(agent, request, arena, out, err));
	job_report(PROBLEM_NEXT_START, "because of the servers",
		   (*out)->lacks_attestor ? CODE_FAILED_PRECONDITION : CODE_OK,
		   "their configuration lacks this agent's NodeAttestor, so it cannot renew its SVID; add that block");
	if (request->holdings.len > 0 || connection == uplink_connection(agent->uplink))
		agent->holdings_sum = sum;
	else /* the call has reached another server */
		sync_soon(agent);
	if (clock_boot_ms() - began_ms < PROMPT_MS)
		agent->server_boot_ms = (*out)->clock_ms > 0 ? (*out)->clock_ms - clock_boot_ms() : 0;
	return CODE_OK;
}

static enum code exchange(struct agent *agent, struct extras *extras, struct progress *progress, bool *more,
			  struct err *err)
{
	Pb__AgentSyncRequest request = PB__AGENT_SYNC_REQUEST__INIT;
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(fresh_key) keys = NULL;
	Pb__AgentSyncResponse *response;
	struct held held = { 0 };
	enum code rc;

	if (prefers_digest(agent)) {
		request.digest = pb_bytes(buf_span(&agent->digest));
	} else {
		list_held(agent->cache, arena, &held);
		request.hashes = join_hashes(&held, arena);
	}
	if (held.n > LIMIT_SYNC_HASHES)
		return fall_back(agent);
	if (extras->renews)
		TRY(own_svid_request(agent, arena, &request.renewal, err));
	if (extras->signs)
		TRY(add_due_keys(agent, arena, &request, &keys, err));
	extras->renews = extras->signs = false; /* only the first call carries them */
	request.accepts_delta = true;
	request.lacks_cutoff = agent->cache->order_cutoff == 0;
	request.replaces_agent = agent->replaces_agent;
	TRY(call_with_report(agent, &request, arena, &response, err));
	if (request.lacks_cutoff && response->order_cutoff != 0) {
		agent->cache->order_cutoff = response->order_cutoff;
		agent->cache->changes++;
		persist_later(agent, "Could not store the order of identities");
	}
	if (request.renewal == NULL && leader_search_is_due(agent, response->news))
		TRY(leader_search(agent, err)); /* first, so that stale state does not replace newer state */
	if (response->is_delta && request.digest.len == 0)
		return err_set(err, CODE_INTERNAL, "the server sent a delta, although the agent has sent no digest");
	progress->connection = uplink_connection(agent->uplink);
	rc = take_state(agent, response, &held, progress, more, err);
	if (request.renewal != NULL && response->renewal != NULL) /* after the bundle, which may have a taint */
		extras->has_renewed =
			own_svid_take_later(agent, response->renewal, arena, &(struct err){ 0 }) == CODE_OK;
	TRY(rc);
	take_due_svids(agent, &request, response, keys);
	return is_stuck(&request, response, progress) ? fall_back(agent) : CODE_OK;
}

enum code sync_delta(struct agent *agent, struct extras *extras, struct err *err)
{
	struct progress progress = { 0 };

	for (bool more = true; more;)
		TRY(exchange(agent, extras, &progress, &more, err));
	return CODE_OK;
}
