/* SPDX-License-Identifier: Apache-2.0 */
/* Combines the shared settings with a node's file. Each unit (settings_keys.c) comes from only one of them, and the
 * file wins unless `init` or `join` wrote it. */
#include "config/settings_inside.h"

#include "base/file.h"
#include "base/path.h"
#include "base/string_list.h"
#include "config/hcl_flatten.h"

#include <string.h>
#include <unistd.h>

static void add_once(struct strings *list, const char *text, struct arena *arena)
{
	if (strings_have(list, text))
		return;
	ARENA_PUSH(arena, list->items, list->n, text);
}

/* --- the shareable part of a file --- */

struct file_settings {
	struct settings settings;
	struct strings units;    /* all that the file has, even if they cannot be shared */
	struct strings unshared; /* keys and blocks */
};

/* A list has a leaf for each element. */
static const struct hcl_value *join_list(const struct hcl_leaf *first, const struct hcl_leaf *last, struct arena *arena)
{
	struct hcl_value *list = arena_zalloc(arena, sizeof *list), **end = &list->first;

	list->kind = HCL_LIST;
	for (const struct hcl_leaf *leaf = first; leaf <= last; leaf++)
		if (leaf->value->kind != HCL_LIST) {
			*end = arena_memdup(arena, leaf->value, sizeof *leaf->value);
			end = &(*end)->next;
		}
	*end = NULL;
	return list;
}

/* Neither a disabled plugin nor the join tokens, which work without their plugin, need a shared setting. */
static bool is_needless(const struct hcl_leaf *leaf, const char *block)
{
	return strcmp(block, "plugins.NodeAttestor.join_token") == 0 ||
	       (strcmp(leaf->text, "false") == 0 && strcmp(strrchr(leaf->key, '.') ?: "", ".enabled") == 0);
}

/* A program in plugin_dir can have the name of a built-in plugin. */
static bool is_external_plugin(const struct config *config, const char *block, struct arena *arena)
{
	for (size_t i = 0; i < config->n_plugins; i++) {
		const struct config_plugin *at = &config->plugins[i];

		if (at->cmd != NULL && strcmp(block, arena_printf(arena, "plugins.%s.%s", at->type, at->name)) == 0)
			return true;
	}
	return false;
}

static struct file_settings read_file_settings(const struct config *config, struct arena *arena)
{
	const struct hcl_leaves leaves = hcl_flatten(config->tree, arena);
	struct file_settings out = { { arena } };
	struct strings dropped = { 0 };

	for (size_t i = 0; i < leaves.n; i++) {
		const struct hcl_leaf *first = &leaves.items[i], *last;
		const char *block;
		struct setting_key key;
		enum code rc = setting_key_resolve(first->key, arena, &key, NULL);

		while (i + 1 < leaves.n && strcmp(leaves.items[i + 1].key, first->key) == 0)
			i++;
		last = &leaves.items[i];
		if (key.unit == NULL || last->value->null) /* charts write null for what is absent */
			continue;
		add_once(&out.units, key.unit, arena);
		if (rc == CODE_OK)
			rc = settings_put(&out.settings, &key,
					  key.type == OPTION_STRINGS ? join_list(first, last, arena) : last->value,
					  NULL);
		block = key.n_parts >= 3 && strcmp(key.parts[0], "plugins") == 0
				? strings_join(arena, key.parts, 3, ".")
				: key.unit;
		key.runs_program |= is_external_plugin(config, block, arena);
		if (is_needless(last, block) || key.runs_program)
			add_once(&dropped, block, arena);
		if (key.runs_program && !is_needless(last, block))
			add_once(&out.unshared, block, arena);
		else if (rc != CODE_OK && last->value->kind == HCL_STRING)
			add_once(&out.unshared, first->key, arena);
	}
	for (size_t i = 0; i < dropped.n; i++)
		settings_unset(&out.settings, dropped.items[i]);
	return out;
}

struct strings settings_import(struct settings *settings, const struct config *config)
{
	struct file_settings file = read_file_settings(config, settings->arena);

	for (size_t i = 0; i < file.units.n; i++)
		if (!config->is_generated)
			settings_unset(settings, file.units.items[i]);
		else if (settings_have(settings, file.units.items[i]))
			settings_unset(&file.settings, file.units.items[i]);
	for (size_t i = 0; i < file.settings.n; i++)
		if (settings_set(settings, file.settings.items[i].key, file.settings.items[i].value, NULL) != CODE_OK)
			add_once(&file.unshared, file.settings.items[i].key, settings->arena);
	return file.unshared;
}

/* --- the shared settings as a parsed file --- */

static struct hcl_item *find_or_add(struct hcl_value *block, const char *name, struct arena *arena)
{
	struct hcl_item **item = &block->items;

	while (*item != NULL && strcmp((*item)->keys[0].text, name) != 0)
		item = &(*item)->next;
	if (*item != NULL)
		return *item;
	*item = arena_zalloc(arena, sizeof **item);
	(*item)->keys = arena_memdup(arena, &(struct hcl_key){ .text = name }, sizeof(struct hcl_key));
	(*item)->n_keys = 1;
	(*item)->value = arena_memdup(arena, &(struct hcl_value){ .kind = HCL_OBJECT }, sizeof(struct hcl_value));
	return *item;
}

static enum code add_to_tree(struct hcl_value *root, const struct setting_key *key, const char *value,
			     struct arena *arena, struct err *err)
{
	struct hcl_item *item = find_or_add(root, key->parts[0], arena);

	for (size_t i = 1; i < key->n_parts; i++)
		item = find_or_add(item->value, key->parts[i], arena);
	return key->type == OPTION_BLOCK ? CODE_OK : setting_parse_value(value, arena, &item->value, err);
}

static bool has_same_unit(const struct settings *a, const struct settings *b, const char *unit)
{
	struct setting_change *changes;
	size_t n = settings_compare(settings_text(a), settings_text(b), a->arena, &changes);

	while (n > 0 && !setting_key_is_within(changes[n - 1].key, unit))
		n--;
	return n == 0;
}

/* Removes what the file has. Of a generated file, only a single value yields, because a second one replaces it. */
static void yield_to_file(struct settings *shared, struct config *config, struct arena *arena)
{
	const struct file_settings file = read_file_settings(config, arena);

	for (size_t i = 0; i < file.units.n; i++) {
		const char *unit = file.units.items[i];
		struct setting_key key;

		if (!settings_have(shared, unit) || setting_key_resolve(unit, arena, &key, NULL) != CODE_OK ||
		    (config->is_generated && key.type < OPTION_STRINGS))
			continue;
		if (!config->is_generated && !has_same_unit(shared, &file.settings, unit))
			add_once(&config->overridden, unit, arena);
		settings_unset(shared, unit);
	}
}

/* --- loading --- */

const char *settings_path(const char *data_dir, struct arena *arena)
{
	return path_join(arena, data_dir, SETTINGS_FILE);
}

/* `validate` also runs as users who cannot look into the data directory. */
static enum code read_stored(const char *data_dir, struct arena *arena, const char **out, struct err *err)
{
	struct span text;

	*out = "";
	if (data_dir == NULL || data_dir[0] == '\0' || access(settings_path(data_dir, arena), F_OK) != 0)
		return CODE_OK;
	TRY(file_read(settings_path(data_dir, arena), arena, &text, err));
	*out = (const char *)text.data;
	return CODE_OK;
}

enum code settings_add_to_config(struct check *c, const char *text, struct raw_config *raw, struct err *err)
{
	struct hcl_value *root = arena_memdup(c->arena, &(struct hcl_value){ .kind = HCL_OBJECT }, sizeof *root);
	struct settings shared = { c->arena };

	if (text != NULL)
		TRY(settings_parse(&shared, text, err));
	else if (read_stored(raw->server.data_dir, c->arena, &text, err) != CODE_OK ||
		 settings_parse(&shared, text, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "cannot use the shared settings in %s",
				settings_path(raw->server.data_dir, c->arena));
	c->out->settings = settings_text(&shared);
	if (!raw->cluster.there) /* a single server must not become a node */
		settings_unset(&shared, "cluster");
	if (shared.n > 0)
		yield_to_file(&shared, c->out, c->arena);
	for (size_t i = 0; i < shared.n; i++) {
		struct setting_key key;

		TRY(setting_key_resolve(shared.items[i].key, c->arena, &key, err));
		TRY(add_to_tree(root, &key, shared.items[i].value, c->arena, err));
	}
	c->out->shared_tree = root;
	return decode_items(&c->decoder, &section_root, "", root->items, raw, err);
}
