/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CLUSTER_SNAPSHOT_H
#define CMD_CLUSTER_SNAPSHOT_H

#include "cli/cli.h"
#include "store/snapshot.h"

#include <stdio.h>

/* What the commands about snapshots share. */

/* The file `path` is made from what a node sends: whole, verified and synced before it gets its name. */
enum code snapshot_fetch(struct cli *cli, const char *path, struct snapshot_about *out, struct err *err);
/* The same into a file that goes with this process. */
enum code snapshot_fetch_unnamed(struct cli *cli, const char **path, struct snapshot_about *out, struct err *err);
/* Creates a temporary file without a name. `path` leads to the file while it is open. */
enum code snapshot_open_unnamed(struct arena *arena, FILE **file, const char **path, struct err *err);
/* snapshot_verify, with a progress line. */
enum code snapshot_check(struct cli *cli, const char *path, struct snapshot_about *out, struct err *err);

void snapshot_print(const struct cli *cli, FILE *out, const char *path, const struct snapshot_about *about);
const char *snapshot_digest_hex(const struct snapshot_about *about, struct arena *arena);

/* Runs `work` on the snapshot that the user has named. If that is "-", a pipe or compressed with gzip, `path` leads to
 * a plain copy. Errors show `name`. */
typedef enum code snapshot_work(struct cli *cli, const void *options, const char *path, const char *name,
				struct err *err);
enum code snapshot_with_input(struct cli *cli, const char *command, snapshot_work *work, const void *options,
			      struct err *err);

#endif
