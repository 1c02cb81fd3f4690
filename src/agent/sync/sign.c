/* SPDX-License-Identifier: Apache-2.0 */
/* X509-SVIDs of entries, a batch at a time: first those that somebody waits for, then those that are due, then others ahead, as far as the cache
 * has room. Batches begin small, for a caller may come meanwhile. */
#include "agent/sync/inside.h"

#include "base/clock.h"
#include "base/rand.h"
#include "proto/pb.h"
#include "svid.pb-c.h"

enum { BATCH_MIN = 4, BATCH_MAX = 64, AGAIN_S = 5, TARGET_MARGIN_S = 12 * 3600 };
enum { WITH_SYNC_MAX = 16 }; /* a slow signer must not delay the entries for long */
enum { ROUND_MS = 5000 };    /* how often the streams are asked while too many SVIDs seem to be in use */
enum urgency { AWAITED, DUE, AHEAD, NOT_NOW };

void warn_if_too_short(const struct agent *agent, const char *spiffe_id, const char *entry_id, int64_t life_s)
{
	int64_t target_s = agent->config->agent->availability_target_s;

	if (target_s != 0 && life_s - target_s <= TARGET_MARGIN_S)
		log_warn("X509 SVID lifetime isn't long enough to guarantee the availability_target, falling back to "
			 "the default rotation strategy",
			 MANAGER, KV("spiffe_id", spiffe_id), KV("entry_id", entry_id), KV_NUM("seconds", life_s),
			 KV("remedy", "the TTL must exceed the target by more than 12h, and ca_ttl must allow it"));
}

/* At half of its life, give or take a tenth of that, so that what was signed together is not renewed together. */
int64_t renewal_time_s(const struct agent *agent, int64_t from_s, int64_t not_after_s)
{
	int64_t target_s = agent->config->agent->availability_target_s, life_s = not_after_s - from_s;
	int64_t left_s = (int64_t)((double)life_s * (0.45 + 0.1 * rand_unit()));

	if (target_s > left_s && life_s - target_s > TARGET_MARGIN_S)
		left_s = target_s + (int64_t)(600 * rand_unit());
	return not_after_s - left_s;
}

static bool is_in_use(const struct agent *agent, const struct record *record)
{
	return (record->used != 0 && agent->cache->round - record->used <= agent->open_rounds) || record->is_stored;
}

const struct svid *agent_use_svid(struct agent *agent, struct record *record, size_t rank, bool *coming)
{
	const struct svid *svid = record_svid(record);

	if (record->used != agent->cache->round || rank < record->rank)
		record->rank = (uint32_t)rank;
	record->used = agent->cache->round;
	cache_activate(agent->cache, record);
	if (svid == NULL && record->refused_ms == 0) {
		*coming |= !agent->is_failing;
		uplink_hurry(agent->uplink);
		agent->sign_due_s = 0;
		condition_wake(&agent->work);
	}
	return svid;
}

/* --- room --- */

static bool is_over_limit(const struct agent *agent)
{
	return agent->cache->n_svids - agent->cache->n_stored > agent->config->agent->x509_cache_max;
}

/* SVIDs that no caller has ever wanted go first. */
static void evict(struct agent *agent)
{
	for (int was_used = 0; was_used <= 1; was_used++) {
		RECORDS_FOR (record, &agent->cache->active) {
			if (!is_over_limit(agent))
				return;
			if (record->svid != NULL && (record->used != 0) == was_used && !is_in_use(agent, record))
				cache_set_svid(agent->cache, record, NULL);
		}
	}
}

/* Only a new round shows which SVIDs are still in use. It visits all streams, and one that is still sending takes part
 * later. So the next eviction waits. */
void tidy_svids(struct agent *agent)
{
	if (clock_wall_s() >= agent->sign_due_s)
		RECORDS_FOR (record, &agent->cache->active)
			if (record->svid != NULL && record_svid(record) == NULL)
				cache_set_svid(agent->cache, record, NULL);
	if (clock_mono_ms() < agent->evict_ms)
		return;
	evict(agent);
	if (!is_over_limit(agent))
		return;
	agent->evict_ms = clock_mono_ms() + ROUND_MS;
	agent->changed(agent, false);
}

/* --- choosing --- */

struct batch {
	struct record *records[BATCH_MAX];
	size_t n;
};

static enum urgency urgency_of(const struct agent *agent, const struct record *record, int64_t now_s, int64_t *next_s)
{
	int64_t at_s = record->svid != NULL ? record->svid->renew_at_s : 0;

	if (record->refused_ms != 0 && clock_mono_ms() < record->refused_ms + (int64_t)AGAIN_S * 1000)
		at_s = now_s + 1;
	if (at_s > now_s) {
		*next_s = at_s < *next_s ? at_s : *next_s;
		return NOT_NOW;
	}
	return record->svid != NULL ? DUE : is_in_use(agent, record) ? AWAITED : record->on_demand ? NOT_NOW : AHEAD;
}

/* Keeps the `max` records with the lowest ranks, in order. */
static void add_by_rank(struct batch *batch, struct record *record, size_t max)
{
	size_t at = batch->n < max ? batch->n++ : max;

	for (; at > 0 && batch->records[at - 1]->rank > record->rank; at--)
		if (at < max)
			batch->records[at] = batch->records[at - 1];
	if (at < max)
		batch->records[at] = record;
}

/* -> when the next one is due, if there is none now. */
static int64_t choose(struct agent *agent, size_t awaited_max, size_t others_max, struct batch *out)
{
	const struct cache *cache = agent->cache;
	size_t max = agent->config->agent->x509_cache_max, held = cache->n_svids - cache->n_stored;
	int64_t now_s = clock_wall_s(), next_s = INT64_MAX;
	enum urgency first = AHEAD;

	out->n = 0;
	RECORDS_FOR (record, &cache->active) {
		enum urgency urgency = urgency_of(agent, record, now_s, &next_s);

		if (urgency < first) {
			first = urgency;
			out->n = 0;
		}
		if (urgency == AWAITED)
			add_by_rank(out, record, awaited_max);
		else if (urgency == first && out->n < others_max && (urgency != AHEAD || held + out->n < max))
			out->records[out->n++] = record;
	}
	RECORDS_FOR (record, &cache->to_prefetch) {
		if (first != AHEAD || out->n >= others_max || held + out->n >= max)
			break;
		out->records[out->n++] = record;
	}
	return next_s;
}

/* --- signing --- */

static enum code keep_spare(struct agent *agent, size_t wanted, struct err *err)
{
	struct fresh_key **at = &agent->spare_keys;

	for (size_t i = 0; i < wanted; i++, at = &(*at)->next)
		if (*at == NULL)
			TRY(fresh_key_make(agent->workload_key_type, at, err));
	return CODE_OK;
}

/* Returns why the result is unusable, or NULL. */
static const char *cache_result(struct agent *agent, struct record *record,
				const Pb__BatchNewX509SVIDResponse__Result *result, const struct fresh_key *key)
{
	struct svid svid = { .key = buf_span(&key->key) };
	OWN_BUF chain = { 0 };

	for (size_t i = 0; result->svid != NULL && i < result->svid->n_cert_chain; i++)
		buf_append(&chain, result->svid->cert_chain[i].data, result->svid->cert_chain[i].len);
	if (chain.len == 0 && result->status != NULL)
		return result->status->message;
	if (chain.len == 0 || result->svid->expires_at <= clock_wall_s() || !record_has_id(record, result->svid->id))
		return "the new SVID has already expired according to this machine's clock, or its entry has changed";
	svid.chain = buf_span(&chain);
	svid.not_after_s = result->svid->expires_at;
	return accept_x509_svid(agent, record, svid) ? NULL
						     : "the CA that signed the new SVID is not in the trust bundle";
}

static void take_result(struct agent *agent, struct record *record, const Pb__BatchNewX509SVIDResponse__Result *result,
			const struct fresh_key *key)
{
	const char *failure = cache_result(agent, record, result, key);

	record->refused_ms = failure != NULL ? clock_mono_ms() : 0;
	if (failure == NULL)
		return;
	log_warn("Failed to mint X509 SVID", MANAGER, KV("entry_id", record->id), KV("error", failure));
	cache_activate(agent->cache, record);
	agent->cache->changes++; /* for all streams, so that the new round shows whether the SVID is still wanted */
}

static void say_signing(const struct record *record)
{
	if (record->svid == NULL)
		log_info("Creating X509-SVID", MANAGER, KV("entry_id", record->id), KV("spiffe_id", record->spiffe_id));
	else
		log_info("Renewing X509-SVID", MANAGER, KV("entry_id", record->id), KV("spiffe_id", record->spiffe_id), KV_TIME("expires_at", record->svid->not_after_s));
}

/* Moves a spare key for each record to *keys, and adds its public half to the request. */
static enum code add_keys(struct agent *agent, const struct batch *batch, struct arena *arena,
			  Pb__AgentSyncRequest *request, struct fresh_key **keys, struct err *err)
{
	struct fresh_key **at = keys;

	TRY(keep_spare(agent, batch->n, err));
	*keys = agent->spare_keys;
	request->keys = arena_alloc(arena, batch->n * sizeof *request->keys);
	for (size_t i = 0; i < batch->n; i++, at = &(*at)->next) {
		request->keys[i] = pb_new(&pb__agent_sync_request__key__descriptor, arena);
		request->keys[i]->entry_id = arena_strdup(arena, batch->records[i]->id);
		request->keys[i]->public_key = pb_bytes((*at)->public_key);
	}
	request->n_keys = batch->n;
	agent->spare_keys = TAKE(*at);
	return CODE_OK;
}

static enum code sign_csrs(struct agent *agent, const struct batch *batch, const struct fresh_key *key,
			   struct arena *arena, Pb__BatchNewX509SVIDResponse **out, struct err *err)
{
	static const struct method method = { API "svid.v1.SVID/BatchNewX509SVID",
					      &pb__batch_new_x509_svidresponse__descriptor, SIGN_TIMEOUT_MS,
					      CALL_REPEATABLE };
	Pb__BatchNewX509SVIDRequest request = PB__BATCH_NEW_X509_SVIDREQUEST__INIT;
	Pb__NewX509SVIDParams *params[BATCH_MAX];

	for (size_t i = 0; i < batch->n; i++, key = key->next) {
		params[i] = pb_new(&pb__new_x509_svidparams__descriptor, arena);
		params[i]->entry_id = batch->records[i]->id;
		params[i]->csr = pb_bytes(buf_span(&key->csr));
	}
	request.params = params;
	request.n_params = batch->n;
	return uplink_call(agent->uplink, &method, &request, arena, out, err);
}

static enum code sign(struct agent *agent, const struct batch *batch, struct err *err)
{
	Pb__AgentSyncRequest request = PB__AGENT_SYNC_REQUEST__INIT;
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(fresh_key) keys = NULL;
	Pb__BatchNewX509SVIDResponse *answer = NULL;
	Pb__AgentSyncResponse *response;
	const struct fresh_key *key;
	enum code rc = CODE_UNIMPLEMENTED;

	TRY(uplink_connect(agent->uplink, err)); /* else the keys would be made in vain */
	TRY(add_keys(agent, batch, arena, &request, &keys, err));
	for (size_t i = 0; i < batch->n; i++)
		say_signing(batch->records[i]);
	request.sign_only = true;
	if (agent->delta_connection != 0 && server_may_have_delta(agent))
		rc = call_delta(agent, &request, arena, &response, err);
	if (rc == CODE_OK)
		answer = response->svids;
	else if (rc == CODE_UNIMPLEMENTED)
		rc = sign_csrs(agent, batch, keys, arena, &answer, err);
	TRY(rc);
	if (answer == NULL || answer->n_results != batch->n)
		return err_set(err, CODE_INTERNAL, "the server returned %zu results for %zu requests",
			       answer == NULL ? 0 : answer->n_results, batch->n);
	key = keys;
	for (size_t i = 0; i < batch->n; i++, key = key->next)
		take_result(agent, batch->records[i], answer->results[i], key);
	return CODE_OK;
}

static bool has_quick_keys(const struct agent *agent)
{
	return agent->workload_key_type == KEY_EC_P256;
}

static void count_expiring(const struct agent *agent, const struct batch *batch)
{
	if (agent->config->metrics_enabled && batch->records[0]->svid != NULL)
		metric_observe(metric_get(METRIC_SUMMARY, "cache_manager_expiring_svids", NULL), (double)batch->n);
}

enum code sign_some(struct agent *agent, struct err *err)
{
	bool is_quick = agent->workload_key_type == KEY_EC_P256 || agent->workload_key_type == KEY_EC_P384;
	/* An RSA-4096 key takes seconds, and no sync runs during a batch. */
	size_t smallest = agent->workload_key_type == KEY_RSA_4096 ? 1 : BATCH_MIN;
	int64_t began_ms = clock_mono_ms(), next_s;
	struct batch batch;
	enum code rc;

	agent->batch = agent->batch == 0 || !is_quick ? smallest
		       : agent->batch < BATCH_MAX     ? 2 * agent->batch
						      : BATCH_MAX;
	next_s = choose(agent, is_quick ? BATCH_MAX : smallest, agent->batch, &batch);
	if (batch.n == 0) {
		agent->batch = 0;
		agent->sign_due_s = next_s;
		return keep_spare(agent, smallest, err);
	}
	count_expiring(agent, &batch);
	rc = sign(agent, &batch, err);
	count_call(agent, "manager_sync_fetch_svids_updates", rc, began_ms);
	return rc == CODE_OK ? CODE_OK : err_wrap(err, rc, "failed to batch new X509 SVID(s)");
}

/* --- as part of a sync --- */

enum code add_due_keys(struct agent *agent, struct arena *arena, Pb__AgentSyncRequest *request, struct fresh_key **keys,
		       struct err *err)
{
	struct batch batch;

	if (!has_quick_keys(agent))
		return CODE_OK;
	choose(agent, WITH_SYNC_MAX, WITH_SYNC_MAX, &batch);
	if (batch.n == 0)
		return CODE_OK;
	count_expiring(agent, &batch);
	return add_keys(agent, &batch, arena, request, keys, err);
}

void take_due_svids(struct agent *agent, const Pb__AgentSyncRequest *request, const Pb__AgentSyncResponse *response,
		    const struct fresh_key *keys)
{
	if (response->svids == NULL || response->svids->n_results != request->n_keys)
		return;
	for (size_t i = 0; i < request->n_keys; i++, keys = keys->next) {
		struct record *record = cache_find(agent->cache, request->keys[i]->entry_id);

		if (record == NULL) /* the same response has removed it */
			continue;
		say_signing(record);
		take_result(agent, record, response->svids->results[i], keys);
	}
}
