/* SPDX-License-Identifier: Apache-2.0 */
/* Deletes old backups. A node keeps its own files by count and never by age, so a wrong clock cannot empty a folder. */
#include "backup/catalog.h"

#include "base/log.h"

#include <string.h>

enum { DAY_S = 24 * 60 * 60 };

static bool may_delete(const struct retention *retention)
{
	return retention->clock_is_steady && retention->keep != INT64_MAX;
}

static bool is_same_cluster(const struct retention *retention, const struct catalog_entry *entry)
{
	return strcmp(entry->cluster_id, retention->verified->cluster_id) == 0;
}

static bool is_own(const struct retention *retention, const struct catalog_entry *entry)
{
	return strcmp(entry->node, retention->verified->node) == 0;
}

/* Whether another node's file is old enough to go, and that node has left the cluster. */
static bool is_abandoned(const struct retention *retention, const struct catalog_entry *entry)
{
	int64_t days = retention->keep_daily > 1 ? retention->keep_daily : 1;

	return !strings_have(&retention->members, entry->node) &&
	       entry->taken_at < retention->verified->taken_at - days * DAY_S;
}

void retention_decide(const struct retention *retention, const struct catalog *catalog, bool *expired)
{
	int64_t files = 0, days = 0, last_day = INT64_MIN;

	for (size_t i = catalog->n; i-- > 0;) {
		const struct catalog_entry *entry = &catalog->entries[i];
		bool is_last_of_day;

		expired[i] = false;
		if (!may_delete(retention) || !is_same_cluster(retention, entry) ||
		    entry->taken_at > retention->verified->taken_at)
			continue;
		if (!is_own(retention, entry)) {
			expired[i] = is_abandoned(retention, entry);
			continue;
		}
		is_last_of_day = entry->taken_at / DAY_S != last_day;
		last_day = entry->taken_at / DAY_S;
		files++;
		days += is_last_of_day;
		expired[i] = files > retention->keep && !(is_last_of_day && days <= retention->keep_daily) &&
			     strcmp(entry->key, retention->verified->key) != 0;
	}
}

static enum code delete_expired(struct storage *storage, const struct retention *retention, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct catalog catalog;
	size_t refusals = 0;
	struct err later;
	bool *expired;

	TRY(catalog_list(storage, retention->trust_domain, retention->verified->cluster_id, arena, &catalog, err));
	expired = arena_alloc(arena, catalog.n * sizeof *expired);
	retention_decide(retention, &catalog, expired);
	for (size_t i = 0; i < catalog.n && refusals < STORAGE_REFUSALS_MAX; i++) {
		const char *key = catalog.entries[i].key;
		enum code rc;

		if (!expired[i])
			continue;
		rc = storage_delete(storage, key, refusals == 0 ? err : &later);
		if (rc == CODE_OK)
			log_info("Deleted an old backup", KV("subsystem_name", "backup"), KV("file", key));
		else if (rc == CODE_PERMISSION_DENIED)
			refusals++;
		else /* the storage is down, and each further request could take a whole timeout */
			return refusals == 0 ? rc : CODE_PERMISSION_DENIED;
	}
	return refusals == 0 ? CODE_OK : CODE_PERMISSION_DENIED;
}

/* The interrupted upload of a present member may in fact be in progress. */
static bool is_leftover(const char *key, void *ctx)
{
	const struct retention *retention = ctx;
	OWN_STRUCT(arena) arena = arena_new();
	struct catalog_entry entry;

	if (!catalog_parse_key(key, retention->trust_domain, arena, &entry) || !is_same_cluster(retention, &entry))
		return false;
	return is_own(retention, &entry) || (retention->clock_is_steady && is_abandoned(retention, &entry));
}

enum code catalog_prune(struct storage *storage, const struct retention *retention, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *folder = arena_printf(arena, "%s/%s/", retention->trust_domain, retention->verified->cluster_id);
	struct retention ctx = *retention;
	enum code rc = may_delete(retention) ? delete_expired(storage, retention, err) : CODE_OK;

	if (rc == CODE_OK)
		return storage_sweep(storage, folder, is_leftover, &ctx, err);
	if (rc == CODE_PERMISSION_DENIED)
		storage_sweep(storage, folder, is_leftover, &ctx, &(struct err){ 0 });
	return rc;
}
