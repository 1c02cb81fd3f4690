/* SPDX-License-Identifier: Apache-2.0 */
#include "store/entry_set.h"

#include "base/gotext.h"
#include "base/span_text.h"
#include "store/store.h"

#include <string.h>

#define SET_PREFIX "set."
#define SET_CHARACTERS "-_0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"

enum code set_check_name(const char *set, struct err *err)
{
	OWN_BUF quoted = { 0 };
	size_t len = strlen(set);

	if (len > 0 && len <= SET_NAME_MAX && strspn(set, SET_CHARACTERS) == len)
		return CODE_OK;
	go_quote(&quoted, set);
	return err_set(err, CODE_INVALID_ARGUMENT,
		       "invalid set name %s: use 1 to %d letters, digits, hyphens and underscores", buf_text(&quoted),
		       SET_NAME_MAX);
}

const char *set_entry_id(const char *set, const char *name, struct arena *arena)
{
	return arena_printf(arena, SET_PREFIX "%s.%s", set, name);
}

const char *set_entry_name(const char *set, const char *id)
{
	const char *name = text_after(text_after(text_after(id, SET_PREFIX), set), ".");

	return name != NULL && name[0] != '\0' ? name : NULL;
}

const char *set_of_id(const char *id, struct arena *arena)
{
	const char *set = text_after(id, SET_PREFIX);
	size_t len = set != NULL ? strspn(set, SET_CHARACTERS) : 0;

	if (len == 0 || len > SET_NAME_MAX || set[len] != '.' || set[len + 1] == '\0')
		return NULL;
	return arena_strndup(arena, set, len);
}

bool entry_is_token_alias(const Pb__Entry *entry)
{
	const Pb__SPIFFEID *parent = entry->parent_id;
	const char *path;

	if (parent == NULL || text_after(parent->path, JOIN_TOKEN_PATH) == NULL || entry->n_selectors != 1 ||
	    strcmp(entry->selectors[0]->type, "spiffe_id") != 0)
		return false;
	path = text_after(text_after(entry->selectors[0]->value, "spiffe://"), parent->trust_domain);
	return path != NULL && strcmp(path, parent->path) == 0;
}

bool entry_is_generated(const Pb__Entry *entry)
{
	return is_registrar_entry(entry->id) ||
	       (text_after(entry->id, SET_PREFIX) == NULL && entry_is_token_alias(entry));
}

bool entry_is_for_drill(const Pb__Entry *entry)
{
	return text_after(entry->id, DRILL_ENTRY_PREFIX) != NULL && entry->expires_at != 0 &&
	       entry->spiffe_id != NULL && text_after(entry->spiffe_id->path, "/drill/") != NULL &&
	       entry->n_selectors == 1 && strcmp(entry->selectors[0]->type, "drill") == 0;
}

bool agent_is_for_drill(const char *path)
{
	return text_after(path, JOIN_TOKEN_PATH DRILL_TOKEN_PREFIX) != NULL;
}
