/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BACKUP_CATALOG_H
#define BACKUP_CATALOG_H

#include "backup/storage.h"
#include "store/snapshot.h"

/* The backups in a storage: their names, the choice of the latest one, and retention. The key of a backup is
 *
 *   TRUST_DOMAIN/CLUSTER_ID/20261225T180000Z-NODE-rREVISION.tar.age       or .tar, if it is not encrypted
 *
 * A server without a cluster block is named "server". If it has no cluster ID, its node ID takes that place. Files with
 * other names are never listed or deleted. The functions that take a storage wait as backup/storage.h describes.
 *
 * `cluster recover` keeps the cluster ID, so one folder can hold several histories, whose revisions are not comparable.
 * From epoch 2 on, a small file KEY.epoch-EPOCH-BRANCH marks the history of each backup. The key itself cannot do that:
 * release 0.3.0 would overlook such a backup, or take it for a former member's and delete it. */

struct catalog_entry {
	const char *key, *cluster_id, *node;
	int64_t taken_at;
	uint64_t revision, len;
	bool encrypted;
	uint64_t epoch;     /* 0: unknown. Without a marker, a backup is from epoch 1 or from release 0.3.0. */
	uint32_t branch;    /* differs between recoveries that reached the same epoch from different members */
	const char *marker; /* the marker's key, or NULL */
};

struct catalog {
	struct catalog_entry *entries; /* the oldest first */
	size_t n;
	struct catalog_entry *orphans; /* markers without a backup */
	size_t n_orphans;
};

/* The entry for a new backup of this snapshot. Its `len` and `branch` are 0. */
struct catalog_entry catalog_entry_for(const Pb__SnapshotHead *head, bool encrypted, struct arena *arena);

/* False if `key` is not exactly the key of a backup of that trust domain. `len` is 0. */
bool catalog_parse_key(const char *key, const char *trust_domain, struct arena *arena, struct catalog_entry *out);

/* The same for the key of a marker. *out describes the marked backup. */
bool catalog_parse_marker(const char *key, const char *trust_domain, struct arena *arena, struct catalog_entry *out);

/* The reverse of those two. */
const char *catalog_key_of(const char *trust_domain, struct catalog_entry entry, bool of_marker, struct arena *arena);

/* Writes the marker of a backup. */
enum code catalog_mark(struct storage *storage, const struct catalog_entry *entry, struct err *err);

/* HISTORY_RIVAL: `entry` has a newer epoch than `reference`, or is from another branch of the same epoch. */
enum catalog_history { HISTORY_SAME, HISTORY_OLDER, HISTORY_RIVAL };
enum catalog_history catalog_history_of(const struct catalog_entry *entry, const struct catalog_entry *reference);

/* Lists the backups of a trust domain. `cluster_id` may be NULL, for all clusters. */
enum code catalog_list(struct storage *storage, const char *trust_domain, const char *cluster_id, struct arena *arena,
		       struct catalog *out, struct err *err);

/* The trust domains that have backups, sorted. */
enum code catalog_trust_domains(struct storage *storage, struct arena *arena, struct strings *out, struct err *err);

/* If one cluster was evidently restored from the others, removes their entries: all of its backups are later than
 * theirs, and it has a higher epoch. */
void catalog_keep_successor(struct catalog *catalog);

const struct catalog_entry *catalog_find(const struct catalog *catalog, const char *key); /* or NULL */

/* Chooses the backup that `latest` means. NOT_FOUND: there is none. FAILED_PRECONDITION: the catalog has several
 * cluster IDs, or two histories of which either may be the current one; the text names them, and says how to choose.
 *
 * Only the newest epoch counts. A partitioned node writes new files of old state, so this takes each node's newest file
 * and, among those within an hour of the newest, the highest revision. Files dated in the future count only if the
 * epoch has no others. */
enum code catalog_latest(const struct catalog *catalog, int64_t now_s, const struct catalog_entry **out,
			 struct err *err);

/* The file's name and its epoch, for messages. */
const char *catalog_describe(const struct catalog_entry *entry, struct arena *arena);

/* Whether the file is dated after `now_s`, by more than clocks usually differ. */
bool catalog_is_future(const struct catalog_entry *entry, int64_t now_s);

struct retention {
	const char *trust_domain;
	const struct catalog_entry *verified; /* the backup that this node has just written, which is never deleted */
	int64_t keep, keep_daily;             /* config/backup.h */
	struct strings members;               /* the names of the present members */
	bool clock_is_steady;                 /* false: delete no backup */
};

/* Sets expired[i] if catalog->entries[i] is to be deleted. This is a pure function. It keeps:
 *   - this node's newest `keep` files, and its last file of each of the newest `keep_daily` days (UTC) that have one;
 *     the files of older epochs count after those of the node's own epoch, whatever their dates;
 *   - files dated after the verified one, and files of a rival history, which count for neither rule;
 *   - the files of other members and other clusters, and those of former members for `keep_daily` days (at least one);
 *   - everything, if `keep` is INT64_MAX or the clock is not steady. */
void retention_decide(const struct retention *retention, const struct catalog *catalog, bool *expired);

/* Removes this node's interrupted uploads, and the backups that `retention` does not keep with their markers, in the
 * folder of retention->verified only. It logs each deletion, and continues after a refused one. The error is the first
 * failure. */
enum code catalog_prune(struct storage *storage, const struct retention *retention, struct err *err);

#endif
