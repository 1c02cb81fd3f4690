/* SPDX-License-Identifier: Apache-2.0 */
/* The list of shared settings and its text. Equal settings have equal texts, so callers compare texts. */
#include "config/settings_inside.h"

#include "base/path.h"
#include "base/span_text.h"
#include "base/string_list.h"
#include "config/generated.h"
#include "config/password.h"

#include <dirent.h>
#include <errno.h>
#include <fnmatch.h>
#include <string.h>
#include <strings.h>

#define UPSTREAM "plugins.UpstreamAuthority"
#define REFUSE(err, ...) err_set((err), CODE_INVALID_ARGUMENT, __VA_ARGS__)

/* --- values --- */

enum code setting_parse_value(const char *text, struct arena *arena, struct hcl_value **out, struct err *err)
{
	const char *line = arena_printf(arena, "value = %s", text);
	struct hcl_value *root;

	if (hcl_parse(line, strlen(line), arena, &root, &(struct err){ 0 }) != CODE_OK || root->items->next != NULL)
		return REFUSE(err, "the value is not valid HCL; write a list as a,b or as [\"a\", \"b\"]");
	*out = root->items->value;
	return CODE_OK;
}

/* An error never quotes the value, which may be a secret. */
static enum code format_scalar(const struct setting_key *key, const struct hcl_value *value, struct arena *arena,
			       const char **out, struct err *err)
{
	const char *text = value->text;
	int64_t number;

	if (value->kind == HCL_LIST || value->kind == HCL_OBJECT)
		return REFUSE(err, "%s takes %s", key->text,
			      key->type == OPTION_STRINGS ? "a list of strings" : "one value");
	if (config_text_has_secret(text))
		return REFUSE(err,
			      "the value of %s contains a private key or a password; the cluster stores no secrets",
			      key->text);
	if (key->type == OPTION_BOOL && strcasecmp(text, "true") != 0 && strcasecmp(text, "false") != 0)
		return REFUSE(err, "%s must be true or false", key->text);
	if ((key->type == OPTION_INT || key->type == OPTION_LIMIT) && go_parse_int(text, &number) != GO_INT_OK)
		return REFUSE(err, "%s must be a whole number", key->text);
	*out = config_quote(arena, text);
	return CODE_OK;
}

enum code setting_format_value(const struct setting_key *key, const struct hcl_value *value, struct arena *arena,
			       const char **out, struct err *err)
{
	OWN_BUF list = { 0 };

	if (key->type == OPTION_BLOCK) {
		*out = "{}";
		if (value->kind == HCL_OBJECT && value->items == NULL)
			return CODE_OK;
		if (strchr(key->names.items[key->names.n - 1], '.') != NULL) /* the label has taken a mistyped key */
			return REFUSE(
				err,
				"%s is not a key of the configuration; to add an empty block with this name, write {}",
				key->text);
		return REFUSE(err, "%s is a block; set the keys in it, or write {} for an empty block", key->text);
	}
	if (key->type != OPTION_STRINGS)
		return format_scalar(key, value, arena, out, err);
	if (value->kind != HCL_LIST)
		return REFUSE(err, "%s takes a list of strings", key->text);
	for (const struct hcl_value *element = value->first; element != NULL; element = element->next) {
		TRY(format_scalar(key, element, arena, out, err));
		buf_printf(&list, "%s%s", list.len > 0 ? ", " : "", *out);
	}
	*out = arena_printf(arena, "[%s]", buf_text(&list));
	return CODE_OK;
}

static struct hcl_value *new_value(enum hcl_kind kind, const char *text, struct arena *arena)
{
	return arena_memdup(arena, &(struct hcl_value){ .kind = kind, .text = text }, sizeof(struct hcl_value));
}

static struct hcl_value *split_list(const char *text, struct arena *arena)
{
	struct hcl_value *list = new_value(HCL_LIST, "", arena), **end = &list->first;
	char *rest = NULL;

	for (char *word = strtok_r(arena_strdup(arena, text), ",", &rest); word != NULL;
	     word = strtok_r(NULL, ",", &rest)) {
		for (size_t len = strlen(word); len > 0 && word[len - 1] == ' ';)
			word[--len] = '\0';
		*end = new_value(HCL_STRING, word + strspn(word, " "), arena);
		end = &(*end)->next;
	}
	return list;
}

/* --- the list --- */

/* The index of the first key that is not less than `key`. */
static size_t position_of(const struct settings *settings, const char *key)
{
	size_t low = 0, high = settings->n;

	while (low < high)
		if (strcmp(settings->items[(low + high) / 2].key, key) < 0)
			low = (low + high) / 2 + 1;
		else
			high = (low + high) / 2;
	return low;
}

const struct shared_setting *settings_find(const struct settings *settings, const char *key)
{
	size_t at = position_of(settings, key);

	return at < settings->n && strcmp(settings->items[at].key, key) == 0 ? &settings->items[at] : NULL;
}

void settings_insert(struct settings *settings, struct shared_setting setting)
{
	size_t at = position_of(settings, setting.key);

	if (settings_find(settings, setting.key) == NULL) {
		settings->items = arena_grow(settings->arena, settings->items, settings->n, sizeof *settings->items);
		memmove(&settings->items[at + 1], &settings->items[at], (settings->n++ - at) * sizeof *settings->items);
	}
	settings->items[at] = setting;
}

enum code settings_set(struct settings *settings, const char *key, const char *value, struct err *err)
{
	struct hcl_value *parsed = new_value(HCL_STRING, value, settings->arena);
	struct setting_key resolved;

	TRY(setting_key_resolve(key, settings->arena, &resolved, err));
	if (value[0] == '"' || strcmp(value, "{}") == 0 || (value[0] == '[' && resolved.type == OPTION_STRINGS)) {
		if (setting_parse_value(value, settings->arena, &parsed, err) != CODE_OK)
			return err_wrap(err, CODE_INVALID_ARGUMENT, "%s", key);
	} else if (resolved.type == OPTION_STRINGS) {
		parsed = split_list(value, settings->arena);
	}
	TRY(setting_format_value(&resolved, parsed, settings->arena, &value, err));
	if (settings->n >= SETTINGS_KEYS_MAX && settings_find(settings, resolved.text) == NULL)
		return REFUSE(err, "the shared settings are limited to %d keys", SETTINGS_KEYS_MAX);
	settings_insert(settings, (struct shared_setting){ resolved.text, value, .names = resolved.names });
	return CODE_OK;
}

enum code settings_check_new_value(const struct settings *settings, const char *key, struct err *err)
{
	const struct setting_key resolved = setting_key_of_text(key, settings->arena);
	const struct shared_setting *item = settings_find(settings, resolved.text);

	if (item == NULL)
		return CODE_OK;
	if (resolved.if_empty != NULL && (strcmp(item->value, "\"\"") == 0 || strcmp(item->value, "[]") == 0))
		return REFUSE(err, "%s" IS_EMPTY, resolved.text, resolved.if_empty);
	if (text_after(item->key, "server.ca_subject.") != NULL && strlen(item->value) > CA_SUBJECT_MAX)
		return REFUSE(err, "%s is limited to %d bytes, because each certificate contains it", item->key,
			      CA_SUBJECT_MAX);
	return CODE_OK;
}

static bool is_within(const struct settings *settings, size_t i, struct strings block)
{
	struct shared_setting *item = &settings->items[i];

	if (item->names.n == 0)
		item->names = setting_key_of_text(item->key, settings->arena).names;
	return setting_names_within(item->names, block);
}

size_t settings_unset(struct settings *settings, const char *key)
{
	const struct strings block = setting_key_of_text(key, settings->arena).names;
	size_t before = settings->n;

	settings->n = 0;
	for (size_t i = 0; i < before; i++)
		if (!is_within(settings, i, block))
			settings->items[settings->n++] = settings->items[i];
	return before - settings->n;
}

const struct shared_setting *settings_below(const struct settings *settings, const char *key)
{
	const struct strings block = setting_key_of_text(key, settings->arena).names;

	for (size_t i = 0; i < settings->n; i++)
		if (is_within(settings, i, block))
			return &settings->items[i];
	return NULL;
}

bool settings_have(const struct settings *settings, const char *key)
{
	return settings_below(settings, key) != NULL;
}

/* --- the text --- */

struct settings settings_split(const char *text, struct arena *arena)
{
	struct settings settings = { arena };
	char *rest = arena_strdup(arena, text);

	for (char *line = strsep(&rest, "\n"); line != NULL; line = strsep(&rest, "\n")) {
		char *end = line[0] == '"' ? strstr(line + 1, "\" = ") : NULL;

		if (line[0] == '\0')
			continue;
		settings.items = arena_grow(arena, settings.items, settings.n, sizeof *settings.items);
		settings.items[settings.n++] = (struct shared_setting){ end != NULL ? line + 1 : line, "" };
		if (end == NULL)
			continue;
		*end = '\0';
		settings.items[settings.n - 1].value = end + strlen("\" = ");
	}
	return settings;
}

enum code settings_parse(struct settings *settings, const char *text, struct err *err)
{
	struct settings lines;

	if (strlen(text) > SETTINGS_MAX)
		return REFUSE(err, "the shared settings are limited to %d bytes", SETTINGS_MAX);
	lines = settings_split(text, settings->arena);
	for (size_t i = 0; i < lines.n; i++)
		TRY(settings_set(settings, lines.items[i].key, lines.items[i].value, err));
	return CODE_OK;
}

const char *settings_text(const struct settings *settings)
{
	OWN_BUF text = { 0 };

	for (size_t i = 0; i < settings->n; i++)
		buf_printf(&text, "\"%s\" = %s\n", settings->items[i].key, settings->items[i].value);
	return arena_strdup(settings->arena, buf_text(&text));
}

size_t settings_compare(const char *before, const char *after, struct arena *arena, struct setting_change **out)
{
	const struct settings old = settings_split(before, arena), new = settings_split(after, arena);
	size_t n = 0;

	*out = arena_alloc(arena, (old.n + new.n) * sizeof **out);
	for (size_t i = 0, k = 0; i < old.n || k < new.n;) {
		int order = i == old.n ? 1 : k == new.n ? -1 : strcmp(old.items[i].key, new.items[k].key);

		if (order != 0 || strcmp(old.items[i].value, new.items[k].value) != 0)
			(*out)[n++] = (struct setting_change){ order <= 0 ? old.items[i].key : new.items[k].key,
							       order <= 0 ? old.items[i].value : NULL,
							       order >= 0 ? new.items[k].value : NULL };
		i += order <= 0;
		k += order >= 0;
	}
	return n;
}

bool settings_differ_in(const char *before, const char *after, const char *key)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct strings block = setting_key_of_text(key, arena).names;
	struct setting_change *changes;

	for (size_t i = 0, n = settings_compare(before, after, arena, &changes); i < n; i++)
		if (setting_names_within(setting_key_of_text(changes[i].key, arena).names, block))
			return true;
	return false;
}

struct strings settings_files(const char *text, bool required, struct arena *arena)
{
	const struct settings all = settings_split(text, arena);
	struct strings files = { 0 };

	for (size_t i = 0; i < all.n; i++) {
		const struct setting_key key = setting_key_of_text(all.items[i].key, arena);
		const char *pattern = key.type == OPTION_STRING ? "*_@(path|file)" : "*.plugin_data.ca_bundle_paths";
		struct hcl_value *value = NULL;

		if (fnmatch(pattern, key.text, FNM_EXTMATCH) != 0 ||
		    (fnmatch(UPSTREAM ".*", key.text, 0) == 0) != required ||
		    setting_parse_value(all.items[i].value, arena, &value, NULL) != CODE_OK)
			continue;
		for (value = value->kind == HCL_LIST ? value->first : value; value != NULL; value = value->next)
			if (value->kind == HCL_STRING && value->text[0] != '\0')
				ARENA_PUSH(arena, files.items, files.n, value->text);
	}
	files.n = strings_sort_unique(files.items, files.n);
	return files;
}

/* --- common blocks --- */

static enum code set_in(struct settings *settings, const char *block, const char *key, const char *text,
			struct err *err)
{
	if (text == NULL || text[0] == '\0')
		return CODE_OK;
	return settings_set(settings, arena_printf(settings->arena, "%s.%s", block, key),
			    config_quote(settings->arena, text), err);
}

enum code settings_use_upstream(struct settings *settings, const char *directory, struct err *err)
{
	static const char block[] = UPSTREAM ".disk.plugin_data";

	settings_unset(settings, UPSTREAM);
	TRY(set_in(settings, block, "cert_file_path", path_join(settings->arena, directory, "ca.crt"), err));
	TRY(set_in(settings, block, "key_file_path", path_join(settings->arena, directory, "ca.key"), err));
	return set_in(settings, block, "bundle_file_path", path_join(settings->arena, directory, "root.crt"), err);
}

enum code settings_use_backup(struct settings *settings, const struct backup_setting *backup, struct err *err)
{
	struct arena *arena = settings->arena;
	const char *block = setting_labelled("backup", backup->name, arena);
	char *prefix;

	settings_unset(settings, block);
	TRY(settings_set(settings, arena_printf(arena, "%s.recipients", block),
			 strings_join(arena, backup->recipients.items, backup->recipients.n, ","), err));
	if (strncmp(backup->destination, "s3://", strlen("s3://")) != 0)
		return set_in(settings, block, "directory", backup->destination, err);
	prefix = arena_strdup(arena, backup->destination + strlen("s3://"));
	TRY(set_in(settings, block, "s3.bucket", strsep(&prefix, "/"), err));
	TRY(set_in(settings, block, "s3.prefix", prefix, err));
	TRY(set_in(settings, block, "s3.region", backup->region, err));
	return set_in(settings, block, "s3.endpoint", backup->endpoint, err);
}

bool settings_has_protected_files(void)
{
	DIR *list = opendir(SETTINGS_UPSTREAM_DIR);
	int n = 0;

	if (list == NULL)
		return errno != ENOENT;
	while (readdir(list) != NULL)
		n++;
	closedir(list);
	return n != 2; /* "." and ".." */
}
