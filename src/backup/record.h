/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BACKUP_RECORD_H
#define BACKUP_RECORD_H

#include "backup/archive.h"
#include "backup/validity.h"

/* What a node remembers of its newest verified backup: data_dir/backup-NAME.json. The file is only a hint. If it is
 * missing or damaged, the node takes a new backup. */

enum { RECORD_KEY_MAX = 512 };

struct backup_record {
	uint64_t settings;    /* a sum of the settings that decide where a backup is and who can read it */
	uint64_t authorities; /* a sum of the authorities that the backup contains */
	int64_t taken_at_s;   /* 0: there is no backup */
	uint64_t revision;
	struct validity validity;
	struct archive_sum sum;
	bool has_keys, clock_was_steady;
	char key[RECORD_KEY_MAX]; /* backup/storage.h */
};

/* Returns an empty record unless the file describes a backup with these settings. */
struct backup_record backup_record_read(const char *data_dir, const char *name, uint64_t settings);
enum code backup_record_write(const char *data_dir, const char *name, const struct backup_record *record,
			      struct err *err);

#endif
