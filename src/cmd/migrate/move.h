/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_MIGRATE_MOVE_H
#define CMD_MIGRATE_MOVE_H

#include "cli/cli.h"
#include "takeover/succession.h"

/* What `import spire` and `export spire` share. Their options have these three members. */
#define MOVE_FLAGS(options)                                                                                            \
	CLI_OUTPUT_FLAG(options),                                                                                      \
		FLAG_STRING(options, config.config, "config", "", "Path to the server's configuration file"),          \
		FLAG_BOOL(options, config.expand_env, "expandEnv",                                                     \
			  "Expand environment variables in the configuration"),                                        \
		FLAG_STRING(options, config.data_dir, "dataDir", "", "Data directory; overrides data_dir"),            \
		FLAG_BOOL(options, without_keys, "without-keys", "Continue even if agents will not trust the new CA")

/* *refused names an unsupported setting, which keeps a server from starting but not the rows from moving; NULL: none.
 * `notes` gets what `validate` would log. Afterwards, this process has the time zone of the datastore. */
enum code move_load(const struct config_flags *flags, struct arena *arena, struct config *out, const char **refused,
		    struct config_notes *notes, struct err *err);

/* The name of its PostgreSQL or MySQL database, or "" if that is unknown. */
const char *move_database_name(const struct config *config, struct arena *arena);

/* The command that dumps its PostgreSQL or MySQL database, without the password. */
const char *move_dump_command(const struct config *config, struct arena *arena);

/* Prints a line of a report. */
void move_print(FILE *out, const char *label, const char *fmt, ...) __attribute__((format(printf, 3, 4)));
void move_print_signers(FILE *out, const char *label, const struct signers *signers, const char *place);
const char *move_signers_json(const struct signers *signers, struct arena *arena); /* a JSON object */

#endif
