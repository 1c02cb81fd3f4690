/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CLUSTER_SNAPSHOT_REBUILD_H
#define CMD_CLUSTER_SNAPSHOT_REBUILD_H

#include "cmd/cluster/snapshot_assess.h"

/* The offline form of `snapshot restore`, which builds a new single-node cluster in an empty data directory. */

struct rebuild_options {
	const char *data_dir, *as;
	bool dry_run, new_ca;
	const char *settings; /* checked; for DATA_DIR/settings */
	const char *record;   /* for DATA_DIR/REBUILD_RECORD; may be NULL */
};

#define REBUILD_RECORD "node/restored"
#define SERVICE_BACKUP_DIR "/var/backups/" NAME /* the only backup directory that the packaged unit can write */

/* For a restore with -config. Fails if a server uses the data directory, or if the directory has data or cannot be
 * written. Changes nothing. */
enum code snapshot_rebuild_check_target(const struct config *config, struct err *err);

/* With file->config, whose plugins must be loaded, restores the keys and the state, and refuses a restore that would
 * lock out agents. Without it, restores only the state, and only warns. */
enum code snapshot_rebuild(struct cli *cli, const struct rebuild_options *options, const struct snapshot_file *file,
			   struct err *err);

/* The same in two steps, without a report. The first step changes nothing. Its arguments must outlive the second. */
struct rebuild;
enum code snapshot_rebuild_check(struct cli *cli, const struct rebuild_options *options,
				 const struct snapshot_file *file, struct rebuild **out, struct err *err);
bool snapshot_rebuild_has_new_ca(const struct rebuild *rebuild); /* -newCA has overridden a refusal */
struct restored_agents snapshot_rebuild_agents(const struct rebuild *rebuild);
enum code snapshot_rebuild_write(struct rebuild *rebuild, struct err *err);

/* Offers the assessment the keys that the KeyManager of the file's configuration already has. */
enum code snapshot_find_keys(struct assessment *assessment, struct err *err);

/* Gives the file's keys to the configured KeyManager, as those of the assessment's node. */
enum code snapshot_restore_keys(const struct config *config, const struct assessment *assessment, struct err *err);

#endif
