/* SPDX-License-Identifier: Apache-2.0 */
/* The names of backups, and the choice of the latest one. */
#include "backup/catalog.h"

#include "base/gotime.h"
#include "base/string_list.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define TIME_FORMAT "%Y%m%dT%H%M%SZ"
#define MARKER ".epoch-"

enum {
	TIME_LEN = sizeof "20261225T180000Z" - 1,
	NAME_MAX_LEN = 63,
	CLOCK_SKEW_S = 5 * 60,
	SAME_ROUND_S = 60 * 60,
	CLUSTERS_SHOWN = 10,
};

static const char *format_key(const char *trust_domain, const struct catalog_entry *entry, struct arena *arena)
{
	time_t taken_at = (time_t)entry->taken_at;
	char time[GO_TIME_MAX] = "";
	struct tm tm;

	if (gmtime_r(&taken_at, &tm) != NULL)
		strftime(time, sizeof time, TIME_FORMAT, &tm);
	return arena_printf(arena, "%s/%s/%s-%s-r%" PRIu64 ".tar%s", trust_domain, entry->cluster_id, time, entry->node,
			    entry->revision, entry->encrypted ? ".age" : "");
}

struct catalog_entry catalog_entry_for(const Pb__SnapshotHead *head, bool encrypted, struct arena *arena)
{
	struct catalog_entry entry = {
		.cluster_id = arena_strdup(arena, head->cluster_id[0] != '\0' ? head->cluster_id : head->node_id),
		.node = arena_strdup(arena, head->node[0] != '\0' ? head->node : "server"),
		.taken_at = head->taken_at,
		.revision = head->revision,
		.encrypted = encrypted,
		.epoch = head->epoch,
	};

	entry.key = format_key(head->trust_domain, &entry, arena);
	return entry;
}

static bool is_name(const char *text, size_t len)
{
	return len > 0 && len <= NAME_MAX_LEN && strspn(text, STORAGE_NAME_CHARACTERS) >= len;
}

/* A node name may contain "-r" and digits, so the time is read from the front and the revision from the back. */
bool catalog_parse_key(const char *key, const char *trust_domain, struct arena *arena, struct catalog_entry *out)
{
	size_t domain_len = strlen(trust_domain);
	struct catalog_entry entry = { 0 };
	const char *cluster, *slash, *node, *dash;
	struct tm tm = { 0 };
	char *extension;

	if (strncmp(key, trust_domain, domain_len) != 0 || key[domain_len] != '/')
		return false;
	cluster = key + domain_len + 1;
	slash = strchr(cluster, '/');
	if (slash == NULL || !is_name(cluster, (size_t)(slash - cluster)) || strlen(slash + 1) <= TIME_LEN ||
	    strptime(slash + 1, TIME_FORMAT, &tm) == NULL)
		return false;
	node = slash + 1 + TIME_LEN + 1;
	dash = strrchr(node, '-');
	if (dash == NULL || dash[1] != 'r' || !is_name(node, (size_t)(dash - node)))
		return false;
	entry.cluster_id = arena_strndup(arena, cluster, (size_t)(slash - cluster));
	entry.node = arena_strndup(arena, node, (size_t)(dash - node));
	entry.taken_at = timegm(&tm);
	entry.revision = strtoull(dash + 2, &extension, 10);
	entry.encrypted = strcmp(extension, ".tar.age") == 0;
	/* The comparison rejects every look-alike: February 30, leading zeros, an overflow, or another extension. */
	entry.key = format_key(trust_domain, &entry, arena);
	if (strcmp(entry.key, key) != 0)
		return false;
	*out = entry;
	return true;
}

/* --- histories --- */

static const char *format_marker(const struct catalog_entry *entry, struct arena *arena)
{
	return arena_printf(arena, "%s" MARKER "%" PRIu64 "-%08" PRIx32, entry->key, entry->epoch, entry->branch);
}

const char *catalog_key_of(const char *trust_domain, struct catalog_entry entry, bool of_marker, struct arena *arena)
{
	entry.key = format_key(trust_domain, &entry, arena);
	return of_marker ? format_marker(&entry, arena) : entry.key;
}

bool catalog_parse_marker(const char *key, const char *trust_domain, struct arena *arena, struct catalog_entry *out)
{
	const char *suffix = strrchr(key, '.');
	struct catalog_entry entry;
	char *end;

	if (suffix == NULL || strncmp(suffix, MARKER, strlen(MARKER)) != 0 ||
	    !catalog_parse_key(arena_strndup(arena, key, (size_t)(suffix - key)), trust_domain, arena, &entry))
		return false;
	entry.epoch = strtoull(suffix + strlen(MARKER), &end, 10);
	entry.branch = *end == '-' ? (uint32_t)strtoul(end + 1, NULL, 16) : 0;
	entry.marker = format_marker(&entry, arena);
	if (strcmp(entry.marker, key) != 0)
		return false;
	*out = entry;
	return true;
}

enum code catalog_mark(struct storage *storage, const struct catalog_entry *entry, struct err *err)
{
	static const char text[] =
		"The name of this file records the epoch of a backup. Keep the two files together.\n";
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(upload) upload = NULL;

	TRY(upload_begin(storage, format_marker(entry, arena), &upload, err));
	TRY(upload_write(upload, (struct span){ (const uint8_t *)text, strlen(text) }, err));
	return upload_commit(upload, err);
}

enum catalog_history catalog_history_of(const struct catalog_entry *entry, const struct catalog_entry *reference)
{
	if (entry->epoch <= 1 && reference->epoch <= 1)
		return HISTORY_SAME;
	if (entry->epoch < reference->epoch)
		return HISTORY_OLDER;
	return entry->epoch == reference->epoch && entry->branch == reference->branch ? HISTORY_SAME : HISTORY_RIVAL;
}

/* --- listing --- */

static int compare_age(const void *left, const void *right)
{
	const struct catalog_entry *a = left, *b = right;

	if (a->taken_at != b->taken_at)
		return a->taken_at < b->taken_at ? -1 : 1;
	if (a->revision != b->revision)
		return a->revision < b->revision ? -1 : 1;
	return strcmp(a->key, b->key);
}

static void add_marker(struct catalog *catalog, const struct catalog_entry *marked, struct arena *arena)
{
	struct catalog_entry *entry = bsearch(marked, catalog->entries, catalog->n, sizeof *entry, compare_age);
	uint64_t len = entry != NULL ? entry->len : 0;

	if (entry == NULL) {
		catalog->orphans = arena_grow(arena, catalog->orphans, catalog->n_orphans, sizeof *entry);
		entry = &catalog->orphans[catalog->n_orphans++];
	}
	*entry = *marked;
	entry->len = len;
}

enum code catalog_list(struct storage *storage, const char *trust_domain, const char *cluster_id, struct arena *arena,
		       struct catalog *out, struct err *err)
{
	OWN_STRUCT(arena) scratch = arena_new();
	const char *folder = arena_printf(scratch, "%s/", trust_domain);
	struct catalog_entry marked;
	struct stored_file *files;
	size_t n;

	if (cluster_id != NULL && !is_name(cluster_id, strlen(cluster_id)))
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "\"%.80s\" is not a cluster ID; `" NAME " snapshot list` shows the IDs", cluster_id);
	if (cluster_id != NULL)
		folder = arena_printf(scratch, "%s%s/", folder, cluster_id);
	TRY(storage_list(storage, folder, scratch, &files, &n, err));
	*out = (struct catalog){ arena_alloc(arena, n * sizeof *out->entries) };
	for (size_t i = 0; i < n; i++)
		if (strncmp(files[i].key, folder, strlen(folder)) == 0 &&
		    catalog_parse_key(files[i].key, trust_domain, arena, &out->entries[out->n]))
			out->entries[out->n++].len = files[i].len;
	qsort(out->entries, out->n, sizeof *out->entries, compare_age);
	for (size_t i = 0; i < n; i++)
		if (catalog_parse_marker(files[i].key, trust_domain, arena, &marked))
			add_marker(out, &marked, arena);
	return CODE_OK;
}

const struct catalog_entry *catalog_find(const struct catalog *catalog, const char *key)
{
	for (size_t i = 0; i < catalog->n; i++)
		if (strcmp(catalog->entries[i].key, key) == 0)
			return &catalog->entries[i];
	return NULL;
}

/* --- the latest backup --- */

bool catalog_is_future(const struct catalog_entry *entry, int64_t now_s)
{
	return entry->taken_at > now_s + CLOCK_SKEW_S;
}

/* Adds the name to the set. False if it was there already. */
static bool add_name(struct strings *set, const char *name, struct arena *arena)
{
	if (strings_have(set, name))
		return false;
	ARENA_PUSH(arena, set->items, set->n, name);
	return true;
}

enum code catalog_trust_domains(struct storage *storage, struct arena *arena, struct strings *out, struct err *err)
{
	OWN_STRUCT(arena) scratch = arena_new();
	struct catalog_entry entry;
	struct stored_file *files;
	size_t n;

	TRY(storage_list(storage, "", scratch, &files, &n, err));
	*out = (struct strings){ 0 };
	for (size_t i = 0; i < n; i++) {
		const char *name = arena_strndup(scratch, files[i].key, strcspn(files[i].key, "/"));

		if (!strings_have(out, name) && catalog_parse_key(files[i].key, name, scratch, &entry))
			add_name(out, arena_strdup(arena, name), arena);
	}
	if (out->n > 1)
		strings_sort(out->items, out->n);
	return CODE_OK;
}

void catalog_keep_successor(struct catalog *catalog)
{
	const struct catalog_entry *all = catalog->entries;
	size_t first = catalog->n;
	uint64_t epoch = UINT64_MAX; /* with which the last cluster began */

	for (; first > 0 && strcmp(all[first - 1].cluster_id, all[catalog->n - 1].cluster_id) == 0; first--)
		if (all[first - 1].epoch != 0 && all[first - 1].epoch < epoch)
			epoch = all[first - 1].epoch;
	for (size_t i = 0; i < first; i++)
		if (epoch == UINT64_MAX || all[i].epoch >= epoch ||
		    strcmp(all[i].cluster_id, all[first].cluster_id) == 0)
			return;
	catalog->entries += first;
	catalog->n -= first;
}

static enum code check_one_cluster(const struct catalog *catalog, struct arena *arena, struct err *err)
{
	struct strings clusters = { 0 };
	OWN_BUF text = { 0 };
	char time[GO_TIME_MAX];

	for (size_t i = catalog->n; i-- > 0 && clusters.n <= CLUSTERS_SHOWN;) {
		const struct catalog_entry *entry = &catalog->entries[i];

		if (!add_name(&clusters, entry->cluster_id, arena))
			continue;
		if (clusters.n > CLUSTERS_SHOWN)
			buf_puts(&text, ", and more");
		else
			buf_printf(&text, "%s%s (newest backup %s)", clusters.n == 1 ? "" : ", ", entry->cluster_id,
				   go_time_rfc3339(entry->taken_at, time));
	}
	if (clusters.n == 1)
		return CODE_OK;
	return err_set(err, CODE_FAILED_PRECONDITION,
		       "the backups belong to several clusters: %s; choose one with -cluster ID", buf_text(&text));
}

/* The latest backup in the history of `newest`, which is that history's last entry. */
static const struct catalog_entry *latest_of_history(const struct catalog *catalog, const struct catalog_entry *newest,
						     int64_t now_s, struct arena *arena)
{
	const struct catalog_entry *best = newest;
	struct strings nodes = { 0 };
	int64_t oldest_s;

	for (size_t i = 0; i < catalog->n && !catalog_is_future(&catalog->entries[i], now_s); i++)
		if (catalog_history_of(&catalog->entries[i], newest) == HISTORY_SAME)
			best = &catalog->entries[i];
	oldest_s = best->taken_at - SAME_ROUND_S;
	/* A node's older file never wins: it has a higher revision only if a restore has since discarded that state. */
	for (size_t i = (size_t)(best - catalog->entries) + 1; i-- > 0 && catalog->entries[i].taken_at >= oldest_s;) {
		const struct catalog_entry *entry = &catalog->entries[i];

		if (catalog_history_of(entry, newest) == HISTORY_SAME && add_name(&nodes, entry->node, arena) &&
		    entry->revision > best->revision)
			best = entry;
	}
	return best;
}

/* Whether `entry` may have the current state although it is not known to be in the history of `best`. A backup without
 * a marker can be from a discarded member, but also from a present member that runs release 0.3.0. */
static bool competes(const struct catalog_entry *entry, const struct catalog_entry *best, int64_t now_s)
{
	enum catalog_history history = catalog_history_of(entry, best);

	return history == HISTORY_RIVAL ||
	       (history == HISTORY_OLDER && entry->epoch == 0 && entry->taken_at > best->taken_at &&
		entry->revision > best->revision && !catalog_is_future(entry, now_s));
}

const char *catalog_describe(const struct catalog_entry *entry, struct arena *arena)
{
	const char *name = strrchr(entry->key, '/');

	return arena_printf(arena, "%s (%s)", name != NULL ? name + 1 : entry->key,
			    entry->epoch == 0 ? "epoch not recorded"
					      : arena_printf(arena, "epoch %" PRIu64, entry->epoch));
}

enum code catalog_latest(const struct catalog *catalog, int64_t now_s, const struct catalog_entry **out,
			 struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct catalog_entry *best = catalog->entries;

	if (catalog->n == 0)
		return err_set(err, CODE_NOT_FOUND, "there is no backup");
	TRY(check_one_cluster(catalog, arena, err));
	for (size_t i = 1; i < catalog->n; i++)
		if (catalog_history_of(&catalog->entries[i], best) != HISTORY_OLDER)
			best = &catalog->entries[i];
	best = latest_of_history(catalog, best, now_s, arena);
	for (size_t i = catalog->n; i-- > 0;)
		if (competes(&catalog->entries[i], best, now_s))
			return err_set(
				err, CODE_FAILED_PRECONDITION,
				"the backups may belong to two histories of the cluster, which end with %s and %s; "
				"in place of `latest`, pass the location of the newest backup whose node then "
				"belonged to the cluster that you kept (`" NAME " snapshot list` shows the locations)",
				catalog_describe(best, arena), catalog_describe(&catalog->entries[i], arena));
	*out = best;
	return CODE_OK;
}
