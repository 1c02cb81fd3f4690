/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/listing.h"

#include "cli/terminal.h"
#include "proto/field.h"
#include "types.pb-c.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

/* The names of a list's fields. */
static const struct list_type {
	const char *method, *items, *cursor, *next_cursor;
	const char *key;   /* of an item, if items can repeat */
	int32_t page_size; /* unless the request has one; 0: the server decides */
	bool descends;     /* the cursor is a number that decreases */
} list_types[] = {
	{ "ListEntries", "entries", "page_token", "next_page_token", "id", 500 },
	{ "ListAgents", "agents", "page_token", "next_page_token", "id", 1000 },
	{ "FindEntries", "entries", "page_token", "next_page_token", "id" },
	{ "FindAgents", "agents", "page_token", "next_page_token", "id" },
	{ "ListFederatedBundles", "bundles", "page_token", "next_page_token", "trust_domain", 500 },
	{ "ListFederationRelationships", "federation_relationships", "page_token", "next_page_token", "trust_domain",
	  500 },
	{ "Explain", "chains", "page", "next_page" },
	{ "RoleList", "roles", "after", "next" },
	{ "AgentContacts", "contacts", "page", "next_page" },
	{ "HistoryRecords", "records", "after", "next" },
	{ "HistoryChanges", "changes", "before", "next", .descends = true },
};

static const struct list_type *type_of(struct rpc rpc)
{
	size_t i = 0;

	while (strcmp(list_types[i].method, strrchr(rpc.method, '/') + 1) != 0) {
		i++;
		assert(i < sizeof list_types / sizeof *list_types);
	}
	return &list_types[i];
}

static const ProtobufCFieldDescriptor *find_field(const ProtobufCMessage *message, const char *name)
{
	return protobuf_c_message_descriptor_get_field_by_name(message->descriptor, name);
}

static void *value_of(const ProtobufCMessage *message, const char *name)
{
	return field_value(message, find_field(message, name));
}

static ProtobufCMessage *current_page(const struct list_reader *list)
{
	void *page;

	memcpy(&page, list->rpc.reply, sizeof page);
	return page;
}

/* --- pages --- */

/* SPIRE limits only the number of items, so its pages can be too large. */
static enum code fetch_page(struct list_reader *list, struct err *err)
{
	int32_t none = 0, *size = list->type->page_size > 0 ? value_of(list->rpc.request, "page_size") : &none;

	for (*size = *size ?: list->type->page_size;; *size /= 2) {
		struct arena *arena;
		enum code rc;

		arena_free(list->scratch);
		list->scratch = arena_new();
		arena = list->keeps_pages ? cli_replies(list->cli) : list->scratch;
		rc = list->fetch != NULL ? list->fetch(list, arena, err)
					 : cli_call_in(list->cli, arena, list->rpc, err);
		if (rc != CODE_RESOURCE_EXHAUSTED || *size <= 1)
			return rc;
	}
}

/* Returns false if the cursor does not advance, so that the list would never end. */
static bool move_cursor(struct list_reader *list, const ProtobufCMessage *page)
{
	void *cursor = value_of(list->rpc.request, list->type->cursor), *next = value_of(page, list->type->next_cursor);
	bool advances;

	if (find_field(page, list->type->next_cursor)->type == PROTOBUF_C_TYPE_STRING) {
		const char **from = cursor, *to = *(const char **)next;

		list->is_last_page = to[0] == '\0';
		advances = strcmp(*from, to) != 0;
		*from = arena_strdup(cli_replies(list->cli), to);
	} else {
		uint64_t *from = cursor, to = *(uint64_t *)next;

		list->is_last_page = to == 0;
		advances = *from == 0 || (list->type->descends ? to < *from : to > *from);
		*from = to;
	}
	return advances || list->is_last_page;
}

static enum code read_page(struct list_reader *list, struct err *err)
{
	uint32_t *limit = find_field(list->rpc.request, "limit") != NULL ? value_of(list->rpc.request, "limit") : NULL;
	const ProtobufCMessage *page;

	list->type = type_of(list->rpc);
	TRY(fetch_page(list, err));
	page = current_page(list);
	if (!move_cursor(list, page))
		return err_set(err, CODE_INTERNAL, "the server returned the pages of %s out of order",
			       list->type->method);
	list->items = field_items(page, find_field(page, list->type->items), &list->n_items);
	list->index = 0;
	list->n_read += list->n_items;
	if (limit != NULL && *limit > list->n_items)
		*limit -= (uint32_t)list->n_items;
	else if (limit != NULL && *limit > 0)
		list->is_last_page = true;
	if (list->progress != NULL && list->cli->call == NULL && list->n_items > 0 && list->n_read > list->n_items)
		terminal_progress("%s: %zu %s", list->progress, list->n_read, list->type->items);
	return CODE_OK;
}

bool listing_next(struct list_reader *list, struct err *err)
{
	list->index++;
	while (list->index >= list->n_items && !list->is_last_page && list->rc == CODE_OK)
		list->rc = read_page(list, err);
	return list->index < list->n_items;
}

/* --- results --- */

struct kept_name {
	const char *name; /* "": the item cannot repeat */
	size_t index;
};

/* An agent's key is a SPIFFE ID, and all agents have the same trust domain. */
static const char *name_of(const ProtobufCMessage *item, const char *key)
{
	const void *value = key != NULL ? *(void **)value_of(item, key) : NULL;

	if (value == NULL)
		return "";
	return find_field(item, key)->type == PROTOBUF_C_TYPE_STRING ? value : ((const Pb__SPIFFEID *)value)->path;
}

void listing_keep(struct list_reader *list, const void *value)
{
	const char *name = name_of(list->items[list->index], list->type->key);
	struct arena *arena = list->name_arena = list->name_arena ?: arena_new();
	size_t n = list->n_kept++;

	list->names = arena_grow(arena, list->names, n, sizeof *list->names);
	list->names[n] = (struct kept_name){ list->keeps_pages ? name : arena_strdup(arena, name), n };
	list->kept = arena_grow(cli_replies(list->cli), list->kept, n, sizeof *list->kept);
	list->kept[n] = (void *)value;
}

static int by_name_and_index(const void *left, const void *right)
{
	const struct kept_name *a = left, *b = right;

	return strcmp(a->name, b->name) ?: (a->index > b->index) - (a->index < b->index);
}

/* Sorts, because a list can have a million items. */
static void drop_repeats(struct list_reader *list)
{
	size_t n = 0;

	qsort(list->names, list->n_kept, sizeof *list->names, by_name_and_index);
	for (const struct kept_name *at = list->names; at + 1 < list->names + list->n_kept; at++)
		if (at->name[0] != '\0' && strcmp(at[0].name, at[1].name) == 0)
			list->kept[at->index] = NULL;
	for (size_t i = 0; i < list->n_kept; i++)
		if (list->kept[i] != NULL)
			list->kept[n++] = list->kept[i];
	list->n_kept = n;
}

enum code listing_end(struct list_reader *list)
{
	arena_free(TAKE(list->scratch));
	if (list->n_kept > 0)
		drop_repeats(list);
	arena_free(TAKE(list->name_arena));
	return list->rc;
}

enum code listing_collect(struct list_reader *list, struct err *err)
{
	const ProtobufCFieldDescriptor *field;

	list->keeps_pages = true;
	while (listing_next(list, err))
		listing_keep(list, list->items[list->index]);
	TRY(listing_end(list));
	field = find_field(current_page(list), list->type->items);
	*(void ***)field_value(current_page(list), field) = list->kept;
	*field_count(current_page(list), field) = list->n_kept;
	return CODE_OK;
}
