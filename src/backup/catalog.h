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
 * other names are never listed or deleted. The functions that take a storage wait as backup/storage.h describes. */

struct catalog_entry {
	const char *key, *cluster_id, *node;
	int64_t taken_at;
	uint64_t revision, len;
	bool encrypted;
};

struct catalog {
	struct catalog_entry *entries; /* the oldest first */
	size_t n;
};

/* The entry for a new backup of this snapshot. Its `len` is 0. */
struct catalog_entry catalog_entry_for(const Pb__SnapshotHead *head, bool encrypted, struct arena *arena);

/* False if `key` is not exactly the key of a backup of that trust domain. `len` is 0. */
bool catalog_parse_key(const char *key, const char *trust_domain, struct arena *arena, struct catalog_entry *out);

/* Lists the backups of a trust domain. `cluster_id` may be NULL, for all clusters. */
enum code catalog_list(struct storage *storage, const char *trust_domain, const char *cluster_id, struct arena *arena,
		       struct catalog *out, struct err *err);

/* Chooses the backup that `latest` means. NOT_FOUND: there is none. FAILED_PRECONDITION: the catalog has several
 * cluster IDs; the text names each with the time of its newest backup, and the flag -cluster.
 *
 * A partitioned node writes new files of old state, so this takes each node's newest file and, among those within an
 * hour of the newest, the highest revision. Files dated in the future count only if there are no others. */
enum code catalog_latest(const struct catalog *catalog, int64_t now_s, const struct catalog_entry **out,
			 struct err *err);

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
 *   - files dated after the verified one, which count for neither rule;
 *   - the files of other members and other clusters, and those of former members for `keep_daily` days (at least one);
 *   - everything, if `keep` is INT64_MAX or the clock is not steady. */
void retention_decide(const struct retention *retention, const struct catalog *catalog, bool *expired);

/* Removes this node's interrupted uploads, and the backups that `retention` does not keep, in the folder of
 * retention->verified only. It logs each deletion, and continues after a refused one. The error is the first
 * failure. */
enum code catalog_prune(struct storage *storage, const struct retention *retention, struct err *err);

#endif
