/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BACKUP_TAKE_H
#define BACKUP_TAKE_H

#include "backup/catalog.h"
#include "backup/record.h"
#include "server/server.h"

/* The two steps of one backup. The first uses the server, and the second only the configuration and the destination.
 * Both block, and run in a task as backup/storage.h describes. Neither fills the disk of data_dir. */

/* The state and the keys of one moment. Set the first four members. */
struct capture {
	const struct config *config;
	const struct config_backup *block;
	const atomic_bool *cancelled;
	struct arena *arena;

	int fd; /* of the snapshot file, which has no name; valid if `about.head` is set */
	struct snapshot_about about;
	struct validity validity;
	struct strings members; /* their names */
	uint32_t branch;        /* backup/catalog.h */
	bool has_keys;
	struct key_table keys; /* with `key_process`, only their public halves */
	struct key_backup *key_process;
};
void capture_done(struct capture *capture);
#define OWN_CAPTURE __attribute__((cleanup(capture_done))) struct capture

/* Takes a verified snapshot, and copies the keys if the block includes them. The keys match the snapshot. */
enum code capture_take(struct capture *capture, const struct server *server, struct key_manager *keys, struct err *err);

/* Writes the backup file and its marker, verifies the file, and checks that a listing shows it. If only that check
 * fails, the file stays. Sets *warning if the destination has a rival history, so that `latest` ignores this one. */
enum code capture_store(const struct capture *capture, struct storage *storage, const struct catalog_entry *entry,
			struct archive_sum *sum, const char **warning, struct err *err);

/* The block's recipients, in the arena. Errors name the block. */
enum code backup_recipients(const struct config_backup *block, struct arena *arena, struct age_recipients *out,
			    struct err *err);

#endif
