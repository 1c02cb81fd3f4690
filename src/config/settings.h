/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CONFIG_SETTINGS_H
#define CONFIG_SETTINGS_H

#include "base/buf.h"
#include "config/config.h"

/* The shared settings: configuration that the cluster stores for all of its members (docs/operate/settings.md).
 * config_load adds them to the node's file. Only the keys of a fixed list can be shared, and none of them holds a
 * secret or names a program.
 *
 * The log, snapshots, peer messages and DATA_DIR/settings all have the same text, with one sorted line for each key:
 *
 *   "backup.local.recipients" = ["age1..."]
 *   "server.ca_ttl" = "48h" */

#define SETTINGS_FILE "settings"                           /* in data_dir: the settings with which the node starts */
#define SETTINGS_UPSTREAM_DIR "/var/lib/" NAME "-upstream" /* the server process cannot read the files in it */
#define SETTINGS_OLD_UPSTREAM_DIR "/etc/" NAME "/upstream" /* of releases up to 0.4.0 */
#define SETTINGS_APPROVED_FILE "approved-settings"         /* see keys/approval.h */
#define SETTINGS_ENVIRONMENT "/etc/" NAME "/server.env"

enum { SETTINGS_MAX = 512 << 10 /* bytes of the text */, SETTINGS_KEYS_MAX = 4096 };

struct shared_setting {
	const char *key;   /* "server.ca_ttl" */
	const char *value; /* as HCL: a string, a list of strings, or {} for an empty block */
};

/* Sorted by key. Begin with { arena }. */
struct settings {
	struct arena *arena;
	struct shared_setting *items;
	size_t n;
};

/* Adds the settings of `text`. Checks each of them like settings_set. */
enum code settings_parse(struct settings *settings, const char *text, struct err *err);
const char *settings_text(const struct settings *settings);
const char *settings_path(const char *data_dir, struct arena *arena);

/* These two check nothing, so their results are the same in every version. */
struct settings settings_split(const char *text, struct arena *arena);
struct setting_change {
	const char *key, *before, *after; /* NULL: not set */
};
size_t settings_compare(const char *before, const char *after, struct arena *arena, struct setting_change **out);

/* `value` is as a user types it: 48h, a,b or ["a", "b"] for a list, {} for an empty block. Checks the key and the type
 * of the value; config_load checks the rest. */
enum code settings_set(struct settings *settings, const char *key, const char *value, struct err *err);
/* Removes `key` and all keys below it, and returns their number. */
size_t settings_unset(struct settings *settings, const char *key);
/* The same for a user's key. A key that is not set is an error only if it cannot be shared. */
enum code settings_remove(struct settings *settings, const char *key, struct err *err);
void settings_unset_block(struct settings *settings, const char *key); /* the whole plugin or backup block of `key` */
bool settings_have(const struct settings *settings, const char *key);  /* `key`, or a key below it */
bool setting_key_is_within(const char *key, const char *block);        /* equal to `block`, or below it */

/* Replaces the UpstreamAuthority with the files that `upstreamauthority init` writes for a node. `directory` is
 * absolute. */
enum code settings_use_upstream(struct settings *settings, const char *directory, struct err *err);

/* Replaces the backup block `name`. `destination` is an absolute path, or s3://BUCKET/PREFIX. `region` and `endpoint`
 * belong to S3, and may be empty. */
struct backup_setting {
	const char *name, *destination, *region, *endpoint;
	struct strings recipients;
};
enum code settings_use_backup(struct settings *settings, const struct backup_setting *backup, struct err *err);

/* Adds the shareable settings of a configuration file, which replace those of the same block. Returns the keys and
 * plugins that belong to the shared settings, but cannot be shared. */
struct strings settings_import(struct settings *settings, const struct config *config);

#endif
