/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CLUSTER_SNAPSHOT_H
#define CMD_CLUSTER_SNAPSHOT_H

#include "backup/archive.h"
#include "backup/validity.h"
#include "base/io_source.h"
#include "cli/cli.h"

#include <stdio.h>

/* What the commands about snapshots share. */

/* A snapshot, and the file in which the user keeps it. */
struct snapshot_file {
	const char *name; /* of the user's file */
	const char *path; /* leads to the snapshot alone, which may be a temporary copy */
	struct snapshot_about about;
	struct snapshot_authorities authorities;
	struct archive archive;      /* the sum and the keys of the user's file */
	const struct config *config; /* of -config, or NULL */
	struct strings recipients;   /* the public keys of -identity */
};

/* The file `path` is made from what a node sends: whole, verified and synced before it gets its name. */
enum code snapshot_fetch(struct cli *cli, const char *path, struct snapshot_about *out, struct err *err);
/* The same into a file that goes with this process. */
enum code snapshot_fetch_unnamed(struct cli *cli, const char **path, struct snapshot_about *out, struct err *err);

/* Creates a temporary file without a name, which `path` leads to until the process exits. The file is in the first
 * place that can be written: the file system of `near` (which may be NULL, and need not exist), $TMPDIR, /var/tmp, /tmp
 * and memory. file->name describes that place for errors. */
enum code snapshot_open_unnamed(const char *near, struct arena *arena, struct io_file *file, const char **path,
				struct err *err);

/* Verifies file->path with a progress line, and fills in `about` and `authorities`. */
enum code snapshot_check(struct cli *cli, struct snapshot_file *file, struct err *err);
/* Reads the whole file. */
enum code snapshot_file_sum(const char *path, struct archive_sum *out, struct err *err);

/* Prints the summary and the assessment (snapshot_assess.h) as text or JSON, and warns on standard error. */
enum code snapshot_print(const struct cli *cli, FILE *out, const struct snapshot_file *file, struct err *err);
/* The summary alone: its `Key : value` lines, and the same as members of a JSON object, for J_RAW. */
void snapshot_print_summary(const struct snapshot_file *file, struct arena *arena, FILE *out);
const char *snapshot_json(const struct snapshot_file *file, struct arena *arena);
const char *snapshot_digest_hex(const struct snapshot_about *about, struct arena *arena);

#endif
