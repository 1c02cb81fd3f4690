/* SPDX-License-Identifier: Apache-2.0 */
#include "config/hcl_flatten.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { KEY_MAX = 400 }; /* longer keys are cut off, so that memory stays linear in the size of the file */

static void add_leaf(struct hcl_leaves *list, const char *key, const char *text, const struct hcl_value *value,
		     struct arena *arena)
{
	list->items = arena_grow(arena, list->items, list->n, sizeof *list->items);
	list->items[list->n] = (struct hcl_leaf){ key, text, value, list->n };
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

/* The parser limits the depth. */
static void flatten(struct hcl_leaves *list, const char *key, const struct hcl_value *value, struct arena *arena)
{
	if (value->kind != HCL_LIST && value->kind != HCL_OBJECT)
		add_leaf(list, key, value->text, value, arena);
	else if (value->first == NULL && value->items == NULL && key[0] != '\0')
		add_leaf(list, key, "{}", value, arena);
	for (const struct hcl_value *element = value->first; element != NULL; element = element->next)
		flatten(list, key, element, arena);
	for (const struct hcl_item *item = value->items; item != NULL; item = item->next)
		flatten(list, key_of(key, item, arena), item->value, arena);
}

static int by_key(const void *a, const void *b)
{
	const struct hcl_leaf *left = a, *right = b;
	int order = strcmp(left->key, right->key);

	return order != 0 ? order : (left->position > right->position) - (left->position < right->position);
}

struct hcl_leaves hcl_flatten(const struct hcl_value *root, struct arena *arena)
{
	struct hcl_leaves list = { 0 };

	if (root != NULL)
		flatten(&list, "", root, arena);
	if (list.n > 0)
		qsort(list.items, list.n, sizeof *list.items, by_key);
	return list;
}
