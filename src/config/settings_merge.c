/* SPDX-License-Identifier: Apache-2.0 */
/* Combines the shared settings with a node's file. Each unit (settings_keys.c) comes from only one of them, and the
 * file wins. */
#include "config/settings_inside.h"

#include "base/file.h"
#include "base/path.h"

#include <string.h>
#include <unistd.h>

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
	struct hcl_item *item = find_or_add(root, key->names.items[0], arena);

	for (size_t i = 1; i < key->names.n; i++)
		item = find_or_add(item->value, key->names.items[i], arena);
	return key->type == OPTION_BLOCK ? CODE_OK : setting_parse_value(value, arena, &item->value, err);
}

/* Removes what the file has. */
static void yield_to_file(struct settings *shared, const struct config *config)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct settings units = settings_read_file(config, false, arena).units;

	for (size_t i = 0; i < units.n; i++)
		settings_unset(shared, units.items[i].key);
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
		yield_to_file(&shared, c->out);
	c->out->applied_settings = settings_text(&shared);
	for (size_t i = 0; i < shared.n; i++) {
		struct setting_key key;

		TRY(setting_key_resolve(shared.items[i].key, c->arena, &key, err));
		TRY(add_to_tree(root, &key, shared.items[i].value, c->arena, err));
	}
	c->out->shared_tree = root;
	return decode_items(&c->decoder, &section_root, "", root->items, raw, err);
}
