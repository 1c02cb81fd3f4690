/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the shareable blocks of a configuration file as settings. The rules are those of config_decode.c: a repeated
 * key replaces a value, but continues a list or a block. */
#include "config/settings_inside.h"

#include <string.h>
#include <strings.h>

#define JOIN_TOKEN "plugins.NodeAttestor.join_token"

enum { NAMES_MAX = 16, PLUGIN_NAMES = 3 }; /* as in plugins.NodeAttestor.x509pop */

struct reader {
	const struct config *config;
	bool for_restore;
	struct arena *arena;
	const char *names[NAMES_MAX];
	size_t n_read; /* values and withheld blocks */
	struct file_settings out;
};

static bool is_in_plugin(const struct setting_key *key)
{
	return key->unit > 0 && key->names.n >= PLUGIN_NAMES && strcmp(key->names.items[0], "plugins") == 0;
}

/* A program in plugin_dir can have the name of a built-in plugin. */
static bool is_external_plugin(const struct config *config, const struct setting_key *key)
{
	for (size_t i = 0; i < config->n_plugins; i++)
		if (config->plugins[i].cmd != NULL && strcmp(config->plugins[i].type, key->names.items[1]) == 0 &&
		    strcmp(config->plugins[i].name, key->names.items[2]) == 0)
			return true;
	return false;
}

static void add_unit(struct reader *r, const struct setting_key *key, int line)
{
	const char *unit = setting_key_of_names(key->names.items, key->unit, r->arena).text;

	settings_insert(&r->out.units, (struct shared_setting){ unit, "", line });
}

static void withhold(struct reader *r, const struct setting_key *key, const char *mark, int line)
{
	const char *block =
		setting_key_of_names(key->names.items, is_in_plugin(key) ? PLUGIN_NAMES : key->unit, r->arena).text;

	add_unit(r, key, line);
	r->n_read++;
	if (strcmp(mark, SETTING_DISABLED) == 0 || settings_find(&r->out.withheld, block) == NULL)
		settings_insert(&r->out.withheld, (struct shared_setting){ block, mark, line });
}

static void put(struct reader *r, const struct setting_key *key, const char *value, int line)
{
	const struct shared_setting *old = settings_find(&r->out.values, key->text);

	if (key->type == OPTION_STRINGS && old != NULL && strcmp(old->value, "[]") != 0)
		value = arena_printf(r->arena, "%.*s%s%s", (int)strlen(old->value) - 1, old->value,
				     value[1] == ']' ? "" : ", ", value + 1);
	settings_insert(&r->out.values, (struct shared_setting){ key->text, value, line, key->names });
	r->n_read++;
}

/* Anything in a unit, except a known block with items. */
static void read_leaf(struct reader *r, const struct setting_key *key, const struct hcl_value *value, int line)
{
	const char *text = NULL;

	add_unit(r, key, line);
	if (is_in_plugin(key) && key->names.n == PLUGIN_NAMES + 1 &&
	    strcasecmp(key->names.items[PLUGIN_NAMES], "enabled") == 0) {
		if (value->kind < HCL_LIST && strcasecmp(value->text, "false") == 0)
			withhold(r, key, SETTING_DISABLED, line);
	} else if (key->kind == SETTING_UNKNOWN || (key->kind == SETTING_SECRET && r->for_restore)) {
		if (value->kind != HCL_OBJECT || value->items != NULL)
			ARENA_PUSH(r->arena, r->out.unshared.items, r->out.unshared.n, key->text);
	} else if (key->kind == SETTING_SHAREABLE &&
		   setting_format_value(key, value, r->arena, &text, NULL) == CODE_OK) {
		put(r, key, text, line);
	} else {
		withhold(r, key, SETTING_NOT_SHOWN, line);
	}
}

static void read_item(struct reader *r, size_t depth, const struct hcl_item *item)
{
	const struct hcl_item inner = { item->keys + 1, item->n_keys - 1, item->value };
	const struct hcl_item *items = item->n_keys > 1 ? &inner : item->value->items;
	int line = item->keys[0].pos.line;
	size_t before = r->n_read;
	struct setting_key key;
	bool is_plugin;

	r->names[depth] = item->keys[0].text;
	key = setting_key_of_names(r->names, depth + 1, r->arena);
	is_plugin = is_in_plugin(&key) && key.names.n == PLUGIN_NAMES;
	if (is_plugin)
		add_unit(r, &key, line);
	if (is_plugin && (key.kind != SETTING_SHAREABLE || is_external_plugin(r->config, &key)))
		withhold(r, &key, SETTING_NOT_SHOWN, line);
	if (is_plugin || (items != NULL && key.type == OPTION_BLOCK && depth + 1 < NAMES_MAX &&
			  (key.kind == SETTING_SHAREABLE || key.kind == SETTING_LOCAL))) {
		for (; items != NULL; items = items->next)
			read_item(r, depth + 1, items);
		if (r->n_read == before && key.kind == SETTING_SHAREABLE) /* even an empty block can enable a feature */
			put(r, &key, "{}", line);
	} else if (key.unit > 0 && !item->value->null) { /* charts write null for what is absent */
		read_leaf(r, &key, item->value, line);
	}
}

bool setting_is_needless(const char *key)
{
	return strcmp(key, JOIN_TOKEN) == 0 || strncmp(key, JOIN_TOKEN ".", sizeof JOIN_TOKEN) == 0;
}

struct file_settings settings_read_file(const struct config *config, bool for_restore, struct arena *arena)
{
	struct reader r = { config, for_restore, arena, .out = { { arena }, { arena }, { arena } } };

	for (const struct hcl_item *item = config->tree != NULL ? config->tree->items : NULL; item != NULL;
	     item = item->next)
		read_item(&r, 0, item);
	settings_unset(&r.out.values, JOIN_TOKEN);
	for (size_t i = 0; i < r.out.withheld.n; i++) {
		const struct shared_setting *block = &r.out.withheld.items[i];

		settings_unset(&r.out.values, block->key);
		if (strcmp(block->value, SETTING_DISABLED) != 0 && !setting_is_needless(block->key))
			ARENA_PUSH(arena, r.out.unshared.items, r.out.unshared.n, block->key);
	}
	return r.out;
}

struct strings settings_import(struct settings *settings, const struct config *config, bool for_restore)
{
	struct file_settings file = settings_read_file(config, for_restore, settings->arena);
	struct settings all = settings_split(settings_text(settings), settings->arena);

	for (size_t i = 0; i < file.units.n; i++)
		settings_unset(&all, file.units.items[i].key);
	for (size_t i = 0; i < file.values.n; i++)
		settings_insert(&all, file.values.items[i]);
	if (for_restore && (all.n > SETTINGS_KEYS_MAX || strlen(settings_text(&all)) > SETTINGS_MAX))
		ARENA_PUSH(settings->arena, file.unshared.items, file.unshared.n,
			   "(its whole file, which is too large)");
	else
		*settings = all;
	return file.unshared;
}
