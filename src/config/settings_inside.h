/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CONFIG_SETTINGS_INSIDE_H
#define CONFIG_SETTINGS_INSIDE_H

#include "config/config_raw.h"
#include "config/settings.h"

enum { SETTING_PARTS_MAX = 12 };

/* A key, as the tables of the configuration know it. */
struct setting_key {
	const char *text;                     /* in the tables' spelling */
	const char *parts[SETTING_PARTS_MAX]; /* a label is one part, even if it has dots */
	size_t n_parts;
	enum option_type type; /* OPTION_BLOCK for every kind of block */
	/* The key or block that comes either from the file or from the shared settings, but never from both. It is also
	 * set if the key is refused, and is NULL if the key belongs to no shareable block. */
	const char *unit;
	bool runs_program; /* the reason of a refusal */
};

/* settings_keys.c */
enum code setting_key_resolve(const char *key, struct arena *arena, struct setting_key *out, struct err *err);

/* settings.c */
enum code setting_parse_value(const char *text, struct arena *arena, struct hcl_value **out, struct err *err);
enum code settings_put(struct settings *settings, const struct setting_key *key, const struct hcl_value *value,
		       struct err *err);

/* settings_merge.c: after the file has been decoded into `raw`. `text` is config_flags.settings. */
enum code settings_add_to_config(struct check *c, const char *text, struct raw_config *raw, struct err *err);

#endif
