/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CLUSTER_SNAPSHOT_INPUT_H
#define CMD_CLUSTER_SNAPSHOT_INPUT_H

#include "cmd/cluster/backup_source.h"
#include "cmd/cluster/snapshot.h"

/* Opens the snapshot or backup that a command line names: a file, a pipe, "-", `latest`, a location that
 * `snapshot list` has printed, or a directory for its latest backup. backup/archive.h has the formats. */

struct snapshot_input_flags {
	const char *identity, *keys;
	struct backup_source_flags source;
};

/* For options with a member `input`. */
#define SNAPSHOT_INPUT_FLAGS(options)                                                                                  \
	FLAG_STRING(options, input.identity, "identity", "",                                                           \
		    "File with the age private key that decrypts the backup; - reads it from standard input"),         \
		FLAG_STRING(options, input.keys, "keys", "",                                                           \
			    "The keys.json that belongs to the snapshot, if the file does not include the keys"),      \
		BACKUP_SOURCE_FLAGS(options, input.source)

struct snapshot_input {
	const char *command; /* for usage errors */
	const struct snapshot_input_flags *flags;
	const char *near;      /* see snapshot_open_unnamed */
	struct config *config; /* set by snapshot_input_configure; NULL without -config */
	const char *name;      /* of the input; also set by snapshot_input_configure */
	const struct backup_destination *destination; /* has the backup `name`; NULL: `config` says where it is */
};

#define SNAPSHOT_LATEST "latest"
bool snapshot_input_needs_config(const char *name); /* it names a backup at a destination */

/* Checks the command line, and loads the file of -config. Of its plugins, only the KeyManager and the UpstreamAuthority
 * are loaded, because the others may name files that this machine lacks. */
enum code snapshot_input_configure(struct cli *cli, struct snapshot_input *input, struct err *err);

enum code snapshot_input_load_config(const struct backup_source_flags *flags, struct arena *arena, struct config *out,
				     struct err *err);

/* After snapshot_input_configure: verifies the input, and runs `work` on it. The keys are those of -keys, or else those
 * of the backup. Errors show the user's name for the file in place of a temporary path. */
typedef enum code snapshot_work(struct cli *cli, const void *options, const struct snapshot_file *file,
				struct err *err);
enum code snapshot_with_input(struct cli *cli, const struct snapshot_input *input, snapshot_work *work,
			      const void *options, struct err *err);

#endif
