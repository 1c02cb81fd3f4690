/* SPDX-License-Identifier: Apache-2.0 */
/* One sync makes the cached entries (entries.c) and bundles equal to the server's. A long poll says when to sync. */
#include "agent/sync/inside.h"

#include "base/clock.h"
#include "base/task.h"
#include "bundle.pb-c.h"
#include "ca/der.h"
#include "news.pb-c.h"
#include "proto/pb.h"

enum { NEWS_TIMEOUT_MS = 45 * 1000, NEWS_PAUSE_MS = 100, NEWS_AGAIN_MS = 2000, NEWS_UNKNOWN_MS = 5 * 60 * 1000 };
enum { HANDOVERS_MAX = 20 }; /* connections in about an hour */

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

enum code sync_own_bundle(struct agent *agent, struct uplink *uplink, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Bundle *bundle;

	TRY(fetch_own_bundle(uplink, arena, &bundle, err));
	bundle->trust_domain = agent->config->trust_domain;
	if (!same_roots(agent->trusted, bundle) || !agent->has_cached_bundle) {
		trust_bundle(agent, bundle);
		agent->has_cached_bundle = true;
		data_dir_store_later(agent, "Could not store bundle");
	}
	if (cache_put_bundle(agent->cache, bundle)) {
		log_debug("Bundle updated", CACHE_MANAGER, KV("trust_domain_id", cache_bundle(agent->cache, bundle->trust_domain)->id));
		revalidate_svids(agent);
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

/* Lists the foreign trust domains that the entries federate with (texts.h). */
static const char *list_federated(const struct agent *agent, struct buf *domains)
{
	size_t bucket;

	CACHE_FOR (record, bucket, agent->cache)
		TEXTS_FOR (name, record->federates_with)
			if (!texts_have(buf_text(domains), name) && strcmp(name, agent->config->trust_domain) != 0)
				texts_add(domains, "%s", name);
	return buf_text(domains);
}

static enum code sync_bundles(struct agent *agent, struct err *err)
{
	OWN_BUF list = { 0 };
	const char *domains = list_federated(agent, &list);

	for (const struct bundle *bundle = agent->cache->bundles, *next; bundle != NULL; bundle = next) {
		const char *name = bundle->message->trust_domain;

		next = bundle->next;
		if (!texts_have(domains, name) && strcmp(name, agent->config->trust_domain) != 0)
			cache_remove_bundle(agent->cache, name);
	}
	TRY(sync_own_bundle(agent, agent->uplink, err));
	TEXTS_FOR (name, domains)
		TRY(sync_federated(agent, name, err));
	return CODE_OK;
}

/* --- both --- */

enum code sync_once(struct agent *agent, struct err *err)
{
	enum code rc = sync_entries(agent, err);

	if (rc != CODE_OK) {
		if (!task_cancelled())
			log_error("Failed to fetch authorized entries", MANAGER, KV("error", err->text));
		return err_wrap(err, rc, "failed to fetch authorized entries");
	}
	TRY(sync_bundles(agent, err));
	agent->cache->is_known = true;
	agent->synced_at_s = clock_wall_s();
	return CODE_OK;
}

/* --- a server of ours says when --- */

/* What the last response of the long poll has shown. */
struct heard {
	uint64_t connection, history_id; /* 0: unknown */
	unsigned n_handovers;
};

/* Servers replace a connection every 3 minutes. If the new connection leads to the same history, the versions of the
 * cached entries are still meaningful, so the next sync need not request all entries (entries.c). */
static void hand_over(struct agent *agent, struct heard *last, uint64_t connection, uint64_t history_id)
{
	if (connection != last->connection) {
		bool continues = history_id != 0 && history_id == last->history_id &&
				 agent->synced_connection == last->connection && last->n_handovers < HANDOVERS_MAX;

		last->n_handovers = continues ? last->n_handovers + 1 : 0;
		if (continues)
			agent->synced_connection = connection;
	}
	last->connection = connection;
	last->history_id = history_id;
}

static enum code hear_news(struct agent *agent, struct buf *mark, struct heard *last)
{
	static const struct method await = { "/" NAME ".agent.v1.News/Await", &pb__news__descriptor, NEWS_TIMEOUT_MS,
					     CALL_LONG_POLL };
	OWN_STRUCT(arena) arena = arena_new();
	uint64_t generation = channel_generation(uplink_channel(agent->uplink));
	Pb__News request = PB__NEWS__INIT, *news;
	struct err err;

	request.mark = pb_bytes(buf_span(mark));
	TRY(uplink_call(agent->uplink, &await, &request, arena, &news, &err));
	uplink_set_ping_interval(agent->uplink, news->ping_interval_ms);
	if (channel_generation(uplink_channel(agent->uplink)) == generation) /* else either server may have answered */
		hand_over(agent, last, generation + 1, news->history_id);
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
	struct heard last = { 0 };
	OWN_BUF mark = { 0 };

	for (int64_t pause_ms = 0; task_sleep(pause_ms) == CODE_OK;) {
		enum code rc;

		while (agent->is_failing || !agent->cache->is_known) /* the syncs find out when a server is back */
			if (condition_wait(&agent->progress, INT64_MAX) != CODE_OK)
				return;
		rc = hear_news(agent, &mark, &last);
		if (rc != CODE_OK && agent->is_told)
			sync_soon(agent);
		if (rc != CODE_OK) {
			last = (struct heard){ 0 };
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
