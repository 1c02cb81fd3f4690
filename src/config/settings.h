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
 *   "server.ca_ttl" = "48h"
 *
 * A key is a list of names, which its text joins with dots. If that text would be ambiguous, or would have other
 * characters than release 0.4.0 accepts, the labels in it are quoted: exchange.issuer.ci.require."a.org/id". */

#define SETTINGS_FILE "settings"                           /* in data_dir: the settings with which the node starts */
#define SETTINGS_UPSTREAM_DIR "/var/lib/" NAME "-upstream" /* the server process cannot read the files in it */
#define SETTINGS_OLD_UPSTREAM_DIR "/etc/" NAME "/upstream" /* of releases up to 0.4.0 */
#define SETTINGS_APPROVED_FILE "approved-settings"         /* see keys/approval.h */
#define SETTINGS_ENVIRONMENT "/etc/" NAME "/server.env"

/* False only if SETTINGS_UPSTREAM_DIR is empty or missing. It does not depend on key_file_path, which a shared setting
 * can spell in any way. Blocks. */
bool settings_has_protected_files(void);

enum { SETTINGS_MAX = 512 << 10 /* bytes of the text */, SETTINGS_KEYS_MAX = 4096 };
enum { CA_SUBJECT_MAX = 4096 }; /* bytes; RFC 5280 allows 64 characters for each value */

struct shared_setting {
	const char *key;   /* "server.ca_ttl" */
	const char *value; /* as HCL: a string, a list of strings, or {} for an empty block */
	int line;          /* in the configuration file; 0: the setting is not from there */
	struct strings names; /* a cache of the key's names */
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
/* Refuses an empty RESTRICTION (config/option.h), and a part of ca_subject above CA_SUBJECT_MAX. Call it only for a new
 * value, because stored settings must open. */
enum code settings_check_new_value(const struct settings *settings, const char *key, struct err *err);
/* Removes `key` and all keys below it, and returns their number. */
size_t settings_unset(struct settings *settings, const char *key);
bool settings_have(const struct settings *settings, const char *key);            /* `key`, or a key below it */
bool settings_differ_in(const char *before, const char *after, const char *key); /* likewise, for two texts */

enum code setting_check_key(const char *key, struct err *err);  /* whether the key or block can be shared */
const char *setting_unit(const char *key, struct arena *arena); /* such as the whole backup block; or else `key` */
const char *setting_labelled(const char *block, const char *label, struct arena *arena); /* the key of that label */
bool setting_needs_quotes(const char *key); /* release 0.4.0 cannot read this stored key */

enum setting_trait {
	SETTING_RELOADS = 1,  /* a reload applies it */
	SETTING_EXCHANGE = 2, /* likewise, if the server has started with a token exchange */
	SETTING_ATTESTOR = 4, /* likewise, if the server has started with the NodeAttestor oidc */
	SETTING_LIVE = SETTING_RELOADS | SETTING_EXCHANGE | SETTING_ATTESTOR,
	SETTING_ACCESS = 8, /* it decides who gets an identity, trust or rights */
};
unsigned setting_traits(const char *key);

/* The files that the settings name. `required`: those without which a node cannot sign, or else the others. */
struct strings settings_files(const char *text, bool required, struct arena *arena);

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

/* Adds the shareable settings of a configuration file, which replace those of the same block. A block with a secret or
 * a program is left out. Only `for_restore`, a backup block loses just its credentials. Returns what was left out. */
struct strings settings_import(struct settings *settings, const struct config *config, bool for_restore);

#endif
