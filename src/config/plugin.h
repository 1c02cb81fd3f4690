/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CONFIG_PLUGIN_H
#define CONFIG_PLUGIN_H

#include "base/gotext.h"
#include "config/option.h"

/* What a plugin tells of itself: a block of plugins {} in the file, with keys of its own in plugin_data. Its file defines one
 * struct plugin; src/plugins.c, the table of all, has a row for it. */

struct finding;
struct raw_config;

struct decoder {
	struct arena *arena;
	struct finding *findings, **tail;
};

/* What the checks of one configuration share. A plugin's needs the arena, which lives as long as `out`, and `out`: the trust
 * domain, and the field that its outcome goes to. */
struct check {
	struct arena *arena;
	struct config *out;
	struct config_notes *notes;
	const struct raw_config *raw;
	struct decoder decoder;   /* for what is read late: profiles, plugins */
	size_t n_federates_with;  /* blocks of raw, after equal labels have been joined */
	bool log_source_location; /* the flag */
	bool joins;               /* a cluster that has its trust domain already */
	bool is_from_setup;       /* `init` or `join` wrote the file; it may have been edited since */
};

/* `data` is the struct of the plugin's keys, in the arena. What is empty in the file is as if it were not there: NULL, unless the
 * key has an initial value. Opens no file. */
typedef enum code plugin_check_fn(struct check *c, void *data, struct err *err);

struct plugin {
	const char *type, *name; /* no name: all of the type that have no row of their own */
	bool external;           /* those of the type with plugin_cmd, or found as programs, and no others; the check gets their struct config_plugin and tells errors whole */
	struct section keys;     /* of plugin_data: size and options; no options: there must be no data */
	plugin_check_fn *check;  /* NULL: this server does not have it */
	const char *remark;      /* ...and what that means */
	bool refused;            /* ...it is an error; else a WARN line */
};

extern const struct plugin *const plugin_table[]; /* ended by NULL */

/* The row of one that is not built in, and without which more would be trusted or allowed, or keys would lie elsewhere: nothing starts. */
#define LACKS(type_, name_, remark_)                                                                                   \
	&(const struct plugin)                                                                                         \
	{                                                                                                              \
		.type = (type_), .name = (name_), .remark = (remark_), .refused = true                                 \
	}
#define BUILD_IT "install it as an external plugin (docs/use/plugins.md)"

/* Defines the plugin that a row names: PLUGIN(keys_disk) = { "KeyManager", "disk", ... }; */
#define PLUGIN(row)                                                                                                    \
	extern const struct plugin plugin_##row;                                                                       \
	const struct plugin plugin_##row

/* What is wrong with the data of a plugin, in the shape that SPIRE tells it in. */
#define WRONG(err, text, ...)                                                                                          \
	err_set((err), CODE_INVALID_ARGUMENT,                                                                          \
		"rpc error: code = InvalidArgument desc = " text __VA_OPT__(, ) __VA_ARGS__)

/* A line for the log; the pairs are copied. */
void add_note(struct check *c, enum log_level level, const char *msg, const struct log_pair *pairs);
#define NOTE(c, level, msg, ...)                                                                                       \
	add_note((c), (level), (msg), (const struct log_pair[]){ __VA_ARGS__ __VA_OPT__(, ){ 0 } })

/* Whether the file has an unknown key in a plugin's data whose name contains `word`. */
bool plugin_has_unknown_key(const struct check *c, const char *type, const char *word);

/* Withdraws the refusal of an empty RESTRICTION, because another value makes it harmless. */
void allow_empty(struct decoder *d, const char *path);

/* "KEY is required", unless it has a value. */
enum code plugin_require(const char *value, const char *key, struct err *err);

#endif
