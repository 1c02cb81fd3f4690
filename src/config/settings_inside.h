/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CONFIG_SETTINGS_INSIDE_H
#define CONFIG_SETTINGS_INSIDE_H

#include "config/config_raw.h"
#include "config/settings.h"

enum setting_kind {
	SETTING_SHAREABLE,
	SETTING_UNKNOWN, /* to the tables */
	SETTING_LOCAL,   /* it belongs to no shareable block */
	SETTING_PROGRAM, /* it can name a program */
	SETTING_SECRET,
	SETTING_INVALID, /* malformed, or too long */
};

/* A key, as the tables of the configuration know it. */
struct setting_key {
	const char *text;     /* the only form that is stored */
	struct strings names; /* in the tables' spelling. A label is one name, even if it has dots. */
	enum setting_kind kind;
	enum option_type type; /* OPTION_BLOCK for every kind of block */
	/* The unit is the key or block that comes either from the file or from the shared settings, but never from
	 * both. This is the number of its names, also for a key that is refused; 0: there is none. */
	size_t unit;
	unsigned traits;
	const char *if_empty; /* of a RESTRICTION */
};

/* settings_keys.c */
struct setting_key setting_key_of_text(const char *text, struct arena *arena);
struct setting_key setting_key_of_names(const char **names, size_t n, struct arena *arena);
/* setting_key_of_text, with an error unless the key is shareable. */
enum code setting_key_resolve(const char *text, struct arena *arena, struct setting_key *out, struct err *err);
bool setting_names_within(struct strings key, struct strings block);

/* settings.c */
enum code setting_parse_value(const char *text, struct arena *arena, struct hcl_value **out, struct err *err);
enum code setting_format_value(const struct setting_key *key, const struct hcl_value *value, struct arena *arena,
			       const char **out, struct err *err);
void settings_insert(struct settings *settings, struct shared_setting setting); /* or replace; checks nothing */
const struct shared_setting *settings_find(const struct settings *settings, const char *key);  /* or NULL */
const struct shared_setting *settings_below(const struct settings *settings, const char *key); /* the first one */

/* settings_file.c: what a configuration file says in shareable blocks */
struct file_settings {
	struct settings values;
	struct settings units;    /* all that the file has, even if they cannot be shared */
	struct settings withheld; /* blocks that are not in `values`; each has one of the two values below */
	struct strings unshared;  /* for the user: such blocks, and keys that the server ignores */
};
#define SETTING_DISABLED "(disabled)"
#define SETTING_NOT_SHOWN "(a block that cannot be shared)"
struct file_settings settings_read_file(const struct config *config, bool for_restore, struct arena *arena);
bool setting_is_needless(const char *key); /* join tokens work without their plugin */

/* settings_merge.c: after the file has been decoded into `raw`. `text` is config_flags.settings. */
enum code settings_add_to_config(struct check *c, const char *text, struct raw_config *raw, struct err *err);

#endif
