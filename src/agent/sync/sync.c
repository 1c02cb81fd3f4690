/* SPDX-License-Identifier: Apache-2.0 */
/* One sync makes the cached entries and bundles equal to the server's: with News.Sync (delta.c) if the server has it,
 * and otherwise with SPIRE's calls for entries (entries.c) and bundles. */
#include "agent/sync/inside.h"

#include "base/clock.h"
#include "base/parallel.h"
#include "base/task.h"
#include "bundle.pb-c.h"
#include "ca/der.h"
#include "proto/pb.h"

/* --- bundles --- */

static enum code check_own_bundle(const Pb__Bundle *bundle, struct err *err)
{
	if (bundle->n_x509_authorities == 0)
		return err_set(err, CODE_INTERNAL, "the server's bundle has no X.509 authority");
	return CODE_OK;
}

enum code fetch_own_bundle(struct uplink *uplink, struct arena *arena, Pb__Bundle **out, struct err *err)
{
	static const struct method get = { API "bundle.v1.Bundle/GetBundle", &pb__bundle__descriptor, CALL_TIMEOUT_MS,
					   CALL_REPEATABLE };
	Pb__GetBundleRequest request = PB__GET_BUNDLE_REQUEST__INIT;

	if (uplink_call(uplink, &get, &request, arena, out, err) != CODE_OK)
		return err_wrap(err, err->code, "failed to fetch bundle");
	return check_own_bundle(*out, err);
}

static bool same_roots(const Pb__Bundle *a, const Pb__Bundle *b)
{
	bool same = a != NULL && a->n_x509_authorities == b->n_x509_authorities;

	for (size_t i = 0; same && i < b->n_x509_authorities; i++)
		same = span_is(pb_span(a->x509_authorities[i]->asn1), b->x509_authorities[i]->asn1.data, b->x509_authorities[i]->asn1.len);
	return same;
}

enum code store_own_bundle(struct agent *agent, Pb__Bundle *bundle, struct err *err)
{
	TRY(check_own_bundle(bundle, err));
	bundle->trust_domain = agent->config->trust_domain;
	if (!same_roots(agent->trusted, bundle) || agent->trusted->sequence_number != bundle->sequence_number ||
	    !agent->has_cached_bundle) {
		trust_bundle(agent, bundle);
		agent->has_cached_bundle = true;
		persist_later(agent, "Could not store bundle");
	}
	if (cache_put_bundle(agent->cache, bundle)) {
		log_debug("Bundle updated", CACHE_MANAGER, KV("trust_domain_id", cache_bundle(agent->cache, bundle->trust_domain)->id));
		revalidate_svids(agent);
		agent->digest.len = 0;
	}
	return CODE_OK;
}

enum code sync_own_bundle(struct agent *agent, struct uplink *uplink, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Bundle *bundle;

	TRY(fetch_own_bundle(uplink, arena, &bundle, err));
	return store_own_bundle(agent, bundle, err);
}

static void log_missing(const char *name)
{
	log_warn("Federated bundle not found", MANAGER, KV("federated_bundle", name));
}

struct federated_sync {
	struct agent *agent;
	const char *names; /* texts.h: those that are not requested yet */
};

static enum code sync_federated(void *ctx, struct err *err)
{
	static const struct method get = { API "bundle.v1.Bundle/GetFederatedBundle", &pb__bundle__descriptor,
					   CALL_TIMEOUT_MS, CALL_REPEATABLE };
	Pb__GetFederatedBundleRequest request = PB__GET_FEDERATED_BUNDLE_REQUEST__INIT;
	OWN_STRUCT(arena) arena = arena_new();
	struct federated_sync *sync = ctx;
	const char *name = sync->names;
	Pb__Bundle *bundle;
	enum code rc;

	sync->names += strlen(name) + 1;
	request.trust_domain = name;
	rc = uplink_call(sync->agent->uplink, &get, &request, arena, &bundle, err);
	if (rc == CODE_NOT_FOUND) {
		log_missing(name);
		cache_remove_bundle(sync->agent->cache, name);
		return CODE_OK;
	}
	if (rc != CODE_OK)
		return err_wrap(err, rc, "failed to fetch federated bundle");
	bundle->trust_domain = name;
	cache_put_bundle(sync->agent->cache, bundle);
	return CODE_OK;
}

void log_missing_bundles(const struct agent *agent)
{
	OWN_BUF list = { 0 };
	const char *domains = cache_list_domains(agent->cache, agent->config->trust_domain, &list);

	TEXTS_FOR (name, domains)
		if (cache_bundle(agent->cache, name) == NULL)
			log_missing(name);
}

bool holds_empty_bundle(const struct agent *agent)
{
	for (const struct bundle *bundle = agent->cache->bundles; bundle != NULL; bundle = bundle->next)
		if (bundle->message->n_x509_authorities + bundle->message->n_jwt_authorities == 0)
			return true;
	return false;
}

static enum code sync_bundles(struct agent *agent, struct err *err)
{
	OWN_BUF list = { 0 };
	const char *domains = cache_list_domains(agent->cache, agent->config->trust_domain, &list);
	size_t n = 0;

	for (const struct bundle *bundle = agent->cache->bundles, *next; bundle != NULL; bundle = next) {
		const char *name = bundle->message->trust_domain;

		next = bundle->next;
		if (!texts_have(domains, name) && strcmp(name, agent->config->trust_domain) != 0)
			cache_remove_bundle(agent->cache, name);
	}
	TRY(sync_own_bundle(agent, agent->uplink, err));
	TEXTS_FOR (name, domains)
		n++;
	return parallel_run(n, PARALLEL_MAX, sync_federated, &(struct federated_sync){ agent, domains }, err);
}

/* --- both --- */

static enum code entries_failed(enum code rc, struct err *err)
{
	if (!task_cancelled())
		log_error("Failed to fetch authorized entries", MANAGER, KV("error", err->text));
	return err_wrap(err, rc, "failed to fetch authorized entries");
}

static enum code sync_with_spire_calls(struct agent *agent, struct err *err)
{
	enum code rc;

	agent->delta_connection = agent->digest.len = 0;
	rc = sync_entries(agent, err);
	return rc == CODE_OK ? sync_bundles(agent, err) : entries_failed(rc, err);
}

enum code sync_once(struct agent *agent, struct extras *extras, struct err *err)
{
	enum code rc = uplink_connect(agent->uplink, err); /* else keys would be made in vain */

	if (rc == CODE_OK) {
		agent->renews_alone |= extras->renews; /* until the agent has its next SVID */
		rc = server_may_have_delta(agent) ? sync_delta(agent, extras, err) : CODE_UNIMPLEMENTED;
		agent->signs_alone = rc != CODE_OK;
	}
	if (rc == CODE_UNIMPLEMENTED)
		TRY(sync_with_spire_calls(agent, err));
	else if (rc != CODE_OK)
		return entries_failed(rc, err);
	agent->cache->is_known = true;
	agent->synced_at_s = clock_wall_s();
	return CODE_OK;
}
