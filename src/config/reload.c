/* SPDX-License-Identifier: Apache-2.0 */
/* Two files are compared as sorted lists of (key, value), so the comparison needs no table of keys and also covers
 * the data of external plugins. */
#include "config/reload.h"

#include "base/json_writer.h"
#include "base/log_recent.h"
#include "base/redact.h"
#include "config/hcl.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <unistd.h>

#define SUBSYSTEM KV("subsystem_name", "reconfigurer")

enum { KEY_MAX = 200 }; /* longer keys are cut off, so that memory stays linear in the size of the file */

enum code config_reload_open(const char *path, int *fd, struct err *err)
{
	int opened = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
	struct stat st;

	if (opened < 0)
		return err_errno(err, CODE_UNAVAILABLE, errno, "open", path);
	if (fstat(opened, &st) != 0 || !S_ISREG(st.st_mode)) {
		close(opened);
		return err_set(err, CODE_FAILED_PRECONDITION, "%s is not a regular file, so it cannot be read again",
			       path);
	}
	*fd = opened;
	return CODE_OK;
}

/* --- comparing --- */

struct setting {
	const char *key, *value;
	size_t position;
};

struct settings {
	struct arena *arena;
	struct setting *items;
	size_t n;
};

static void add_setting(struct settings *list, const char *key, const char *value)
{
	list->items = arena_grow(list->arena, list->items, list->n, sizeof *list->items);
	list->items[list->n] = (struct setting){ key, value, list->n };
	list->n++;
}

static const char *key_of(const char *parent, const struct hcl_item *item, struct arena *arena)
{
	char key[KEY_MAX];
	size_t len = (size_t)snprintf(key, sizeof key, "%s", parent);

	for (size_t i = 0; i < item->n_keys && len < sizeof key; i++)
		len += (size_t)snprintf(key + len, sizeof key - len, "%s%s", len > 0 ? "." : "", item->keys[i].text);
	return arena_strdup(arena, key);
}

/* An empty block counts, because it can enable a plugin. The parser limits the depth. */
static void flatten(struct settings *list, const char *key, const struct hcl_value *value)
{
	if (value->kind != HCL_LIST && value->kind != HCL_OBJECT)
		add_setting(list, key, value->text);
	else if (value->first == NULL && value->items == NULL)
		add_setting(list, key, "{}");
	for (const struct hcl_value *element = value->first; element != NULL; element = element->next)
		flatten(list, key, element);
	for (const struct hcl_item *item = value->items; item != NULL; item = item->next)
		flatten(list, key_of(key, item, list->arena), item->value);
}

static int by_key(const void *a, const void *b)
{
	const struct setting *left = a, *right = b;
	int order = strcmp(left->key, right->key);

	return order != 0 ? order : (left->position > right->position) - (left->position < right->position);
}

static struct settings sorted_settings(const struct hcl_value *root, struct arena *arena)
{
	struct settings list = { .arena = arena };

	flatten(&list, "", root);
	qsort(list.items, list.n, sizeof *list.items, by_key);
	return list;
}

static bool is_listed(const char *key, const char *const *keys)
{
	while (*keys != NULL && strcasecmp(*keys, key) != 0)
		keys++;
	return *keys != NULL;
}

struct strings config_changed_keys(const struct hcl_value *before, const struct hcl_value *after,
				   const char *const *reloadable, struct arena *arena)
{
	const struct settings old = sorted_settings(before, arena), new = sorted_settings(after, arena);
	struct strings changed = { arena_alloc(arena, (old.n + new.n) * sizeof *changed.items), 0 };

	for (size_t i = 0, k = 0; i < old.n || k < new.n;) {
		int order = i == old.n ? 1 : k == new.n ? -1 : strcmp(old.items[i].key, new.items[k].key);
		const char *key = order <= 0 ? old.items[i].key : new.items[k].key;
		bool differs = order != 0 || strcmp(old.items[i].value, new.items[k].value) != 0;

		if (differs && !is_listed(key, reloadable) &&
		    (changed.n == 0 || strcmp(changed.items[changed.n - 1], key) != 0))
			changed.items[changed.n++] = key;
		i += order <= 0;
		k += order >= 0;
	}
	return changed;
}

/* --- logging --- */

bool config_reload_log_level(enum log_level before, enum log_level after)
{
	enum log_level current = log_get_level();

	if (after == before)
		return false;
	log_set_level(after);
	if (after != current)
		log_record(RECORD_LOG_LEVEL, (const struct log_pair[]){ KV("old_log_level", log_level_name(current)),
									KV("new_log_level", log_level_name(after)),
									SUBSYSTEM,
									{ 0 } });
	return true;
}

void config_reload_log_success(const char *path, struct strings applied, struct strings pending, struct arena *arena)
{
	if (pending.n > 0)
		log_warn("Configuration changes need a restart to take effect", SUBSYSTEM,
			 KV_LIST("keys", json_text(arena, J_STRINGS(NULL, pending.items, pending.n))));
	log_info("Configuration reloaded", SUBSYSTEM, KV("path", path),
		 KV_LIST("applied", json_text(arena, J_STRINGS(NULL, applied.items, applied.n))));
}

/* The error can quote a secret of the rejected file, so the support bundle gets the line without the error. */
void config_reload_log_failure(const struct err *why)
{
	static const char msg[] = "Failed to reload the configuration; nothing was changed";

	log_write_foreign(LOG_ERROR, msg, (const struct log_pair[]){ SUBSYSTEM, KV("error", why->text), { 0 } });
	log_recent_keep(LOG_ERROR, msg, (const struct log_pair[]){ SUBSYSTEM, KV("error", REDACTED), { 0 } });
}
