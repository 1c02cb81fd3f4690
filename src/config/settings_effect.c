/* SPDX-License-Identifier: Apache-2.0 */
#include "config/settings_effect.h"

#include "config/settings_inside.h"

#include <string.h>

unsigned settings_live_traits(const struct config *started)
{
	return SETTING_RELOADS | (started->exchange != NULL ? SETTING_EXCHANGE : 0U) |
	       (started->attestor_issuers != NULL ? SETTING_ATTESTOR : 0U);
}

static struct settings combine(struct settings base, struct settings other, unsigned traits)
{
	struct settings out = { base.arena };

	for (size_t i = 0; i < base.n; i++)
		if ((setting_traits(base.items[i].key) & traits) == 0)
			settings_insert(&out, base.items[i]);
	for (size_t i = 0; i < other.n; i++)
		if ((setting_traits(other.items[i].key) & traits) != 0)
			settings_insert(&out, other.items[i]);
	return out;
}

const char *settings_combine(const char *base, const char *other, unsigned traits, struct arena *arena)
{
	const struct settings out = combine(settings_split(base, arena), settings_split(other, arena), traits);

	return settings_text(&out);
}

const char *settings_narrow(const char *base, const char *wanted, struct arena *arena)
{
	struct settings out = combine(settings_split(base, arena), settings_split(wanted, arena), SETTING_RELOADS);
	struct setting_change *changes;

	for (size_t i = 0, n = settings_compare(base, wanted, arena, &changes); i < n; i++)
		if (setting_traits(changes[i].key) & (SETTING_EXCHANGE | SETTING_ATTESTOR))
			settings_unset(&out, setting_unit(changes[i].key, arena));
	return settings_text(&out);
}

/* From both sources. */
static struct settings all_of(const struct config *config, struct arena *arena)
{
	const struct settings shared = settings_split(config->applied_settings ?: "", arena);
	struct file_settings file = settings_read_file(config, false, arena);

	for (size_t i = 0; i < file.withheld.n; i++)
		settings_insert(&file.values, file.withheld.items[i]);
	for (size_t i = 0; i < shared.n; i++)
		settings_insert(&file.values, shared.items[i]);
	return file.values;
}

static const char *value_of(const struct settings *settings, const char *key)
{
	const struct shared_setting *found = settings_find(settings, key);

	return found != NULL ? found->value : "";
}

bool settings_need_restart(const struct config *started, const char *base, const struct config *next)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct settings before = all_of(started, arena), after = all_of(next, arena);
	struct setting_change *changes;

	for (size_t i = 0, n = settings_compare(base, next->settings, arena, &changes); i < n; i++)
		if ((setting_traits(changes[i].key) & settings_live_traits(started)) == 0 &&
		    strcmp(value_of(&before, changes[i].key), value_of(&after, changes[i].key)) != 0)
			return true;
	return false;
}

/* An empty block says nothing beside the keys in it. */
static bool is_implied(const char *key, const char *value, const struct settings *other)
{
	return value != NULL && strcmp(value, "{}") == 0 && settings_have(other, key);
}

/* A withheld block can have any key. */
static bool is_asked(const struct setting_key *key, const char *value, const struct strings *asked, size_t n)
{
	bool is_withheld = value != NULL && strcmp(value, SETTING_NOT_SHOWN) == 0;

	for (size_t i = 0; i < n; i++)
		if (setting_names_within(key->names, asked[i]) ||
		    (is_withheld && setting_names_within(asked[i], key->names)))
			return true;
	return false;
}

/* A key that is missing has the line of the block that has replaced its shared block. */
static int line_of(const struct settings *effect, const struct setting_key *key, struct arena *arena)
{
	const struct shared_setting *cause =
		settings_find(effect, key->text) ?: settings_below(effect, setting_unit(key->text, arena));

	if (cause == NULL && key->unit > 1)
		cause = settings_find(effect, setting_key_of_names(key->names.items, key->unit - 1, arena).text);
	return cause != NULL ? cause->line : 0;
}

size_t settings_differences(const struct config *started, const struct config *loaded, const char *wanted,
			    struct strings keys, struct arena *arena, struct setting_difference **out)
{
	unsigned live = settings_live_traits(started);
	const struct settings effect = combine(all_of(started, arena), all_of(loaded, arena), live);
	const struct settings shared = settings_split(wanted, arena);
	struct strings *asked = arena_alloc(arena, keys.n * sizeof *asked);
	struct setting_change *changes;
	size_t n_changes = settings_compare(wanted, settings_text(&effect), arena, &changes), n = 0;

	for (size_t i = 0; i < keys.n; i++)
		asked[i] = setting_key_of_text(keys.items[i], arena).names;
	*out = arena_alloc(arena, n_changes * sizeof **out);
	for (const struct setting_change *at = changes; at < changes + n_changes; at++) {
		const struct setting_key key = setting_key_of_text(at->key, arena);
		struct setting_difference found = { at->key, at->after, .needs_restart = (key.traits & live) == 0 };

		if (!is_asked(&key, at->after, asked, keys.n) || setting_is_needless(at->key) ||
		    is_implied(at->key, at->before, &effect) || is_implied(at->key, at->after, &shared) ||
		    (at->before == NULL && strcmp(at->after ?: "", SETTING_DISABLED) == 0))
			continue;
		found.line = line_of(&effect, &key, arena);
		found.affects_access = (key.traits & SETTING_ACCESS) != 0 && strcmp(at->after ?: "", "[]") != 0;
		(*out)[n++] = found;
	}
	return n;
}
