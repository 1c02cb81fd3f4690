/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CLUSTER_BACKUP_SOURCE_H
#define CMD_CLUSTER_BACKUP_SOURCE_H

#include "backup/catalog.h"
#include "cli/cli.h"

/* Gives a command access to the backups that a server's configuration describes. No server needs to run. */

struct backup_source_flags {
	const char *config, *name, *cluster; /* "" if not given */
	bool expand_env;
	const char *data_dir; /* replaces that of the file; NULL or "": not given */
	const char *settings; /* as in struct config_flags */
};

/* The rows of -config, -expandEnv, -name and -cluster, for the `member` of a command's options. */
#define BACKUP_SOURCE_FLAGS(options, member)                                                                           \
	FLAG_STRING(options, member.config, "config", "", "Path to the server's configuration file"),                  \
		FLAG_BOOL(options, member.expand_env, "expandEnv",                                                     \
			  "Expand environment variables ($NAME) in the configuration file"),                           \
		FLAG_STRING(options, member.name, "name", "",                                                          \
			    "Name of the backup block, if the configuration has several"),                             \
		FLAG_STRING(options, member.cluster, "cluster", "",                                                    \
			    "Use only the backups of the cluster with this ID")

/* Without -config, chooses the service's configuration if this machine has one. */
void backup_source_find_config(struct backup_source_flags *flags);

/* Loads -config, which is required, without its plugins (see config_plugins). From then on the process logs only
 * errors, to standard error. */
enum code backup_source_load(const struct backup_source_flags *flags, struct arena *arena, struct config *out,
			     struct err *err);

struct backup_source {
	const char *trust_domain;
	const struct config_backup *block;
	const char *cluster_id;  /* of -cluster, or NULL */
	struct storage *storage; /* valid only during the callback */
	struct catalog catalog;  /* in `arena` */
	struct arena *arena;
};

typedef enum code backup_source_fn(const struct backup_source *source, void *ctx, struct err *err);

/* Chooses the block by -name, lists its backups, and calls `fn` in a task of a private loop. The task's stack has
 * 64 KiB, and `fn` must not call a server. */
enum code backup_source_run(const struct backup_source_flags *flags, const struct config *config, struct arena *arena,
			    backup_source_fn *fn, void *ctx, struct err *err);

/* The same for a destination that no configuration describes. `trust_domain` and `cluster_id` may be empty if the
 * destination leaves no choice. The backups of a restored cluster hide those of its predecessors. */
struct backup_destination {
	struct config_backup block;
	const char *trust_domain, *cluster_id;
};
enum code backup_source_run_at(const struct backup_destination *destination, struct arena *arena, backup_source_fn *fn,
			       void *ctx, struct err *err);

/* Warns on standard error if the catalog has a backup that was taken after `latest`, which is one of its entries. */
void backup_source_warn_skipped(const struct catalog *catalog, const struct catalog_entry *latest, struct arena *arena);

/* catalog_latest, with the location in its errors. It warns on standard error of later backups that it ignores. */
enum code backup_source_latest(const struct backup_source *source, const struct catalog_entry **out, struct err *err);

/* The folder that was listed, for people. */
const char *backup_source_location(const struct backup_source *source);

#endif
