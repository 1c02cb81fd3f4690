/* SPDX-License-Identifier: Apache-2.0 */
/* Property: a generated file has the same effect as a minimal file with its imported settings. The oracle is the
 * decoder of the configuration, which shares no code with the import. */
#include "base/rand.h"
#include "base/string_list.h"
#include "config/config_raw.h"
#include "config/generated.h"
#include "config/settings_inside.h"
#include "lib/load_config.h"

#include <ctype.h>

#define PICK(...)                                                                                                      \
	((const char *[]){ __VA_ARGS__ })[rand_u64() % (sizeof((const char *[]){ __VA_ARGS__ }) / sizeof(char *))]

static bool one_in(unsigned n)
{
	return rand_u64() % n == 0;
}

static const char *any_text(void)
{
	return PICK("a", "A", "a.b", "url", "a.url", "a.require.b", "a.org/id", "a\" = \"b", "a b", "${x}", "\\", "\n",
		    ".", "a.", "", "{}", "[1]", "a,b", "\xc3\xa4", "keep", "kube_config_file", "enabled", "spiffe://a");
}

/* --- generating --- */

static void write_section(struct buf *out, const char *path, const struct section *section);

static void write_list(struct buf *out)
{
	buf_puts(out, " = [");
	while (!one_in(3))
		buf_printf(out, "%s,", one_in(5) ? "7" : config_quote(arena, any_text()));
	buf_puts(out, "]\n");
}

static void write_labels(struct buf *out, const char *path, const struct section *section)
{
	struct strings used = { 0 };

	buf_puts(out, PICK(" {\n", " = {\n"));
	while (!one_in(3)) {
		const char *label = any_text();

		if (strings_have(&used, label))
			continue;
		ARENA_PUSH(arena, used.items, used.n, label);
		buf_puts(out, config_quote(arena, label));
		if (section != NULL)
			write_section(out, setting_labelled(path, label, arena), section);
		else
			write_list(out);
	}
	buf_puts(out, "}\n");
}

static void write_plugins(struct buf *out)
{
	buf_puts(out, " {\n");
	for (const struct plugin *const *row = plugin_table; *row != NULL; row++) {
		const char *path = arena_printf(arena, "plugins.%s.%s", (*row)->type, (*row)->name ?: "x");

		if (one_in(2) || setting_check_key(path, NULL) != CODE_OK || setting_is_needless(path))
			continue;
		buf_printf(out, "%s \"%s\" { %s plugin_data", (*row)->type, (*row)->name, PICK("", "enabled = true"));
		write_section(out, arena_printf(arena, "%s.plugin_data", path), &(*row)->keys);
		buf_puts(out, "}\n");
	}
	buf_puts(out, "}\n");
}

static void write_options(struct buf *out, const char *parent, const struct section *section)
{
	for (const struct option *option = section->options; option != NULL && option->key != NULL; option++) {
		const char *path = parent != NULL ? arena_printf(arena, "%s.%s", parent, option->key) : option->key;
		uint64_t times = option->type <= OPTION_STRINGS ? rand_u64() % 3 : !one_in(4);

		while (times-- > 0 && setting_check_key(path, NULL) == CODE_OK) {
			buf_printf(out, "%c%s", one_in(4) ? toupper(option->key[0]) : option->key[0], option->key + 1);
			if (option->type == OPTION_STRING)
				buf_printf(out, " = %s\n", config_quote(arena, any_text()));
			else if (option->type == OPTION_BOOL)
				buf_puts(out, PICK(" = true\n", " = false\n", " = \"TRUE\"\n"));
			else if (option->type < OPTION_STRINGS)
				buf_puts(out, PICK(" = 0\n", " = 0x1F\n", " = \"7\"\n"));
			else if (option->type == OPTION_STRINGS)
				write_list(out);
			else if (strcmp(path, "plugins") == 0)
				write_plugins(out);
			else if (option->type == OPTION_LABELLED || option->section == NULL)
				write_labels(out, path, option->section);
			else
				write_section(out, path, option->section);
		}
	}
}

static void write_section(struct buf *out, const char *path, const struct section *section)
{
	buf_puts(out, " {\n");
	write_options(out, path, section);
	buf_puts(out, "}\n");
}

/* --- what the decoder makes of it, as lines --- */

#define LINE(lines, ...) ARENA_PUSH(arena, (lines)->items, (lines)->n, arena_printf(arena, __VA_ARGS__))

static void dump(struct strings *lines, const char *parent, const struct section *section, const char *target);

static void decode_and_dump(struct strings *lines, const char *path, const struct section *section,
			    const struct hcl_item *items)
{
	char *target = arena_zalloc(arena, section->size + 1);
	struct decoder decoder;

	decoder_init(&decoder, arena);
	CHECK_CODE(decode_items(&decoder, section, "", items, target, &err), CODE_OK);
	dump(lines, path, section, target);
}

static void dump_plugins(struct strings *lines, const struct raw_node *node)
{
	struct raw_config *raw = arena_zalloc(arena, sizeof *raw);
	struct check c = { .arena = arena, .raw = raw, .out = arena_zalloc(arena, sizeof config), .notes = &notes };

	raw->plugins = *node;
	decoder_init(&c.decoder, arena);
	CHECK_CODE(check_plugin_blocks(&c, &err), CODE_OK);
	for (size_t i = 0; i < c.out->n_plugins; i++) {
		const struct config_plugin *plugin = &c.out->plugins[i];

		LINE(lines, "plugin %s", plugin->name);
		for (const struct plugin *const *row = plugin_table; *row != NULL; row++)
			if (strcmp((*row)->type, plugin->type) == 0 && strcmp((*row)->name ?: "", plugin->name) == 0)
				decode_and_dump(lines, plugin->name, &(*row)->keys, plugin->data);
	}
}

static void dump_map(struct strings *lines, const char *path, const struct hcl_item *item)
{
	for (; item != NULL; item = item->next) {
		int n = 0;

		LINE(lines, "%s|%s", path, item->keys[0].text);
		for (const struct hcl_value *value = item->value->first; value != NULL; value = value->next)
			LINE(lines, "%s|%s[%d]=%s", path, item->keys[0].text, n++, value->text);
	}
}

static void dump_block(struct strings *lines, const char *path, const struct option *option, const void *field)
{
	static const char containers[] =
		" |server |cluster |plugins |exchange |server|experimental |server|federation ";
	const struct raw_node *node = field;

	if (*(const bool *)field && strstr(containers, arena_printf(arena, " %s ", path)) == NULL)
		LINE(lines, "%s", path);
	if (option->type == OPTION_BLOCK)
		dump(lines, path, option->section, field);
	else if (option->section != NULL)
		decode_and_dump(lines, path, option->section, node->items);
	else if (strcmp(path, "|plugins") == 0)
		dump_plugins(lines, node);
	else
		dump_map(lines, path, node->items);
}

static void dump(struct strings *lines, const char *parent, const struct section *section, const char *target)
{
	for (const struct option *option = section->options; option != NULL && option->key != NULL; option++) {
		const char *path = arena_printf(arena, "%s|%s", parent, option->key);
		const void *field = target + option->offset;
		const struct strings *list = field;
		const struct blocks *blocks = field;

		if (option->type == OPTION_STRING)
			LINE(lines, "%s=%s", path, *(const char *const *)field ?: "(none)");
		else if (option->type < OPTION_STRINGS)
			LINE(lines, "%s=%lld", path,
			     option->type == OPTION_BOOL ? *(const enum tri *)field
							 : (long long)*(const int64_t *)field);
		else if (option->type == OPTION_STRINGS && list->items != NULL)
			LINE(lines, "%s=%zu:%s", path, list->n, strings_join(arena, list->items, list->n, "|"));
		else if (option->type == OPTION_BLOCK || option->type == OPTION_NODE)
			dump_block(lines, path, option, field);
		for (size_t i = 0; option->type == OPTION_LABELLED && i < blocks->n; i++) {
			const void *block = (const char *)blocks->items + i * option->section->size;

			dump(lines, arena_printf(arena, "%s|%s", path, ((const char *const *)block)[1]),
			     option->section, block);
		}
	}
}

static struct strings effect_of(const struct hcl_value *tree)
{
	struct strings lines = { 0 };

	decode_and_dump(&lines, "", &section_root, tree->items);
	strings_sort(lines.items, lines.n);
	return lines;
}

static const struct hcl_value *tree_of(const char *settings)
{
	struct raw_config *raw = arena_zalloc(arena, sizeof *raw);
	struct check c = { .arena = arena, .out = arena_zalloc(arena, sizeof config) };

	raw->cluster.there = true;
	decoder_init(&c.decoder, arena);
	CHECK_CODE(settings_add_to_config(&c, settings, raw, &err), CODE_OK);
	CHECK_STR(c.out->settings, settings);
	return c.out->shared_tree;
}

TEST(an_import_changes_nothing_in_effect)
{
	size_t quoted = 0;

	rand_use_seed(1);
	for (int round = 0; round < 300; round++) {
		struct strings before, after;
		struct settings settings;
		struct hcl_value *tree;
		OWN_BUF file = { 0 };

		arena_free(arena);
		settings = (struct settings){ arena = arena_new() };
		write_options(&file, NULL, &section_root);
		CHECK_CODE(hcl_parse(buf_text(&file), file.len, arena, &tree, &err), CODE_OK);
		config = (struct config){ .tree = tree };
		CHECK_NUM(settings_import(&settings, &config, false).n, 0);
		before = effect_of(tree);
		after = effect_of(tree_of(settings_text(&settings)));
		for (size_t i = 0; i < before.n && i < after.n; i++)
			CHECK_STR(after.items[i], before.items[i]);
		CHECK_NUM(after.n, before.n);
		while (settings.n > 0) { /* each key, as `settings show` prints it, names only itself */
			quoted += setting_needs_quotes(settings.items[0].key);
			CHECK_NUM(settings_unset(&settings, settings.items[0].key), 1);
		}
	}
	CHECK(quoted > 1000);
}
