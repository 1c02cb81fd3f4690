/* SPDX-License-Identifier: Apache-2.0 */
#include "lib/config_page.h"

#include "base/arena.h"
#include "base/buf.h"
#include "config/plugin.h"
#include "lib/test.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#define PLUGINS "plugins."
#define ANY_PLUGIN "plugins.TYPE.NAME"
#define DOCS "docs/"

static const char legend[] =
	"\n"
	"## How to read the tables\n"
	"\n"
	"- Each table lists the keys of one block. The heading gives the block's path, with dots for nesting.\n"
	"- If the Default column is empty, the key is unset by default, or the description gives the default.\n"
	"- A labeled block has a name, as in `clusters \"demo\" { ... }`, and can occur once for each name.\n"
	"- **Ignored** marks a SPIRE key that is accepted but has no effect. Setting it logs a warning.\n"
	"- **Not supported** marks a SPIRE feature that Trefoil does not have. Setting it is an error.\n"
	"- A version in parentheses marks a key that SPIRE added after 1.13.\n";

struct row {
	const char *path, *block, *key; /* "server.ca_subject.country", "server.ca_subject", "country" */
	const char *cells;              /* the cells after the key */
	bool shown;
};

struct table {
	struct arena *arena;
	struct row rows[400];
	size_t n;
};

/* The text of the link is the title of the page. */
static void put_page_link(const char *name, int len, struct buf *out)
{
	char path[128], title[128];
	FILE *file;

	snprintf(path, sizeof path, DOCS "%.*s.md", len, name);
	file = fopen(path, "r");
	assert_non_null(file);
	do
		assert_non_null(fgets(title, sizeof title, file));
	while (strncmp(title, "# ", 2) != 0);
	fclose(file);
	buf_printf(out, "[%.*s](../%.*s.md)", (int)strcspn(title + 2, "\n"), title + 2, len, name);
}

/* If `text` starts with the path of a page, in backticks or not, appends a link and returns its length; else 0. */
static size_t put_link(const char *text, struct buf *out)
{
	size_t ticks = text[0] == '`';
	const char *name;
	int len;

	if (strncmp(text + ticks, DOCS, strlen(DOCS)) != 0)
		return 0;
	name = text + ticks + strlen(DOCS);
	len = (int)strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789-/");
	if (strncmp(name + len, ticks ? ".md`" : ".md", 3 + ticks) != 0)
		return 0;
	put_page_link(name, len, out);
	return strlen(DOCS) + (size_t)len + 3 + 2 * ticks;
}

/* Appends help text as a sentence in a table cell: links to pages, and escapes what Markdown would interpret. */
static void put_sentence(const char *text, struct buf *out)
{
	bool in_code = false;

	while (*text != '\0') {
		size_t linked = in_code ? 0 : put_link(text, out);

		text += linked;
		if (linked > 0)
			continue;
		in_code ^= *text == '`';
		if (*text == '|' || (!in_code && strchr("<*", *text) != NULL))
			buf_put(out, '\\');
		buf_put(out, *text++);
	}
	CHECK(!in_code);
	buf_put(out, '.');
}

static void add_row(const struct config_option *option, void *ctx)
{
	struct table *table = ctx;
	const char *dot = strrchr(option->path, '.');
	OWN_BUF cells = { 0 };

	/* The parser shares this block with bundle_endpoint, but its keys have no effect in federates_with. */
	if (strstr(option->path, "bundle_endpoint_profile.https_web.") != NULL ||
	    strstr(option->path, "bundle_endpoint_profile.https_spiffe.port") != NULL)
		return;
	buf_printf(&cells, "%s | ", strcmp(option->type, "labelled blocks") == 0 ? "labeled blocks" : option->type);
	if (option->initial != NULL)
		buf_printf(&cells, "`%s` ", option->initial);
	buf_puts(&cells, "| ");
	put_sentence(option->help, &cells);
	if (option->remark != NULL) {
		buf_printf(&cells, " **%s**: ", option->refused ? "Not supported" : "Ignored");
		put_sentence(option->remark, &cells);
	}
	CHECK(table->n < sizeof table->rows / sizeof table->rows[0]);
	table->rows[table->n++] = (struct row){
		.path = arena_strdup(table->arena, option->path),
		.block = dot == NULL ? "" : arena_strndup(table->arena, option->path, (size_t)(dot - option->path)),
		.key = arena_strdup(table->arena, dot == NULL ? option->path : dot + 1),
		.cells = arena_strdup(table->arena, buf_text(&cells)),
	};
}

static bool is_plugin_block(const char *block)
{
	return strncmp(block, PLUGINS, strlen(PLUGINS)) == 0;
}

/* The heading of "plugins.KeyManager.disk.plugin_data" is written as in a configuration file: KeyManager "disk". */
static const char *heading_of(struct arena *arena, const char *block)
{
	char type[64], name[64], rest[64] = "";

	if (block[0] == '\0')
		return "Top-level blocks";
	if (strcmp(block, ANY_PLUGIN) == 0)
		return "Keys of every plugin";
	if (!is_plugin_block(block))
		return block;
	CHECK(sscanf(block, PLUGINS "%63[^.].%63[^.].plugin_data.%63s", type, name, rest) >= 2);
	return arena_printf(arena, "%s \"%s\"%s%s", type, name, rest[0] == '\0' ? "" : ": ", rest);
}

static bool has_keys(const struct table *table, const char *block)
{
	for (size_t i = 0; i < table->n; i++)
		if (strcmp(table->rows[i].block, block) == 0)
			return true;
	return false;
}

/* Appends `name` as code, linked to the section of `block` if the page has one. */
static void put_name(const struct table *table, const char *name, const char *block, struct buf *out)
{
	if (strcmp(block, "plugins") != 0 && !has_keys(table, block)) {
		buf_printf(out, "`%s`", name);
		return;
	}
	buf_printf(out, "[`%s`](#", name);
	for (const char *at = heading_of(table->arena, block); *at != '\0'; at++)
		if (isalnum((unsigned char)*at) || strchr("_- ", *at) != NULL)
			buf_put(out, *at == ' ' ? '-' : tolower((unsigned char)*at));
	buf_put(out, ')');
}

static void put_built_in_plugins(const struct table *table, struct buf *out)
{
	buf_puts(out, "\n| Type | Built-in plugin |\n|---|---|\n");
	for (const struct plugin *const *at = plugin_table; *at != NULL; at++) {
		const struct plugin *plugin = *at;

		if (plugin->name == NULL || plugin->check == NULL)
			continue;
		buf_printf(out, "| %s | ", plugin->type);
		put_name(table, plugin->name,
			 arena_printf(table->arena, PLUGINS "%s.%s.plugin_data", plugin->type, plugin->name), out);
		buf_puts(out, " |\n");
	}
}

static void put_block(struct table *table, const char *block, struct buf *out)
{
	bool nested = strchr(block, '.') != NULL;

	buf_printf(out, "\n%s %s\n", nested ? "###" : "##", heading_of(table->arena, block));
	buf_puts(out, "\n| Key | Type | Default | Description |\n|---|---|---|---|\n");
	for (struct row *row = table->rows; row < table->rows + table->n; row++) {
		if (strcmp(row->block, block) != 0)
			continue;
		buf_puts(out, "| ");
		put_name(table, row->key, row->path, out);
		buf_printf(out, " | %s |\n", row->cells);
		row->shown = true;
	}
}

static void put_page(const struct config_page *page, struct buf *out)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct table *table = arena_zalloc(arena, sizeof *table);

	table->arena = arena;
	page->each_option(add_row, table);
	buf_printf(out, "<!-- Generated; do not edit. Run: RECORD=1 make MODE=asan UNIT=%s unit -->\n\n", page->unit);
	buf_puts(out, page->intro);
	buf_puts(out, legend);
	for (const struct row *row = table->rows; row < table->rows + table->n; row++) {
		if (row->shown)
			continue;
		if (strcmp(row->block, ANY_PLUGIN) == 0) {
			buf_printf(out, "\n## plugins\n\n%s", page->plugins);
			put_built_in_plugins(table, out);
		}
		put_block(table, row->block, out);
	}
}

void config_page_check(const struct config_page *page)
{
	static char was[1 << 17];
	bool record = getenv("RECORD") != NULL;
	OWN_BUF now = { 0 };
	FILE *file;

	put_page(page, &now);
	file = fopen(page->path, record ? "w" : "r");
	assert_non_null(file); /* tests run in the root of the tree */
	if (record)
		fwrite(now.data, 1, now.len, file);
	else
		was[fread(was, 1, sizeof was - 1, file)] = '\0';
	fclose(file);
	if (record)
		return;
	if (strcmp(was, buf_text(&now)) != 0)
		print_error("%s is out of date; run: RECORD=1 make MODE=asan UNIT=%s unit\n", page->path, page->unit);
	CHECK_NUM(strlen(was), now.len);
	CHECK_BYTES(was, now.data, now.len);
}
