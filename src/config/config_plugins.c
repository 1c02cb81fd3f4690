/* SPDX-License-Identifier: Apache-2.0 */
/* plugins {}: which are declared, which of them this server has (src/plugins.c), and the data of those. SPIRE reads a
 * file in two steps, and so does this: config_load lists the plugins and refuses what it must not leave out; config_plugins counts
 * and configures. */
#include "config/config_raw.h"

#include "base/gotext.h"
#include "config/data_history.h"
#include "config/plugin_advice.h"
#include "config/plugin_release.h"
#include "config/unsupported.h"

#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <unistd.h>

static const struct plugin *find(const struct config_plugin *declared)
{
	for (size_t i = 0; plugin_table[i] != NULL; i++)
		if (strcmp(plugin_table[i]->type, declared->type) == 0 && plugin_table[i]->external == (declared->cmd != NULL) &&
		    (plugin_table[i]->name == NULL || strcmp(plugin_table[i]->name, declared->name) == 0))
			return plugin_table[i];
	return NULL;
}

bool is_plugin_type(const char *type)
{
	for (size_t i = 0; plugin_table[i] != NULL; i++)
		if (strcmp(plugin_table[i]->type, type) == 0)
			return true;
	return false;
}

/* --- what is declared */

struct list {
	struct check *c;
	struct config_plugin *items;
	size_t n;
};

bool config_has_plugin(const struct config_plugin *plugin)
{
	const struct plugin *row = find(plugin);

	return row != NULL && row->check != NULL;
}

static struct config_plugin *new_plugin(struct list *list)
{
	list->items = arena_grow(list->c->arena, list->items, list->n, sizeof *list->items);
	return &list->items[list->n++];
}

/* A block as HCL and JSON have it: what has more labels is a block in a block. */
static void put_body(struct buf *out, const struct hcl_item *item)
{
	for (size_t i = 1; i < item->n_keys; i++) {
		go_quote(out, item->keys[i].text);
		buf_puts(out, " { ");
	}
	buf_append(out, item->value->body.data, item->value->body.len);
	for (size_t i = 1; i < item->n_keys; i++)
		buf_puts(out, " }");
}

/* All blocks plugin_data among `items`, as they are written. JSON keeps its braces, by which it is known as such.
 * A block without items is no data, so that a plugin without the Config service accepts it. */
static const char *text_of_data(struct arena *arena, const struct hcl_item *items)
{
	OWN_BUF text = { 0 };
	bool json = false;

	for (const struct hcl_item *item = items; item != NULL; item = item->next) {
		if (strcasecmp(item->keys[0].text, "plugin_data") != 0 || item->value->kind != HCL_OBJECT ||
		    (item->n_keys == 1 && item->value->items == NULL))
			continue;
		json = item->value->json;
		if (text.len > 0)
			buf_put(&text, json ? ',' : '\n');
		put_body(&text, item);
	}
	if (text.len == 0)
		return NULL;
	return arena_printf(arena, json ? "{%s}" : "%s", buf_text(&text));
}

static enum code fill_external(struct check *c, const struct raw_plugin *raw, const struct hcl_item *items, struct config_plugin *out,
			       struct err *err)
{
	out->args = raw->plugin_args;
	out->checksum = raw->plugin_checksum;
	out->text = text_of_data(c->arena, items);
	return absolute_path(c->arena, out->cmd != NULL ? out->cmd : raw->plugin_cmd, &out->cmd, err);
}

static enum code fill_plugin(struct check *c, const struct raw_plugin *raw, const char *name, struct config_plugin *out,
			     struct err *err)
{
	if (raw->plugin_data.there && raw->plugin_data_file != NULL)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "failed to create plugin config for %s/%s: only one of "
			       "[plugin_data, plugin_data_file] can be used",
			       go_quoted(c->arena, out->type), go_quoted(c->arena, name));
	if (raw->plugin_data.literal != NULL)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "failed to decode plugins config: At %d:%d: plugins.%s.%s.plugin_data: expected a block, got %s",
			       raw->plugin_data.literal->pos.line, raw->plugin_data.literal->pos.column, out->type,
			       name, hcl_kind_name(raw->plugin_data.literal->kind));
	out->name = name;
	out->enabled = raw->enabled != TRI_FALSE;
	out->data = raw->plugin_data.items;
	out->data_file = raw->plugin_data_file;
	return CODE_OK;
}

/* Where deploy/plugins puts them if this program is in /usr/local/bin: in lib beside its bin. */
static const char *default_dir(struct arena *arena)
{
	char path[PATH_MAX];
	ssize_t len = readlink("/proc/self/exe", path, sizeof path);

	while (len > 0 && path[len - 1] != '/')
		len--;
	return len <= 0 ? "" : arena_printf(arena, "%.*s../lib/" NAME "/plugins", (int)len, path);
}

/* Nobody but root and this user can have put it there. */
static bool is_safe(const char *path)
{
	struct stat at;

	return stat(path, &at) == 0 && (at.st_uid == 0 || at.st_uid == geteuid()) && (at.st_mode & (S_IWGRP | S_IWOTH)) == 0;
}

/* A plugin of SPIRE's that is not built in here may be there as a program, by SPIRE's name (deploy/plugins): it is started as if
 * plugin_cmd named it. */
static void look_for_program(struct check *c, struct config_plugin *plugin)
{
	const char *named = c->raw->server.plugin_dir, *dir = named != NULL ? named : default_dir(c->arena), *of_type, *cmd;
	const struct plugin *here = find(plugin), *external;

	if ((here != NULL && here->check != NULL) || strchr(plugin->name, '/') != NULL)
		return;
	of_type = arena_printf(c->arena, "%s/%s%s", dir, c->out->agent != NULL ? "Agent" : "", plugin->type);
	cmd = arena_printf(c->arena, "%s/%s", of_type, plugin->name);
	if (access(cmd, X_OK) != 0)
		return;
	if (named == NULL && !(is_safe(dir) && is_safe(of_type) && is_safe(cmd))) {
		NOTE(c, LOG_WARN,
		     "Ignoring a plugin binary that users other than root and the current user can modify; fix its "
		     "owner and permissions, or set plugin_dir to use it anyway",
		     KV("path", cmd));
		return;
	}
	plugin->cmd = cmd;
	external = find(plugin);
	if (external == NULL || external->refused)
		plugin->cmd = NULL;
}

static void judge(struct check *c, const struct config_plugin *declared, struct hcl_pos pos)
{
	const struct plugin *plugin = find(declared);
	const char *key = arena_printf(c->arena, "plugins.%s %s", declared->type, go_quoted(c->arena, declared->name));

	if (!declared->enabled || strcmp(declared->type, "DataStore") == 0)
		return;
	if (plugin != NULL && plugin->refused)
		config_refuse_key(&c->decoder, key, plugin_advice(plugin->remark, c->arena), pos);
	else if (plugin != NULL && plugin->check == NULL)
		ignore(&c->decoder, key, plugin_advice(plugin->remark, c->arena), pos);
}

/* `item` begins with the name; more keys than that are keys of the plugin's block. */
static enum code add_plugin(struct list *list, const char *type, const struct hcl_item *item, struct err *err)
{
	struct hcl_item rest = { .keys = item->keys + 1, .n_keys = item->n_keys - 1, .value = item->value };
	const struct hcl_item *items = item->n_keys > 1 ? &rest : item->value->items;
	const char *name = item->keys[0].text;
	struct config_plugin *plugin;
	struct raw_plugin raw = { 0 };
	struct check *c = list->c;

	if (item->n_keys == 1 && item->value->kind != HCL_OBJECT && !item->value->null)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "failed to decode plugins config: At %d:%d: plugins.%s.%s: expected a block, got %s",
			       item->value->pos.line, item->value->pos.column, type, name,
			       hcl_kind_name(item->value->kind));
	if (decode_items(&c->decoder, &section_plugin, arena_printf(c->arena, "plugins.%s.%s", type, name), items, &raw,
			 err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "failed to decode plugins config");
	apply_initial(&section_plugin, &raw);
	plugin = new_plugin(list);
	plugin->type = type;
	TRY(fill_plugin(c, &raw, name, plugin, err));
	if (raw.plugin_cmd == NULL)
		look_for_program(c, plugin);
	if (raw.plugin_cmd != NULL || plugin->cmd != NULL)
		TRY(fill_external(c, &raw, items, plugin, err));
	if (!plugin->enabled || plugin->cmd == NULL)
		allow_empty(&c->decoder, arena_printf(c->arena, "plugins.%s.%s.plugin_checksum", type, name));
	judge(c, plugin, item->keys[0].pos);
	return CODE_OK;
}

/* KeyManager "disk" {..}, KeyManager { "disk" {..} } and KeyManager "disk" plugin_data {..} */
static enum code add_type(struct list *list, const struct hcl_item *item, struct err *err)
{
	const char *type = item->keys[0].text;
	struct hcl_item rest = { .keys = item->keys + 1, .n_keys = item->n_keys - 1, .value = item->value };

	if (item->n_keys > 1)
		return add_plugin(list, type, &rest, err);
	if (item->value->kind != HCL_OBJECT && !item->value->null)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "failed to decode plugins config: At %d:%d: plugins.%s: expected a block, got %s",
			       item->value->pos.line, item->value->pos.column, type, hcl_kind_name(item->value->kind));
	for (const struct hcl_item *at = item->value->items; at != NULL; at = at->next)
		TRY(add_plugin(list, type, at, err));
	return CODE_OK;
}

static int by_identity(const void *a, const void *b)
{
	const struct config_plugin *const *left = a, *const *right = b;
	int order = strcmp((*left)->type, (*right)->type);

	return order != 0 ? order : strcmp((*left)->name, (*right)->name);
}

static enum code check_unique(const struct list *list, struct err *err)
{
	const struct config_plugin **sorted = arena_alloc(list->c->arena, list->n * sizeof *sorted);

	for (size_t i = 0; i < list->n; i++)
		sorted[i] = &list->items[i];
	qsort(sorted, list->n, sizeof(struct config_plugin *), by_identity);
	for (size_t i = 1; i < list->n; i++)
		if (by_identity(&sorted[i - 1], &sorted[i]) == 0)
			return err_set(err, CODE_INVALID_ARGUMENT, "plugin %s/%s declared more than once",
				       go_quoted(list->c->arena, sorted[i]->type),
				       go_quoted(list->c->arena, sorted[i]->name));
	return CODE_OK;
}

enum code check_plugin_blocks(struct check *c, struct err *err)
{
	const struct raw_node *plugins = &c->raw->plugins;
	struct list list = { .c = c };

	if (plugins->literal != NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "At %d:%d: plugins: expected a block, got %s",
			       plugins->literal->pos.line, plugins->literal->pos.column,
			       hcl_kind_name(plugins->literal->kind));
	for (const struct hcl_item *item = plugins->items; item != NULL; item = item->next)
		TRY(add_type(&list, item, err));
	TRY(check_unique(&list, err));
	c->out->plugins = list.items;
	c->out->n_plugins = list.n;
	return CODE_OK;
}

/* --- their data */

enum code config_read_data(const struct config_plugin *plugin, struct arena *arena, const char **out, struct err *err)
{
	struct span text;

	if (read_config_file(plugin->data_file, false, arena, &text, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "failed to load plugin data");
	data_history_add(plugin->data_file, text);
	*out = arena_strndup(arena, (const char *)text.data, text.len);
	return plugin_release_check_keys(plugin, *out, err);
}

/* plugin_data, or what plugin_data_file holds. */
static enum code load_items(struct check *c, const struct config_plugin *plugin, const struct hcl_item **out,
			    struct err *err)
{
	struct hcl_value *root;
	struct span text;

	*out = plugin->data;
	if (plugin->data_file == NULL)
		return CODE_OK;
	if (read_config_file(plugin->data_file, false, c->arena, &text, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "failed to load plugin data");
	data_history_add(plugin->data_file, text);
	if (parse_config_text(c, plugin->data_file, text, &root, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "failed to load plugin data: %s", plugin->data_file);
	*out = root->items;
	return CODE_OK;
}

enum code plugin_require(const char *value, const char *key, struct err *err)
{
	return value != NULL ? CODE_OK : WRONG(err, "%s is required", key);
}

bool plugin_has_unknown_key(const struct check *c, const char *type, const char *word)
{
	const char *path = arena_printf(c->arena, "plugins.%s.", type);

	for (const struct finding *f = c->decoder.findings; f != NULL; f = f->next)
		if (f->kind == FINDING_UNREAD && strncmp(f->key, path, strlen(path)) == 0 &&
		    strcasestr(f->value, word) != NULL)
			return true;
	return false;
}

static enum code check_data(struct check *c, const struct config_plugin *declared, const struct plugin *plugin,
			    struct err *err)
{
	const char *path = arena_printf(c->arena, "plugins.%s.%s.plugin_data", declared->type, declared->name);
	void *data = arena_zalloc(c->arena, plugin->keys.size);
	const struct hcl_item *items;

	if (plugin->keys.options == NULL) {
		if (declared->data != NULL || declared->data_file != NULL)
			return err_set(err, CODE_INVALID_ARGUMENT, "no supported configuration interface found");
		return plugin->check(c, data, err);
	}
	TRY(load_items(c, declared, &items, err));
	if (decode_items(&c->decoder, &plugin->keys, path, items, data, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT,
				"rpc error: code = InvalidArgument desc = unable to decode configuration");
	TRY(check_refusals(c, err));
	apply_initial(&plugin->keys, data);
	return plugin->check(c, data, err) == CODE_OK ? CODE_OK : name_unknown_keys(c, path, err);
}

static enum code configure(struct check *c, const struct config_plugin *declared, struct err *err)
{
	const struct plugin *plugin = find(declared);
	const char *name = go_quoted(c->arena, declared->name);

	if (!is_plugin_type(declared->type))
		return err_set(err, CODE_INVALID_ARGUMENT, "unsupported plugin type %s",
			       go_quoted(c->arena, declared->type));
	if (!declared->enabled || (plugin != NULL && plugin->check == NULL))
		return CODE_OK;
	if (plugin == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "failed to load plugin %s: no built-in plugin %s for type %s", name, name,
			       go_quoted(c->arena, declared->type));
	if (plugin->external) {
		TRY(plugin_release_check_keys(declared, declared->text, err));
		return plugin->check(c, (void *)declared, err);
	}
	if (check_data(c, declared, plugin, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "failed to configure plugin %s", name);
	return CODE_OK;
}

/* --- DataStore: its errors are told as they are */

static enum code check_datastore(struct check *c, const struct config_plugin *declared, struct err *err)
{
	const struct plugin *plugin = find(&(struct config_plugin){ .type = "DataStore", .name = "sql" });
	const char *path = arena_printf(c->arena, "plugins.DataStore.%s.plugin_data", declared->name);
	void *data = arena_zalloc(c->arena, plugin->keys.size);
	const struct hcl_item *items;

	TRY(load_items(c, declared, &items, err));
	TRY(decode_items(&c->decoder, &plugin->keys, path, items, data, err));
	return plugin->check(c, data, err);
}

static enum code check_datastores(struct check *c, struct err *err)
{
	const struct config_plugin *plugin = NULL;

	for (size_t i = 0; i < c->out->n_plugins; i++) {
		if (strcmp(c->out->plugins[i].type, "DataStore") != 0)
			continue;
		if (plugin != NULL)
			return err_set(err, CODE_INVALID_ARGUMENT, "only one DataStore plugin is allowed");
		plugin = &c->out->plugins[i];
	}
	if (plugin == NULL)
		return CODE_OK; /* SPIRE's error; the state needs none here */
	/* sql_v2 has the same keys and the same schema. */
	if ((strcmp(plugin->name, "sql") != 0 && strcmp(plugin->name, "sql_v2") != 0) || plugin->cmd != NULL)
		return err_set(
			err, CODE_INVALID_ARGUMENT,
			"pluggability for the DataStore is deprecated; only the built-in \"sql\" plugin is supported");
	return check_datastore(c, plugin, err);
}

static size_t count(const struct config *config, const char *type)
{
	size_t n = 0;

	for (size_t i = 0; i < config->n_plugins; i++)
		n += config->plugins[i].enabled && strcmp(config->plugins[i].type, type) == 0;
	return n;
}

static enum code check_counts(const struct config *config, struct err *err)
{
	size_t keys = count(config, "KeyManager"), upstreams = count(config, "UpstreamAuthority");

	if (keys != 1)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "plugin type \"KeyManager\" constraint not satisfied: expected exactly 1 but got %zu",
			       keys);
	if (config->agent != NULL && count(config, "NodeAttestor") != 1)
		return err_set(err, CODE_INVALID_ARGUMENT, "plugin type \"NodeAttestor\" constraint not satisfied: expected exactly 1 but got %zu",
			       count(config, "NodeAttestor"));
	if (config->agent != NULL && count(config, "WorkloadAttestor") == 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "plugin type \"WorkloadAttestor\" constraint not satisfied: expected at least 1 but got 0");
	if (upstreams > 1)
		return err_set(
			err, CODE_INVALID_ARGUMENT,
			"plugin type \"UpstreamAuthority\" constraint not satisfied: expected at most 1 but got %zu",
			upstreams);
	return CODE_OK;
}

enum code config_plugins(struct config *config, struct arena *arena, struct config_notes *notes, struct err *err)
{
	struct check c = { .arena = arena, .out = config, .notes = notes };
	struct err unread = { 0 };

	if (err == NULL)
		err = &unread;
	*notes = (struct config_notes){ 0 };
	decoder_init(&c.decoder, arena);
	if (config->agent == NULL)
		TRY(check_datastores(&c, err));
	for (size_t i = 0; i < config->n_plugins; i++)
		if (config->agent != NULL || strcmp(config->plugins[i].type, "DataStore") != 0)
			TRY(configure(&c, &config->plugins[i], err));
	TRY(check_counts(config, err));
	return check_findings(&c, err);
}

enum code config_one_plugin(struct config *config, const char *type, const char *name, struct arena *arena,
			    struct err *err)
{
	struct check c = { .arena = arena, .out = config, .notes = &(struct config_notes){ 0 } };

	decoder_init(&c.decoder, arena);
	for (size_t i = 0; i < config->n_plugins; i++)
		if (strcmp(config->plugins[i].type, type) == 0 && strcmp(config->plugins[i].name, name) == 0)
			TRY(configure(&c, &config->plugins[i], err));
	return CODE_OK;
}
