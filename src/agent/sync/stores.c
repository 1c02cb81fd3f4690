/* SPDX-License-Identifier: Apache-2.0 */
/* A task of its own, so that a slow store holds up no sync. It holds no record over a wait: what it has to remember is a `place`. */
#include "agent/sync/stores.h"

#include "agent/cache/kept.h"
#include "agent/sync/inside.h"
#include "base/clock.h"
#include "base/job.h"
#include "base/sum.h"
#include "base/task.h"
#include "ca/der.h"
#include "plugin.pb-c.h"
#include "plugin_host/external.h"
#include "proto/pb.h"

#include <search.h>

enum { ANSWER_MS = 30 * 1000, AGAIN_MS = 5000 };
#define ABOUT(place) KV("subsystem_name", "svid_store_service"), KV("entry", (place)->entry_id), KV("svid_store", (place)->store)

struct svid_store {
	const struct config_plugin *declared;
	struct external *plugin;
	struct svid_store *next;
};

struct place { /* where the SVID of an entry is, or is to be */
	struct link link;
	struct arena *arena;
	const char *entry_id, *store;
	uint64_t selectors_sum;
	Pb__PluginSelectors *selectors;
	struct external *plugin; /* NULL: there is no such store */
	uint64_t sum;            /* of what has been put there; 0: nothing */
	int64_t again_ms;        /* the last call has failed, and none is made before; else 0 */
	struct buf failure;      /* of that call */
};

struct places {
	struct agent *agent;
	struct link all;
	void *by_entry;
};

/* --- the plugins --- */

static enum code check(struct check *c, void *data, struct err *err)
{
	const struct svid_store store = { .declared = data, .next = c->out->agent->svid_stores };

	c->out->agent->svid_stores = arena_memdup(c->arena, &store, sizeof store);
	return external_check(data, err);
}

PLUGIN(store_external) = { .type = "SVIDStore", .external = true, .check = check };

enum code stores_open(const struct config *config, struct err *err)
{
	for (struct svid_store *store = config->agent->svid_stores; store != NULL; store = store->next)
		TRY(external_open(config, store->declared, &store->plugin, err));
	return CODE_OK;
}

void stores_close(const struct config *config)
{
	for (struct svid_store *store = config->agent->svid_stores; store != NULL; store = store->next)
		external_close(TAKE(store->plugin));
}

/* --- places --- */

/* The same in any order. */
static uint64_t sum_of_selectors(const struct record *record)
{
	uint64_t sum = 0;

	TEXTS_FOR (at, record->selectors)
		sum += sum_add(0, at, strlen(at) + 1);
	return sum;
}

static int by_entry(const void *a, const void *b)
{
	const struct place *left = a, *right = b;

	if (left->selectors_sum != right->selectors_sum)
		return left->selectors_sum < right->selectors_sum ? -1 : 1;
	return strcmp(left->entry_id, right->entry_id);
}

/* That all its selectors are of one type is the server's care. */
static void add_place(struct places *places, const struct record *record)
{
	struct place key = { .entry_id = record->id, .selectors_sum = sum_of_selectors(record) }, *place;
	const Pb__Entry *entry;

	if (tfind(&key, &places->by_entry, by_entry) != NULL)
		return;
	key.arena = arena_new();
	place = arena_memdup(key.arena, &key, sizeof key);
	entry = record_entry(record, place->arena);
	place->entry_id = entry->id;
	place->store = entry->selectors[0]->type;
	place->selectors = pb_new(&pb__plugin_selectors__descriptor, place->arena);
	place->selectors->values = arena_alloc(place->arena, entry->n_selectors * sizeof *place->selectors->values);
	for (size_t i = 0; i < entry->n_selectors; i++)
		place->selectors->values[place->selectors->n_values++] = entry->selectors[i]->value;
	for (const struct svid_store *store = places->agent->config->agent->svid_stores; store != NULL; store = store->next)
		if (strcmp(store->declared->name, place->store) == 0)
			place->plugin = store->plugin;
	if (place->plugin == NULL)
		log_error(
			"Error storing SVID: SVIDStore not found", ABOUT(place),
			KV("remedy", "add an SVIDStore with this name to plugins {}, or change the entry's selectors"));
	list_push(&places->all, &place->link);
	tsearch(place, &places->by_entry, by_entry);
}

static void remove_place(struct places *places, struct place *place)
{
	tdelete(place, &places->by_entry, by_entry);
	list_remove(&place->link);
	buf_done(&place->failure);
	arena_free(place->arena);
}

/* NULL: it is gone, or its SVID belongs elsewhere now. */
static const struct record *record_of(const struct cache *cache, const struct place *place)
{
	const struct record *record = cache_find(cache, place->entry_id);

	return record != NULL && record->is_stored && sum_of_selectors(record) == place->selectors_sum ? record : NULL;
}

/* --- calls --- */

static enum code call(struct place *place, const char *method, const void *request, const char *done, const char *failed)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct err err;
	void *ignored;
	enum code rc = external_call(place->plugin, method, request, &pb__empty__descriptor, arena, &ignored, clock_mono_ms() + ANSWER_MS, &err);

	place->again_ms = rc == CODE_OK ? 0 : clock_mono_ms() + AGAIN_MS;
	buf_done(&place->failure);
	if (rc != CODE_OK)
		buf_puts(&place->failure, err.text);
	if (rc == CODE_OK)
		log_debug(done, ABOUT(place));
	else if (!task_cancelled())
		log_error(failed, ABOUT(place), KV("error", err.text));
	return rc;
}

static size_t split(struct span certs, struct arena *arena, ProtobufCBinaryData **out)
{
	OWN_BUF list = { 0 };
	struct der_item item;

	while (certs.len > 0 && der_next(&certs, &item, NULL) == CODE_OK)
		buf_append(&list, &(ProtobufCBinaryData){ item.whole.len, (uint8_t *)item.whole.data }, sizeof **out);
	*out = arena_memdup(arena, list.data, list.len);
	return list.len / sizeof **out;
}

/* -> the sum of these bundles. */
static uint64_t add_bundles(const struct agent *agent, const struct record *record, struct arena *arena, Pb__PluginPutRequest *request)
{
	OWN_BUF list = { 0 };
	uint64_t sum = 0;

	for (const struct bundle *bundle = agent->cache->bundles; bundle != NULL; bundle = bundle->next) {
		if (strcmp(bundle->message->trust_domain, agent->config->trust_domain) == 0) {
			request->svid->n_bundle = split(bundle->roots, arena, &request->svid->bundle);
		} else if (bundle->has_valid_ca && texts_have(record->federates_with, bundle->message->trust_domain)) {
			Pb__PluginRoots *roots = pb_new(&pb__plugin_roots__descriptor, arena);

			roots->trust_domain_id = bundle->id;
			roots->roots = pb_bytes(bundle->roots);
			buf_append(&list, &roots, sizeof(Pb__PluginRoots *));
			request->n_federated_bundles++;
		} else {
			continue;
		}
		sum = sum_add(sum, &bundle->x509_sum, sizeof bundle->x509_sum);
	}
	request->federated_bundles = arena_memdup(arena, list.data, list.len);
	return sum;
}

static void put_if_new(struct places *places, struct place *place)
{
	const struct record *record = record_of(places->agent->cache, place);
	const struct svid *svid = record != NULL ? record_svid(record) : NULL;
	Pb__PluginPutRequest request = PB__PLUGIN_PUT_REQUEST__INIT;
	OWN_STRUCT(arena) arena = arena_new();
	uint64_t sum;

	if (svid == NULL || place->plugin == NULL)
		return;
	request.svid = pb_new(&pb__plugin_svid__descriptor, arena);
	sum = sum_add(add_bundles(places->agent, record, arena, &request), &svid->number, sizeof svid->number);
	if (sum == place->sum)
		return;
	request.svid->spiffe_id = record->spiffe_id;
	request.svid->n_cert_chain = split(svid->chain, arena, &request.svid->cert_chain);
	request.svid->private_key = pb_bytes(svid->key);
	request.svid->expires_at = svid->not_after_s;
	request.metadata = place->selectors->values;
	request.n_metadata = place->selectors->n_values;
	place->sum = call(place, "PutX509SVID", &request, "SVID stored successfully", "Failed to put X509-SVID") == CODE_OK ? sum : 0;
}

static void forget_departed(struct cache *cache, const struct place *place)
{
	for (struct record **at = &cache->departed; *at != NULL;)
		if (strcmp((*at)->id, place->entry_id) == 0 && sum_of_selectors(*at) == place->selectors_sum)
			cache_forget_departed(cache, at);
		else
			at = &(*at)->next_by_id;
}

static void delete_if_gone(struct places *places, struct place *place)
{
	bool is_late = place->again_ms != 0;
	enum code rc = CODE_OK;

	if (record_of(places->agent->cache, place) != NULL) {
		forget_departed(places->agent->cache, place);
		return;
	}
	place->sum = 0;
	if (place->plugin != NULL)
		rc = call(place, "DeleteX509SVID", place->selectors, "SVID deleted successfully", "Failed to delete SVID");
	LIST_FOR (item, &places->all) { /* the deletion may have removed the SVID of another entry */
		struct place *other = LIST_ITEM(item, struct place, link);

		if (rc == CODE_OK && (is_late || other->selectors_sum == place->selectors_sum))
			other->sum = 0;
	}
	if (rc != CODE_OK && rc != CODE_INVALID_ARGUMENT) /* the latter: its selectors name no secret */
		return;
	forget_departed(places->agent->cache, place);
	remove_place(places, place);
}

/* --- the task --- */

/* Not before a server has been heard: what an earlier process has left in the cache may be older than what is in the store. */
static void each_due(struct places *places, void (*step)(struct places *places, struct place *place))
{
	LIST_FOR_SAFE (item, &places->all) {
		struct place *place = LIST_ITEM(item, struct place, link);

		if (places->agent->synced_at_s != 0 && places->agent->cache->is_known && place->again_ms <= clock_mono_ms() && !task_cancelled())
			step(places, place);
	}
}

static int64_t next_moment(struct places *places)
{
	LIST_FOR (item, &places->all)
		if (LIST_ITEM(item, struct place, link)->again_ms != 0)
			return clock_mono_ms() + AGAIN_MS;
	return INT64_MAX;
}

static enum code check_places(struct places *places, struct err *err)
{
	LIST_FOR (item, &places->all) {
		struct place *place = LIST_ITEM(item, struct place, link);

		if (place->plugin == NULL || place->again_ms != 0)
			return err_set(err, CODE_UNAVAILABLE, "entry %s, SVIDStore \"%s\": %s", place->entry_id,
				       place->store,
				       place->plugin == NULL ? "not configured" : buf_text(&place->failure));
	}
	return CODE_OK;
}

void stores_keep(void *agent)
{
	struct places places = { .agent = agent };
	const struct cache *cache = places.agent->cache;

	list_init(&places.all);
	while (!task_cancelled()) {
		uint64_t changes = cache->changes;
		struct err err;

		for (const struct record *record = cache->departed; record != NULL; record = record->next_by_id)
			add_place(&places, record);
		if (cache->n_stored > 0)
			RECORDS_FOR (record, &cache->active)
				if (record->is_stored && record->svid != NULL)
					add_place(&places, record);
		each_due(&places, delete_if_gone);
		if (kept_purge_due_ms(cache) != INT64_MAX) /* so that a restart repeats no deletion */
			condition_wake(&places.agent->work);
		each_due(&places, put_if_new);
		job_report(PROBLEM_SVID_STORE_FAILING, NULL, check_places(&places, &err), err.text);
		if (cache->changes == changes)
			condition_wait(&places.agent->progress, next_moment(&places));
	}
	LIST_FOR_SAFE (item, &places.all)
		remove_place(&places, LIST_ITEM(item, struct place, link));
}
