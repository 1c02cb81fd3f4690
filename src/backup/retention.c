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

struct tally {
	int64_t files, days, last_day;
};

/* Decides about the files of one kind of history, from the newest to the oldest. */
static void decide_history(const struct retention *retention, const struct catalog *catalog,
			   enum catalog_history history, struct tally *tally, bool *expired)
{
	for (size_t i = catalog->n; i-- > 0;) {
		const struct catalog_entry *entry = &catalog->entries[i];
		bool is_last_of_day;

		if (!is_same_cluster(retention, entry) || entry->taken_at > retention->verified->taken_at ||
		    catalog_history_of(entry, retention->verified) != history)
			continue;
		if (!is_own(retention, entry)) {
			expired[i] = is_abandoned(retention, entry);
			continue;
		}
		is_last_of_day = entry->taken_at / DAY_S != tally->last_day;
		tally->last_day = entry->taken_at / DAY_S;
		tally->files++;
		tally->days += is_last_of_day;
		expired[i] = tally->files > retention->keep &&
			     !(is_last_of_day && tally->days <= retention->keep_daily) &&
			     strcmp(entry->key, retention->verified->key) != 0;
	}
}

void retention_decide(const struct retention *retention, const struct catalog *catalog, bool *expired)
{
	struct tally tally = { .last_day = INT64_MIN };

	for (size_t i = 0; i < catalog->n; i++)
		expired[i] = false;
	if (!may_delete(retention))
		return;
	/* A discarded member can have this node's name, and its files must not displace this node's. */
	decide_history(retention, catalog, HISTORY_SAME, &tally, expired);
	decide_history(retention, catalog, HISTORY_OLDER, &tally, expired);
}

/* The interrupted upload of a present member may in fact be in progress. */
static bool is_leftover(const char *key, void *ctx)
{
	const struct retention *retention = ctx;
	OWN_STRUCT(arena) arena = arena_new();
	struct catalog_entry entry;

	if (!catalog_parse_key(key, retention->trust_domain, arena, &entry) &&
	    !catalog_parse_marker(key, retention->trust_domain, arena, &entry))
		return false;
	if (!is_same_cluster(retention, &entry) || catalog_history_of(&entry, retention->verified) == HISTORY_RIVAL)
		return false;
	return is_own(retention, &entry) || (retention->clock_is_steady && is_abandoned(retention, &entry));
}

/* The marker is deleted last, so that no backup loses its epoch. */
static enum code delete_backup(struct storage *storage, const struct catalog_entry *entry, struct err *err)
{
	TRY(storage_delete(storage, entry->key, err));
	log_info("Deleted an old backup", KV("subsystem_name", "backup"), KV("file", entry->key));
	return entry->marker == NULL ? CODE_OK : storage_delete(storage, entry->marker, err);
}

static enum code delete_expired(struct storage *storage, struct retention *retention, struct err *err)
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
		enum code rc;

		if (!expired[i])
			continue;
		rc = delete_backup(storage, &catalog.entries[i], refusals == 0 ? err : &later);
		if (rc == CODE_PERMISSION_DENIED)
			refusals++;
		else if (rc != CODE_OK) /* the storage is down, and each further request could take a whole timeout */
			return refusals == 0 ? rc : CODE_PERMISSION_DENIED;
	}
	if (refusals > 0)
		return CODE_PERMISSION_DENIED;
	for (size_t i = 0; i < catalog.n_orphans; i++)
		if (is_leftover(catalog.orphans[i].marker, retention))
			TRY(storage_delete(storage, catalog.orphans[i].marker, err));
	return CODE_OK;
}

enum code catalog_prune(struct storage *storage, const struct retention *retention, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *folder = arena_printf(arena, "%s/%s/", retention->trust_domain, retention->verified->cluster_id);
	struct retention ctx = *retention;
	enum code rc = may_delete(retention) ? delete_expired(storage, &ctx, err) : CODE_OK;

	if (rc == CODE_OK)
		return storage_sweep(storage, folder, is_leftover, &ctx, err);
	if (rc == CODE_PERMISSION_DENIED)
		storage_sweep(storage, folder, is_leftover, &ctx, &(struct err){ 0 });
	return rc;
}
